package statefulset

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/outbound"
)

const (
	// accountDir has the credentials of a pod's service account.
	accountDir = "/var/run/secrets/kubernetes.io/serviceaccount"
	// askTimeout bounds how long the API server may take: an answer that is older than that counts for nothing.
	askTimeout = 3 * time.Second
	// maxAnswer is more than a StatefulSet can have: etcd takes no larger object.
	maxAnswer = 4 << 20
)

// Set is a StatefulSet, as the API server knows it.
type Set struct {
	Namespace, Name string

	server  string // https://host:port
	account string // the directory with token and ca.crt
}

// Find returns the set of NAMESPACE/NAME, as a pod of it sees it: by the variables that Kubernetes gives to each container.
func Find(of string, getenv func(string) string) (*Set, error) {
	namespace, name, ok := strings.Cut(of, "/")
	if !ok || namespace == "" || name == "" || strings.ContainsAny(name, "/?#%") || strings.ContainsAny(namespace, "?#%") {
		return nil, fmt.Errorf("%q: want NAMESPACE/NAME of the StatefulSet", of)
	}
	host, port := getenv("KUBERNETES_SERVICE_HOST"), getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, errors.New("not running in a pod: KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set")
	}
	return &Set{Namespace: namespace, Name: name, server: "https://" + net.JoinHostPort(host, port), account: accountDir}, nil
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

// ask reads the set as it is now. The credentials are read each time, as Kubernetes renews them.
func (s *Set) ask(ctx context.Context) (*scale, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	token, err := os.ReadFile(filepath.Join(s.account, "token"))
	if err != nil {
		return nil, err
	}
	// Without a resourceVersion the answer is never one of before.
	url := s.server + "/apis/apps/v1/namespaces/" + s.Namespace + "/statefulsets/" + s.Name
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	request.Header.Set("Accept", "application/json")
	transport := outbound.NewTransport(outbound.Config{CA: filepath.Join(s.account, "ca.crt"), Direct: true}) // an in-cluster address
	answer, err := transport.RoundTrip(request)
	if err != nil {
		return nil, s.silent(err)
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(io.LimitReader(answer.Body, maxAnswer))
	if err != nil {
		return nil, s.silent(err)
	}
	if answer.StatusCode != http.StatusOK {
		return nil, refused(answer.StatusCode, body)
	}
	out := &scale{}
	if err := json.Unmarshal(body, out); err != nil {
		return nil, fmt.Errorf("the API server's response: %w", err)
	}
	if out.Kind != "StatefulSet" || out.Spec.Replicas == nil {
		return nil, errors.New("the API server's response is not a StatefulSet")
	}
	return out, nil
}

// silent says who didn't answer.
func (s *Set) silent(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("the API server at %s did not respond within %s", s.server, askTimeout)
	}
	return fmt.Errorf("the API server, %s: %w", s.server, err)
}

// refused says what the API server says: its Status object has a message.
func refused(code int, body []byte) error {
	var status struct {
		Message string `json:"message"`
	}
	if json.Unmarshal(body, &status) != nil || status.Message == "" {
		status.Message = http.StatusText(code)
	}
	return fmt.Errorf("the API server returned %d: %s", code, status.Message)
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
