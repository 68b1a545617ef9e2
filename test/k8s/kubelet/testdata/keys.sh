# Encrypted and signed backups: a rotation of the keys, the loss of the namespace, a rebuild, and a restore to before the rotation.
start_bucket 9001
from=(--from s3://backups/rowlock)
keys=(--identity keys/backup.agekey --verify-key keys/backup-sign.pub)
archived() { rowlock backup restore "${from[@]}" "${keys[@]}" --dry-run -o json | jq -e "select(.live_tasks == $1).backup_index"; }
install --set replicaCount=1 --set-json 'workers=[]'
voters 1
doc deploy/helm/README.md#backups 3
voters 1
doc deploy/helm/README.md#backups 1
voters 1
first=$(member enqueue orders)
await archived 1
point=$(archived 1)
old=$(member cluster status -o json | jq -r .cluster_id)
fails member backup restore "${from[@]}" --dry-run 2>&1 | grep 'no identity was given'

doc docs/runbook/kubernetes.md#rotate-credentials
doc docs/runbook/kubernetes.md#the-backup-keys 1
doc docs/runbook/kubernetes.md#the-backup-keys 2
last=$(member enqueue orders)
await archived 2
prints 'map(.signed_by) | unique | length == 2' member backup list "${from[@]}" -o json
rowlock backup verify --log "${from[@]}" "${keys[@]}"
doc docs/runbook/kubernetes.md#prepare
kubectl delete namespace rowlock

doc docs/runbook/kubernetes.md#rebuild 1
doc docs/runbook/kubernetes.md#rebuild 3
doc docs/runbook/kubernetes.md#rebuild 4
doc docs/runbook/kubernetes.md#rebuild 5
member task get "$last"
await prints "any(.[]; .cluster_id != \"$old\" and .verified)" member backup list "${from[@]}" -o json
member backup restore "${from[@]}" --cluster-id "$old" --to-index "$point" --yes
member cluster resume
member task get "$first"
fails member task get "$last"

rowlock dev --data-dir other --{raft,http}-addr=127.0.0.1:0 --api-addr 127.0.0.1:9002 >../other.log 2>&1 &
await rowlock backup save --addr 127.0.0.1:9002 --to s3://backups/unsigned --recipients-file keys/backup.agepub
fails member backup restore --from s3://backups/unsigned --yes 2>&1 | grep 'it has no signature'

member backup prune "${from[@]}" --cluster-id "$old" --all --yes
test ! -e "s3/backups/rowlock/$old/keys.json"
doc docs/runbook/kubernetes.md#rebuild 6
voters 1
is 'secret rowlock-backup-keys' '.data | has("backup.agekey") | not'
await archived 1
