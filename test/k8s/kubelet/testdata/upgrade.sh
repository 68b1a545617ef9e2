# An installation of the last release, with its Secrets created by hand, is scaled with kubectl, upgraded and repaired.
released
kubectl create namespace rowlock
rowlock cert init --dir ca
rowlock cert issue --ca ca --member --name server --host 'rowlock,rowlock.rowlock.svc,*.rowlock-members.rowlock.svc'
rowlock token new --out bootstrap.token
kubectl create secret generic rowlock-tls -n rowlock --from-file=tls.crt=server.pem --from-file=tls.key=server.key --from-file=ca.crt=ca/ca.pem
kubectl create secret generic rowlock-token -n rowlock --from-file=token=bootstrap.token
helm install rowlock released/deploy/helm -n rowlock --set image.tag=v1,backup.to=/tmp/backups,workers[0].name=worker \
  --set 'workers[0].queues={default},workers[0].handler.image=handler,workers[0].handler.port=8080' \
  --set 'tolerations[0].key=storage,tolerations[0].operator=Exists'
voters 3
member token create worker --role worker >worker.token
kubectl create secret generic rowlock-worker-token -n rowlock --from-file=token=worker.token
kept=$(member enqueue orders)
kubectl scale statefulset/rowlock -n rowlock --replicas=5
kubectl scale deployment/rowlock-worker -n rowlock --replicas=2
voters 5

# Upgrades keep the live counts and restart no member. No Job is needed.
before=$(member_pods)
for _ in 1 2; do
  helm upgrade rowlock deploy/helm -n rowlock --reuse-values | grep 'scaled to 5 outside Helm'
  is 'statefulset rowlock' '.spec.replicas == 5'
  is 'deployment rowlock-worker' '.spec.replicas == 2'
done
voters 5
test "$before" = "$(member_pods)"
is jobs '.items == []'

spec() { kubectl get statefulset rowlock -n rowlock -o json | jq '.spec | del(.volumeClaimTemplates)'; }
before=$(spec)
doc docs/runbook/README.md#run-a-command-on-a-stopped-member's-files 1
doc docs/runbook/README.md#run-a-command-on-a-stopped-member's-files 2
await is 'pod rowlock-stopped-member' '.status.phase == "Succeeded" and any(.spec.tolerations[]; .key == "storage")'
doc docs/runbook/README.md#run-a-command-on-a-stopped-member's-files 4
doc docs/runbook/README.md#run-a-command-on-a-stopped-member's-files 5
voters 5
test "$before" = "$(spec)"

doc docs/runbook/disk-full.md#grow-the-volume 2
doc docs/runbook/disk-full.md#grow-the-volume 3
voters 5
test "$before" = "$(spec)"
is pvc '[.items[].spec.resources.requests.storage] == ["50Gi", "50Gi", "50Gi", "50Gi", "50Gi"]'

# A changed replicaCount takes precedence over an earlier 'kubectl scale'.
helm upgrade rowlock deploy/helm -n rowlock --reuse-values --set replicaCount=3 >/dev/null
voters 3
doc docs/runbook/damaged-member.md#its-disk-is-lost
voters 3
kubectl scale statefulset/rowlock -n rowlock --replicas=4
if [ "$HELM_MAJOR" = 3 ]; then
  doc deploy/helm/README.md#scale 1
else
  doc deploy/helm/README.md#scale 2
fi
voters 5
member task get "$kept"
runs

# An upgrade undoes an image and keeps the live counts. A rollback resets them.
counts() { is 'statefulset rowlock' ".spec.replicas == $1" && is 'deployment rowlock-worker' ".spec.replicas == $2"; }
if [ "$HELM_MAJOR" = 4 ]; then
  revision=$(helm history rowlock -n rowlock -o json | jq '.[-1].revision')
  kubectl scale statefulset/rowlock -n rowlock --replicas=4
  kubectl scale deployment/rowlock-worker -n rowlock --replicas=3
  voters 4
  doc deploy/helm/README.md#undo-an-image
  is 'statefulset rowlock' '.spec.template.spec.containers[0].image | endswith(":OLD-TAG")'
  counts 4 3
  voters 4
  fails helm rollback rowlock "$revision" -n rowlock
  helm rollback rowlock "$revision" -n rowlock --force-conflicts
  counts 5 2
  voters 5
fi

# The quota keeps the test from starting 15 workers. It needs a status, and its controller is not running.
kubectl create quota workers -n rowlock --hard=pods=0
kubectl patch quota workers -n rowlock --subresource=status -p '{"status": {"hard": {"pods": "0"}, "used": {"pods": "0"}}}'
rowlock() { member "$@"; }
doc docs/runbook/capacity.md#more-or-fewer-workers
is 'deployment rowlock-worker' '.spec.replicas == 15'
