{{- if and .Values.tls.certManager.enabled (not .Values.insecure) -}}
{{- $name := include "rowlock.name" . -}}
{{- $domain := printf "%s.svc" .Release.Namespace -}}
# One certificate for all members, renewed by cert-manager. Members reload it without a restart.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "rowlock.member" . | nindent 4 }}
spec:
  secretName: {{ include "rowlock.tlsSecret" . }}
  issuerRef:
    {{- $_ := required "tls.certManager.issuerRef.name is missing" .Values.tls.certManager.issuerRef.name }}
    {{- toYaml .Values.tls.certManager.issuerRef | nindent 4 }}
  duration: {{ .Values.tls.certManager.duration }}
  renewBefore: {{ .Values.tls.certManager.renewBefore }}
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  usages: [digital signature, server auth, client auth]
  # This URI identifies a member certificate.
  uris: ["urn:rowlock:member"]
  dnsNames:
    - localhost
    - {{ $name }}
    - {{ $name }}.{{ $domain }}
    - "*.{{ $name }}-members.{{ $domain }}"
    {{- range .Values.tls.certManager.dnsNames }}
    - {{ . | quote }}
    {{- end }}
  ipAddresses: ["127.0.0.1", "::1"]
{{- end }}
