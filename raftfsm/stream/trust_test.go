package stream

import (
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/cert"
)

// pki is a test certificate authority.
type pki struct {
	t         *testing.T
	authority *cert.Authority
	ca        cert.Pair
}

func newPKI(t *testing.T) *pki {
	t.Helper()
	a, ca, err := cert.NewAuthority("test", time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return &pki{t, a, ca}
}

// files issues a certificate, and opens it with the given trusted authorities.
func (p *pki) files(id cert.Identity, authorities ...*pki) (*cert.Files, cert.Config) {
	p.t.Helper()
	pair, err := p.authority.Issue(cert.Request{Identity: id, Hosts: []string{"127.0.0.1"}, Valid: time.Hour}, time.Now())
	if err != nil {
		p.t.Fatal(err)
	}
	dir := p.t.TempDir()
	cfg := cert.Config{Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem"), CA: filepath.Join(dir, "ca.pem")}
	write(p.t, cfg.Cert, pair.Cert)
	write(p.t, cfg.Key, pair.Key)
	writeAuthorities(p.t, cfg, authorities...)
	f, err := cert.Open(cfg)
	if err != nil {
		p.t.Fatal(err)
	}
	return f, cfg
}

func writeAuthorities(t *testing.T, cfg cert.Config, authorities ...*pki) {
	t.Helper()
	var ca []byte
	for _, a := range authorities {
		ca = append(ca, a.ca.Cert...)
	}
	write(t, cfg.CA, ca)
}

func write(t *testing.T, name string, content []byte) {
	t.Helper()
	if err := os.WriteFile(name, content, 0o600); err != nil {
		t.Fatal(err)
	}
}

func listenSecure(t *testing.T, security *cert.Security) *Layer {
	t.Helper()
	s, err := Listen(Config{
		Addr: "127.0.0.1:0", ClusterID: "c1", Logger: slog.New(slog.DiscardHandler), Security: security,
		StallTimeout: time.Hour, // so that only a loss of trust closes a quiet connection
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// TestTLSAdmitsOnlyMembers checks that connections require a member certificate. While TLS is being enabled, plaintext peers are allowed
// too.
func TestTLSAdmitsOnlyMembers(t *testing.T) {
	ours, theirs := newPKI(t), newPKI(t)
	security := func(p *pki, id cert.Identity, plaintext bool) *cert.Security {
		files, _ := p.files(id, ours)
		return &cert.Security{Files: files, Plaintext: plaintext}
	}
	member := cert.Identity{Member: true}
	strict := security(ours, member, false)
	turning := security(ours, member, true)
	for name, test := range map[string]struct {
		from, to *cert.Security
		works    bool
	}{
		"members":                               {strict, strict, true},
		"a client":                              {security(ours, cert.Identity{Client: "member"}, false), strict, false},
		"a member of others":                    {security(theirs, member, false), strict, false},
		"one without TLS":                       {nil, strict, false},
		"to one without TLS":                    {strict, nil, false},
		"turning it on, from one without":       {nil, turning, true},
		"turning it on, to one without":         {turning, nil, true},
		"turning it on, both":                   {turning, turning, true},
		"turning it on, from one that requires": {strict, turning, true},
		"turning it on, to one that requires":   {turning, strict, true},
		"turning it on, a client":               {security(ours, cert.Identity{Client: "a"}, true), turning, false},
	} {
		t.Run(name, func(t *testing.T) {
			to, from := listenSecure(t, test.to), listenSecure(t, test.from)
			go echo(to)
			c, err := from.Dial(raft.ServerAddress(to.Addr().String()), 10*time.Second)
			if err == nil {
				defer c.Close()
				if _, err = c.Write([]byte("hello")); err == nil {
					_, err = io.ReadFull(c, make([]byte, 5))
				}
			}
			if (err == nil) != test.works {
				t.Error(err)
			}
		})
	}
}

// TestRemovedAuthorityClosesConnections checks that an open connection is closed when its peer's CA is no longer trusted.
func TestRemovedAuthorityClosesConnections(t *testing.T) {
	first, second := newPKI(t), newPKI(t)
	member := cert.Identity{Member: true}
	toFiles, toConfig := second.files(member, first, second)
	fromFiles, _ := first.files(member, first, second)
	to, from := listenSecure(t, &cert.Security{Files: toFiles}), listenSecure(t, &cert.Security{Files: fromFiles})
	go echo(to)
	c, err := from.Dial(raft.ServerAddress(to.Addr().String()), 10*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	talk := func() error {
		if _, err := c.Write([]byte("hello")); err != nil {
			return err
		}
		_, err := io.ReadFull(c, make([]byte, 5))
		return err
	}
	if err := talk(); err != nil {
		t.Fatal(err)
	}
	writeAuthorities(t, toConfig, second)
	if changed, err := toFiles.Reload(); !changed || err != nil {
		t.Fatal(changed, err)
	}
	if err := c.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
		t.Errorf("the connection is still open: %v", err)
	}
}
