package server

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/cert"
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
