{{/* The labels of the Jobs that generate credentials and apply the cluster file. No worker pool can have this name. */}}
{{- define "rowlock.jobLabels" -}}
app.kubernetes.io/name: {{ include "rowlock.name" . }}
app.kubernetes.io/component: credentials.job
{{- end -}}

{{/* The resources of the Jobs and the test. The defaults are text, because toYaml would reorder them and so rename the Jobs. */}}
{{- define "rowlock.jobResources" -}}
{{- $defaults := include "rowlock.defaultJobResources" . -}}
{{- with (.Values.jobs).resources -}}
  {{- mergeOverwrite (fromYaml $defaults) . | toYaml -}}
{{- else -}}
  {{- $defaults -}}
{{- end -}}
{{- end -}}

{{- define "rowlock.defaultJobResources" -}}
requests:
  cpu: 50m
  memory: 64Mi
limits:
  memory: 256Mi
{{- end -}}

{{/* The cluster file, which is the value 'config' with the release as its owner. */}}
{{- define "rowlock.clusterFile" -}}
{{- set (deepCopy (.Values.config | default dict)) "owner" (printf "helm/%s/%s" .Release.Namespace .Release.Name) | toRawJson -}}
{{- end -}}

{{/* The spec of a Job that runs 'rowlock apply' or 'rowlock kubernetes', from a list of the chart's context and the command's arguments. */}}
{{- define "rowlock.jobSpec" -}}
{{- $args := last . -}}
{{- $applies := eq (first $args) "apply" -}}
{{- $connects := ne (first $args) "secrets" -}}
{{- with first . -}}
backoffLimit: 20
template:
  metadata:
    labels:
      {{- include "rowlock.jobLabels" . | nindent 6 }}
      {{- include "rowlock.userLabels" (list . 6) }}
    {{- with (.Values.credentials).podAnnotations }}
    annotations:
      {{- toYaml . | nindent 6 }}
    {{- end }}
  spec:
    restartPolicy: OnFailure
    serviceAccountName: {{ include "rowlock.name" . }}-{{ ternary "apply" "credentials" $applies }}
    enableServiceLinks: false
    {{- include "rowlock.pullSecrets" . | nindent 4 | trimSuffix "\n    " }}
    {{- include "rowlock.placement" .Values | nindent 4 | trimSuffix "\n    " }}
    {{- with (.Values.affinity).nodeAffinity }}
    affinity:
      nodeAffinity: {{ toJson . }}
    {{- end }}
    securityContext:
      {{- include "rowlock.podSecurity" (list .) | nindent 6 }}
    containers:
      - name: rowlock
        image: {{ include "rowlock.image" . }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        args:
          {{- ternary $args (concat (list "kubernetes") $args (list (printf "--namespace=%s" .Release.Namespace))) $applies | toYaml | nindent 10 }}
        resources:
          {{- include "rowlock.jobResources" . | nindent 10 }}
        {{- include "rowlock.containerSecurity" (list .) | nindent 8 }}
    {{- $secure := and $connects (not .Values.insecure) }}
    {{- if and $applies .Values.configSecret }}
        envFrom:
          - secretRef:
              name: {{ .Values.configSecret | quote }}
    {{- end }}
    {{- if $secure }}
        env:
          - name: ROWLOCK_CREDENTIALS_DIR
            value: /etc/rowlock/credentials
    {{- end }}
    {{- if or $secure $applies }}
        volumeMounts:
          {{- if $secure }}
          - name: credentials
            mountPath: /etc/rowlock/credentials
            readOnly: true
          {{- end }}
          {{- if $applies }}
          - name: apply
            mountPath: /etc/rowlock/apply
            readOnly: true
          {{- end }}
    volumes:
      {{- if $secure }}
      {{- include "rowlock.credentials" . | nindent 6 }}
      {{- end }}
      {{- if $applies }}
      # The Job's name depends on this text. The file's checksum: {{ include "rowlock.clusterFile" . | sha256sum }}
      - name: apply
        configMap:
          name: {{ include "rowlock.name" . }}-apply
      {{- end }}
    {{- end }}
{{- end -}}
{{- end -}}

{{/*
A Job, from the same list. A Job cannot be changed, so its name depends on its spec and on the release's revision. 'helm template' has
no revisions and finds nothing with lookup. There, Argo CD replaces the Job at each sync, and it expires so that the next apply runs it again.

Argo CD starts no sync while the previous one waits, so a wait would block a repair. The Job therefore has a deadline. The chart must also
have only one phase and wave, because a sync with several waits for the members to be healthy.
*/}}
{{- define "rowlock.job" -}}
{{- $root := first . -}}
{{- $spec := include "rowlock.jobSpec" . -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "rowlock.name" $root }}-{{ first (last .) }}-{{ print $spec $root.Release.Revision | sha256sum | trunc 8 }}
  namespace: {{ $root.Release.Namespace | quote }}
  labels:
    {{- include "rowlock.jobLabels" $root | nindent 4 }}
    {{- include "rowlock.userLabels" (list $root 4) }}
  annotations:
    argocd.argoproj.io/hook: Sync
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation
spec:
  {{- if not (lookup "v1" "Service" $root.Release.Namespace "") }}
  activeDeadlineSeconds: 600
  ttlSecondsAfterFinished: 60
  {{- end }}
  {{- $spec | nindent 2 }}
{{- end -}}
