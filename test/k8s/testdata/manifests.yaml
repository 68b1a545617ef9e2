# What deploy/k8s has beside the chart's default: parts that are applied by themselves.
tls:
  certManager:
    enabled: true
    issuerRef:
      name: rowlock-ca
serviceMonitor:
  enabled: true
prometheusRule:
  enabled: true
rollout:
  admissionPolicy: true
recovery:
  args: [check, --data-dir=/var/lib/rowlock]
workers:
  - name: worker
    replicaCount: 2
    queues: [example]
    concurrency: 16
    handler:
      image: REGISTRY/handler:TAG
      port: 8080
      resources:
        requests:
          cpu: 50m
          memory: 64Mi
        limits:
          memory: 256Mi
