package kubelet

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/cache"
)

const nodeName = "node"

// watch follows a resource in all namespaces.
func (c *cluster) watch(resource string, kind runtime.Object, handler cache.ResourceEventHandler) cache.Store {
	store, controller := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: cache.NewListWatchFromClient(c.api.RESTClient(), resource, "", fields.Everything()), ObjectType: kind, Handler: handler,
	})
	c.running.Go(func() { controller.RunWithContext(c.ctx) })
	return store
}

// startNode registers the node and a default storage class, and runs every pod that is created.
func (c *cluster) startNode() {
	c.t.Helper()
	_, err := c.api.Nodes().Create(c.ctx, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: nodeName}, Status: corev1.NodeStatus{
		Addresses:       []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: c.network.node()}},
		DaemonEndpoints: corev1.NodeDaemonEndpoints{KubeletEndpoint: corev1.DaemonEndpoint{Port: kubeletPort}},
	}}, metav1.CreateOptions{})
	c.must(err)
	c.must(c.api.RESTClient().Post().AbsPath("/apis/storage.k8s.io/v1/storageclasses").Body([]byte(`{"provisioner": "test",
		"allowVolumeExpansion": true, "metadata": {"name": "ssd", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}}`)).
		Do(c.ctx).Error())
	c.watch("pods", &corev1.Pod{}, cache.ResourceEventHandlerFuncs{
		AddFunc: func(object any) { c.sync(object.(*corev1.Pod)) },
		UpdateFunc: func(old, object any) {
			if old := old.(*corev1.Pod); old.UID != object.(*corev1.Pod).UID {
				c.sync(old).kill()
			}
			c.sync(object.(*corev1.Pod))
		},
		DeleteFunc: func(object any) {
			if missed, ok := object.(cache.DeletedFinalStateUnknown); ok {
				object = missed.Obj
			}
			c.sync(object.(*corev1.Pod)).kill()
		},
	})
}

// sync starts a new pod and stops a terminating one.
func (c *cluster) sync(object *corev1.Pod) *pod {
	c.mu.Lock()
	p := c.pods[object.UID]
	if p == nil {
		p = newPod(c, object)
		c.pods[object.UID], c.all = p, append(c.all, p)
		c.running.Go(p.run)
	}
	c.mu.Unlock()
	if object.DeletionTimestamp != nil {
		p.terminate()
	}
	return p
}

// list returns the pods that have an address.
func (c *cluster) list() (pods []*pod) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.all {
		if p.connected.Load() {
			pods = append(pods, p)
		}
	}
	return pods
}

// schedule binds a pod's claims and then the pod. Like the scheduler, it refuses a claim that is missing or being deleted. The
// label test/unavailable on a claim simulates a volume that cannot be attached.
func (p *pod) schedule(ctx context.Context) error {
	claims := p.cluster.api.PersistentVolumeClaims(p.Namespace)
	for _, v := range p.Spec.Volumes {
		if v.PersistentVolumeClaim == nil {
			continue
		}
		claim, err := claims.Get(ctx, v.PersistentVolumeClaim.ClaimName, metav1.GetOptions{})
		if err != nil {
			return err
		}
		if claim.DeletionTimestamp != nil {
			return fmt.Errorf("claim %s is being deleted", claim.Name)
		}
		if claim.Labels["test/unavailable"] != "" {
			return fmt.Errorf("claim %s is unavailable", claim.Name)
		}
		if claim.Status.Phase != corev1.ClaimBound {
			claim.Status = corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: claim.Spec.Resources.Requests}
			if _, err := claims.UpdateStatus(ctx, claim, metav1.UpdateOptions{}); err != nil {
				return err
			}
		}
		p.claims[v.Name] = p.cluster.path("claims/" + string(claim.UID))
	}
	err := p.cluster.api.Pods(p.Namespace).Bind(ctx, &corev1.Binding{
		ObjectMeta: metav1.ObjectMeta{Name: p.Name, UID: p.UID}, Target: corev1.ObjectReference{Kind: "Node", Name: nodeName},
	}, metav1.CreateOptions{})
	return unlessGone(err)
}

// unlessGone ignores the errors of a request for a pod that has been deleted or replaced.
func unlessGone(err error) error {
	if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return nil
	}
	return err
}
