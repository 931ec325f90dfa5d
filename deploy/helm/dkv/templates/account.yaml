apiVersion: v1
kind: ServiceAccount
metadata: {{- include "dkv.metadata" (list . "" "node") | nindent 2 }}
  {{- with (.Values.serviceAccount).annotations }}
  annotations: {{ toJson . }}
  {{- end }}
automountServiceAccountToken: false
{{- if eq (include "dkv.zoneSource" .) "nodeLookup" }}
{{- /* These two objects are in no namespace, so their name has it. */}}
{{- $role := printf "%s:%s:zone" .Release.Namespace (include "dkv.name" .) }}
{{- $metadata := omit (include "dkv.metadata" (list . "" "node") | fromYaml) "namespace" | merge (dict "name" $role) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{- toYaml $metadata | nindent 2 }}
rules:
  - { apiGroups: [""], resources: [nodes], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{- toYaml $metadata | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ quote $role }} }
subjects:
  - { kind: ServiceAccount, name: {{ include "dkv.name" . }}, namespace: {{ quote .Release.Namespace }} }
{{- end }}
