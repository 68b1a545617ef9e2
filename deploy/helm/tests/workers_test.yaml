suite: pools of workers
templates: [worker.yaml]
release: {name: rowlock, namespace: rowlock}
tests:
  - it: installs none by default
    asserts: [hasDocuments: {count: 0}]

  - it: leaves out the example pools that --reuse-values passes in, and keeps the user's
    set:
      rollout: {holdSeconds: 86400}
      workers:
        - name: worker
          queues: [default]
          handler: {image: "docker.io/hashicorp/http-echo:1.0.0", args: ["-listen=127.0.0.1:8080", "-text={}"], port: 8080}
        - name: netexec
          queues: [default]
          handler: {image: "registry.k8s.io/e2e-test-images/agnhost:2.53", args: [netexec, --http-port=8080, --udp-port=-1], port: 8080}
        - {name: mail, queues: [default], handler: {image: mail, port: 8080}}
    asserts:
      - hasDocuments: {count: 1}
      - equal: {path: metadata.name, value: rowlock-mail}

  - it: makes a Deployment of each, whose pods no other selects
    set:
      workers:
        - {name: mail, queues: [mail], http: "http://mail/"}
        - {name: images, queues: [images], http: "http://images/"}
    asserts:
      - hasDocuments: {count: 2}
      - {equal: {path: metadata.name, value: rowlock-mail}, documentIndex: 0}
      - {equal: {path: 'spec.selector.matchLabels["app.kubernetes.io/component"]', value: mail}, documentIndex: 0}
      - {equal: {path: metadata.name, value: rowlock-images}, documentIndex: 1}
      - {equal: {path: 'spec.selector.matchLabels["app.kubernetes.io/component"]', value: images}, documentIndex: 1}

  - it: mounts the credentials for the endpoint
    set:
      workers: [{name: mail, queues: [mail], http: "https://mail/", httpCredentials: {secretName: hook, signingSecrets: secrets, ca: ca.crt}}]
    asserts:
      - contains: {path: 'spec.template.spec.containers[0].args', content: --http-secret-file=/etc/rowlock/http/secrets}
      - contains: {path: 'spec.template.spec.containers[0].args', content: --http-ca-file=/etc/rowlock/http/ca.crt}
      - contains:
          path: spec.template.spec.containers[0].volumeMounts
          content: {name: http-credentials, mountPath: /etc/rowlock/http, readOnly: true}
      - contains:
          path: spec.template.spec.volumes
          content: {name: http-credentials, secret: {secretName: hook, defaultMode: 288}}

  - it: leaves the number of pods to an autoscaler
    set:
      workers: [{name: mail, queues: [mail], http: "http://mail/", autoscale: {maxReplicas: 20}}]
    asserts:
      - notExists: {path: spec.replicas}

  - it: gives the pods the token that KEDA shows the members
    set:
      workers: [{name: mail, queues: [mail], http: "http://mail/", tokenSecret: held, autoscale: {maxReplicas: 20}}]
    asserts:
      - contains:
          path: spec.template.spec.containers[0].env
          content: {name: SCALER_TOKEN, valueFrom: {secretKeyRef: {name: held, key: token}}}

  - it: lets the worker wait for a handler on loopback, where the kubelet cannot probe it
    set:
      workers: [{name: mail, queues: [mail], handler: {image: mail, port: 8080}}]
    asserts:
      - notExists: {path: 'spec.template.spec.initContainers[0].startupProbe'}
      - contains: {path: 'spec.template.spec.containers[0].env', content: {name: ROWLOCK_AWAIT_HTTP, value: "true"}}

  - it: probes the pool's own metrics address, unless it is on loopback
    set:
      workers:
        - {name: a, queues: [a], http: b, extraArgs: [--metrics-addr, ":9000"]}
        - {name: b, queues: [a], http: b, extraEnv: [{name: ROWLOCK_METRICS_ADDR, value: "0.0.0.0:9001"}]}
        - {name: c, queues: [a], http: b, extraArgs: ["--metrics-addr=127.0.0.1:9002"]}
    asserts:
      - {equal: {path: 'spec.template.spec.containers[0].ports[0].containerPort', value: 9000}, documentIndex: 0}
      - {equal: {path: 'spec.template.spec.containers[0].ports[0].containerPort', value: 9001}, documentIndex: 1}
      - {notExists: {path: 'spec.template.spec.containers[0].readinessProbe'}, documentIndex: 2}
