# An installation of the last release is upgraded, and then again while one member or all members are down.
released
helm install rowlock released/deploy/helm -n rowlock --create-namespace >/dev/null
voters 3
kept=$(member enqueue orders)
doc docs/runbook/capacity.md#bigger-members 1
voters 3
is 'pod rowlock-0' '.spec.containers[0].resources.limits.memory == "8Gi"'
await is deployments '.items == []' # --reuse-values does not keep the example pool
helm upgrade rowlock deploy/helm -n rowlock --reuse-values --set-json "workers=$(jq '.[0].replicaCount = 1' <<<"$pools")" >/dev/null
kubectl rollout status deployment/rowlock-worker -n rowlock

upgrade() { helm upgrade rowlock deploy/helm -n rowlock --reuse-values "$@" >/dev/null; }
# refused COMMAND…: the command fails to protect the quorum.
refused() { { fails "$@"; } 2>&1 | grep 'would lose the quorum'; }
# survivor COMMAND…: runs rowlock in the pod that stays ready.
survivor() { kubectl exec -n rowlock rowlock-1 -- rowlock "$@"; }

# Upgrades that restart the members are refused. Others work, such as this one, whose workers lack the CA.
kubectl label pvc data-rowlock-0 -n rowlock test/unavailable=true
kubectl delete pod rowlock-0 -n rowlock
await is 'statefulset rowlock' '.status | .replicas == 3 and .readyReplicas == 2'
before=$(member_pods)
refused upgrade --set image.tag=v2
restart() {
  doc deploy/helm/README.md#upgrade 2
}
refused restart
working=$(kubectl get pod -n rowlock -l app.kubernetes.io/component=worker -o json | jq -r '.items[] | select(.metadata.deletionTimestamp | not).metadata.name')
helm get values rowlock -n rowlock -o json | jq '{workers: [.workers[0] + {extraArgs: ["--credentials-dir=/tmp"]}]}' >broken.json
upgrade -f broken.json --set rollout.admissionPolicy=true
await refused kubectl patch statefulset rowlock -n rowlock --dry-run=server -p '{"spec": {"template": {"metadata": {"annotations": {"a": "b"}}}}}'
refused kubectl rollout restart statefulset/rowlock -n rowlock
test "$before" = "$(member_pods)"

# A repair replaces only the member that is down, and the rollout cannot resume until that member is ready.
doc docs/runbook/kubernetes.md#repair-a-member-with-an-upgrade 1
helm get notes rowlock -n rowlock | grep 'kubectl delete pod rowlock-0 -n'
await is 'pod rowlock-0' '.spec.containers[0].resources.limits.memory == "4Gi"'
refused upgrade --set rollout.onDelete=false
refused kubectl patch statefulset rowlock -n rowlock -p '{"metadata": {"annotations": null}, "spec": {"updateStrategy": {"type": "RollingUpdate"}}}'
survivor enqueue default --wait
test "${before#* }" = "$(member_pods | cut -d' ' -f2-)"
kubectl label pvc data-rowlock-0 -n rowlock test/unavailable-
await is 'statefulset rowlock' '.status.availableReplicas == 3'
doc docs/runbook/kubernetes.md#repair-a-member-with-an-upgrade 2
voters 3
member task get "$kept"
is "pod $working" '.metadata.deletionTimestamp | not'
is 'deployment rowlock-worker' '.status | .replicas == 2 and .readyReplicas == 1'
is 'pod -l app.kubernetes.io/component=worker' 'all(.items[].status.containerStatuses[0]; .restartCount == 0)' # only the probe tells them apart

# A second rollout would stop rowlock-2 while the first replaces rowlock-1. The finalizer keeps the first at that step.
kubectl patch pod rowlock-1 -n rowlock -p '{"metadata": {"finalizers": ["test/hold"]}}'
kubectl rollout restart statefulset/rowlock -n rowlock
await is 'statefulset rowlock' '.status.currentReplicas == 1'
refused kubectl rollout restart statefulset/rowlock -n rowlock
kubectl patch pod rowlock-1 -n rowlock -p '{"metadata": {"finalizers": null}}'
voters 3

# With all members down, a repair reaches every pod before any is ready.
kubectl label pvc --all -n rowlock test/unavailable=true
kubectl delete pod rowlock-{0,1,2} -n rowlock
for i in 0 1 2; do await kubectl get pod rowlock-$i -n rowlock; done
await is 'statefulset rowlock' '.status | .replicas == 3 and (.readyReplicas // 0) == 0'
doc docs/runbook/kubernetes.md#repair-a-member-with-an-upgrade 3
helm get notes rowlock -n rowlock | grep 'kubectl delete pod rowlock-0 rowlock-1 rowlock-2 -n'
await is 'statefulset rowlock' '.status.updatedReplicas == 3 and .spec.updateStrategy.rollingUpdate.partition == 0'
kubectl label pvc --all -n rowlock test/unavailable-
voters 3
member task get "$kept"
