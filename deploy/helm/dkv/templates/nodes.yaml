{{- include "dkv.check" . -}}
{{- $name := include "dkv.name" . -}}
{{- $isCluster := include "dkv.isCluster" . -}}
{{- $zoneSource := include "dkv.zoneSource" . -}}
{{- $hasLookup := eq $zoneSource "nodeLookup" -}}
{{- $hasSetup := or $hasLookup .Values.auth.users -}}
{{- $givenSecrets := include "dkv.givenSecrets" . | fromYaml -}}
{{- $hasBackupClaim := and .Values.backup.enabled .Values.backup.existingClaim -}}
{{- $scheme := ternary "HTTPS" "HTTP" .Values.tls.enabled -}}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "dkv.metadata" (list . "" "node") | nindent 2 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ include "dkv.nodes" . }}
  # No node is ready before its set is formed. With OrderedReady the second pod would never be made.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels: {{- include "dkv.selector" (list . "node") | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "dkv.selector" (list . "node") | fromYaml) .Values.podLabels .Values.commonLabels | toYaml | nindent 8 }}
      annotations:
        checksum/config: {{ list (include "dkv.conf" .) (include "dkv.command" .) .Values.auth.users | toJson | sha256sum | quote }}
        kubectl.kubernetes.io/default-container: dkv
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: {{ add .Values.preStopSeconds 30 }}
      {{- include "dkv.podSettings" (list . .Values) | nindent 6 }}
      {{- include "dkv.spread" (list . "node") | nindent 6 }}
      {{- if $hasSetup }}
      initContainers:
        {{- if $hasLookup }}
        - name: zone
          {{- include "dkv.image" . | nindent 10 }}
          {{- include "dkv.podScript" (list "write-zone" .Values.zones.topologyKey) | nindent 10 }}
          {{- include "dkv.toolResources" . | nindent 10 }}
          env:
            - { name: NODE_NAME, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
          volumeMounts:
            - { name: config, mountPath: /etc/dkv, readOnly: true }
            - { name: setup, mountPath: /run/dkv }
            # Only this container has the token.
            - { name: api, mountPath: /run/secrets/api, readOnly: true }
        {{- end }}
        {{- if .Values.auth.users }}
        - name: users
          {{- include "dkv.image" . | nindent 10 }}
          {{- include "dkv.podScript" (list "write-users") | nindent 10 }}
          {{- include "dkv.toolResources" . | nindent 10 }}
          volumeMounts:
            - { name: config, mountPath: /etc/dkv, readOnly: true }
            - { name: setup, mountPath: /run/dkv }
            - { name: passwords, mountPath: /run/secrets/users, readOnly: true }
        {{- end }}
      {{- end }}
      containers:
        - name: dkv
          {{- include "dkv.image" . | nindent 10 }}
          args: [/etc/dkv/dkv.conf]
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            {{- if eq $zoneSource "podLabel" }}
            - name: DKV_AVAILABILITY_ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            {{- end }}
            {{- range $directive, $value := include "dkv.directives" . | fromYaml }}
            - { name: DKV_{{ $directive | upper | replace "-" "_" }}, value: {{ quote $value }} }
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - { name: redis, containerPort: 6379 }
            - { name: http, containerPort: 8080 }
            {{- if $isCluster }}
            - { name: peer, containerPort: 16379 }
            {{- end }}
            {{- if .Values.sentinel.enabled }}
            - { name: sentinel, containerPort: 26379 }
            {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          livenessProbe:
            httpGet: { path: /livez, port: http, scheme: {{ $scheme }} }
            {{- toYaml .Values.livenessProbe | nindent 12 }}
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: {{ $scheme }} }
            {{- toYaml .Values.readinessProbe | nindent 12 }}
          {{- if .Values.preStopSeconds }}
          lifecycle:
            preStop: { sleep: { seconds: {{ .Values.preStopSeconds }} } }
          {{- end }}
          volumeMounts:
            - { name: data, mountPath: /data }
            {{- include "dkv.toolMounts" . | nindent 12 }}
            {{- if $hasSetup }}
            - { name: setup, mountPath: /run/dkv, readOnly: true }
            {{- end }}
            {{- range $folder, $from := $givenSecrets }}
            {{- if first $from }}
            - { name: {{ $folder }}, mountPath: /run/secrets/{{ $folder }}, readOnly: true }
            {{- end }}
            {{- end }}
            {{- if $hasBackupClaim }}
            - { name: repository, mountPath: /backup }
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        {{- include "dkv.toolVolumes" . | nindent 8 }}
        {{- if $hasSetup }}
        - { name: setup, emptyDir: { medium: Memory, sizeLimit: 8Mi } }
        {{- end }}
        {{- if .Values.auth.users }}
        {{- include "dkv.passwordsVolume" . | nindent 8 }}
        {{- end }}
        {{- if $hasLookup }}
        - name: api
          projected:
            sources:
              - serviceAccountToken: { path: token, expirationSeconds: 600 }
              - configMap: { name: kube-root-ca.crt, items: [{ key: ca.crt, path: ca.crt }] }
        {{- end }}
        {{- range $folder, $from := $givenSecrets }}
        {{- if first $from }}
        - name: {{ $folder }}
          secret: { secretName: {{ first $from | quote }}, defaultMode: 0440, items: [{ key: {{ last $from }}, path: {{ last $from }} }] }
        {{- end }}
        {{- end }}
        {{- if $hasBackupClaim }}
        - { name: repository, persistentVolumeClaim: { claimName: {{ quote .Values.backup.existingClaim }} } }
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates: {{- include "dkv.claim" .Values.persistence | nindent 4 }}
{{- if and $isCluster .Values.podDisruptionBudget.enabled }}
---
# Kubernetes does not know which pods form a set, so it may take only one of all.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "dkv.metadata" (list . "" "node") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "dkv.selector" (list . "node") | nindent 6 }}
{{- end }}
