{{- if and .Values.tls.certManager.enabled (not .Values.insecure) -}}
{{- $name := include "rowlock.name" . -}}
{{- $service := printf "%s.%s.svc" $name .Release.Namespace -}}
{{- $dnsNames := list "localhost" -}}
{{- $ipAddresses := list "127.0.0.1" "::1" -}}
{{- range concat (include "rowlock.hosts" . | splitList ",") .Values.tls.certManager.dnsNames -}}
{{- if regexMatch "^[0-9.]+$|:" . }}{{ $ipAddresses = append $ipAddresses . }}{{ else }}{{ $dnsNames = append $dnsNames . }}{{ end -}}
{{- end -}}
# One certificate for all members, renewed by cert-manager. Members reload it without a restart.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "rowlock.member" . | nindent 4 }}
    {{- include "rowlock.userLabels" (list $ 4) }}
spec:
  secretName: {{ include "rowlock.tlsSecret" . }}
  issuerRef:
    {{- $_ := required "tls.certManager.issuerRef.name is missing" .Values.tls.certManager.issuerRef.name }}
    {{- toYaml .Values.tls.certManager.issuerRef | nindent 4 }}
  duration: {{ .Values.tls.certManager.duration }}
  renewBefore: {{ .Values.tls.certManager.renewBefore }}
  privateKey:
    {{- $key := .Values.tls.certManager.privateKey | default (dict "algorithm" "ECDSA" "size" 256) }}
    {{- include "rowlock.override" (list (dict "rotationPolicy" "Always") $key) | nindent 4 }}
  usages: [digital signature, server auth, client auth]
  # Rowlock ignores the subject, but issuers such as Vault require one.
  commonName: {{ .Values.tls.certManager.commonName | default (ternary $service $name (le (len $service) 64)) | quote }}
  {{- with .Values.tls.certManager.subject }}
  subject:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  # This URI identifies a member certificate.
  uris: ["urn:rowlock:member"]
  dnsNames:
    {{- uniq $dnsNames | toYaml | nindent 4 }}
  ipAddresses: {{ uniq $ipAddresses | toJson }}
{{- end }}
