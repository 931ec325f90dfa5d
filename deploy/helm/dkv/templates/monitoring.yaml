{{- $name := include "dkv.name" . }}
{{- with .Values.metrics.serviceMonitor }}
{{- if .enabled }}
{{- $user := .user }}
{{- $password := dict "name" (include "dkv.secret" $) "key" "password" }}
{{- range $.Values.auth.users }}
{{- if eq .name $user }}{{ $password = include "dkv.passwordOf" (list $ .) | fromJson }}{{ end }}
{{- end }}
{{- if $.Values.auth.enabled }}
---
# A ServiceMonitor takes even the user's name only from a Secret.
apiVersion: v1
kind: Secret
metadata: {{- include "dkv.metadata" (list $ "-metrics" "monitoring") | nindent 2 }}
data:
  user: {{ $user | default "default" | b64enc }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{- include "dkv.metadata" (list $ "" "monitoring" .labels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "dkv.selector" (list $ "node") | nindent 6 }}
  endpoints:
    - port: http
      path: /metrics
      interval: {{ .interval }}
      {{- if $.Values.auth.enabled }}
      basicAuth:
        username: { name: {{ $name }}-metrics, key: user }
        password: {{ toJson $password }}
      {{- end }}
      {{- if $.Values.tls.enabled }}
      scheme: https
      tlsConfig:
        serverName: {{ include "dkv.host" $ }}
        ca: { secret: { name: {{ include "dkv.tlsSecret" $ | quote }}, key: ca.crt } }
      {{- end }}
      # The alarms and the dashboard go by these two labels. A pod's name outlasts its address.
      relabelings:
        - { action: replace, targetLabel: job, replacement: {{ include "dkv.job" $ | quote }} }
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
{{- end }}

{{- with .Values.metrics.prometheusRule }}
{{- if .enabled }}
{{- $disabled := .disabled }}
{{- if not $.Values.backup.enabled }}{{ $disabled = append $disabled "DkvBackupMissing" }}{{ end }}
{{- $file := $.Files.Get "files/alerts.yml" | replace "job=\"dkv\"" (printf "job=%q" (include "dkv.job" $)) | fromYaml }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "dkv.metadata" (list $ "" "monitoring" .labels) | nindent 2 }}
spec:
  groups:
    {{- range $file.groups }}
    {{- $rules := list }}
    {{- range .rules }}
    {{- $_ := set .labels "namespace" $.Release.Namespace }}
    {{- if not (has .alert $disabled) }}{{ $rules = append $rules . }}{{ end }}
    {{- end }}
    - name: {{ .name }}
      rules: {{- toYaml $rules | nindent 8 }}
    {{- end }}
{{- end }}
{{- end }}

{{- with .Values.metrics.dashboard }}
{{- if .enabled }}
{{- $metadata := include "dkv.metadata" (list $ "-dashboard" "monitoring" .labels) | fromYaml }}
{{- $_ := set $metadata "namespace" (.namespace | default $.Release.Namespace) }}
{{- $_ := set $metadata "annotations" .annotations }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- toYaml $metadata | nindent 2 }}
data:
  dkv.json: {{ $.Files.Get "files/dashboard.json" | fromJson | toJson | quote }}
{{- end }}
{{- end }}
