# The replica counts are floats, because the fake API server cannot copy an int.
suite: upgrades while members are down
templates: [members.yaml]
release: {name: rowlock, namespace: rowlock}
tests:
  - it: refuses one of three down
    kubernetesProvider:
      scheme: &scheme
        apps/v1/StatefulSet: {gvr: {group: apps, version: v1, resource: statefulsets}, namespaced: true}
        v1/Pod: {gvr: {version: v1, resource: pods}, namespaced: true}
      objects:
        - &set
          apiVersion: apps/v1
          kind: StatefulSet
          metadata: {name: rowlock, namespace: rowlock}
          spec: {replicas: 3.0, template: &template {spec: {containers: [image: old]}}}
        - &ready
          apiVersion: v1
          kind: Pod
          metadata: {name: rowlock-0, namespace: rowlock}
          status: {conditions: [{type: Ready, status: "True"}]}
        - {<<: *ready, metadata: {name: rowlock-1, namespace: rowlock, deletionTimestamp: "2026-01-01T00:00:00Z"}}
        - {<<: *ready, metadata: {name: rowlock-2, namespace: rowlock}}
    asserts: [failedTemplate: {errorPattern: "not ready: rowlock-1[.]"}]
  - it: allows one of three down with rollout.repair
    set: {rollout: {repair: true}}
    kubernetesProvider:
      scheme: *scheme
      objects:
        - {<<: *set, spec: {replicas: 3.0, template: *template}}
        - {<<: *ready, metadata: {name: rowlock-1, namespace: rowlock}}
        - {<<: *ready, metadata: {name: rowlock-2, namespace: rowlock}}
    asserts: [equal: {path: spec.updateStrategy.type, value: RollingUpdate}]
  - it: allows the fix of a bad upgrade, because its first pod is already down
    kubernetesProvider:
      scheme: *scheme
      objects:
        - {<<: *set, spec: {replicas: 3.0, template: *template}}
        - {<<: *ready, metadata: {name: rowlock-0, namespace: rowlock}}
        - {<<: *ready, metadata: {name: rowlock-1, namespace: rowlock}}
    asserts: [isKind: {of: StatefulSet}]
  - it: allows the fix of a cluster without quorum
    kubernetesProvider:
      scheme: *scheme
      objects:
        - {<<: *set, spec: {replicas: 3.0, template: *template}}
    asserts: [isKind: {of: StatefulSet}]
  - it: allows one of five down
    kubernetesProvider:
      scheme: *scheme
      objects:
        - {<<: *set, spec: {replicas: 5.0, template: *template}}
        - {<<: *ready, metadata: {name: rowlock-1, namespace: rowlock}}
        - {<<: *ready, metadata: {name: rowlock-2, namespace: rowlock}}
        - {<<: *ready, metadata: {name: rowlock-3, namespace: rowlock}}
        - {<<: *ready, metadata: {name: rowlock-4, namespace: rowlock}}
    asserts: [isKind: {of: StatefulSet}]
  - it: refuses two of five down
    kubernetesProvider:
      scheme: *scheme
      objects:
        - {<<: *set, spec: {replicas: 5.0, template: *template}}
        - {<<: *ready, metadata: {name: rowlock-2, namespace: rowlock}}
        - {<<: *ready, metadata: {name: rowlock-3, namespace: rowlock}}
        - {<<: *ready, metadata: {name: rowlock-4, namespace: rowlock}}
    asserts: [failedTemplate: {errorPattern: "not ready: rowlock-0, rowlock-1[.]"}]
