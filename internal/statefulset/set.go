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

// askTimeout bounds how long the API server may take: an answer that is older than that counts for nothing.
const askTimeout = 3 * time.Second

// Set is a StatefulSet, as the API server knows it.
type Set struct {
	Namespace, Name string

	api *kubeapi.Client
}

// Find returns the set of NAMESPACE/NAME, as a pod of it sees it: by the variables that Kubernetes gives to each container.
func Find(of string, getenv func(string) string) (*Set, error) {
	namespace, name, ok := strings.Cut(of, "/")
	if !ok || namespace == "" || name == "" || strings.ContainsAny(name, "/?#%") || strings.ContainsAny(namespace, "?#%") {
		return nil, fmt.Errorf("%q: want NAMESPACE/NAME of the StatefulSet", of)
	}
	api, err := kubeapi.InPod(getenv, askTimeout)
	if err != nil {
		return nil, err
	}
	return &Set{Namespace: namespace, Name: name, api: api}, nil
}

// scale is what counts of a StatefulSet.
type scale struct {
	Kind string `json:"kind"`
	Spec struct {
		Replicas *int `json:"replicas"`
		Ordinals struct {
			Start int `json:"start"`
		} `json:"ordinals"`
	} `json:"spec"`
}

// surplus reports whether the set has no pod of this number any more. A set of none is one that is stopped, and comes back as it was.
func (s *scale) surplus(ordinal int) bool {
	if s.Spec.Replicas == nil || *s.Spec.Replicas < 1 {
		return false
	}
	return ordinal < s.Spec.Ordinals.Start || ordinal >= s.Spec.Ordinals.Start+*s.Spec.Replicas
}

// ask reads the set. Without a resourceVersion, the response is never stale.
func (s *Set) ask(ctx context.Context) (*scale, error) {
	out := &scale{}
	if err := s.api.Do(ctx, http.MethodGet, "/apis/apps/v1/namespaces/"+s.Namespace+"/statefulsets/"+s.Name, nil, out); err != nil {
		return nil, err
	}
	if out.Kind != "StatefulSet" || out.Spec.Replicas == nil {
		return nil, errors.New("the API server's response is not a StatefulSet")
	}
	return out, nil
}

// ordinal is the number of the set's pod of that name; false: it is none of the set's.
func (s *Set) ordinal(pod string) (int, bool) {
	digits, ok := strings.CutPrefix(pod, s.Name+"-")
	n, err := strconv.Atoi(digits)
	return n, ok && err == nil && n >= 0 && strconv.Itoa(n) == digits
}

// Late reports whether a pod isn't among the first so many, which form a new cluster if there is none. One that is added later never begins a
// second one, even if it finds nobody of the first.
func (s *Set) Late(pod string, founders int) bool {
	n, ok := s.ordinal(pod)
	return ok && n >= founders
}
