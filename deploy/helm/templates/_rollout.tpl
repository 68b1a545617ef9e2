{{/*
Fails if an upgrade would restart a member that the quorum needs, from a list of the chart's context and the pod template's checksum.

The controller replaces the pod with the highest ordinal first, whatever the state of the others. An upgrade is therefore safe if only
that pod is down, as after a bad upgrade. If no pod is ready, there is no quorum to lose. Without access to a cluster, nothing is checked.
*/}}
{{- define "rowlock.checkRollout" -}}
{{- $root := first . -}}
{{- $name := include "rowlock.name" $root -}}
{{- $set := lookup "apps/v1" "StatefulSet" $root.Release.Namespace $name -}}
{{- if and $set (not ($root.Values.rollout).repair) (not ($root.Values.rollout).onDelete) -}}
  {{- $sameImage := eq (first $set.spec.template.spec.containers).image (include "rowlock.image" $root) -}}
  {{- $samePod := eq (dig "metadata" "annotations" "rowlock/pod-checksum" "" $set) (last .) -}}
  {{- if or (not (and $sameImage $samePod)) (eq (dig "spec" "updateStrategy" "type" "" $set) "OnDelete") -}}
    {{- $replicas := int $set.spec.replicas -}}
    {{- $unready := include "rowlock.unreadyPods" $set | fromJsonArray -}}
    {{- $down := without $unready (printf "%s-%d" $name (sub $replicas 1)) -}}
    {{- $tolerated := div (sub (min $replicas 5) 1) 2 -}}
    {{- if and (lt (len $unready) $replicas) $down (ge (len $down) $tolerated) -}}
      {{- $advice := "Wait for them or, if this upgrade repairs them, set rollout.onDelete=true: see https://github.com/rowlock/rowlock/blob/v0.13.0/docs/runbook/kubernetes.md" -}}
      {{- fail (printf "this upgrade restarts the members, which would lose the quorum, because these are not ready: %s. %s" (join ", " $down) $advice) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* The names of a StatefulSet's pods that are missing, terminating or not ready, as a JSON list. */}}
{{- define "rowlock.unreadyPods" -}}
{{- $names := list -}}
{{- range until (int .spec.replicas) -}}
  {{- $name := printf "%s-%d" $.metadata.name . -}}
  {{- $pod := lookup "v1" "Pod" $.metadata.namespace $name -}}
  {{- $ready := false -}}
  {{- range dig "status" "conditions" list $pod }}{{ if eq .type "Ready" }}{{ $ready = eq .status "True" }}{{ end }}{{ end -}}
  {{- if or (not $ready) (dig "metadata" "deletionTimestamp" "" $pod) }}{{ $names = append $names $name }}{{ end -}}
{{- end -}}
{{- toJson $names -}}
{{- end -}}
