{{- /*
Jobs generate the credentials in the cluster, so rendering is deterministic. They are not hooks: the members need one Job's Secrets, and
the other Job needs the members, so hooks would deadlock with --wait. Pods start when their Secrets exist.
*/ -}}
{{- if and (dig "generate" true (.Values.credentials | default dict)) (not .Values.insecure) -}}
{{- $name := include "rowlock.name" . -}}
{{- $domain := printf "%s.svc" .Release.Namespace -}}
{{- $secrets := list -}}
{{- $certificateArgs := list -}}
{{- $bootstrapArgs := list -}}
{{- $tokenArgs := list -}}

{{- $tls := include "rowlock.tlsSecret" . -}}
{{- if and (not .Values.tls.existingSecret) (not .Values.tls.certManager.enabled) (include "rowlock.generates" (list . $tls)) -}}
  {{- $secrets = list (printf "%s-ca" $name) $tls -}}
  {{- $certificateArgs = list (printf "--ca-secret=%s-ca" $name) (printf "--tls-secret=%s" $tls) (printf "--host=%s" (include "rowlock.hosts" .)) -}}
  {{- if and .Values.tls.requireClientCert (not .Values.tls.clientSecret) -}}
    {{- $secrets = append $secrets (include "rowlock.clientSecret" .) -}}
    {{- $certificateArgs = append $certificateArgs (printf "--client-secret=%s" (last $secrets)) -}}
  {{- end -}}
{{- end -}}

{{- $bootstrap := printf "%s-token" $name -}}
{{- if and (not .Values.auth.existingSecret) (eq .Values.auth.existingSecretKey "token") (include "rowlock.generates" (list . $bootstrap)) -}}
  {{- $secrets = append $secrets $bootstrap -}}
  {{- $bootstrapArgs = list (printf "--token-secret=%s" $bootstrap) -}}
{{- end -}}

{{- /* An operator who created NAME-token by hand also creates the other tokens. */ -}}
{{- if or $bootstrapArgs .Values.auth.existingSecret -}}
  {{- $roles := dict -}}
  {{- range include "rowlock.pools" . | fromJsonArray }}{{ if not .tokenSecret }}{{ $_ := set $roles (printf "%s-worker-token" $name) "worker" }}{{ end }}{{ end -}}
  {{- if and .Values.serviceMonitor.enabled (not .Values.serviceMonitor.tokenSecret) -}}
    {{- $_ := set $roles (printf "%s-prometheus-token" $name) "viewer" -}}
  {{- end -}}
  {{- range $secret, $role := $roles }}{{ if include "rowlock.generates" (list $ $secret) -}}
    {{- $secrets = append $secrets $secret -}}
    {{- $tokenArgs = append $tokenArgs (printf "%s=%s" $secret $role) -}}
  {{- end }}{{ end -}}
{{- end -}}

{{- if $secrets -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-credentials
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "rowlock.jobLabels" . | nindent 4 }}
    {{- include "rowlock.userLabels" (list $ 4) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-credentials
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "rowlock.jobLabels" . | nindent 4 }}
    {{- include "rowlock.userLabels" (list $ 4) }}
rules:
  # Kubernetes cannot restrict 'create' by name.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: {{ toJson $secrets }}
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-credentials
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "rowlock.jobLabels" . | nindent 4 }}
    {{- include "rowlock.userLabels" (list $ 4) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-credentials
subjects:
  - kind: ServiceAccount
    name: {{ $name }}-credentials
{{- end }}
{{- if or $certificateArgs $bootstrapArgs }}
---
{{ include "rowlock.job" (list . (concat (list "secrets") $certificateArgs $bootstrapArgs)) }}
{{- end }}
{{- if $tokenArgs }}
---
{{ include "rowlock.job" (list . (concat (list "tokens") $tokenArgs (list (printf "--addr=%s.%s:7300" $name $domain)))) }}
{{- end }}
{{- if $certificateArgs }}
---
# Renews the certificates 120 days before they expire. Members reload them without a restart.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-renew
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "rowlock.jobLabels" . | nindent 4 }}
    {{- include "rowlock.userLabels" (list $ 4) }}
spec:
  schedule: "17 3 * * 2"
  concurrencyPolicy: Replace
  successfulJobsHistoryLimit: 1
  jobTemplate:
    {{- with include "rowlock.userLabels" (list . 8) }}
    metadata:
      labels:
        {{- . }}
    {{- end }}
    spec:
      {{- include "rowlock.jobSpec" (list . (prepend $certificateArgs "secrets")) | nindent 6 }}
{{- end }}
{{- end }}
