{{- /*
The Job must also run after the last quota is removed from the values. The ServiceAccount, which has no permissions, records that the
release has had quotas.
*/ -}}
{{- $name := include "rowlock.name" . -}}
{{- if or (kindIs "slice" .Values.quotas) (lookup "v1" "ServiceAccount" .Release.Namespace (printf "%s-quotas" $name)) -}}
{{- $patterns := dict -}}
{{- range .Values.quotas -}}
  {{- if hasKey $patterns .pattern }}{{ fail (printf "quotas: the pattern %s is listed twice" .pattern) }}{{ end -}}
  {{- $_ := set $patterns .pattern true -}}
{{- end -}}
{{- $addr := printf "--addr=%s.%s.svc:7300" $name .Release.Namespace -}}
{{- $manager := printf "--managed-by=helm/%s/%s" .Release.Namespace .Release.Name -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-quotas
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "rowlock.jobLabels" . | nindent 4 }}
    {{- include "rowlock.userLabels" (list $ 4) }}
automountServiceAccountToken: false
---
{{ include "rowlock.job" (list . (list "quotas" (toJson (.Values.quotas | default list)) $manager $addr)) }}
{{- end }}
