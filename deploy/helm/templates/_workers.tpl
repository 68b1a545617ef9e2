{{/* The address of a pool's metrics and readiness probe. A pool can set its own, by flag or by variable. */}}
{{- define "rowlock.metricsAddr" -}}
{{- $addr := ":7303" -}}
{{- range .extraEnv }}{{ if and (eq .name "ROWLOCK_METRICS_ADDR") .value }}{{ $addr = .value }}{{ end }}{{ end -}}
{{- $previous := "" -}}
{{- range .extraArgs -}}
{{- if hasPrefix "--metrics-addr=" . }}{{ $addr = trimPrefix "--metrics-addr=" . }}{{ else if eq $previous "--metrics-addr" }}{{ $addr = . }}{{ end -}}
{{- $previous = . -}}
{{- end -}}
{{- $addr -}}
{{- end -}}

{{/* The port of that address, or nothing if the kubelet cannot reach it. */}}
{{- define "rowlock.metricsPort" -}}
{{- $addr := include "rowlock.metricsAddr" . -}}
{{- if not (regexMatch `^(localhost|127\.|\[::1\])` $addr) }}{{ regexFind ":[1-9][0-9]*$" $addr | trimPrefix ":" }}{{ end -}}
{{- end -}}

{{/*
The pools to install, as a JSON list. Helm has stored the chart's former default pool with existing releases, and --reuse-values passes it
in. Its handler completes every task without running it, so a pool with exactly that handler is left out.
*/}}
{{- define "rowlock.pools" -}}
{{- $stored := list
  "docker.io/hashicorp/http-echo:1.0.0 -listen=127.0.0.1:8080 -text={}"
  "registry.k8s.io/e2e-test-images/agnhost:2.53 netexec --http-port=8080 --udp-port=-1" -}}
{{- $pools := list -}}
{{- range .Values.workers -}}
  {{- $handler := printf "%v %s" (.handler).image (join " " (.handler).args) -}}
  {{- if not (has $handler $stored) }}{{ $pools = append $pools . }}{{ end -}}
{{- end -}}
{{- toJson $pools -}}
{{- end -}}

{{/*
The resources of a container in a pool, from a list of the chart's context, the container's own resources, and those that it gets if it
has none. workerDefaults completes the former and overrides the latter.
*/}}
{{- define "rowlock.poolResources" -}}
{{- $shared := ((first .).Values.workerDefaults).resources | default dict | deepCopy -}}
{{- with index . 1 -}}
  {{- mergeOverwrite $shared . | toYaml -}}
{{- else -}}
  {{- mergeOverwrite (last .) $shared | toYaml -}}
{{- end -}}
{{- end -}}
