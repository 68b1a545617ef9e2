{{- $name := include "rowlock.name" . -}}
{{- range $i, $pool := include "rowlock.pools" . | fromJsonArray }}
{{- if $i }}
---
{{ else -}}
# Workers: each pod leases tasks from its queues and posts their payloads to the handler sidecar, which is your own
# program: 2xx completes the task, 429 and 503 snooze it, other 4xx fail it permanently, and anything else is retried.
{{ end -}}
{{- $grace := $pool.gracePeriodSeconds | default 30 | int -}}
{{- if or (not $pool.name) (eq $pool.name "member") }}{{ fail "each pool of workers needs a name, other than member" }}{{ end -}}
{{- if gt (len (without (list $pool.handler $pool.http $pool.exec) nil "")) 1 }}{{ fail (printf "workers %s: give one of handler, http and exec" $pool.name) }}{{ end -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-{{ $pool.name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    app.kubernetes.io/name: {{ $name }}
    app.kubernetes.io/component: {{ $pool.name }}
    {{- include "rowlock.userLabels" (list $ 4) }}
  {{- $autoscaled := or $pool.autoscaled $pool.autoscale }}
  annotations:
    rowlock/replica-count: {{ ternary (dig "replicaCount" 1 $pool) "autoscaled" (not $autoscaled) | quote }}
spec:
  {{- if not $autoscaled }}
  replicas: {{ include "rowlock.replicas" (list $ "Deployment" (printf "%s-%s" $name $pool.name) (dig "replicaCount" 1 $pool)) }}
  {{- end }}
  # A pod is stopped only after its replacement has been ready for this long.
  minReadySeconds: 5
  strategy:
    rollingUpdate:
      maxUnavailable: 0
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
      app.kubernetes.io/component: {{ $pool.name }}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}
        app.kubernetes.io/component: {{ $pool.name }}
        {{- include "rowlock.userLabels" (list $ 8 $pool.podLabels) }}
      annotations:
        kubectl.kubernetes.io/default-container: rowlock
        {{- with $pool.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- with $pool.serviceAccountName }}
      serviceAccountName: {{ . }}
      {{- end }}
      automountServiceAccountToken: {{ not (empty $pool.serviceAccountName) }}
      enableServiceLinks: false
      # Longer than the worker's --grace-period, after which it releases its running tasks.
      terminationGracePeriodSeconds: {{ add $grace 15 }}
      {{- include "rowlock.pullSecrets" $ | nindent 6 | trimSuffix "\n      " }}
      {{- include "rowlock.placement" $pool | nindent 6 | trimSuffix "\n      " }}
      securityContext:
        {{- include "rowlock.podSecurity" (list $ $pool.podSecurityContext) | nindent 8 }}
      {{- with $pool.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: {{ $name }}
              app.kubernetes.io/component: {{ $pool.name }}
      {{- with $pool.handler }}
      # A sidecar: it starts before the worker leases its first task, and stops after the last task has finished. It should listen only
      # on 127.0.0.1, because its requests carry no token.
      initContainers:
        - name: handler
          image: {{ .image }}
          restartPolicy: Always
          {{- with .command }}
          command: {{ toJson . }}
          {{- end }}
          {{- with .args }}
          args: {{ toJson . }}
          {{- end }}
          {{- with .env }}
          env:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with .envFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - name: handler
              containerPort: {{ .port }}
          {{- with .startupProbe }}
          startupProbe:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with include "rowlock.poolResources" (list $ .resources dict) | fromYaml }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- include "rowlock.containerSecurity" (list $ $pool.securityContext .securityContext) | nindent 10 }}
          volumeMounts:
            {{- $ownTmp := false }}
            {{- range .volumeMounts }}{{ if eq (clean .mountPath) "/tmp" }}{{ $ownTmp = true }}{{ end }}{{ end }}
            {{- if not $ownTmp }}
            - name: handler-tmp
              mountPath: /tmp
            {{- end }}
            {{- with .volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      {{- end }}
      containers:
        - name: rowlock
          image: {{ $pool.image | default (include "rowlock.image" $) }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          args:
            - worker
            - --addr={{ $name }}.$(POD_NAMESPACE).svc:7300
            - --name=$(POD_NAME)
            - --queues={{ join "," $pool.queues }}
            - --concurrency={{ $pool.concurrency | default 16 }}
            - {{ printf "--metrics-addr=%s" (include "rowlock.metricsAddr" $pool) | quote }}
            {{- if $pool.exec }}
            - {{ printf "--exec=%s" $pool.exec | quote }}
            {{- else if $pool.http }}
            - {{ printf "--http=%s" $pool.http | quote }}
            {{- else }}
            - --http=http://localhost:{{ (required (printf "workers %s: give a handler, http or exec" $pool.name) $pool.handler).port }}{{ $pool.handler.path | default "/" }}
            {{- end }}
            {{- range $flag, $key := dict "secret-file" "signingSecrets" "header-file" "headers" "ca-file" "ca" "client-cert" "cert" "client-key" "key" }}
            {{- with get ($pool.httpCredentials | default dict) $key }}
            - --http-{{ $flag }}=/etc/rowlock/http/{{ . }}
            {{- end }}
            {{- end }}
            {{- range $pool.extraArgs }}
            - {{ . | quote }}
            {{- end }}
            - --grace-period={{ $grace }}s
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            {{- if $pool.handler }}
            # The kubelet cannot probe a port on loopback, so the worker waits for the handler.
            - name: ROWLOCK_AWAIT_HTTP
              value: "true"
            {{- end }}
            {{- if not $.Values.insecure }}
            - name: ROWLOCK_CREDENTIALS_DIR
              value: /etc/rowlock/credentials
            {{- if and $pool.autoscale (eq (dig "autoscale" "by" "keda" $pool) "keda") }}
            - name: SCALER_TOKEN # KEDA sends it to the members
              valueFrom:
                secretKeyRef:
                  name: {{ $pool.tokenSecret | default (printf "%s-worker-token" $name) }}
                  key: token
            {{- end }}
            {{- end }}
            {{- with $pool.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with $pool.extraEnvFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with include "rowlock.metricsPort" $pool }}
          ports:
            - name: worker-metrics
              containerPort: {{ . }}
          # Ready once the worker has registered with the members.
          readinessProbe:
            httpGet:
              path: /metrics?ready
              port: worker-metrics
            {{- include "rowlock.probeTimings" (list ($pool.probes).readiness 2 2 2) | nindent 12 }}
          {{- end }}
          resources:
            {{- $default := dict "requests" (dict "cpu" "100m" "memory" "64Mi") "limits" (dict "memory" "256Mi") }}
            {{- include "rowlock.poolResources" (list $ $pool.resources $default) | nindent 12 }}
          {{- include "rowlock.containerSecurity" (list $ $pool.securityContext) | nindent 10 }}
          volumeMounts:
            - name: tmp
              mountPath: /tmp
            {{- if not $.Values.insecure }}
            - name: credentials
              mountPath: /etc/rowlock/credentials
              readOnly: true
            {{- end }}
            {{- if $pool.httpCredentials }}
            - name: http-credentials
              mountPath: /etc/rowlock/http
              readOnly: true
            {{- end }}
            {{- with $pool.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        {{- if $pool.handler }}
        - name: handler-tmp
          emptyDir: {}
        {{- end }}
        {{- if not $.Values.insecure }}
        # The members' CA certificate, without their key, and a token with the worker role.
        - name: credentials
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: {{ include "rowlock.tlsSecret" $ }}
                  items:
                    - key: ca.crt
                      path: ca.crt
              {{- if $.Values.tls.requireClientCert }}
              - secret:
                  name: {{ include "rowlock.clientSecret" $ }}
                  items:
                    - key: tls.crt
                      path: tls.crt
                    - key: tls.key
                      path: tls.key
              {{- end }}
              - secret:
                  name: {{ $pool.tokenSecret | default (printf "%s-worker-token" $name) }}
                  items:
                    - key: token
                      path: token
        {{- end }}
        {{- with $pool.httpCredentials }}
        - name: http-credentials
          secret:
            secretName: {{ .secretName }}
            defaultMode: 0440
        {{- end }}
        {{- with $pool.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
