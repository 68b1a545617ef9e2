# The plain manifests' README and their procedures in the runbook, then their adoption by Helm.
doc deploy/k8s/README.md#install 1
sed -i 's|newName: rowlock|newName: REGISTRY/rowlock|; s|newTag: .*|newTag: TAG|' deploy/k8s/kustomization.yaml
doc deploy/k8s/README.md#install 2
doc deploy/k8s/README.md#install 3
is deployments '.items == []'
sed -i 's|# - worker/|- worker/|' deploy/k8s/kustomization.yaml
sed -i 's|--queues=example|--queues=default|' deploy/k8s/worker/deployment.yaml
doc deploy/k8s/README.md#workers
runs

install_crd cert-manager.io Certificate
install_crd monitoring.coreos.com ServiceMonitor
install_crd monitoring.coreos.com PrometheusRule
doc deploy/k8s/README.md#cert-manager
doc deploy/k8s/README.md#metrics

doc docs/runbook/README.md#run-a-command-on-a-stopped-member's-files 1
doc docs/runbook/README.md#run-a-command-on-a-stopped-member's-files 3
doc docs/runbook/README.md#run-a-command-on-a-stopped-member's-files 4
doc docs/runbook/README.md#run-a-command-on-a-stopped-member's-files 6
voters 3

doc deploy/k8s/README.md#a-lost-volume
voters 3

doc deploy/k8s/README.md#scale 1
voters 5
doc deploy/k8s/README.md#scale 2
doc docs/runbook/capacity.md#more-members
voters 4

doc docs/runbook/disk-full.md#grow-the-volume 2
sed -i 's/storage: 20Gi/storage: 50Gi/' deploy/k8s/members.yaml
doc docs/runbook/disk-full.md#grow-the-volume 4
voters 3
is 'statefulset rowlock' '.spec.volumeClaimTemplates[0].spec.resources.requests.storage == "50Gi"'

# One rollout covers both blocks.
doc deploy/k8s/README.md#restart-and-upgrade 1
sed -i -E 's/(--tls-accept-plaintext|--accept-anonymous)=false/\1=true/' deploy/k8s/members.yaml
doc deploy/k8s/README.md#turn-on-tls-and-tokens
voters 3
prints 'any(.[]; .check == "access" and .grade == "warning")' member doctor security -o json

# The reader passes the installation's current settings.
helm() { command helm "$@" --set persistence.size=50Gi --set acceptUnsecured=true; }
before=$(member_pods)
doc deploy/helm/README.md#adopt-plain-manifests
voters 3
test "$before" = "$(member_pods)"
is jobs '.items == []'
runs

doc deploy/k8s/README.md#restart-and-upgrade 2
