{{- $name := include "rowlock.name" . -}}
# Gives each member a DNS name from startup, so that members can find each other before any is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-members
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "rowlock.member" . | nindent 4 }}
    prometheus-job: rowlock
    {{- include "rowlock.userLabels" (list $ 4) }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "rowlock.member" . | nindent 4 }}
  ports:
    - name: api
      port: 7300
      targetPort: api
    - name: raft
      port: 7301
      targetPort: raft
    - name: http
      port: 7302
      targetPort: http
      {{- if (.Values.service).headlessAppProtocol }}
      appProtocol: {{ ternary "http" "https" .Values.insecure }}
      {{- end }}
---
# Routes clients and workers to the ready members. Any member accepts any request.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "rowlock.member" . | nindent 4 }}
    {{- include "rowlock.userLabels" (list $ 4) }}
  {{- with (.Values.service).annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- if ne ((.Values.service).type | default "ClusterIP") "ClusterIP" }}
  type: {{ .Values.service.type }}
  {{- end }}
  {{- with (.Values.service).externalTrafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  {{- with (.Values.service).loadBalancerSourceRanges }}
  loadBalancerSourceRanges:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  selector:
    {{- include "rowlock.member" . | nindent 4 }}
  ports:
    - name: api
      port: 7300
      targetPort: api
      appProtocol: {{ ternary "kubernetes.io/h2c" "https" .Values.insecure }}
    - name: http
      port: 7302
      targetPort: http
      appProtocol: {{ ternary "http" "https" .Values.insecure }}
