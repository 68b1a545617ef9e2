suite: the certificate from cert-manager
templates: [certificate.yaml]
release: {name: rowlock, namespace: rowlock}
set:
  tls: {certManager: {enabled: true, issuerRef: {name: vault}}}
tests:
  - it: has a common name, and the names of the generated certificate
    set: {credentials: {hosts: [tasks.example.com, 192.0.2.1]}}
    asserts:
      - equal: {path: spec.commonName, value: rowlock.rowlock.svc}
      - equal:
          path: spec.dnsNames
          value: [localhost, rowlock, rowlock.rowlock, rowlock.rowlock.svc, rowlock.rowlock.svc.cluster.local,
            "*.rowlock-members.rowlock.svc", tasks.example.com]
      - contains: {path: spec.ipAddresses, content: 192.0.2.1}
  - it: keeps the common name within 64 characters
    release: {namespace: a-namespace-whose-name-is-almost-as-long-as-kubernetes-allows}
    asserts: [equal: {path: spec.commonName, value: rowlock}]
  - it: takes what the issuer requires
    set:
      tls: {certManager: {commonName: a.example.com, subject: {organizations: [Example]}, privateKey: {algorithm: RSA}}}
    asserts:
      - isSubset:
          path: spec
          content: {commonName: a.example.com, subject: {organizations: [Example]}, privateKey: {algorithm: RSA, rotationPolicy: Always}}
