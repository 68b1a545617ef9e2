{{- if .Values.recovery.args -}}
{{- $name := include "rowlock.name" . -}}
{{- /* The members' backup destinations, for 'cluster recover'. They become variables, which other commands ignore. */ -}}
{{- $settings := dict "backup-to" .Values.backup.to "archive-to" .Values.backup.archiveTo -}}
{{- range $i, $arg := .Values.extraArgs -}}
  {{- $parts := regexSplit "=" (toString $arg) 2 -}}
  {{- if has (first $parts) (list "--backup-to" "--archive-to" "--config") -}}
    {{- $value := concat (rest $parts) (rest (slice $.Values.extraArgs $i)) | first -}}
    {{- $_ := set $settings (trimPrefix "--" (first $parts)) $value -}}
  {{- end -}}
{{- end -}}
# Runs one command on the files of a stopped member, such as 'cluster recover' or 'check --repair'. Set the three marked
# lines. docs/runbook/README.md explains how to stop a member and run this.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-stopped-member
  namespace: {{ .Release.Namespace | quote }}
  {{- with include "rowlock.userLabels" (list . 4 .Values.podLabels) }}
  labels:
    {{- . }}
  {{- end }}
  {{- with .Values.podAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  # Run only once, because the command changes the files.
  restartPolicy: Never
  {{- with include "rowlock.serviceAccount" . }}
  serviceAccountName: {{ . }}
  {{- end }}
  automountServiceAccountToken: false
  enableServiceLinks: false
  {{- include "rowlock.pullSecrets" . | nindent 2 | trimSuffix "\n  " }}
  {{- include "rowlock.placement" .Values | nindent 2 | trimSuffix "\n  " }}
  {{- with (.Values.affinity).nodeAffinity }}
  affinity:
    nodeAffinity: {{ toJson . }}
  {{- end }}
  securityContext:
    {{- include "rowlock.podSecurity" (list .) | nindent 4 }}
  containers:
    - name: rowlock
      image: {{ include "rowlock.image" . }} # the members' image
      args: {{ toJson .Values.recovery.args }} # the command; add --yes if it asks for confirmation
      env:
        - name: ROWLOCK_ADDR # the running members
          value: {{ $name }}.{{ .Release.Namespace }}.svc:7300
        {{- if not .Values.insecure }}
        - name: ROWLOCK_CREDENTIALS_DIR
          value: /etc/rowlock/credentials
        {{- end }}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- range $flag, $value := $settings }}{{ if $value }}
        - name: ROWLOCK_{{ $flag | upper | replace "-" "_" }}
          value: {{ $value | quote }}
        {{- end }}{{ end }}
      {{- if or .Values.backup.existingSecret .Values.extraEnvFrom }}
      envFrom:
        {{- with .Values.backup.existingSecret }}
        - secretRef:
            name: {{ . }}
        {{- end }}
        {{- with .Values.extraEnvFrom }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
      resources:
        {{- toYaml .Values.resources | nindent 8 }}
      {{- include "rowlock.containerSecurity" (list .) | nindent 6 }}
      volumeMounts:
        - name: data
          mountPath: /var/lib/rowlock
        - name: tmp
          mountPath: /tmp
        {{- if not .Values.insecure }}
        - name: credentials
          mountPath: /etc/rowlock/credentials
          readOnly: true
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - name: data
      persistentVolumeClaim:
        claimName: data-{{ $name }}-{{ .Values.recovery.member }} # the member's volume
    - name: tmp
      emptyDir: {}
    {{- if not .Values.insecure }}
    {{- include "rowlock.credentials" . | nindent 4 }}
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
