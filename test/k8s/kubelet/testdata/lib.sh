# Functions for the scenarios. Any failed command ends the script.
set -Eeuo pipefail
trap 'echo "failed: $BASH_COMMAND" >&2' ERR

# The test's node runs the binary without an image.
podman() { :; }

# await COMMAND…: repeats a command until it succeeds.
await() {
  local end=$((SECONDS + 300))
  until "$@" >../await.out 2>&1; do
    ((SECONDS < end)) || { cat ../await.out; echo "timed out: $*"; return 1; }
    sleep $((1 + (SECONDS - end + 300) / 15)) # less often on a slow machine
  done
}

fails() { ! "$@"; }

# `kubectl delete pod` can wait forever if the pod is replaced at once under the same name, so the scenarios poll instead.
kubectl() {
  [[ $* = 'delete pod '* ]] || { command kubectl "$@"; return; }
  local pods pod
  pods=$(command kubectl "$@" --wait=false -o name) || return
  for pod in $pods; do await is "pods --field-selector metadata.name=${pod#*/}" 'all(.items[]; .metadata.deletionTimestamp | not)' || return; done
}

# prints FILTER COMMAND…: the command's JSON output satisfies the jq filter.
prints() {
  local out
  out=$("${@:2}") && jq -e "$1" <<<"$out" >/dev/null || { echo "not $1: ${out:0:2000}"; return 1; }
}

# is 'KIND NAME' FILTER: the object satisfies the jq filter.
is() { prints "$2" kubectl get $1 -n rowlock -o json; }

member() { kubectl exec -n rowlock rowlock-0 -- rowlock "$@"; }
secret() { kubectl get secret "$1" -n rowlock -o json | jq -r --arg key "$2" '.data[$key] | @base64d'; }
member_pods() { kubectl get pod -n rowlock -l app.kubernetes.io/component=member -o jsonpath='{.items[*].metadata.uid}'; }
jobs_complete() { kubectl wait job --all -n rowlock --for=condition=complete --timeout=5m; }

# voters N: waits until the StatefulSet has settled and the cluster has exactly N members, all healthy voters.
voters() {
  kubectl rollout status statefulset/rowlock -n rowlock --timeout=5m >/dev/null
  await is 'statefulset rowlock' ".status | .replicas == $1 and .availableReplicas == $1 and .updatedReplicas == $1"
  await prints "length == $1 and all(.[]; .healthy and .role == \"voter\")" member cluster members -o json
}

# runs [QUEUE]: a worker completes a new task.
runs() { timeout 300 kubectl exec -n rowlock rowlock-0 -- rowlock enqueue "${1:-default}" --wait; }

# The workers of most scenarios. The test's node runs a stand-in for every handler.
pools='[{"name": "worker", "replicaCount": 2, "queues": ["default"], "handler": {"image": "handler", "port": 8080}}]'

install() { helm install rowlock deploy/helm -n rowlock --create-namespace --set-json "workers=$pools" "$@" >/dev/null; }

# start_bucket PORT: runs MinIO with the bucket "backups", and writes its variables to the environment and to bucket.env.
start_bucket() {
  export AWS_ACCESS_KEY_ID=rowlock AWS_SECRET_ACCESS_KEY=rowlock-secret AWS_ENDPOINT_URL=http://$NODE:$1
  env | grep ^AWS_ >bucket.env
  mkdir -p s3/backups
  MINIO_UPDATE=off MINIO_BROWSER=off MINIO_ROOT_USER=$AWS_ACCESS_KEY_ID MINIO_ROOT_PASSWORD=$AWS_SECRET_ACCESS_KEY \
    minio server --quiet --address "$NODE:$1" s3 >"../../minio-$1.log" 2>&1 &
  await bash -c ": >/dev/tcp/$NODE/$1"
}

# released: extracts the last release's chart to released/deploy/helm.
released() {
  mkdir released
  git -c safe.directory='*' -C "$REPOSITORY" archive "$(awk 'END {print $2}' "$REPOSITORY/.ci/released")" deploy/helm | tar -x -C released
}

# install_crd GROUP KIND: lets the API server store objects of an operator that is not running.
install_crd() {
  kubectl apply -f - <<END
{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: ${2,,}s.$1}, spec: {group: $1, scope: Namespaced,
  names: {kind: $2, plural: ${2,,}s}, versions: [{name: v1, served: true, storage: true,
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}
END
  await kubectl get "${2,,}s.$1"
}

