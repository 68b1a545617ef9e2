{{- /*
A Job applies the value 'config' as a cluster file. It must also run after that value is removed, to prune what it declared. The
ServiceAccount, which has no permissions, records that the release has had it.
*/ -}}
{{- if .Values.quotas -}}
  {{- fail "the value 'quotas' is replaced by 'config'. Move each quota to config.quotas, with the names memory_bytes, payload_bytes, history_bytes, queues, schedules and rate, and set 'quotas: []'. The cluster keeps its quotas meanwhile." -}}
{{- end -}}
{{- $name := printf "%s-apply" (include "rowlock.name" .) -}}
{{- if or (kindIs "map" .Values.config) (lookup "v1" "ServiceAccount" .Release.Namespace $name) -}}
{{- $addr := printf "--addr=%s.%s.svc:7300" (include "rowlock.name" .) .Release.Namespace -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "rowlock.jobLabels" . | nindent 4 }}
    {{- include "rowlock.userLabels" (list $ 4) }}
automountServiceAccountToken: false
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "rowlock.jobLabels" . | nindent 4 }}
    {{- include "rowlock.userLabels" (list $ 4) }}
data:
  config.json: {{ include "rowlock.clusterFile" . | toJson }}
---
{{ include "rowlock.job" (list . (list "apply" "--file=/etc/rowlock/apply/config.json" "--prune" "--allow-empty" "--yes" "--wait=9m" $addr)) }}
{{- end }}
