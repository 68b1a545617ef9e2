# The remaining backup values, each through a restore: only an archive, and then only full backups, with a Secret that has no public
# signing key.
start_bucket 9003
kubectl create namespace rowlock
kubectl create secret generic rowlock-bucket -n rowlock --from-env-file=bucket.env
install --set replicaCount=1,backup.archiveTo=s3://backups/log,backup.existingSecret=rowlock-bucket --set-json 'workers=[]'
helm get notes rowlock -n rowlock >notes
grep "The members' image is rowlock:" notes
fails grep -e 'keeps the image' -e unsigned notes
voters 1

# restores DESTINATION: a new task reaches the destination, and returns from there after it is deleted.
restores() {
  local task index
  task=$(member enqueue orders)
  await prints '.live_tasks == 1' member backup restore --from "$1" --dry-run -o json
  index=$(member backup restore --from "$1" --dry-run -o json | jq .backup_index)
  member queue purge orders --yes
  member backup restore --from "$1" --to-index "$index" --yes
  prints '.state == "pending"' member task get "$task" -o json
  member cluster resume
  member queue purge orders --yes
}
restores s3://backups/log

fails helm upgrade rowlock deploy/helm -n rowlock --reuse-values --set backup.verify=true 2>&1 | grep 'requires backup.keysSecret'
rowlock backup keygen --dir keys
kubectl create secret generic keys -n rowlock --from-file=keys/{backup.agepub,backup-sign.key,backup.agekey}
helm upgrade rowlock deploy/helm -n rowlock --reuse-values --set backup.archiveTo=,backup.to=s3://backups/full \
  --set backup.every=1m,backup.prune=false,backup.keysSecret=keys,backup.decrypt=true | grep 'accepts unsigned backups'
voters 1
await prints 'length > 0' member backup list --from s3://backups/full -o json
restores s3://backups/full
await prints 'map(select(.encrypted and .signed_by and .verified)) | length >= 2' member backup list --from s3://backups/full -o json
