{{/* Names, labels and figures that follow from the values. A template that answers yes or no returns "true" or nothing. */}}

{{- define "dkv.name" -}}
{{- .Values.fullnameOverride | default (ternary .Release.Name (printf "%s-%s" .Release.Name .Chart.Name) (contains .Chart.Name .Release.Name)) -}}
{{- end -}}

{{/* The Service's name, which the certificate has. Nodes, tools and Prometheus check it. */}}
{{- define "dkv.host" -}}{{ include "dkv.name" . }}.{{ .Release.Namespace }}.svc{{- end -}}
{{- define "dkv.nodesDomain" -}}{{ include "dkv.name" . }}-nodes.{{ .Release.Namespace }}.svc{{- end -}}
{{- define "dkv.zookeeperDomain" -}}{{ include "dkv.name" . }}-zookeeper.{{ .Release.Namespace }}.svc{{- end -}}
{{- define "dkv.job" -}}{{ .Release.Namespace }}/{{ include "dkv.name" . }}{{- end -}}
{{- define "dkv.secret" -}}{{ .Values.auth.existingSecret | default (include "dkv.name" .) }}{{- end -}}
{{- define "dkv.tlsSecret" -}}{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "dkv.name" .)) }}{{- end -}}

{{/* Takes (list $ component). A chart that has this one twice gives each an alias, which becomes Chart.Name. */}}
{{- define "dkv.selector" -}}
app.kubernetes.io/name: {{ (first .).Chart.Name }}
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end -}}

{{/* An object's name, namespace and labels. Takes (list $ suffix component), and optionally more labels. */}}
{{- define "dkv.metadata" -}}
{{- $ := first . -}}
{{- $labels := include "dkv.selector" (list $ (index . 2)) | fromYaml -}}
{{- $_ := set $labels "app.kubernetes.io/version" $.Chart.AppVersion -}}
{{- $_ := set $labels "app.kubernetes.io/managed-by" $.Release.Service -}}
name: {{ include "dkv.name" $ }}{{ index . 1 }}
namespace: {{ $.Release.Namespace | quote }}
labels: {{- merge $labels (index (append . dict) 3) $.Values.commonLabels | toYaml | nindent 2 }}
{{- end -}}

{{- define "dkv.isCluster" -}}{{ if ne .Values.shape "server" }}true{{ end }}{{- end -}}
{{- define "dkv.hasZookeeper" -}}{{ if and (include "dkv.isCluster" .) (not .Values.zookeeper.servers) }}true{{ end }}{{- end -}}

{{- define "dkv.sets" -}}{{ .Values.cluster.sets | int | default (ternary 2 1 (eq .Values.shape "sharded")) }}{{- end -}}

{{- define "dkv.nodes" -}}
{{- if include "dkv.isCluster" . -}}
{{- add (mul (include "dkv.sets" .) .Values.cluster.replicationFactor) .Values.cluster.spares -}}
{{- else -}}1{{- end -}}
{{- end -}}

{{/* podLabel, nodeLookup or none. */}}
{{- define "dkv.zoneSource" -}}
{{- if not (include "dkv.isCluster" .) -}}none
{{- else if ne .Values.zones.source "auto" -}}{{ .Values.zones.source }}
{{- else if and (semverCompare ">=1.35.0-0" .Capabilities.KubeVersion.Version) (eq .Values.zones.topologyKey "topology.kubernetes.io/zone") -}}podLabel
{{- else -}}nodeLookup
{{- end -}}
{{- end -}}

{{- define "dkv.zookeeperAddress" -}}
{{- $servers := .Values.zookeeper.servers -}}
{{- if not $servers -}}
{{- range until (int .Values.zookeeper.replicas) -}}
{{- $servers = append $servers (printf "%s-zookeeper-%d.%s:%d" (include "dkv.name" $) . (include "dkv.zookeeperDomain" $) (ternary 2281 2181 $.Values.tls.enabled)) -}}
{{- end -}}
{{- end -}}
{{ join "," $servers }}{{ include "dkv.zookeeperPath" . }}
{{- end -}}

{{- define "dkv.zookeeperPath" -}}{{ .Values.zookeeper.path | default (printf "/dkv/%s" (include "dkv.job" .)) }}{{- end -}}

{{/* The names that the certificate needs, as a JSON array. */}}
{{- define "dkv.certificateNames" -}}
{{- $names := list (include "dkv.host" .) -}}
{{- if include "dkv.isCluster" . }}{{ $names = append $names (printf "*.%s" (include "dkv.nodesDomain" .)) }}{{ end -}}
{{- if include "dkv.hasZookeeper" . }}{{ $names = append $names (printf "*.%s" (include "dkv.zookeeperDomain" .)) }}{{ end -}}
{{- toJson $names -}}
{{- end -}}

{{/* The Secret and key with a user's password, as JSON. Takes (list $ user). */}}
{{- define "dkv.passwordOf" -}}
{{- $user := last . -}}
{{- $user.passwordSecret | default (dict "name" (include "dkv.secret" (first .)) "key" (printf "user-%s" $user.name)) | toJson -}}
{{- end -}}

{{/* The bytes of a quantity such as 2Gi or 1.5G. */}}
{{- define "dkv.bytes" -}}
{{- $text := ternary (toString .) (toString (int64 .)) (kindIs "string" .) -}}
{{- $units := dict "" 1 "k" 1000 "M" 1000000 "G" 1000000000 "T" 1000000000000 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- mulf (regexFind "^[0-9.]+" $text) (get $units (regexFind "[A-Za-z]*$" $text)) | int64 -}}
{{- end -}}

{{- define "dkv.maxmemory" -}}
{{- div (mul (include "dkv.bytes" .Values.resources.limits.memory) .Values.maxmemoryPercent) 100 -}}
{{- end -}}

{{/* What a later upgrade compares its values with, as JSON. */}}
{{- define "dkv.record" -}}
{{- $record := dict "shape" .Values.shape "nodes" (include "dkv.nodes" . | int) "persistence" .Values.persistence -}}
{{- if include "dkv.isCluster" . -}}
{{- $users := list -}}
{{- range .Values.auth.users }}{{ $users = append $users .name }}{{ end -}}
{{- $_ := set $record "users" $users -}}
{{- $_ := set $record "spares" (int .Values.cluster.spares) -}}
{{- $_ := set $record "secret" (include "dkv.secret" .) -}}
{{- $_ := set $record "zookeeper.persistence" .Values.zookeeper.persistence -}}
{{- $_ := set $record "initialSets" (include "dkv.initialSets" . | int) -}}
{{- $_ := set $record "fixed" (dict
  "cluster.slotHash" .Values.cluster.slotHash
  "cluster.replicationFactor" (toString .Values.cluster.replicationFactor)
  "cluster.writeQuorum" (toString .Values.cluster.writeQuorum)
  "tls.enabled" (toString .Values.tls.enabled)
  "zookeeper.path" (include "dkv.zookeeperPath" .)
  "zookeeper.servers" (ternary "empty" "given" (empty .Values.zookeeper.servers))
  "zookeeper.replicas" (toString .Values.zookeeper.replicas)) -}}
{{- end -}}
{{- toJson $record -}}
{{- end -}}

{{/* The record of the release as it runs now; {} at the first installation and in `helm template`. */}}
{{- define "dkv.formerRecord" -}}
{{- lookup "v1" "ConfigMap" .Release.Namespace (include "dkv.name" .) | dig "data" "release.json" "{}" -}}
{{- end -}}

{{/* Stays as it was at the installation, so that growing restarts no pod. */}}
{{- define "dkv.initialSets" -}}
{{- min (include "dkv.sets" .) ((include "dkv.formerRecord" . | fromJson).initialSets | default (include "dkv.sets" .)) -}}
{{- end -}}
