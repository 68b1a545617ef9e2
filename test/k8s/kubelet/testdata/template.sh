# The chart is rendered and applied without a Helm release.
kubectl create namespace rowlock
echo "{replicaCount: 1, workers: $pools}" >values.yaml
apply() {
  doc deploy/helm/README.md#helm-chart 2
}
apply
apply
voters 1
runs

# The claim template equals the stored one, so Argo CD reports no drift.
claim() { jq -S '.spec.volumeClaimTemplates[0] | {apiVersion, kind}'; }
helm template rowlock deploy/helm -n rowlock -s templates/members.yaml | kubectl create -f - --dry-run=client -o json | claim >rendered.json
kubectl get statefulset rowlock -n rowlock -o json | claim | diff rendered.json -

# The Jobs expire, and the next apply gives a cluster that has lost its volume a new worker token.
await is jobs '.items == []'
token=$(secret rowlock-worker-token token)
kubectl delete pvc --all -n rowlock --wait=false
kubectl delete pod rowlock-0 -n rowlock
apply
voters 1
runs
test "$token" != "$(secret rowlock-worker-token token)"
