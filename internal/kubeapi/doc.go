// Package kubeapi sends requests to the Kubernetes API server from inside a pod, as the pod's
// service account. Rowlock needs four kinds of request, which does not justify linking client-go
// into every server and worker.
package kubeapi
