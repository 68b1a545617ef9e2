{{- $name := include "rowlock.name" . -}}
{{- if .Values.dashboards.enabled }}
{{- range $i, $dashboard := list "cluster" "queues" }}
---
# Loaded by the Grafana sidecar.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard-{{ $dashboard }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "rowlock.member" $ | nindent 4 }}
    {{- include "rowlock.userLabels" (list $ 4 $.Values.dashboards.labels) }}
  {{- with $.Values.dashboards.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  rowlock-{{ $dashboard }}.json: |-
    {{- $.Files.Get (printf "files/rowlock-%s.json" $dashboard) | trim | nindent 4 }}
{{- end }}
{{- end }}
