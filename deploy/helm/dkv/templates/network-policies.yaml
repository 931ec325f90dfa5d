{{- if .Values.networkPolicy.enabled }}
{{- $peers := dict }}
{{- range list "node" "tool" "zookeeper" }}
{{- $_ := set $peers . (dict "podSelector" (dict "matchLabels" (include "dkv.selector" (list $ .) | fromYaml))) }}
{{- end }}
{{- $gateway := dict "podSelector" (dict "matchLabels" (dict "dkv/gateway" .Release.Name)) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "dkv.metadata" (list . "" "node") | nindent 2 }}
spec:
  podSelector: {{ toJson $peers.node.podSelector }}
  policyTypes: [Ingress]
  ingress:
    - from: {{ list $peers.node $peers.tool | toJson }}
    - from: [{{ toJson $gateway }}]
      ports: [{ port: 16379 }]
    - ports: [{ port: 6379 }, { port: 8080 }, { port: 26379 }]
      {{- with .Values.networkPolicy.from }}
      from: {{ toJson . }}
      {{- end }}
{{- if include "dkv.hasZookeeper" . }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "dkv.metadata" (list . "-zookeeper" "zookeeper") | nindent 2 }}
spec:
  podSelector: {{ toJson $peers.zookeeper.podSelector }}
  policyTypes: [Ingress]
  ingress:
    - from: [{{ toJson $peers.zookeeper }}]
    - from: [{{ toJson $peers.node }}, {{ toJson $gateway }}]
      ports: [{ port: client }]
{{- end }}
{{- end }}
