{{- if .Values.podDisruptionBudget.enabled -}}
# Node drains evict one member at a time. A member that is not ready never blocks a drain.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "rowlock.name" . }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "rowlock.member" . | nindent 4 }}
    {{- include "rowlock.userLabels" (list $ 4) }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "rowlock.member" . | nindent 6 }}
{{- end }}
