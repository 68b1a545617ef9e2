# One certificate for all members, renewed by cert-manager. Members reload it without a restart.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: rowlock
  namespace: "rowlock"
  labels:
    app.kubernetes.io/name: rowlock
    app.kubernetes.io/component: member
spec:
  secretName: rowlock-tls
  issuerRef:
    kind: Issuer
    name: rowlock-ca
  duration: 2160h
  renewBefore: 720h
  privateKey:
    algorithm: ECDSA
    rotationPolicy: Always
    size: 256
  usages: [digital signature, server auth, client auth]
  # Rowlock ignores the subject, but issuers such as Vault require one.
  commonName: "rowlock.rowlock.svc"
  # This URI identifies a member certificate.
  uris: ["urn:rowlock:member"]
  dnsNames:
    - localhost
    - rowlock
    - rowlock.rowlock
    - rowlock.rowlock.svc
    - rowlock.rowlock.svc.cluster.local
    - '*.rowlock-members.rowlock.svc'
  ipAddresses: ["127.0.0.1","::1"]
