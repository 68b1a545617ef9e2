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
    {{- include "rowlock.userLabels" (list $ 4) }}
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
{{- with include "rowlock.pools" . | fromJsonArray }}
---
# Other pods can reach only the workers' metrics, not their handlers.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "rowlock.name" $ }}-workers
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    app.kubernetes.io/name: {{ include "rowlock.name" $ }}
    {{- include "rowlock.userLabels" (list $ 4) }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: {{ include "rowlock.name" $ }}
    matchExpressions:
      - key: app.kubernetes.io/component
        operator: In
        values:
          {{- range . }}
          - {{ .name | quote }}
          {{- end }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {}
        {{- with $.Values.networkPolicy.scrapers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        - port: worker-metrics
    {{- with $.Values.networkPolicy.workerIngress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
{{- end }}
