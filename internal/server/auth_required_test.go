package server

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/internal/base/inprocess"
	"github.com/rowlock/rowlock/internal/test/memnet"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/access"
)

func fileWith(t *testing.T, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func memberSecurity(t *testing.T) *cert.Security {
	t.Helper()
	authority, ca, err := cert.NewAuthority("test", time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := authority.Issue(cert.Request{Identity: cert.Identity{Member: true}, Hosts: []string{"localhost"}, Valid: time.Hour}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	files, err := cert.OpenMember(cert.Config{Cert: fileWith(t, pair.Cert), Key: fileWith(t, pair.Key), CA: fileWith(t, ca.Cert)})
	if err != nil {
		t.Fatal(err)
	}
	return &cert.Security{Files: files}
}

func TestFounderWithoutTokenDoesNotJoin(t *testing.T) {
	token, err := access.ReadBootstrap(fileWith(t, []byte(strings.Repeat("0123456789", 5))))
	if err != nil {
		t.Fatal(err)
	}
	err = runSecondFounder(t, founderAccess{token: token}, founderAccess{certificates: true})
	if !errors.Is(err, ErrJoinRequiresToken) {
		t.Errorf("got %v, want %v", err, ErrJoinRequiresToken)
	}
}

// TestLostCredentialsStopTheServer starts one data directory on loopback again and again, with changing settings.
func TestLostCredentialsStopTheServer(t *testing.T) {
	token, err := access.ReadBootstrap(fileWith(t, []byte(strings.Repeat("0123456789", 5))))
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		dir, host, security := t.TempDir(), memnet.New(0).Host(), memberSecurity(t)
		nothing := func(*Config) {}
		withToken := func(c *Config) { c.API.Bootstrap = token }
		for _, start := range []struct {
			name      string
			configure func(*Config)
			want      error
		}{
			{"new, without credentials", nothing, nil},
			{"enabling tokens", func(c *Config) { c.API.Bootstrap, c.API.Anonymous = token, true }, nil},
			{"with a token", withToken, nil},
			{"the token is lost", nothing, ErrAuthDropped},
			{"only TLS", func(c *Config) { c.Security = security }, ErrAuthDropped},
			{"without ports", func(c *Config) { c.API.APIAddr, c.API.HTTPAddr = inprocess.Addr, inprocess.Addr }, nil},
			{"the token is still lost", nothing, ErrAuthDropped},
			{"client certificates instead", func(c *Config) { c.Security = &cert.Security{Files: security.Files, Clients: true} }, nil},
			{"the certificates are lost", nothing, ErrAuthDropped},
			{"insecure", func(c *Config) { c.Insecure = true }, nil},
			{"after insecure", nothing, nil},
		} {
			var log strings.Builder
			config := Config{
				Logger:     slog.New(slog.NewTextHandler(&log, nil)),
				Node:       raftfsm.Config{DataDir: dir, NodeID: "n1", RaftAddr: host.Addr(7301)},
				API:        rpc.Config{APIAddr: host.Addr(7300), HTTPAddr: host.Addr(7302)},
				Membership: MembershipConfig{BootstrapExpect: 1},
				Network:    host,
			}
			start.configure(&config)
			ctx, stop := context.WithTimeout(t.Context(), 5*time.Second)
			err := Serve(ctx, config)
			stop()
			if !errors.Is(err, start.want) {
				t.Errorf("%s: got %v, want %v", start.name, err, start.want)
			}
			if warned := strings.Contains(log.String(), "authentication is turned off"); warned != config.Insecure {
				t.Errorf("%s: got a warning that authentication is turned off: %v", start.name, warned)
			}
		}
	})
}

// founderAccess is what a founder requires of its clients.
type founderAccess struct {
	token        access.Bootstrap
	certificates bool
}

// runSecondFounder runs two founders for a minute, and returns the error of the one that does not bootstrap the cluster.
func runSecondFounder(t *testing.T, firstAccess, secondAccess founderAccess) (err error) {
	synctest.Test(t, func(t *testing.T) {
		security, network := memberSecurity(t), memnet.New(0)
		first, second := network.Host(), network.Host()
		founder := func(name string, host *memnet.Host, required founderAccess) Config {
			return Config{
				Node:       raftfsm.Config{DataDir: t.TempDir(), NodeID: name, RaftAddr: host.Addr(7301)},
				API:        rpc.Config{APIAddr: host.Addr(7300), HTTPAddr: host.Addr(7302), Bootstrap: required.token},
				Membership: MembershipConfig{BootstrapExpect: 2, Join: []string{first.Addr(7300), second.Addr(7300)}},
				Security:   &cert.Security{Files: security.Files, Clients: required.certificates},
				Reachable:  true,
				Network:    host,
			}
		}
		var running sync.WaitGroup
		defer running.Wait()
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		run := func(config Config) error {
			s, err := New(ctx, config)
			if err != nil {
				return err
			}
			return s.Run(ctx)
		}
		running.Go(func() { run(founder("n1", first, firstAccess)) })
		err = run(founder("n2", second, secondAccess))
	})
	return err
}
