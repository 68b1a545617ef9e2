# Only members can reach Raft. Only this namespace can reach the API, the JSON gateway and the metrics. Add a rule for Prometheus
# or producers in another namespace.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: rowlock
  namespace: "rowlock"
  labels:
    app.kubernetes.io/name: rowlock
    app.kubernetes.io/component: member
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: rowlock
      app.kubernetes.io/component: member
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: rowlock
              app.kubernetes.io/component: member
      ports:
        - port: raft
    - from:
        - podSelector: {}
      ports:
        - port: api
        - port: http
---
# Other pods can reach only the workers' metrics, not their handlers.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: rowlock-workers
  namespace: "rowlock"
  labels:
    app.kubernetes.io/name: rowlock
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: rowlock
    matchExpressions:
      - key: app.kubernetes.io/component
        operator: In
        values:
          - "worker"
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {}
      ports:
        - port: worker-metrics
