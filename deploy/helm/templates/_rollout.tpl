{{/*
Fails if an upgrade would restart a member that the quorum needs, from a list of the chart's context and the pod template's checksum.

The controller replaces the pod with the highest ordinal first, whatever the state of the others. An upgrade is therefore safe if only
that pod is down, as after a bad upgrade. If no pod is ready, there is no quorum to lose. Without access to a cluster, nothing is checked.
*/}}
{{- define "rowlock.checkRollout" -}}
{{- $root := first . -}}
{{- $name := include "rowlock.name" $root -}}
{{- $set := lookup "apps/v1" "StatefulSet" $root.Release.Namespace $name -}}
{{- if and $set (not ($root.Values.rollout).repair) -}}
  {{- $sameImage := eq (first $set.spec.template.spec.containers).image (include "rowlock.image" $root) -}}
  {{- $samePod := eq (dig "metadata" "annotations" "rowlock/pod-checksum" "" $set) (last .) -}}
  {{- if not (and $sameImage $samePod) -}}
    {{- $replicas := int $set.spec.replicas -}}
    {{- $ready := 0 -}}
    {{- $down := list -}}
    {{- range $ordinal := until $replicas -}}
      {{- $pod := printf "%s-%d" $name $ordinal -}}
      {{- if include "rowlock.podReady" (lookup "v1" "Pod" $root.Release.Namespace $pod) -}}
        {{- $ready = add1 $ready -}}
      {{- else if lt (add1 $ordinal) $replicas -}}
        {{- $down = append $down $pod -}}
      {{- end -}}
    {{- end -}}
    {{- $tolerated := div (sub (min $replicas 5) 1) 2 -}}
    {{- if and $ready $down (ge (len $down) $tolerated) -}}
      {{- $advice := "Wait for them or, if this upgrade repairs them, set rollout.repair=true: see 'Upgrade' in the chart's README" -}}
      {{- fail (printf "this upgrade restarts the members, which would lose the quorum, because these are not ready: %s. %s" (join ", " $down) $advice) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Whether a pod, which may be missing, is ready and not terminating. */}}
{{- define "rowlock.podReady" -}}
{{- if not (dig "metadata" "deletionTimestamp" "" .) -}}
{{- range dig "status" "conditions" list . }}{{ if and (eq .type "Ready") (eq .status "True") }}true{{ end }}{{ end -}}
{{- end -}}
{{- end -}}
