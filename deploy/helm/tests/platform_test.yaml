suite: values for platforms and handlers
release: {name: rowlock, namespace: rowlock}
tests:
  - it: passes the Raft profile to the members
    template: members.yaml
    documentSelector: {path: kind, value: StatefulSet}
    set: {raftProfile: slow}
    asserts:
      - contains: {path: 'spec.template.spec.containers[0].args', content: --raft-profile=slow}
  - it: keeps self-repair on with the value that --reuse-values passes in
    template: members.yaml
    documentSelector: {path: kind, value: StatefulSet}
    set: {selfRepair: false}
    asserts:
      - notContains: {path: 'spec.template.spec.containers[0].args', content: --self-repair=false}
  - it: gives a handler a temporary directory and its volumes
    template: worker.yaml
    set:
      workers: [{name: a, queues: [a], handler: {image: b, port: 1, volumeMounts: [{name: c, mountPath: /c}]}}]
    asserts:
      - equal:
          path: spec.template.spec.initContainers[0].volumeMounts
          value: [{name: handler-tmp, mountPath: /tmp}, {name: c, mountPath: /c}]
  - it: lets a handler mount its own temporary directory
    template: worker.yaml
    set:
      workers: [{name: a, queues: [a], handler: {image: b, port: 1, volumeMounts: [{name: c, mountPath: /tmp}]}}]
    asserts:
      - lengthEqual: {path: 'spec.template.spec.initContainers[0].volumeMounts', count: 1}
  - it: overrides security contexts field by field, also with false
    template: worker.yaml
    set:
      workers:
        - {name: a, queues: [a], podSecurityContext: {runAsUser: 33}, handler: {image: b, port: 1, securityContext: {readOnlyRootFilesystem: false}}}
    asserts:
      - isSubset: {path: spec.template.spec.securityContext, content: {runAsUser: 33, runAsNonRoot: true}}
      - isSubset:
          path: spec.template.spec.initContainers[0].securityContext
          content: {readOnlyRootFilesystem: false, allowPrivilegeEscalation: false}
      - equal: {path: 'spec.template.spec.containers[0].securityContext.readOnlyRootFilesystem', value: true}
  - it: creates an annotated service account without a role
    template: account.yaml
    set: {followReplicas: false, serviceAccount: {annotations: {role: backups}}}
    asserts:
      - hasDocuments: {count: 1}
      - equal: {path: metadata.annotations.role, value: backups}
  - it: gives the members one set of backup keys, and turns pruning off
    template: members.yaml
    set:
      backup: {to: /backups, archiveTo: /backups, keysSecret: keys, prune: false}
    asserts:
      - contains: {path: 'spec.template.spec.containers[0].args', content: --backup-recipients-file=/etc/rowlock/backup-keys/backup.agepub}
      - contains: {path: 'spec.template.spec.containers[0].args', content: --backup-sign-key=/etc/rowlock/backup-keys/backup-sign.key}
      - contains: {path: 'spec.template.spec.containers[0].args', content: --backup-prune=false}
      - notContains: {path: 'spec.template.spec.containers[0].args', content: --backup-identity=/etc/rowlock/backup-keys/backup.agekey}
      - equal: {path: 'spec.template.spec.volumes[2].secret.secretName', value: keys}
  - it: gives the recovery pod the members' placement, account, volumes and backup destinations
    template: stopped-member.yaml
    set:
      recovery: {args: [check]}
      backup: {to: /replaced}
      extraArgs: [--archive-to, /log, --pprof, '--backup-to=s3://a?region=b']
      tolerations: [{key: storage, operator: Exists}]
      extraVolumes: [{name: keys, emptyDir: {}}]
      extraVolumeMounts: [{name: keys, mountPath: /keys}]
    asserts:
      - isSubset: {path: spec, content: {serviceAccountName: rowlock, tolerations: [{key: storage, operator: Exists}]}}
      - contains: {path: spec.volumes, content: {name: keys, emptyDir: {}}}
      - contains: {path: 'spec.containers[0].volumeMounts', content: {name: keys, mountPath: /keys}}
      - contains: {path: 'spec.containers[0].env', content: {name: ROWLOCK_ARCHIVE_TO, value: /log}}
      - contains: {path: 'spec.containers[0].env', content: {name: ROWLOCK_BACKUP_TO, value: 's3://a?region=b'}}
  - it: restricts the sources of the clients' Service
    template: services.yaml
    documentSelector: {path: metadata.name, value: rowlock}
    set:
      service: {type: LoadBalancer, loadBalancerSourceRanges: [192.0.2.0/24], externalTrafficPolicy: Local}
    asserts:
      - equal: {path: spec.loadBalancerSourceRanges, value: [192.0.2.0/24]}
      - equal: {path: spec.externalTrafficPolicy, value: Local}
