# Members can read only the replica count of their StatefulSet, so that they leave the cluster on scale-down.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: rowlock
  namespace: "rowlock"
  labels:
    app.kubernetes.io/name: rowlock
    app.kubernetes.io/component: member
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: rowlock
  namespace: "rowlock"
  labels:
    app.kubernetes.io/name: rowlock
    app.kubernetes.io/component: member
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [rowlock]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: rowlock
  namespace: "rowlock"
  labels:
    app.kubernetes.io/name: rowlock
    app.kubernetes.io/component: member
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: rowlock
subjects:
  - kind: ServiceAccount
    name: rowlock
