package kubernetes

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/internal/kubeapi"
)

// memory stores Secrets in a map. It accepts limit writes and fails all later ones. test/k8s/kubelet runs the commands against a real API
// server.
type memory struct {
	secrets       map[string]kubeapi.Secret
	writes, limit int
}

func (m *memory) Get(_ context.Context, name string) (*kubeapi.Secret, error) {
	secret, ok := m.secrets[name]
	if !ok {
		return nil, nil
	}
	secret.Data = maps.Clone(secret.Data)
	return &secret, nil
}

func (m *memory) Put(_ context.Context, secret *kubeapi.Secret) error {
	if m.writes >= m.limit {
		return errors.New("the API server is unreachable")
	}
	m.writes++
	secret.Metadata.ResourceVersion = "1"
	m.secrets[secret.Metadata.Name] = *secret
	return nil
}

func (m *memory) run(t *testing.T, after time.Duration, hosts ...string) error {
	t.Helper()
	g := &generator{store: m, out: io.Discard, now: time.Now().Add(after)}
	err := g.certificates(t.Context(), secretNames{ca: "ca", member: "tls", client: "client", hosts: hosts})
	return errors.Join(err, g.bootstrapToken(t.Context(), "token"))
}

func (m *memory) expectWrites(t *testing.T, want int, after time.Duration, hosts ...string) {
	t.Helper()
	m.writes, m.limit = 0, 100
	if err := m.run(t, after, hosts...); err != nil || m.writes != want {
		t.Fatalf("%d writes, want %d: %v", m.writes, want, err)
	}
}

func TestSecretsResumeAfterEachWrite(t *testing.T) {
	for limit := range 4 {
		m := &memory{secrets: map[string]kubeapi.Secret{}, limit: limit}
		if m.run(t, 0) == nil {
			t.Fatal("a failed write was not reported")
		}
		m.expectWrites(t, 4-limit, 0)
		m.expectWrites(t, 0, 0)
		root, _ := cert.ParseCerts(m.secrets["tls"].Data["ca.crt"])
		for _, name := range []string{"tls", "client"} {
			if leaf, err := cert.ParseCerts(m.secrets[name].Data["tls.crt"]); err != nil || leaf[0].CheckSignatureFrom(root[0]) != nil {
				t.Errorf("after %d writes, %s is not signed by the trusted CA (%v)", limit, name, err)
			}
		}
	}
}

func TestSecretsRenewal(t *testing.T) {
	m := &memory{secrets: map[string]kubeapi.Secret{}}
	m.expectWrites(t, 4, 0, "*.members")
	bundle := bytes.Repeat(m.secrets["tls"].Data["ca.crt"], 2)
	m.secrets["tls"].Data["ca.crt"] = bundle
	m.expectWrites(t, 0, 240*day, "*.members")
	m.expectWrites(t, 2, 250*day)
	m.expectWrites(t, 1, 250*day, "jobs.example.com")
	leaf, err := cert.ParseCerts(m.secrets["tls"].Data["tls.crt"])
	if err != nil || !slices.Equal(leaf[0].DNSNames, []string{"localhost", "*.members", "jobs.example.com"}) {
		t.Errorf("hosts: %v, %v", leaf[0].DNSNames, err)
	}
	if !bytes.Equal(m.secrets["tls"].Data["ca.crt"], bundle) {
		t.Error("renewal replaced ca.crt")
	}
}

func TestSecretsOfTheOperatorAreKept(t *testing.T) {
	other := &memory{secrets: map[string]kubeapi.Secret{}}
	other.expectWrites(t, 4, 0)
	for name, change := range map[string]func(*memory){
		"no label":       func(m *memory) { clear(m.secrets["tls"].Metadata.Labels) },
		"no CA":          func(m *memory) { delete(m.secrets, "ca") },
		"a different CA": func(m *memory) { m.secrets["ca"] = other.secrets["ca"] },
	} {
		t.Run(name, func(t *testing.T) {
			m := &memory{secrets: map[string]kubeapi.Secret{}}
			m.expectWrites(t, 4, 0)
			change(m)
			m.expectWrites(t, 0, 300*day)
		})
	}
}
