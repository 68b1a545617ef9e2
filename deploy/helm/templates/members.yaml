{{- $name := include "rowlock.name" . -}}
{{- $replicas := include "rowlock.replicas" (list . "StatefulSet" $name .Values.replicaCount) -}}
{{- $expect := min .Values.bootstrapExpect (max .Values.replicaCount $replicas) -}}
{{- $pod := include "rowlock.memberPod" (list . $expect) -}}
{{- /* The checksum omits the image, so that it does not depend on the chart's version. */ -}}
{{- $checksum := $pod | replace (printf "image: %s\n" (include "rowlock.image" .)) "\n" | fromYaml | toJson | sha256sum | trunc 16 -}}
{{- include "rowlock.checkVolume" . -}}
{{- include "rowlock.checkRollout" (list . $checksum) -}}
# The members. Each has the stable name {{ $name }}-N and its own volume. Up to five are voters; the rest are standbys.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "rowlock.member" . | nindent 4 }}
    {{- include "rowlock.userLabels" (list $ 4) }}
  annotations:
    rowlock/replica-count: {{ .Values.replicaCount | quote }}
    rowlock/pod-checksum: {{ $checksum | quote }}
    {{- if or (.Values.rollout).repair (.Values.rollout).onDelete }}
    rowlock/repair: "true"
    {{- end }}
spec:
  serviceName: {{ $name }}-members
  replicas: {{ $replicas }}
  # After a full outage, no member is ready until a quorum is running, so starting them one at a time would deadlock.
  podManagementPolicy: Parallel
  # A rolling update continues once the previous member has had a leader and stayed up to date for this long.
  minReadySeconds: 5
  updateStrategy:
    {{- if (.Values.rollout).onDelete }}
    type: OnDelete
    {{- else }}
    type: RollingUpdate
    # With a partition, a deleted pod returns with the new template even before its turn.
    rollingUpdate:
      partition: 0
    {{- end }}
  persistentVolumeClaimRetentionPolicy:
    whenScaled: Retain
    whenDeleted: Retain
  selector:
    matchLabels:
      {{- include "rowlock.member" . | nindent 6 }}
  template:
    {{- $pod }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        # Every acknowledged change waits for this disk's fsync: choose a storage class on SSDs, and never a network file
        # system.
        resources:
          requests:
            storage: {{ .Values.persistence.size }}

{{- /* The pod template, from a list of the chart's context and the value of --bootstrap-expect. */ -}}
{{- define "rowlock.memberPod" -}}
{{- $expect := last . -}}
{{- with first . -}}
{{- $name := include "rowlock.name" . -}}
{{- $secured := not .Values.insecure }}
    metadata:
      labels:
        {{- include "rowlock.member" . | nindent 8 }}
        {{- include "rowlock.userLabels" (list . 8 .Values.podLabels) }}
      annotations:
        kubectl.kubernetes.io/default-container: rowlock
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- with include "rowlock.serviceAccount" . }}
      # For --statefulset, and for a cloud role that grants access to the backup bucket.
      serviceAccountName: {{ . }}
      {{- end }}
      automountServiceAccountToken: {{ .Values.followReplicas }}
      # Otherwise the Service named {{ $name }} would set ROWLOCK_… variables, which the program reads as settings.
      enableServiceLinks: false
      # 40 s cover the preStop pause, leadership transfer, in-flight requests and a final checkpoint.
      # With a long period, Karpenter would delete the pod early in a drain, regardless of the disruption budget.
      terminationGracePeriodSeconds: 40
      {{- include "rowlock.pullSecrets" . | nindent 6 | trimSuffix "\n      " }}
      {{- include "rowlock.placement" .Values | nindent 6 | trimSuffix "\n      " }}
      securityContext:
        {{- include "rowlock.podSecurity" (list .) | nindent 8 }}
      {{- if eq .Values.antiAffinity "hard" }}
      {{- $affinity := .Values.affinity | default dict }}
      affinity:
        {{- with omit $affinity "podAntiAffinity" }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        podAntiAffinity:
          {{- with ($affinity.podAntiAffinity).preferredDuringSchedulingIgnoredDuringExecution }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "rowlock.member" . | nindent 18 }}
            {{- with ($affinity.podAntiAffinity).requiredDuringSchedulingIgnoredDuringExecution }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      {{- else if .Values.affinity }}
      affinity:
        {{- toYaml .Values.affinity | nindent 8 }}
      {{- end }}
      # One member per node, spread across zones, if there are enough of them.
      topologySpreadConstraints:
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "rowlock.member" (first $) | nindent 14 }}
        {{- end }}
      containers:
        - name: rowlock
          image: {{ include "rowlock.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - server
            - --data-dir=/var/lib/rowlock
            - --api-addr=:7300
            - --raft-addr=:7301
            - --http-addr=:7302
            - --node-id=$(POD_NAME)
            - --advertise-host=$(POD_NAME).{{ $name }}-members.$(POD_NAMESPACE).svc
            - --join={{ $name }}-members.$(POD_NAMESPACE).svc
            # A new cluster bootstraps when this many servers have found each other. Keep it at {{ $expect }} when you scale.
            - --bootstrap-expect={{ $expect }}
            # During this delay, persistent client connections are closed after a response, not during their next request.
            - --shutdown-delay=2s
            {{- if ne (.Values.raftProfile | default "default") "default" }}
            - --raft-profile={{ .Values.raftProfile }}
            {{- end }}
            {{- if .Values.followReplicas }}
            # Members leave the cluster when the set is scaled down.
            - --statefulset=$(POD_NAMESPACE)/{{ $name }}
            {{- end }}
            {{- if $secured }}
            # Set to 'true' while enabling TLS and tokens in a running cluster, to accept clients and members without them.
            - --tls-accept-plaintext={{ .Values.acceptUnsecured }}
            - --accept-anonymous={{ .Values.acceptUnsecured }}
            {{- if .Values.tls.requireClientCert }}
            - --tls-require-client-cert
            {{- end }}
            {{- else }}
            - --insecure
            {{- end }}
            {{- with .Values.backup }}
            {{- if .to }}
            - --backup-to={{ .to }}
            - --backup-every={{ .every }}
            {{- end }}
            {{- if .archiveTo }}
            - --archive-to={{ .archiveTo }}
            {{- end }}
            {{- if .keysSecret }}
            - --backup-recipients-file=/etc/rowlock/backup-keys/backup.agepub
            - --backup-sign-key=/etc/rowlock/backup-keys/backup-sign.key
            {{- if .decrypt }}
            - --backup-identity=/etc/rowlock/backup-keys/backup.agekey
            {{- end }}
            {{- if .verify }}
            - --backup-verify-key=/etc/rowlock/backup-keys/backup-sign.pub
            {{- end }}
            {{- else if .decrypt }}
            {{- fail "backup.decrypt requires backup.keysSecret" }}
            {{- else if .verify }}
            {{- fail "backup.verify requires backup.keysSecret" }}
            {{- end }}
            {{- /* The value is missing after an upgrade with --reuse-values. */}}
            {{- if eq (toString .prune) "false" }}
            - --backup-prune=false
            {{- end }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ . | quote }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            {{- if $secured }}
            # For the server, and for the command line in this pod.
            - name: ROWLOCK_CREDENTIALS_DIR
              value: /etc/rowlock/credentials
            {{- end }}
            {{- if .Values.backup.keysSecret }}
            # For 'rowlock backup' in this pod.
            - name: ROWLOCK_RECIPIENTS_FILE
              value: /etc/rowlock/backup-keys/backup.agepub
            - name: ROWLOCK_SIGN_KEY
              value: /etc/rowlock/backup-keys/backup-sign.key
            {{- if .Values.backup.decrypt }}
            - name: ROWLOCK_IDENTITY
              value: /etc/rowlock/backup-keys/backup.agekey
            {{- end }}
            {{- if .Values.backup.verify }}
            - name: ROWLOCK_VERIFY_KEY
              value: /etc/rowlock/backup-keys/backup-sign.pub
            {{- end }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- if or .Values.backup.existingSecret .Values.extraEnvFrom }}
          envFrom:
            {{- with .Values.backup.existingSecret }}
            - secretRef:
                name: {{ . }}
            {{- end }}
            {{- with .Values.extraEnvFrom }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- end }}
          ports:
            - name: api
              containerPort: 7300
            - name: raft
              containerPort: 7301
            - name: http
              containerPort: 7302
          # Keep serving until every node has stopped routing requests to the terminating pod.
          lifecycle:
            preStop:
              sleep:
                seconds: 8
          # Startup loads the state file and replays the rest of the log.
          startupProbe:
            httpGet:
              path: /healthz
              port: http
              scheme: {{ ternary "HTTPS" "HTTP" $secured }}
            {{- include "rowlock.probeTimings" (list (.Values.probes).startup 5 5 180) | nindent 12 }}
          # Checks only this process, because restarting members would not restore a lost quorum.
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
              scheme: {{ ternary "HTTPS" "HTTP" $secured }}
            {{- include "rowlock.probeTimings" (list (.Values.probes).liveness 10 5 3) | nindent 12 }}
          # Ready when a leader is known and this member is up to date.
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
              scheme: {{ ternary "HTTPS" "HTTP" $secured }}
            {{- include "rowlock.probeTimings" (list (.Values.probes).readiness 2 2 3) | nindent 12 }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          {{- include "rowlock.containerSecurity" (list .) | nindent 10 }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/rowlock
            - name: tmp
              mountPath: /tmp
            {{- if $secured }}
            - name: credentials
              mountPath: /etc/rowlock/credentials
              readOnly: true
            {{- end }}
            {{- if .Values.backup.keysSecret }}
            - name: rowlock-backup-keys
              mountPath: /etc/rowlock/backup-keys
              readOnly: true
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        # Test restores for --backup-to, and 'rowlock backup restore' in the pod, need twice the state's size here.
        - name: tmp
          emptyDir: {}
        {{- if $secured }}
        {{- include "rowlock.credentials" . | nindent 8 }}
        {{- end }}
        {{- if .Values.backup.keysSecret }}
        - name: rowlock-backup-keys
          secret:
            secretName: {{ .Values.backup.keysSecret | quote }}
            defaultMode: 0440
            items:
              - {key: backup.agepub, path: backup.agepub}
              - {key: backup-sign.key, path: backup-sign.key}
              {{- if .Values.backup.decrypt }}
              - {key: backup.agekey, path: backup.agekey}
              {{- end }}
              {{- if .Values.backup.verify }}
              - {key: backup-sign.pub, path: backup-sign.pub}
              {{- end }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end -}}
{{- end }}
