suite: upgrades that change the volumes
templates: [members.yaml]
release: {name: rowlock, namespace: rowlock}
kubernetesProvider:
  scheme:
    apps/v1/StatefulSet: {gvr: {group: apps, version: v1, resource: statefulsets}, namespaced: true}
    v1/Pod: {gvr: {version: v1, resource: pods}, namespaced: true}
  objects:
    - apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: rowlock, namespace: rowlock}
      spec:
        replicas: 3.0
        template: {spec: {containers: [image: old]}}
        volumeClaimTemplates: [spec: {resources: {requests: {storage: 20Gi}}}]
tests:
  - it: refuses another size
    set: {persistence.size: 40Gi}
    asserts: [failedTemplate: {errorPattern: "persistence.size=20Gi .*/disk-full.md#grow-the-volume"}]
  - it: refuses another storage class
    set: {persistence.storageClass: fast}
    asserts: [failedTemplate: {errorPattern: 'persistence.storageClass=""'}]
  - it: allows the same size in another unit
    set: {persistence.size: 20480Mi}
    asserts: [isKind: {of: StatefulSet}]
  - it: leaves a fraction to the API server
    set: {persistence.size: 20.0Gi}
    asserts: [isKind: {of: StatefulSet}]
