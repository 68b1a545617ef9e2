# Runs one command on the files of a stopped member, such as 'cluster recover' or 'check --repair'. Set the three marked
# lines. docs/runbook/README.md explains how to stop a member and run this.
apiVersion: v1
kind: Pod
metadata:
  name: rowlock-stopped-member
  namespace: "rowlock"
spec:
  # Run only once, because the command changes the files.
  restartPolicy: Never
  serviceAccountName: rowlock
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    runAsGroup: 65532
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: rowlock
      image: rowlock:0.13.0 # the members' image
      args: ["check","--data-dir=/var/lib/rowlock"] # the command; add --yes if it asks for confirmation
      env:
        - name: ROWLOCK_ADDR # the running members
          value: rowlock.rowlock.svc:7300
        - name: ROWLOCK_CREDENTIALS_DIR
          value: /etc/rowlock/credentials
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
    - name: data
      persistentVolumeClaim:
        claimName: data-rowlock-2 # the member's volume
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
