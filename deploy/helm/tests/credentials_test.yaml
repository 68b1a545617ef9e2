suite: generated credentials
templates: [credentials.yaml]
release: {name: rowlock, namespace: rowlock}
tests:
  - it: can be turned off
    set: {credentials: {generate: false}}
    asserts: [hasDocuments: {count: 0}]
  - it: renders nothing for an insecure cluster
    set: {insecure: true}
    asserts: [hasDocuments: {count: 0}]
  - it: renders nothing if every Secret is provided
    set: {tls: {existingSecret: a}, auth: {existingSecret: b}, workers: [{name: a, queues: [a], http: b, tokenSecret: c}]}
    asserts: [hasDocuments: {count: 0}]
  - it: leaves the certificate to cert-manager
    set: {tls: {certManager: {enabled: true, issuerRef: {name: a}}}, serviceMonitor: {enabled: true}, workers: [{name: a, queues: [a], http: b}]}
    asserts:
      - equal: {path: 'rules[1].resourceNames', value: [rowlock-token, rowlock-prometheus-token, rowlock-worker-token]}
        documentIndex: 1
