# Gives each member a DNS name from startup, so that members can find each other before any is ready.
apiVersion: v1
kind: Service
metadata:
  name: rowlock-members
  namespace: "rowlock"
  labels:
    app.kubernetes.io/name: rowlock
    app.kubernetes.io/component: member
    prometheus-job: rowlock
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: rowlock
    app.kubernetes.io/component: member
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
---
# Routes clients and workers to the ready members. Any member accepts any request.
apiVersion: v1
kind: Service
metadata:
  name: rowlock
  namespace: "rowlock"
  labels:
    app.kubernetes.io/name: rowlock
    app.kubernetes.io/component: member
spec:
  selector:
    app.kubernetes.io/name: rowlock
    app.kubernetes.io/component: member
  ports:
    - name: api
      port: 7300
      targetPort: api
      appProtocol: https
    - name: http
      port: 7302
      targetPort: http
      appProtocol: https
