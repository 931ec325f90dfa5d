# Gives each pod a name of its own. Prometheus finds the pods here, also those that are not ready.
apiVersion: v1
kind: Service
metadata: {{- include "dkv.metadata" (list . "-nodes" "node") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "dkv.selector" (list . "node") | nindent 4 }}
  ports:
    - { name: redis, port: 6379 }
    - { name: http, port: 8080 }
    {{- if include "dkv.isCluster" . }}
    - { name: peer, port: 16379 }
    {{- end }}
    {{- if .Values.sentinel.enabled }}
    - { name: sentinel, port: 26379 }
    {{- end }}
---
# Clients begin here, at any node that is ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "dkv.metadata" (list . "" "clients") | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{- include "dkv.selector" (list . "node") | nindent 4 }}
  ports:
    - { name: redis, port: {{ .Values.service.port }}, targetPort: redis }
    {{- if .Values.service.http }}
    - { name: http, port: 8080, targetPort: http }
    {{- end }}
    {{- if .Values.sentinel.enabled }}
    - { name: sentinel, port: 26379, targetPort: sentinel }
    {{- end }}
