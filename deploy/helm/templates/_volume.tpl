{{/*
Fails if an upgrade would change the StatefulSet's claim template. The API server would refuse that too, but only after Helm has upgraded
the workers. Without access to a cluster, nothing is checked.
*/}}
{{- define "rowlock.checkVolume" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "rowlock.name" .) -}}
{{- range dig "spec" "volumeClaimTemplates" list $set -}}
  {{- $size := dig "spec" "resources" "requests" "storage" "" . -}}
  {{- $class := dig "spec" "storageClassName" "" . -}}
  {{- $have := include "rowlock.bytes" $size -}}
  {{- $want := include "rowlock.bytes" $.Values.persistence.size -}}
  {{- if or (and $have $want (ne $have $want)) (ne $class ($.Values.persistence.storageClass | default "")) -}}
    {{- $advice := "To change them, see https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/disk-full.md#grow-the-volume" -}}
    {{- fail (printf "an upgrade cannot change the members' volumes, which have persistence.size=%v and persistence.storageClass=%q. %s" $size $class $advice) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* The number of bytes in a quantity, because the API server rewrites 1024Mi as 1Gi. It is empty for a fraction or an unusual unit. */}}
{{- define "rowlock.bytes" -}}
{{- $units := dict "M" 1000000 "G" 1000000000 "T" 1000000000000 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- $number := regexFind "^[1-9][0-9]*" (toString .) -}}
{{- with get $units (trimPrefix $number (toString .)) }}{{ mul $number . }}{{ end -}}
{{- end -}}
