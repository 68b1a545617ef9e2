# An upgrade from the last release that enables backups, the loss of quorum, and the loss of the whole namespace.
start_bucket 9000
released
helm install rowlock released/deploy/helm -n rowlock --create-namespace --set-json "workers=$pools" >/dev/null
voters 3
doc deploy/helm/README.md#backups
helm get notes rowlock -n rowlock | grep -A1 -F "image is $(kubectl get pod rowlock-0 -n rowlock -o jsonpath='{.spec.containers[0].image}')." |
  grep 'keeps the image'
voters 3
is 'pod rowlock-0' '.spec.terminationGracePeriodSeconds == 40'
member token create shop --role producer >shop.token
first=$(member enqueue orders)
doc docs/runbook/kubernetes.md#prepare

# The last task is only in the archived log.
await prints 'length > 0' rowlock backup coverage --from s3://backups/rowlock -o json
last=$(member enqueue orders)
archived() { rowlock backup restore --from s3://backups/rowlock --dry-run "${@:2}" | grep "$1 live tasks"; }
await archived 2
ca=$(secret rowlock-tls ca.crt)
kubectl delete namespace rowlock

doc docs/runbook/kubernetes.md#rebuild 1
doc docs/runbook/kubernetes.md#rebuild 2
doc docs/runbook/kubernetes.md#rebuild 4
doc docs/runbook/kubernetes.md#rebuild 5
member task get "$first"
member task get "$last"
test "$ca" = "$(secret rowlock-tls ca.crt)"
kubectl exec -i -n rowlock rowlock-0 -- rowlock token list -o json </dev/null | jq -e 'any(.[]; .name == "shop")'
runs
await prints 'map(.cluster_id) | unique | length == 2' rowlock backup coverage --from s3://backups/rowlock -o json

cluster=$(member cluster status -o json | jq -r .cluster_id)
kubectl get pvc data-rowlock-0 -n rowlock -o json | jq '{apiVersion, kind, spec, metadata: {name: "data-rowlock-3", labels: .metadata.labels}}' |
  kubectl create -n rowlock -f - # of a member that was scaled away
# The survivor lacks a task that the archive has.
kubectl label pvc data-rowlock-2 -n rowlock test/unavailable=true
kubectl delete pod rowlock-2 -n rowlock
missed=$(member enqueue orders)
await archived 3 --cluster-id "$cluster"
kubectl delete pvc data-rowlock-{0,1} -n rowlock --wait=false
kubectl delete pod rowlock-{0,1} -n rowlock
kubectl label pvc data-rowlock-2 -n rowlock test/unavailable-
doctor() {
  doc docs/runbook/kubernetes.md#recover-from-quorum-loss 1
}
diagnosed() { fails doctor | grep 'empty.*rowlock-0, rowlock-1'; }
await diagnosed
{
  doc docs/runbook/kubernetes.md#recover-from-quorum-loss 2
} >inspected
cat inspected
grep "The archive is newer.*--cluster-id $cluster" inspected
helm upgrade rowlock deploy/helm -n rowlock --reuse-values --dry-run=server | grep 'To start the members.*--replicas=3'
doc docs/runbook/kubernetes.md#recover-from-quorum-loss 3
doc docs/runbook/kubernetes.md#recover-from-quorum-loss 4
fails kubectl get pvc data-rowlock-3 -n rowlock
voters 3
prints ".cluster_id != \"$cluster\"" member cluster status -o json
member task get "$last"
fails member task get "$missed"
doc docs/runbook/kubernetes.md#recover-from-quorum-loss 5
doc docs/runbook/kubernetes.md#recover-from-quorum-loss 6
member task get "$missed"
runs
