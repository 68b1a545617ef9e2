// Package kubelet tests the Helm chart, the plain manifests and their documentation against a real Kubernetes control plane: etcd,
// kube-apiserver and kube-controller-manager, driven by kubectl, Helm 3 and Helm 4.
//
// The test itself is the cluster's only node. It binds pods and claims, runs each pod as a process in its own network namespace and root
// directory, updates mounted Secrets, runs probes, serves exec, logs and port-forward, and provides DNS and Services. A handler sidecar
// is replaced by an HTTP server that accepts every task, and Prometheus with its adapter by a server that reads the members' metrics.
// Network policies and resource limits are not enforced.
//
// TestDocs runs the scripts in testdata. A line "doc PAGE#HEADING [N]" stands for the Nth code block under that heading, and
// "doc PAGE#HEADING N >FILE" writes the block to a file. TestEveryBlockRuns fails if a block with a helm or kubectl command is not used.
//
// Everything runs in private network and mount namespaces that cannot reach other networks and are removed with the test. This requires
// root. `make cluster-test` runs TestDocs, and `make rollout-test` runs the slow tests under load.
package kubelet
