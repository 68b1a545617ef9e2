# Credential rotation, with a user ID like those of OpenShift; then a single member with client certificates.
install --wait --timeout 10m --set podSecurityContext.runAsUser=1000660000,podSecurityContext.runAsGroup=null,podSecurityContext.fsGroup=1000660000
runs
doc docs/runbook/kubernetes.md#audit
prints 'map(select(.grade != "ok") | .check) | unique == ["token"]' member doctor security -o json
doc docs/runbook/kubernetes.md#rotate-credentials

worker_has_newest() {
  kubectl exec -n rowlock deployment/rowlock-worker -- rowlock token whoami --addr rowlock.rowlock.svc -o json | grep "$(cut -d_ -f2 worker.token)"
}
doc docs/runbook/kubernetes.md#the-worker-token 1
await worker_has_newest
runs
doc docs/runbook/kubernetes.md#the-worker-token 2
prints '.[0].tokens | length == 1' member token list -o json
kubectl rollout status deployment/rowlock-worker -n rowlock
runs

# reloaded N: waits until every member has reloaded its certificates N times.
reloaded() {
  for pod in rowlock-{0,1,2}; do await sh -c "test \$(kubectl logs -n rowlock $pod | grep -c 'certificates reloaded') -ge $1"; done
}
doc docs/runbook/kubernetes.md#the-ca 1
reloaded 1
doc docs/runbook/kubernetes.md#the-ca 2
reloaded 2
doc docs/runbook/kubernetes.md#the-ca 3
reloaded 3
voters 3
runs

# The CronJob renews a certificate that is about to expire, with the new CA.
rowlock cert issue --ca new-ca --member --name server --replace --valid 30d
put_secret rowlock-tls --from-file=tls.crt=server.pem --from-file=tls.key=server.key
doc docs/runbook/kubernetes.md#the-certificate
test "$(secret rowlock-tls tls.crt)" != "$(cat server.pem)"

secret rowlock-token token | tee old.token >bootstrap.token # An installation from the manifests leaves this file.
doc docs/runbook/kubernetes.md#the-bootstrap-token
test "$(secret rowlock-token token)" != "$(cat old.token)"
voters 3
runs

# A reinstall without the volumes keeps the CA and replaces the worker token, which the new cluster does not know.
helm uninstall rowlock -n rowlock --wait
kubectl delete pvc --all -n rowlock
install --set replicaCount=1,tls.requireClientCert=true
voters 1
jobs_complete
test "$(secret rowlock-tls ca.crt)" = "$(cat new-ca/ca.pem)"
test "$(secret rowlock-worker-token token)" != "$(cat worker.token)"
runs
prints 'all(.[]; .check != "access" or .grade == "ok")' member doctor security -o json
