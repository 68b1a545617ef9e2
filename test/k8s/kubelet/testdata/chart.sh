# The chart's README from the first install to the autoscaler.
diff <(helm template rowlock deploy/helm) <(helm template rowlock deploy/helm)
doc deploy/helm/README.md#helm-chart
helm get notes rowlock -n rowlock | grep '^  kubectl ' >notes.sh
test "$(wc -l <notes.sh)" = 2
bash -e notes.sh
jobs_complete
doc deploy/helm/README.md#troubleshooting
is deployments '.items == []'
doc deploy/helm/README.md#run-a-first-task 1 >example.yaml
doc deploy/helm/README.md#run-a-first-task 2
helm upgrade rowlock deploy/helm -n rowlock --reuse-values --set-json "workers=$pools" >/dev/null
runs
doc deploy/helm/README.md#connect-a-client
doc docs/runbook/connect.md#a-client-cannot-connect

# The cluster requires TLS and a token, and the Jobs can read only their own Secrets.
fails kubectl exec -n rowlock deployment/rowlock-worker -- rowlock token list
fails kubectl auth can-i get secret/sh.helm.release.v1.rowlock.v1 -n rowlock --as system:serviceaccount:rowlock:rowlock-credentials
fails kubectl auth can-i get secret/rowlock-ca -n rowlock --as system:serviceaccount:rowlock:rowlock
member token create ada --role operator >ada.token
mkdir ca
cp ca.crt ca/ca.pem
member enqueue mail
(
  doc docs/runbook/README.md#run-a-command 2
  # A reader runs the next command after the port is open.
  command() { await env "$@"; }
  doc docs/runbook/README.md#run-a-command 3
)
rowlock enqueue shop --tls-ca ca.crt --token-file shop.token
fails rowlock enqueue shop --tls-ca ca.crt
fails rowlock enqueue shop --token-file shop.token

# The chart's CronJob can be imported.
(
  kubectl() { command kubectl -n rowlock "$@"; }
  doc docs/guides/cron.md#import-kubernetes-cronjobs
)
grep rowlock-renew schedules.json

# An upgrade keeps the credentials. It applies the value config, and prunes what is no longer there.
before=$(kubectl get secret -n rowlock -l rowlock/generated -o yaml)
doc deploy/helm/README.md#queues-schedules-alerts-and-quotas >config.yaml
helm upgrade rowlock deploy/helm -n rowlock --reuse-values -f config.yaml >/dev/null
await prints '.[0].limits.queues == 100' member quota list -o json
helm get values rowlock -n rowlock -o json | jq 'del(.config)' >no-config.json
helm upgrade rowlock deploy/helm -n rowlock --reset-values -f no-config.json >/dev/null
await prints 'length == 0' member quota list -o json
doc deploy/helm/README.md#upgrade
fails grep enqueue <(helm get notes rowlock -n rowlock) # the queues are in use by now
jobs_complete
test "$before" = "$(kubectl get secret -n rowlock -l rowlock/generated -o yaml)"

# The API server accepts the other examples, under the restricted Pod Security Standard.
doc deploy/helm/README.md#backups 2 >irsa.yaml
doc deploy/helm/README.md#openshift 1 >openshift.yaml
doc deploy/helm/README.md#workers 1 >pool.yaml
doc deploy/helm/README.md#run-a-script 2 >script.yaml
helm template rowlock deploy/helm -f script.yaml | grep -e --exec=/report.sh
kubectl create namespace examples
kubectl label namespace examples pod-security.kubernetes.io/warn=restricted
await kubectl get serviceaccount default -n examples
helm template rowlock deploy/helm -n examples -f irsa.yaml -f openshift.yaml -f pool.yaml >examples.yaml
kubectl create -n examples -f examples.yaml --dry-run=server --warnings-as-errors
fails grep -E 'runAsUser|runAsGroup|fsGroup:' examples.yaml

# The HorizontalPodAutoscaler follows the backlog.
doc deploy/helm/README.md#autoscale-with-a-horizontalpodautoscaler 2 >workers.yaml
sed -i 's/cooldownSeconds: 300/cooldownSeconds: 0/' workers.yaml
doc deploy/helm/README.md#autoscale-with-a-horizontalpodautoscaler 3
runs mail
member queue pause mail
for _ in {1..10}; do member enqueue mail; done
await is 'deployment rowlock-mail' '.spec.replicas == 3 and .status.availableReplicas == 3'
helm upgrade rowlock deploy/helm -n rowlock --reuse-values >/dev/null
is 'deployment rowlock-mail' '.spec.replicas == 3'
member queue resume mail
await is 'deployment rowlock-mail' '.spec.replicas == 1'
