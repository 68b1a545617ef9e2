{{- $name := include "rowlock.name" . -}}
{{- if .Values.serviceMonitor.enabled -}}
# Makes the Prometheus Operator scrape every member.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "rowlock.member" . | nindent 4 }}
    {{- include "rowlock.userLabels" (list $ 4 .Values.serviceMonitor.labels) }}
spec:
  # The alerting rules select this job name.
  jobLabel: prometheus-job
  selector:
    matchLabels:
      {{- include "rowlock.member" . | nindent 6 }}
      prometheus-job: rowlock
  endpoints:
    - port: http
      interval: {{ .Values.serviceMonitor.interval }}
      # Distinguishes clusters in alerts and dashboards.
      relabelings:
        - targetLabel: cluster
          replacement: {{ .Release.Namespace }}/{{ $name }}
      {{- if not .Values.insecure }}
      scheme: https
      tlsConfig:
        # Members are scraped by IP address, which their certificates do not list.
        serverName: {{ $name }}.{{ .Release.Namespace }}.svc
        ca:
          secret:
            name: {{ include "rowlock.tlsSecret" . }}
            key: ca.crt
        {{- if .Values.tls.requireClientCert }}
        cert:
          secret:
            name: {{ include "rowlock.clientSecret" . }}
            key: tls.crt
        keySecret:
          name: {{ include "rowlock.clientSecret" . }}
          key: tls.key
        {{- end }}
      authorization:
        credentials:
          name: {{ .Values.serviceMonitor.tokenSecret | default (printf "%s-prometheus-token" $name) }}
          key: token
      {{- end }}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "rowlock.member" . | nindent 4 }}
    {{- include "rowlock.userLabels" (list $ 4 .Values.prometheusRule.labels) }}
spec:
  {{- /* An alert about absent series has only the labels of its selector. */}}
  {{- $absent := `absent_over_time(up{job="rowlock"` }}
  {{- .Files.Get "files/rowlock.rules.yaml" | replace $absent (printf "%s, namespace=%q" $absent .Release.Namespace) | nindent 2 }}
{{- end }}
