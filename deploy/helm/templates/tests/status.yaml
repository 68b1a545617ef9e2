# 'helm test' requests the cluster status through the same Service that clients use.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "rowlock.name" . }}-test
  namespace: {{ $.Release.Namespace | quote }}
  {{- with include "rowlock.userLabels" (list . 4) }}
  labels:
    {{- . }}
  {{- end }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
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
      image: {{ include "rowlock.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      args: [cluster, status, "--addr={{ include "rowlock.name" . }}.{{ .Release.Namespace }}.svc:7300"]
      {{- if not .Values.insecure }}
      env:
        - name: ROWLOCK_CREDENTIALS_DIR
          value: /etc/rowlock/credentials
      volumeMounts:
        - name: credentials
          mountPath: /etc/rowlock/credentials
          readOnly: true
      {{- end }}
      resources:
        {{- include "rowlock.jobResources" . | nindent 8 }}
      {{- include "rowlock.containerSecurity" (list .) | nindent 6 }}
  {{- if not .Values.insecure }}
  volumes:
    {{- include "rowlock.credentials" . | nindent 4 }}
  {{- end }}
