{{/* The variables with which `dkv` reaches the Service. */}}
{{- define "dkv.toolEnv" -}}
env:
  - { name: TOOL_HOST, value: {{ include "dkv.host" . }} }
  - { name: TOOL_PORT, value: {{ quote .Values.service.port }} }
{{- end -}}

{{- $labels := merge (include "dkv.selector" (list . "tool") | fromYaml) .Values.podLabels .Values.commonLabels -}}
# `helm test` writes a key through the Service, and reads it again.
apiVersion: v1
kind: Pod
metadata:
  {{- include "dkv.metadata" (list . "-test" "tool" .Values.podLabels) | nindent 2 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  restartPolicy: Never
  {{- include "dkv.podSettings" (list . .Values) | nindent 2 }}
  containers:
    - name: test
      {{- include "dkv.image" . | nindent 6 }}
      {{- include "dkv.toolEnv" . | nindent 6 }}
      {{- include "dkv.toolResources" . | nindent 6 }}
      command:
        - sh
        - -ec
        - now=$(date +%s); dkv cli SET dkv:helm-test $now EX 60; dkv cli GETDEL dkv:helm-test | grep $now
      volumeMounts: {{- include "dkv.toolMounts" . | nindent 8 }}
  volumes: {{- include "dkv.toolVolumes" . | nindent 4 }}

{{- $removed := (include "dkv.formerRecord" . | fromJson).users | default list }}
{{- range .Values.auth.users }}{{ $removed = without $removed .name }}{{ end }}
{{- if and (include "dkv.isCluster" .) (or .Values.auth.users $removed) }}
---
# A cluster reads the ACL file only at its first start. This Job brings later changes.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "dkv.metadata" (list . "-users" "tool") | nindent 2 }}
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 4
  template:
    metadata:
      labels: {{- toYaml $labels | nindent 8 }}
    spec:
      restartPolicy: Never
      {{- include "dkv.podSettings" (list . .Values) | nindent 6 }}
      containers:
        - name: users
          {{- include "dkv.image" . | nindent 10 }}
          {{- include "dkv.podScript" (prepend $removed "apply-users") | nindent 10 }}
          {{- include "dkv.toolEnv" . | nindent 10 }}
          {{- include "dkv.toolResources" . | nindent 10 }}
          volumeMounts:
            {{- include "dkv.toolMounts" . | nindent 12 }}
            {{- if .Values.auth.users }}
            - { name: passwords, mountPath: /run/secrets/users, readOnly: true }
            {{- end }}
      volumes:
        {{- include "dkv.toolVolumes" . | nindent 8 }}
        {{- if .Values.auth.users }}
        {{- include "dkv.passwordsVolume" . | nindent 8 }}
        {{- end }}
{{- end }}
