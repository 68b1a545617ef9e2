package statefulset

import (
	"context"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/internal/kubeapi"
	"github.com/rowlock/rowlock/raftfsm"
)

// leader is a fake Node that records the members to release.
type leader struct {
	members []raftfsm.Member
	going   []string
}

func (*leader) Serving() bool { return true }

func (l *leader) Status() raftfsm.Status {
	return raftfsm.Status{NodeID: "r-0", Address: "r-0.pods.ns.svc:7301", Members: l.members}
}

func (l *leader) Release(_ context.Context, going []string) error {
	l.going = append([]string{"told"}, going...)
	return nil
}

// TestFollowReleasesSurplusMembers checks that the replica count and the members' names and addresses determine who leaves, and that an
// invalid response releases no member.
func TestFollowReleasesSurplusMembers(t *testing.T) {
	var code int
	var answer string
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/apis/apps/v1/namespaces/ns/statefulsets/r" || r.URL.RawQuery != "" || r.Header.Get("Authorization") != "Bearer secret" {
			t.Errorf("asked %s with %q", r.URL, r.Header.Get("Authorization"))
		}
		w.WriteHeader(code)
		fmt.Fprint(w, answer)
	}))
	defer server.Close()
	account := t.TempDir()
	for name, text := range map[string][]byte{
		"token": []byte("secret\n"), "ca.crt": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
	} {
		if err := os.WriteFile(filepath.Join(account, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := &Set{Namespace: "ns", Name: "r", api: &kubeapi.Client{Server: server.URL, Account: account, Timeout: requestTimeout}}
	l := &leader{}
	for _, m := range []string{"r-0.pods.ns", "r-1.pods.ns", "r-2.pods.ns", "r-10.pods.ns", "r-9.pods.ns", "r-3.pods.other", "r-03.pods.ns", "s-7.pods.ns", "r-x.pods.ns"} {
		id, _, _ := strings.Cut(m, ".")
		l.members = append(l.members, raftfsm.Member{NodeID: id, Address: m + ".svc:7301"})
	}
	set := `{"kind":"StatefulSet","spec":{"replicas":%s}}`
	for _, c := range []struct {
		code         int
		answer, fail string
		going        []string
	}{
		{200, fmt.Sprintf(set, "2"), "", []string{"told", "r-10", "r-9", "r-2"}},
		{200, fmt.Sprintf(set, "11"), "", []string{"told"}},
		{200, fmt.Sprintf(set, "0"), "", []string{"told"}}, // a stopped cluster
		{200, fmt.Sprintf(set, `3,"ordinals":{"start":1}`), "", []string{"told", "r-10", "r-9", "r-0"}},
		{200, `{"kind":"StatefulSet","spec":{}}`, "not a StatefulSet", nil},
		{200, `{"kind":"Scale","spec":{"replicas":1}}`, "not a StatefulSet", nil},
		{200, `{"kind":"StatefulSet","spec":{"replicas":1`, "response", nil},
		{403, `{"kind":"Status","message":"r may not"}`, "403: r may not", nil},
		{503, `<html>`, "503: Service Unavailable", nil},
	} {
		code, answer, l.going = c.code, c.answer, nil
		err := s.follow(t.Context(), l)
		if !slices.Equal(l.going, c.going) || (err == nil) != (c.fail == "") || err != nil && !strings.Contains(err.Error(), c.fail) {
			t.Errorf("%d %s: %v go, %v; want %v, %q", c.code, c.answer, l.going, err, c.going, c.fail)
		}
	}
}

// TestErrorsNameTheAPIServer checks that the errors for a slow and for an unreachable API server include its address.
func TestErrorsNameTheAPIServer(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	account := t.TempDir()
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	for name, text := range map[string][]byte{"token": []byte("secret"), "ca.crt": certificate} {
		if err := os.WriteFile(filepath.Join(account, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := &Set{Namespace: "ns", Name: "r", api: &kubeapi.Client{Server: server.URL, Account: account, Timeout: requestTimeout}}
	late, stop := context.WithDeadline(t.Context(), time.Now())
	defer stop()
	if _, err := s.fetch(late); err == nil || !strings.Contains(err.Error(), server.URL+" did not respond") {
		t.Errorf("a server that is slow: %v", err)
	}
	server.Close()
	if _, err := s.fetch(t.Context()); err == nil || !strings.Contains(err.Error(), server.URL) || !strings.Contains(err.Error(), "refused") {
		t.Errorf("a server that is away: %v", err)
	}
}

// TestFindRequiresNameAndPod checks that Find needs a name of the form NAMESPACE/NAME, and works only in a pod.
func TestFindRequiresNameAndPod(t *testing.T) {
	pod := func(name string) string {
		return map[string]string{"KUBERNETES_SERVICE_HOST": "fd00::1", "KUBERNETES_SERVICE_PORT": "443"}[name]
	}
	s, err := Find("ns/r", pod)
	if err != nil || s.api.Server != "https://[fd00::1]:443" {
		t.Errorf("%+v, %v", s, err)
	}
	if !s.Late("r-3", 3) || s.Late("r-2", 3) || s.Late("other-3", 3) {
		t.Error("Late should be true only for this set's pods after the first three")
	}
	for _, bad := range []string{"", "r", "/r", "ns/", "ns/r/x", "ns/r?x"} {
		if _, err := Find(bad, pod); err == nil || !strings.Contains(err.Error(), "NAMESPACE/NAME") {
			t.Errorf("%q: %v", bad, err)
		}
	}
	if _, err := Find("ns/r", func(string) string { return "" }); err == nil || !strings.Contains(err.Error(), "not running in a pod") {
		t.Errorf("outside of a pod: %v", err)
	}
}
