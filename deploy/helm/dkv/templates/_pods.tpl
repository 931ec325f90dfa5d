{{/* Parts that several pods have. */}}

{{- define "dkv.image" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{- toYaml .Values.securityContext | nindent 2 }}
{{- end -}}

{{/* Takes (list $ values), where the values have podSecurityContext, nodeSelector and tolerations. */}}
{{- define "dkv.podSettings" -}}
{{- $ := first . -}}
{{- $own := last . -}}
# Otherwise a Service's variables, such as DKV_PORT, would look like settings.
enableServiceLinks: false
automountServiceAccountToken: false
securityContext: {{- toYaml $own.podSecurityContext | nindent 2 }}
{{- range $field, $value := dict "imagePullSecrets" $.Values.imagePullSecrets "priorityClassName" $.Values.priorityClassName "nodeSelector" $own.nodeSelector "tolerations" $own.tolerations }}
{{- if $value }}
{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Spreads a component's pods over zones and machines. Takes (list $ component). */}}
{{- define "dkv.spread" -}}
{{- $ := first . -}}
{{- $selector := dict "matchLabels" (include "dkv.selector" . | fromYaml) -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector -}}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: {{ $.Values.zones.topologyKey | quote }}
    whenUnsatisfiable: {{ eq $.Values.zones.spread "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
    labelSelector: {{ toJson $selector }}
affinity:
  {{- if and $.Values.nodeAffinity (eq (last .) "node") }}
  nodeAffinity: {{ toJson $.Values.nodeAffinity }}
  {{- end }}
  podAntiAffinity:
    {{- if eq $.Values.zones.machineSpread "required" }}
    requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
    {{- else }}
    preferredDuringSchedulingIgnoredDuringExecution:
      - { weight: 100, podAffinityTerm: {{ toJson $term }} }
    {{- end }}
{{- end -}}

{{/* Takes the values under `persistence`. */}}
{{- define "dkv.claim" -}}
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata: { name: data }
  spec:
    accessModes: [ReadWriteOnce]
    {{- with .storageClass }}
    storageClassName: {{ quote . }}
    {{- end }}
    resources: { requests: { storage: {{ quote .size }} } }
{{- end -}}

{{/* The mounts and volumes with which `dkv` and `pod.mjs` work in a container. */}}
{{- define "dkv.toolMounts" -}}
- { name: tmp, mountPath: /tmp }
- { name: config, mountPath: /etc/dkv, readOnly: true }
- { name: config, mountPath: /usr/local/bin/dkv, subPath: dkv, readOnly: true }
{{- if include "dkv.secretKeys" . | fromJsonArray }}
- { name: secrets, mountPath: /run/secrets/dkv, readOnly: true }
{{- end }}
{{- if .Values.tls.enabled }}
- { name: tls, mountPath: /run/secrets/tls, readOnly: true }
{{- end }}
{{- end -}}

{{- define "dkv.toolVolumes" -}}
- { name: tmp, emptyDir: {} }
- { name: config, configMap: { name: {{ include "dkv.name" . }}, defaultMode: 0555 } }
{{- with include "dkv.secretKeys" . | fromJsonArray }}
- name: secrets
  secret:
    secretName: {{ include "dkv.secret" $ | quote }}
    defaultMode: 0440
    # Listed, so that the pod's events name a key that is missing.
    items:
      {{- range . }}
      - { key: {{ . }}, path: {{ . }} }
      {{- end }}
{{- end }}
{{- if .Values.tls.enabled }}
{{ include "dkv.tlsVolume" . }}
{{- end }}
{{- end -}}

{{- define "dkv.tlsVolume" -}}
- name: tls
  secret:
    secretName: {{ include "dkv.tlsSecret" . | quote }}
    defaultMode: 0440
    items: [{ key: tls.crt, path: tls.crt }, { key: tls.key, path: tls.key }, { key: ca.crt, path: ca.crt }]
{{- end -}}

{{/* The keys that nodes read from the Secret, as a JSON array. */}}
{{- define "dkv.secretKeys" -}}
{{- $keys := list -}}
{{- if .Values.auth.enabled }}{{ $keys = append $keys "password" }}{{ end -}}
{{- if and .Values.auth.enabled .Values.sentinel.enabled }}{{ $keys = append $keys "sentinel-password" }}{{ end -}}
{{- if include "dkv.isCluster" . }}{{ $keys = concat $keys (list "cluster-secret" "zookeeper-auth") }}{{ end -}}
{{- toJson $keys -}}
{{- end -}}

{{/* A volume with one file for each user, which has its password. */}}
{{- define "dkv.passwordsVolume" -}}
- name: passwords
  projected:
    defaultMode: 0440
    sources:
      {{- range .Values.auth.users }}
      {{- $from := include "dkv.passwordOf" (list $ .) | fromJson }}
      - secret: { name: {{ quote $from.name }}, items: [{ key: {{ quote $from.key }}, path: {{ quote .name }} }] }
      {{- end }}
{{- end -}}

{{/* Takes the arguments of pod.mjs as a list. */}}
{{- define "dkv.podScript" -}}
command: {{ concat (list "bun" "--no-env-file" "--config=/dev/null" "/etc/dkv/pod.mjs") . | toJson }}
{{- end -}}

{{- define "dkv.toolResources" -}}
resources: { requests: { cpu: 100m, memory: 256Mi }, limits: { memory: 256Mi } }
{{- end -}}
