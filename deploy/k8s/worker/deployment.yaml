# Workers: each pod leases tasks from its queues and posts their payloads to the handler sidecar, which is your own
# program: 2xx completes the task, 429 and 503 snooze it, other 4xx fail it permanently, and anything else is retried.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: rowlock-worker
  namespace: "rowlock"
  labels:
    app.kubernetes.io/name: rowlock
    app.kubernetes.io/component: worker
  annotations:
    rowlock/replica-count: "2"
spec:
  replicas: 2
  # A pod is stopped only after its replacement has been ready for this long.
  minReadySeconds: 5
  strategy:
    rollingUpdate:
      maxUnavailable: 0
  selector:
    matchLabels:
      app.kubernetes.io/name: rowlock
      app.kubernetes.io/component: worker
  template:
    metadata:
      labels:
        app.kubernetes.io/name: rowlock
        app.kubernetes.io/component: worker
      annotations:
        kubectl.kubernetes.io/default-container: rowlock
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Longer than the worker's --grace-period, after which it releases its running tasks.
      terminationGracePeriodSeconds: 45
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: rowlock
              app.kubernetes.io/component: worker
      # A sidecar: it starts before the worker leases its first task, and stops after the last task has finished. It should listen only
      # on 127.0.0.1, because its requests carry no token.
      initContainers:
        - name: handler
          image: REGISTRY/handler:TAG
          restartPolicy: Always
          ports:
            - name: handler
              containerPort: 8080
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 50m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - name: handler-tmp
              mountPath: /tmp
      containers:
        - name: rowlock
          image: rowlock:0.13.0
          imagePullPolicy: IfNotPresent
          args:
            - worker
            - --addr=rowlock.$(POD_NAMESPACE).svc:7300
            - --name=$(POD_NAME)
            - --queues=example
            - --concurrency=16
            - "--metrics-addr=:7303"
            - --http=http://localhost:8080/
            - --grace-period=30s
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # The kubelet cannot probe a port on loopback, so the worker waits for the handler.
            - name: ROWLOCK_AWAIT_HTTP
              value: "true"
            - name: ROWLOCK_CREDENTIALS_DIR
              value: /etc/rowlock/credentials
          ports:
            - name: worker-metrics
              containerPort: 7303
          # Ready once the worker has registered with the members.
          readinessProbe:
            httpGet:
              path: /metrics?ready
              port: worker-metrics
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 100m
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          volumeMounts:
            - name: tmp
              mountPath: /tmp
            - name: credentials
              mountPath: /etc/rowlock/credentials
              readOnly: true
      volumes:
        - name: tmp
          emptyDir: {}
        - name: handler-tmp
          emptyDir: {}
        # The members' CA certificate, without their key, and a token with the worker role.
        - name: credentials
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: rowlock-tls
                  items:
                    - key: ca.crt
                      path: ca.crt
              - secret:
                  name: rowlock-worker-token
                  items:
                    - key: token
                      path: token
