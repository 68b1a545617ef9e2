# The members. Each has the stable name rowlock-N and its own volume. Up to five are voters; the rest are standbys.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: rowlock
  namespace: "rowlock"
  labels:
    app.kubernetes.io/name: rowlock
    app.kubernetes.io/component: member
  annotations:
    rowlock/replica-count: "3"
    rowlock/pod-checksum: "8ea618f6613ef3b8"
spec:
  serviceName: rowlock-members
  replicas: 3
  # After a full outage, no member is ready until a quorum is running, so starting them one at a time would deadlock.
  podManagementPolicy: Parallel
  # A rolling update continues once the previous member has had a leader and stayed up to date for this long.
  minReadySeconds: 5
  updateStrategy:
    type: RollingUpdate
    # With a partition, a deleted pod returns with the new template even before its turn.
    rollingUpdate:
      partition: 0
  persistentVolumeClaimRetentionPolicy:
    whenScaled: Retain
    whenDeleted: Retain
  selector:
    matchLabels:
      app.kubernetes.io/name: rowlock
      app.kubernetes.io/component: member
  template:
    metadata:
      labels:
        app.kubernetes.io/name: rowlock
        app.kubernetes.io/component: member
      annotations:
        kubectl.kubernetes.io/default-container: rowlock
    spec:
      # For --statefulset, and for a cloud role that grants access to the backup bucket.
      serviceAccountName: rowlock
      automountServiceAccountToken: true
      # Otherwise the Service named rowlock would set ROWLOCK_… variables, which the program reads as settings.
      enableServiceLinks: false
      # 40 s cover the preStop pause, leadership transfer, in-flight requests and a final checkpoint.
      # With a long period, Karpenter would delete the pod early in a drain, regardless of the disruption budget.
      terminationGracePeriodSeconds: 40
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      # One member per node, spread across zones, if there are enough of them.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: rowlock
              app.kubernetes.io/component: member
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: rowlock
              app.kubernetes.io/component: member
      containers:
        - name: rowlock
          image: rowlock:0.13.0
          imagePullPolicy: IfNotPresent
          args:
            - server
            - --data-dir=/var/lib/rowlock
            - --api-addr=:7300
            - --raft-addr=:7301
            - --http-addr=:7302
            - --node-id=$(POD_NAME)
            - --advertise-host=$(POD_NAME).rowlock-members.$(POD_NAMESPACE).svc
            - --join=rowlock-members.$(POD_NAMESPACE).svc
            # A new cluster bootstraps when this many servers have found each other. Keep it at 3 when you scale.
            - --bootstrap-expect=3
            # During this delay, persistent client connections are closed after a response, not during their next request.
            - --shutdown-delay=2s
            # Members leave the cluster when the set is scaled down.
            - --statefulset=$(POD_NAMESPACE)/rowlock
            # Set to 'true' while enabling TLS and tokens in a running cluster, to accept clients and members without them.
            - --tls-accept-plaintext=false
            - --accept-anonymous=false
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # For the server, and for the command line in this pod.
            - name: ROWLOCK_CREDENTIALS_DIR
              value: /etc/rowlock/credentials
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
              scheme: HTTPS
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 180
          # Checks only this process, because restarting members would not restore a lost quorum.
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
              scheme: HTTPS
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          # Ready when a leader is known and this member is up to date.
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
              scheme: HTTPS
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - name: data
              mountPath: /var/lib/rowlock
            - name: tmp
              mountPath: /tmp
            - name: credentials
              mountPath: /etc/rowlock/credentials
              readOnly: true
      volumes:
        # Test restores for --backup-to, and 'rowlock backup restore' in the pod, need twice the state's size here.
        - name: tmp
          emptyDir: {}
        - name: credentials
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: rowlock-tls
                  items:
                    - key: tls.crt
                      path: tls.crt
                    - key: tls.key
                      path: tls.key
                    - key: ca.crt
                      path: ca.crt
              - secret:
                  name: rowlock-token
                  items:
                    - key: token
                      path: token
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        # Every acknowledged change waits for this disk's fsync: choose a storage class on SSDs, and never a network file
        # system.
        resources:
          requests:
            storage: 20Gi
