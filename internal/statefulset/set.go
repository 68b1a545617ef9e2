package statefulset

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/kubeapi"
)

// requestTimeout limits a request to the API server, so that the leader never acts on a response
// older than this.
const requestTimeout = 3 * time.Second

// Set identifies a StatefulSet and the API server that manages it.
type Set struct {
	Namespace, Name string

	api *kubeapi.Client
}

// Find returns the StatefulSet named by of, in the form NAMESPACE/NAME. It must run in a pod,
// because it locates the API server through the variables that Kubernetes sets in each container.
func Find(of string, getenv func(string) string) (*Set, error) {
	namespace, name, ok := strings.Cut(of, "/")
	if !ok || namespace == "" || name == "" || strings.ContainsAny(name, "/?#%") || strings.ContainsAny(namespace, "?#%") {
		return nil, fmt.Errorf("%q: want NAMESPACE/NAME of the StatefulSet", of)
	}
	api, err := kubeapi.InPod(getenv, requestTimeout)
	if err != nil {
		return nil, err
	}
	return &Set{Namespace: namespace, Name: name, api: api}, nil
}

// scale holds the relevant fields of a StatefulSet.
type scale struct {
	Kind string `json:"kind"`
	Spec struct {
		Replicas *int `json:"replicas"`
		Ordinals struct {
			Start int `json:"start"`
		} `json:"ordinals"`
	} `json:"spec"`
}

// surplus reports whether the set no longer has a pod with this ordinal. Scaling to zero stops the
// cluster without changing its membership, so no pod is surplus then.
func (s *scale) surplus(ordinal int) bool {
	if s.Spec.Replicas == nil || *s.Spec.Replicas < 1 {
		return false
	}
	return ordinal < s.Spec.Ordinals.Start || ordinal >= s.Spec.Ordinals.Start+*s.Spec.Replicas
}

// fetch reads the set. Without a resourceVersion, the response is never stale.
func (s *Set) fetch(ctx context.Context) (*scale, error) {
	out := &scale{}
	if err := s.api.Do(ctx, http.MethodGet, "/apis/apps/v1/namespaces/"+s.Namespace+"/statefulsets/"+s.Name, nil, out); err != nil {
		return nil, err
	}
	if out.Kind != "StatefulSet" || out.Spec.Replicas == nil {
		return nil, errors.New("the API server's response is not a StatefulSet")
	}
	return out, nil
}

// ordinal returns the ordinal in a pod's name. It returns false if the pod does not belong to the
// set.
func (s *Set) ordinal(pod string) (int, bool) {
	digits, ok := strings.CutPrefix(pod, s.Name+"-")
	n, err := strconv.Atoi(digits)
	return n, ok && err == nil && n >= 0 && strconv.Itoa(n) == digits
}

// Late reports whether a pod's ordinal is at least founders, the number of pods that bootstrap a
// new cluster. Such a pod must never bootstrap a second cluster, even if it cannot reach any member
// of the first.
func (s *Set) Late(pod string, founders int) bool {
	n, ok := s.ordinal(pod)
	return ok && n >= founders
}
