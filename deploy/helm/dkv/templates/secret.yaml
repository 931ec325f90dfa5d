{{- if not .Values.auth.existingSecret }}
{{- $keys := include "dkv.secretKeys" . | fromJsonArray }}
{{- range .Values.auth.users }}
{{- if not .passwordSecret }}{{ $keys = append $keys (printf "user-%s" .name) }}{{ end }}
{{- end }}
{{- /* Every key that the Secret has stays as it is. */}}
{{- $data := lookup "v1" "Secret" .Release.Namespace (include "dkv.name" .) | dig "data" dict }}
{{- range $keys }}
{{- if not (hasKey $data .) }}
{{- $_ := set $data . (print (eq . "zookeeper-auth" | ternary "dkv:" "") (randAlphaNum 40) | b64enc) }}
{{- end }}
{{- end }}
{{- if $data }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "dkv.metadata" (list . "" "node") | nindent 2 }}
  annotations:
    # The volumes outlast the release, and ZooKeeper's documents on them belong to zookeeper-auth.
    helm.sh/resource-policy: keep
data: {{- toYaml $data | nindent 2 }}
{{- end }}
{{- end }}
