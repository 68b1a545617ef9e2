{{/* The base name of all objects, also used as the label that groups them. */}}
{{- define "rowlock.name" -}}
{{- .Values.fullnameOverride | default .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{- define "rowlock.image" -}}
{{- .Values.image.repository -}}{{- with .Values.image.tag }}:{{ . }}{{ end -}}{{- with .Values.image.digest }}@{{ . }}{{ end -}}
{{- end -}}

{{- define "rowlock.member" -}}
app.kubernetes.io/name: {{ include "rowlock.name" . }}
app.kubernetes.io/component: member
{{- end -}}

{{/* The lines of commonLabels, from a list of the chart's context, the indentation and optional labels that take precedence. */}}
{{- define "rowlock.userLabels" -}}
{{- $common := (first .).Values.commonLabels | default dict -}}
{{- range list "app.kubernetes.io/name" "app.kubernetes.io/component" "prometheus-job" -}}
  {{- if hasKey $common . }}{{ fail (printf "commonLabels cannot set %s, which the chart's selectors use" .) }}{{ end -}}
{{- end -}}
{{- $all := prepend (slice . 2) $common -}}
{{- with include "rowlock.override" $all | fromYaml }}{{ toYaml . | nindent (index $ 1) }}{{ end -}}
{{- end -}}

{{/* A probe's timings, from a list of the configured ones and the default period, timeout and failure threshold. */}}
{{- define "rowlock.probeTimings" -}}
{{- $configured := first . | default dict -}}
periodSeconds: {{ $configured.periodSeconds | default (index . 1) | int }}
timeoutSeconds: {{ $configured.timeoutSeconds | default (index . 2) | int }}
failureThreshold: {{ $configured.failureThreshold | default (index . 3) | int }}
{{- with $configured.initialDelaySeconds }}
initialDelaySeconds: {{ int . }}
{{- end }}
{{- end -}}

{{- define "rowlock.tlsSecret" -}}
{{- .Values.tls.existingSecret | default (printf "%s-tls" (include "rowlock.name" .)) -}}
{{- end -}}

{{/* The names in the member certificate, besides loopback, separated by commas. */}}
{{- define "rowlock.hosts" -}}
{{- $name := include "rowlock.name" . -}}
{{- $domain := printf "%s.svc" .Release.Namespace -}}
{{- $hosts := list $name (printf "%s.%s" $name .Release.Namespace) (printf "%s.%s" $name $domain) -}}
{{- $hosts = concat $hosts (list (printf "%s.%s.cluster.local" $name $domain) (printf "*.%s-members.%s" $name $domain)) -}}
{{- concat $hosts ((.Values.credentials).hosts | default list) | join "," -}}
{{- end -}}

{{/* A member's credentials, also used by the command line in its pod. */}}
{{- define "rowlock.credentials" -}}
- name: credentials
  projected:
    defaultMode: 0440
    sources:
      - secret:
          name: {{ include "rowlock.tlsSecret" . }}
          items:
            - key: tls.crt
              path: tls.crt
            - key: tls.key
              path: tls.key
            - key: ca.crt
              path: ca.crt
      - secret:
          name: {{ .Values.auth.existingSecret | default (printf "%s-token" (include "rowlock.name" .)) }}
          items:
            - key: {{ .Values.auth.existingSecretKey }}
              path: token
{{- end -}}

{{/* The client certificate for members that require one. */}}
{{- define "rowlock.clientSecret" -}}
{{- .Values.tls.clientSecret | default (printf "%s-client-tls" (include "rowlock.name" .)) -}}
{{- end -}}

{{/* Merges a list of maps by top-level key. Later maps take precedence, and null removes a key. */}}
{{- define "rowlock.override" -}}
{{- $result := dict -}}
{{- range . }}{{ range $key, $value := . | default dict }}
{{- $_ := set $result $key $value }}{{ if kindIs "invalid" $value }}{{ $_ := unset $result $key }}{{ end }}
{{- end }}{{ end -}}
{{- toYaml $result -}}
{{- end -}}

{{/*
The security contexts, from a list of the chart's context and an optional override. The defaults repeat values.yaml, because
'helm upgrade --reuse-values' omits values that the installed chart did not have.
*/}}
{{- define "rowlock.containerSecurity" -}}
{{- $default := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
securityContext:
  {{- include "rowlock.override" (prepend (rest .) ((first .).Values.securityContext | default $default)) | nindent 2 }}
{{- end -}}

{{- define "rowlock.podSecurity" -}}
{{- $default := dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532 "fsGroupChangePolicy" "OnRootMismatch" -}}
{{- $_ := set $default "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- $context := (first .).Values.podSecurityContext | default $default -}}
{{- if (first .).Values.openshift }}{{ $context = omit $context "runAsUser" "runAsGroup" "fsGroup" }}{{ end -}}
{{- include "rowlock.override" (prepend (rest .) $context) -}}
{{- end -}}

{{/* The members' service account, or nothing if they need none. */}}
{{- define "rowlock.serviceAccount" -}}
{{- if or .Values.followReplicas (.Values.serviceAccount).annotations }}{{ include "rowlock.name" . }}{{ end -}}
{{- end -}}

{{/*
The replica count of a workload, from a list of the chart's context, kind, name and configured count. After 'kubectl scale', the live
count is kept until the configured count changes. Without access to a cluster, as in Argo CD, this is the configured count.
*/}}
{{- define "rowlock.replicas" -}}
{{- $replicas := index . 3 | int -}}
{{- with lookup "apps/v1" (index . 1) (first .).Release.Namespace (index . 2) -}}
{{- $configured := dig "metadata" "annotations" "rowlock/replica-count" "" . -}}
{{- $keep := eq $configured (toString $replicas) -}}
{{- if not $configured -}}{{/* Chart 0.1 did not record it. */}}
{{- range .metadata.managedFields }}{{ if eq (.subresource | default "") "scale" }}{{ $keep = true }}{{ end }}{{ end -}}
{{- end -}}
{{- if $keep }}{{ $replicas = int .spec.replicas }}{{ end -}}
{{- end -}}
{{- $replicas -}}
{{- end -}}

{{/* Whether the Jobs manage a Secret, from a list of the chart's context and the name: it is missing, or they created it. */}}
{{- define "rowlock.generates" -}}
{{- $secret := lookup "v1" "Secret" (first .).Release.Namespace (last .) -}}
{{- if or (not $secret) (dig "metadata" "labels" "rowlock/generated" "" $secret) }}true{{ end -}}
{{- end -}}

{{- define "rowlock.pullSecrets" -}}
{{- with .Values.imagePullSecrets }}
imagePullSecrets:
{{- range . }}
  - name: {{ . }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "rowlock.placement" -}}
{{- with .nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- end -}}
