{{/* The command `dkv` of the pods. */}}
{{- define "dkv.command" -}}
#!/bin/sh
# Runs dkv's tools. cli, cluster, bench and import get the address, password and certificate of this release.
run() { exec bun --no-env-file --config=/dev/null --tsconfig-override=/dev/null /opt/dkv/src/main.ts "$@"; }
export DKV_COMMAND=dkv DKV_CLI_HISTORY=/tmp/history
{{- if .Values.auth.enabled }}
export DKV_CLI_AUTH="${DKV_CLI_AUTH:-$(cat /run/secrets/dkv/password)}"
{{- end }}
to="-h ${TOOL_HOST:-$POD_IP} -p ${TOOL_PORT:-6379}"
{{- if .Values.tls.enabled }}
to="$to --tls --sni {{ include "dkv.host" . }} --cacert /run/secrets/tls/ca.crt --cert /run/secrets/tls/tls.crt --key /run/secrets/tls/tls.key"
{{- end }}
case "$1" in
  cli | bench) tool=$1; shift; run "$tool" $to "$@" ;;
  cluster) [ $# -gt 1 ] && run "$@" $to; run "$@" ;;
  import) case " $* " in *" -"[hpsu]* | *" --host"* | *" --port"* | *" --socket"* | *" --uri"*) run "$@" ;; esac; run "$@" $to ;;
  "") run --help ;;
  *) run "$@" ;;
esac
{{- end -}}

apiVersion: v1
kind: ConfigMap
metadata: {{- include "dkv.metadata" (list . "" "node") | nindent 2 }}
data:
  dkv.conf: | {{- include "dkv.conf" . | nindent 4 }}
  dkv: | {{- include "dkv.command" . | nindent 4 }}
  pod.mjs: | {{- .Files.Get "files/pod.mjs" | trim | nindent 4 }}
  users.json: {{ toJson .Values.auth.users | quote }}
  release.json: {{ include "dkv.record" . | quote }}
