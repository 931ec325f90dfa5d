{{- if and .Values.tls.enabled .Values.tls.certManager.issuerRef }}
{{- $name := include "dkv.name" . }}
{{- $short := list $name (printf "%s.%s" $name .Release.Namespace) (printf "%s.%s" (include "dkv.host" .) .Values.clusterDomain) "localhost" }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "dkv.metadata" (list . "" "node") | nindent 2 }}
spec:
  secretName: {{ include "dkv.tlsSecret" . }}
  issuerRef: {{ toJson .Values.tls.certManager.issuerRef }}
  duration: {{ .Values.tls.certManager.duration }}
  commonName: {{ $name }}
  dnsNames: {{- concat (include "dkv.certificateNames" . | fromJsonArray) $short .Values.tls.certManager.extraDnsNames | uniq | toYaml | nindent 4 }}
  # A node also shows it when it dials another node, or ZooKeeper.
  usages: [digital signature, server auth, client auth]
  privateKey: { algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Always }
{{- end }}
