{{/* The directives that follow from the values, as YAML. They become variables, which the tools in a pod read too. */}}
{{- define "dkv.directives" -}}
{{- $isCluster := include "dkv.isCluster" . -}}
dir: /data/dkv
http-port: "8080"
{{- if ne (toString .Values.console) "auto" }}
http-console: {{ include "dkv.word" .Values.console | quote }}
{{- end }}
maxmemory: {{ include "dkv.maxmemory" . | quote }}
{{- if .Values.auth.enabled }}
requirepass-file: /run/secrets/dkv/password
{{- else }}
protected-mode: "no"
{{- end }}
{{- if .Values.auth.users }}
aclfile: /run/dkv/users.acl
{{- end }}

{{- if .Values.tls.enabled }}
port: "0"
tls-port: "6379"
tls-cert-file: /run/secrets/tls/tls.crt
tls-key-file: /run/secrets/tls/tls.key
tls-ca-cert-file: /run/secrets/tls/ca.crt
tls-auth-clients: {{ include "dkv.word" .Values.tls.authClients | quote }}
http-tls: "yes"
{{- end }}

{{- if $isCluster }}
cluster-enabled: "yes"
cluster-mode: {{ .Values.shape }}
cluster-initial-sets: {{ include "dkv.initialSets" . | quote }}
cluster-slot-hash: {{ .Values.cluster.slotHash }}
replication-factor: {{ quote .Values.cluster.replicationFactor }}
write-quorum: {{ quote .Values.cluster.writeQuorum }}
cluster-secret-file: /run/secrets/dkv/cluster-secret
cluster-announce-ip: $(POD_IP)
zookeeper: {{ include "dkv.zookeeperAddress" . | quote }}
zookeeper-auth-file: /run/secrets/dkv/zookeeper-auth
{{- /* The Service leads to any node. With Sentinel, `auto` is the server's default: images up to 0.11.0 refuse that word. */}}
{{- $role := .Values.cluster.announceRole | default "auto" }}
{{- if and (eq $role "auto") (not .Values.sentinel.enabled) }}{{ $role = "primary" }}{{ end }}
{{- if and (eq .Values.shape "plain") (ne $role "auto") }}
cluster-announce-role: {{ $role }}
{{- end }}
{{- if eq .Values.shape "sharded" }}
cluster-auto-rebalance: {{ include "dkv.word" .Values.cluster.autoRebalance | quote }}
{{- end }}
{{- if .Values.tls.enabled }}
tls-cluster: "yes"
tls-cluster-name: {{ include "dkv.host" . }}
{{- /* Clients check the name that they are told, and no certificate has a pod's address. */}}
cluster-announce-hostname: $(POD_NAME).{{ include "dkv.nodesDomain" . }}
cluster-preferred-endpoint-type: hostname
{{- end }}
{{- if include "dkv.hasZookeeper" . | empty | ternary .Values.zookeeper.tls.enabled .Values.tls.enabled }}
zookeeper-tls: "yes"
{{- else if .Values.tls.enabled }}
zookeeper-tls: "no"
{{- end }}
{{- if .Values.zookeeper.tls.caSecret }}
zookeeper-tls-ca-cert-file: /run/secrets/zookeeper/ca.crt
{{- end }}
{{- end }}

{{- if .Values.sentinel.enabled }}
sentinel-port: "26379"
sentinel-master-name: {{ quote .Values.sentinel.masterName }}
sentinel-tls: {{ include "dkv.word" .Values.tls.enabled | quote }}
{{- if .Values.auth.enabled }}
sentinel-password-file: /run/secrets/dkv/sentinel-password
{{- end }}
{{- end }}

{{- with .Values.backup }}
{{- if .enabled }}
backup-to: {{ .s3.url | default "/backup/dkv" | quote }}
backup-interval: {{ quote .interval }}
backup-keep: {{ quote .keep }}
{{- if .keySecret }}
backup-key-file: /run/secrets/backup/key
{{- end }}
{{- if .s3.region }}
backup-s3-region: {{ quote .s3.region }}
{{- end }}
{{- if .s3.endpoint }}
backup-s3-endpoint: {{ quote .s3.endpoint }}
{{- end }}
{{- if .s3.credentialsSecret }}
backup-s3-credentials-file: /run/secrets/s3/credentials
{{- end }}
{{- if .s3.role }}
backup-s3-role: "yes"
{{- end }}
{{- if .s3.sse }}
backup-s3-sse: {{ quote .s3.sse }}
{{- end }}
{{- if .s3.kmsId }}
backup-s3-kms-id: {{ quote .s3.kmsId }}
{{- end }}
{{- if .s3.caSecret }}
backup-s3-ca-file: /run/secrets/s3-authority/ca.crt
{{- end }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The Secrets that these directives name, as YAML: the folder below /run/secrets, then the Secret and its key. */}}
{{- define "dkv.givenSecrets" -}}
zookeeper: [{{ quote .Values.zookeeper.tls.caSecret }}, ca.crt]
{{- if .Values.backup.enabled }}
backup: [{{ quote .Values.backup.keySecret }}, key]
s3: [{{ quote .Values.backup.s3.credentialsSecret }}, credentials]
s3-authority: [{{ quote .Values.backup.s3.caSecret }}, ca.crt]
{{- end }}
{{- end -}}

{{/* A value as a directive has it. YAML reads `yes` as a boolean, and Helm would print 1000000 as 1e+06. */}}
{{- define "dkv.word" -}}
{{- if kindIs "bool" . }}{{ ternary "yes" "no" . }}
{{- else if kindIs "string" . }}{{ default "\"\"" . }}
{{- else }}{{ toJson . }}
{{- end -}}
{{- end -}}

{{/* dkv.conf: the directives under `config`. */}}
{{- define "dkv.conf" -}}
# The chart's own directives are variables of the pod.
{{- if and (include "dkv.isCluster" .) .Values.cluster.spares }}
{{- /* Otherwise the first pods that start form the sets, wherever they are. */}}
cluster-spread-wait 60000
{{- end }}
{{- range $name, $value := .Values.config }}
{{- /* --reuse-values brings this default of the chart 0.14.0 along. */}}
{{- if and (eq $name "redis-compatibility") (eq (toString $value) "auto") }}{{ continue }}{{ end }}
{{- range kindIs "slice" $value | ternary $value (list $value) }}
{{- if not (kindIs "invalid" .) }}
{{ $name }} {{ include "dkv.word" . }}
{{- end }}
{{- end }}
{{- end }}
{{- if eq (include "dkv.zoneSource" .) "nodeLookup" }}
include /run/dkv/zone.conf
{{- end }}
{{- end -}}
