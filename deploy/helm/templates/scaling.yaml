{{- $name := include "rowlock.name" . -}}
{{- range $pool := include "rowlock.pools" . | fromJsonArray }}
{{- with $pool.autoscale }}
{{- if ne (.by | default "keda") "keda" }}
{{- range $pool.queues }}
{{- $queue := regexReplaceAll "=.*" . "" }}
{{- if ne $pool.autoscale.by "metrics" }}
{{- else if contains "*" $queue }}
{{- fail (printf "workers %s: metrics can't be selected by the pattern %s: name the queues, or scale by keda or cpu" $pool.name .) }}
{{- else if not (regexMatch "^[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$" $queue) }}
{{- fail (printf "workers %s: metrics can't be selected by the queue %s: Kubernetes takes names of up to 63 characters that end with a letter or digit; scale by keda or cpu" $pool.name $queue) }}
{{- end }}
{{- end }}
---
# Scales the workers with a HorizontalPodAutoscaler.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}-{{ $pool.name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    app.kubernetes.io/name: {{ $name }}
    app.kubernetes.io/component: {{ $pool.name }}
    {{- include "rowlock.userLabels" (list $ 4) }}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: {{ $name }}-{{ $pool.name }}
  minReplicas: {{ max 1 (.minReplicas | default 1 | int) }}
  maxReplicas: {{ .maxReplicas }}
  behavior:
    scaleDown:
      stabilizationWindowSeconds: {{ dig "cooldownSeconds" 300 . }}
  metrics:
    {{- if eq .by "cpu" }}
    - type: Resource
      resource:
        name: cpu
        target:
          type: Utilization
          averageUtilization: {{ .cpuPercent | default 70 }}
    {{- else }}
    # From Prometheus, through an adapter.
    - type: External
      external:
        metric:
          name: rowlock_queue_tasks
          selector:
            matchExpressions:
              - key: queue
                operator: In
                values:
                  {{- range $pool.queues }}
                  - {{ regexReplaceAll "=.*" . "" | quote }}
                  {{- end }}
              - key: state
                operator: In
                values: [pending, running]
        target:
          type: AverageValue
          averageValue: {{ .tasksPerWorker | default $pool.concurrency | default 16 | quote }}
    {{- end }}
{{- else }}
---
# KEDA scales the workers by their queues' backlog, which it reads from the members.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: {{ $name }}-{{ $pool.name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    app.kubernetes.io/name: {{ $name }}
    app.kubernetes.io/component: {{ $pool.name }}
    {{- include "rowlock.userLabels" (list $ 4) }}
spec:
  scaleTargetRef:
    name: {{ $name }}-{{ $pool.name }}
    envSourceContainerName: rowlock
  minReplicaCount: {{ .minReplicas | default 0 }}
  maxReplicaCount: {{ .maxReplicas }}
  cooldownPeriod: {{ dig "cooldownSeconds" 300 . }}
  triggers:
    - type: external-push
      metadata:
        scalerAddress: {{ $name }}.{{ $.Release.Namespace }}.svc:7300
        queues: {{ join "," $pool.queues | quote }}
        tasksPerWorker: {{ .tasksPerWorker | default $pool.concurrency | default 16 | quote }}
        {{- with .pool }}
        pool: {{ . | quote }}
        {{- end }}
        {{- with .labels }}
        labels: {{ . | quote }}
        {{- end }}
        {{- if not $.Values.insecure }}
        tokenFromEnv: SCALER_TOKEN
      authenticationRef:
        name: {{ $name }}-{{ $pool.name }}
---
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: {{ $name }}-{{ $pool.name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    app.kubernetes.io/name: {{ $name }}
    app.kubernetes.io/component: {{ $pool.name }}
    {{- include "rowlock.userLabels" (list $ 4) }}
spec:
  secretTargetRef:
    - parameter: caCert
      name: {{ include "rowlock.tlsSecret" $ }}
      key: ca.crt
    {{- if $.Values.tls.requireClientCert }}
    - parameter: tlsClientCert
      name: {{ include "rowlock.clientSecret" $ }}
      key: tls.crt
    - parameter: tlsClientKey
      name: {{ include "rowlock.clientSecret" $ }}
      key: tls.key
    {{- end }}
        {{- end }}
{{- end }}
{{- end }}
{{- end }}
