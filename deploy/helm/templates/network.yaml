{{- if .Values.networkPolicy.enabled -}}
# Only members can reach Raft. Only this namespace can reach the API, the JSON gateway and the metrics. Add a rule for Prometheus
# or producers in another namespace.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "rowlock.name" . }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "rowlock.member" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "rowlock.member" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "rowlock.member" . | nindent 14 }}
      ports:
        - port: raft
    - from:
        - podSelector: {}
        {{- with .Values.networkPolicy.clients }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        - port: api
        - port: http
    {{- with .Values.networkPolicy.scrapers }}
    - from:
        {{- toYaml . | nindent 8 }}
      ports:
        - port: http
    {{- end }}
{{- end }}
