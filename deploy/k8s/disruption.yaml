# Node drains evict one member at a time. A member that is not ready never blocks a drain.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rowlock
  namespace: "rowlock"
  labels:
    app.kubernetes.io/name: rowlock
    app.kubernetes.io/component: member
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: rowlock
      app.kubernetes.io/component: member
