{{/* Refuses values that contradict each other, or the release that runs. values.schema.json checks each value by itself. */}}

{{- define "dkv.check" -}}
{{- $problems := list (include "dkv.valueProblems" .) (include "dkv.upgradeProblems" .) | join "\n" | splitList "\n" | compact -}}
{{- if $problems }}{{ fail (printf "\n\n- %s" (join "\n- " $problems)) }}{{ end -}}
{{- end -}}

{{/* One problem a line. */}}
{{- define "dkv.valueProblems" -}}
{{- $v := .Values -}}
{{- $isCluster := include "dkv.isCluster" . -}}
{{- $name := include "dkv.name" . -}}
{{- if not $v.image.repository }}
dkv has no public image. Build the Dockerfile, push the image to your registry, and set image.repository.
{{- end }}
{{- if or (gt (len $name) 42) (not (regexMatch "^[a-z]([-a-z0-9]*[a-z0-9])?$" $name)) }}
The name {{ $name }} does not fit into the names of Services and pods. Set fullnameOverride to at most 42 letters, digits and dashes, beginning with a letter.
{{- end }}
{{- if lt (include "dkv.maxmemory" . | int64) 134217728 }}
maxmemory would be below the 128 MiB that dkv needs. Raise resources.limits.memory to 256Mi or more, or raise maxmemoryPercent.
{{- end }}

{{- if and (ne $v.shape "sharded") (gt (int $v.cluster.sets) 1) }}
The shape {{ $v.shape }} cannot have {{ $v.cluster.sets }} replica sets. Set shape=sharded, or remove cluster.sets.
{{- end }}
{{- if and (not $isCluster) (or $v.cluster.spares $v.zookeeper.servers) }}
A server has no spares and no ZooKeeper. Set shape=plain, or remove cluster.spares and zookeeper.servers.
{{- end }}
{{- if $isCluster }}
{{- if gt (int $v.cluster.writeQuorum) (int $v.cluster.replicationFactor) }}
No write could be answered. Lower cluster.writeQuorum to at most cluster.replicationFactor, which is {{ $v.cluster.replicationFactor }}.
{{- else if and $v.podDisruptionBudget.enabled (eq (int $v.cluster.writeQuorum) (int $v.cluster.replicationFactor)) }}
Every write needs all copies, so no disruption budget can protect it. Raise cluster.replicationFactor, or set podDisruptionBudget.enabled=false.
{{- end }}
{{- if and (eq $v.shape "sharded") $v.cluster.autoRebalance (ge (int $v.cluster.spares) (int $v.cluster.replicationFactor)) }}
{{ $v.cluster.spares }} spares would form another replica set. Lower cluster.spares, or set cluster.autoRebalance=false.
{{- end }}
{{- if and (eq $v.zones.source "podLabel") (ne $v.zones.topologyKey "topology.kubernetes.io/zone") }}
Kubernetes does not copy the label {{ $v.zones.topologyKey }} to pods. Set zones.source=nodeLookup.
{{- end }}
{{- end }}
{{- if and $v.sentinel.enabled (ne $v.shape "plain") }}
Sentinel names the primary of a plain cluster. Set shape=plain, or sentinel.enabled=false.
{{- end }}
{{- if and (ne $v.service.type "ClusterIP") (or (eq $v.shape "sharded") $v.sentinel.enabled) }}
Clients of a sharded cluster or of Sentinel are sent to pods, which they cannot reach from outside. Set service.type=ClusterIP, or use shape=plain without Sentinel.
{{- end }}

{{- if and (not $v.zookeeper.servers) (or $v.zookeeper.tls.enabled $v.zookeeper.tls.caSecret) }}
zookeeper.tls is for an ensemble in zookeeper.servers. Remove it: the included ensemble has TLS with tls.enabled=true.
{{- else if and $v.zookeeper.tls.enabled (not $v.zookeeper.tls.caSecret) (not $v.tls.enabled) }}
The nodes need the authority of ZooKeeper's certificates. Set zookeeper.tls.caSecret.
{{- else if and $v.zookeeper.servers $v.tls.enabled (kindIs "invalid" $v.zookeeper.tls.enabled) }}
Clients have TLS, but the nodes' login would go in clear to ZooKeeper. Set zookeeper.tls.enabled=true, or false for a network that you trust.
{{- else if and $v.zookeeper.tls.caSecret (not $v.zookeeper.tls.enabled) }}
zookeeper.tls.caSecret has no effect. Set zookeeper.tls.enabled=true.
{{- end }}
{{- if and $v.tls.enabled (eq (empty $v.tls.existingSecret) (empty $v.tls.certManager.issuerRef)) }}
TLS needs one source of its certificate. Set either tls.existingSecret or tls.certManager.issuerRef.name.
{{- else if and (not $v.tls.enabled) (or $v.tls.existingSecret $v.tls.certManager.issuerRef) }}
A certificate is named, but all ports would be in clear. Set tls.enabled=true.
{{- end }}

{{- if and (not $v.auth.enabled) $v.auth.users }}
Without a password for the user default, every client has all rights. Set auth.enabled=true, or remove auth.users.
{{- end }}
{{- if and (not $v.auth.enabled) (ne $v.service.type "ClusterIP") }}
A Service of type {{ $v.service.type }} would open the data to the outside without a password. Set auth.enabled=true.
{{- end }}
{{- $users := list }}
{{- range $v.auth.users }}
{{- if eq .name "default" }}
The user default has all rights, and the Secret's key `password`. Remove it from auth.users.
{{- else if has .name $users }}
auth.users has {{ .name }} twice. Remove one.
{{- end }}
{{- if regexMatch "(^| )([>#]|nopass( |$))" .rules }}
The rules of the user {{ .name }} have a password or nopass, and would be readable in a ConfigMap. Use passwordSecret.
{{- end }}
{{- $users = append $users .name }}
{{- end }}
{{- with $v.metrics.serviceMonitor.user }}
{{- if not (has . $users) }}
metrics.serviceMonitor.user is not one of auth.users. Add { name: {{ . }}, rules: "+info" } there.
{{- end }}
{{- end }}
{{- $alerts := .Files.Get "files/alerts.yml" }}
{{- range $v.metrics.prometheusRule.disabled }}
{{- if not (contains (printf "alert: %s\n" .) $alerts) }}
There is no alarm {{ . }}. Give metrics.prometheusRule.disabled names of files/alerts.yml.
{{- end }}
{{- end }}

{{- with $v.backup }}
{{- if .enabled }}
{{- if eq (empty .s3.url) (empty .existingClaim) }}
The backup needs one repository. Set either backup.s3.url or backup.existingClaim.
{{- end }}
{{- if and .s3.url (not .s3.credentialsSecret) (not .s3.role) (not (contains "\"AWS_" (toJson $v.extraEnv))) }}
dkv needs keys for S3. Set backup.s3.credentialsSecret, or backup.s3.role=true for the pod's role, or AWS's variables in extraEnv.
{{- else if and .s3.role .s3.credentialsSecret }}
backup.s3.role and backup.s3.credentialsSecret both name the keys for S3. Remove one of them.
{{- end }}
{{- if and .s3.kmsId (eq (toString .s3.sse) "AES256") }}
AES256 takes no KMS key. Set backup.s3.sse=aws:kms, or remove backup.s3.kmsId.
{{- end }}
{{- if and .encrypt (not .keySecret) }}
The backup needs a key. Make a Secret whose `key` is the output of `openssl rand -hex 32`, keep a copy elsewhere, and set backup.keySecret. Or set backup.encrypt=false.
{{- else if and (not .encrypt) .keySecret }}
backup.keySecret contradicts backup.encrypt=false. Remove one of them.
{{- end }}
{{- else if or .s3.url .existingClaim }}
A repository is named, but no backup would be made. Set backup.enabled=true, or remove the repository.
{{- end }}
{{- end }}

{{- $owners := dict
  "port" "service.port" "tls-port" "tls.enabled" "peer-port" "the default" "bind" "the default" "http-bind" "the default" "daemonize" "the default" "dir" "persistence"
  "requirepass" "auth.existingSecret" "user" "auth.users" "aclfile" "auth.users" "maxmemory" "resources.limits.memory and maxmemoryPercent"
  "cluster-enabled" "shape" "cluster-announce-role" "cluster.announceRole" "cluster-secret" "auth.existingSecret" "zookeeper-auth" "auth.existingSecret" "availability-zone" "zones"
  "sentinel-port" "sentinel.enabled" "sentinel-password" "auth.existingSecret" "backup-to" "backup" "http-console" "console" "masterauth" "DKV_MASTERAUTH in extraEnv" }}
{{- $own := include "dkv.directives" . | fromYaml }}
{{- range $directive, $_ := $v.config }}
{{- if or (hasKey $owners $directive) (hasKey $own $directive) }}
The chart does not take {{ $directive }} from `config`. Remove it, and use {{ get $owners $directive | default "the chart's value for it in values.yaml" }}.
{{- end }}
{{- end }}
{{- end -}}

{{/* A machine that has two pods of a component; empty if there is none. Takes (list $ component). */}}
{{- define "dkv.sharedMachine" -}}
{{- $selector := include "dkv.selector" . | fromYaml -}}
{{- $seen := dict -}}
{{- range (lookup "v1" "Pod" (first .).Release.Namespace "").items -}}
{{- if and .spec.nodeName .metadata.labels (deepEqual $selector (pick .metadata.labels "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component")) -}}
{{- if hasKey $seen .spec.nodeName }}{{ .spec.nodeName }}{{ break }}{{ end -}}
{{- $_ := set $seen .spec.nodeName true -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Compares the values with the release that runs. One problem a line. */}}
{{- define "dkv.upgradeProblems" -}}
{{- $name := include "dkv.name" . }}
{{- $kubectl := printf "kubectl -n %s" .Release.Namespace }}
{{- /* Even an empty list has its `kind`. Only a Helm without a cluster gets nothing. */}}
{{- $maps := lookup "v1" "ConfigMap" .Release.Namespace "" }}
{{- if and (not $maps) (not .Values.auth.existingSecret) (include "dkv.secretKeys" . | fromJsonArray) (not (has "new-secrets" .Values.confirm)) }}
Helm cannot read the cluster here, so each run would replace the passwords, and lock the nodes out. Set auth.existingSecret (docs/kubernetes.md), or use --dry-run=server. To only look at the result, add --set 'confirm={new-secrets}'.
{{- end }}
{{- $selector := include "dkv.selector" (list . "node") | fromYaml }}
{{- range $maps.items }}
{{- if and (dig "data" "release.json" "" .) .metadata.labels (ne .metadata.name $name) (deepEqual $selector (pick .metadata.labels "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component")) }}
Under the name {{ $name }} the nodes would get new, empty volumes. Set fullnameOverride={{ .metadata.name }}.
{{- end }}
{{- end }}

{{- with include "dkv.formerRecord" . | fromJson }}
{{- $next := include "dkv.record" $ | fromJson }}
{{- $exec := printf "%s exec %s-0 -- dkv" $kubectl $name }}
{{- if ne (eq .shape "server") (eq $next.shape "server") }}
An upgrade cannot change the shape {{ .shape }} to {{ $next.shape }}. Install another release, and copy the data with `dkv import`.
{{- else if ne .shape "server" }}
{{- /* With the revision, a word that stays in the values confirms no later upgrade. */}}
{{- $shapeWord := printf "shape=%s@%d" $next.shape $.Release.Revision }}
{{- $nodesWord := printf "nodes=%d@%d" (int $next.nodes) $.Release.Revision }}
{{- $words := list }}
{{- if ne .shape $next.shape }}{{ $words = append $words $shapeWord }}{{ end }}
{{- if lt (int $next.nodes) (int .nodes) }}{{ $words = append $words $nodesWord }}{{ end }}
{{- $again := printf "then upgrade with --set 'confirm={%s}'" (join "," $words) }}
{{- if and (has $shapeWord $words) (not (has $shapeWord $.Values.confirm)) }}
The cluster keeps its mode by itself. Run `{{ $exec }} cluster mode {{ $next.shape }}`, {{ $again }}.
{{- end }}
{{- if and (has $nodesWord $words) (gt (sub .spares $next.spares) 1) }}
The last pods need not be the spares, and a set that loses two nodes at once stops. Lower cluster.spares by one in each upgrade.
{{- else if and (has $nodesWord $words) (not (has $nodesWord $.Values.confirm)) }}
The pods from number {{ $next.nodes }} on would be removed, with the copies that they hold. Prepare that as docs/kubernetes.md says, check with `{{ $exec }} cluster status`, {{ $again }}.
{{- end }}
{{- range $value, $was := .fixed }}
{{- if ne $was (get $next.fixed $value) }}
An upgrade cannot change {{ $value }} of a cluster. Leave it {{ $was }}, or install another release and copy the data with `dkv import`.
{{- end }}
{{- end }}
{{- range $component := ternary (list "node" "zookeeper") list (eq $.Values.zones.machineSpread "required") }}
{{- with include "dkv.sharedMachine" (list $ $component) }}
Two {{ $component }} pods run on the machine {{ . }}, and one of them might stay pending. Move one to another machine, or set zones.machineSpread=preferred.
{{- end }}
{{- end }}
{{- $formerName := .secret }}
{{- $former := lookup "v1" "Secret" $.Release.Namespace .secret | dig "data" dict }}
{{- $secret := lookup "v1" "Secret" $.Release.Namespace $next.secret | dig "data" dict }}
{{- range list "cluster-secret" "zookeeper-auth" }}
{{- if or (not (get $secret .)) (and (get $former .) (ne (get $former .) (get $secret .))) }}
The Secret {{ $next.secret }} does not have the cluster's {{ . }}, so restarted nodes would be locked out. Put it there: the running pods have it from the Secret {{ $formerName }}, in /run/secrets/dkv.
{{- end }}
{{- end }}
{{- end }}

{{- $record := . }}
{{- range $value, $set := dict "persistence" $name "zookeeper.persistence" (printf "%s-zookeeper" $name) }}
{{- if and (get $next $value) (ne (toJson (get $record $value)) (toJson (get $next $value))) (lookup "apps/v1" "StatefulSet" $.Release.Namespace $set) }}
Kubernetes cannot change `{{ $value }}` of a StatefulSet. Enlarge each PersistentVolumeClaim, run `{{ $kubectl }} delete statefulset {{ $set }} --cascade=orphan`, and upgrade again.
{{- end }}
{{- end }}
{{- end }}
{{- end -}}
