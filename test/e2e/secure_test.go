//go:build system

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
)

// identities is a directory with a CA certificate, a member certificate and a client certificate.
type identities struct {
	t         *testing.T
	dir       string
	authority *cert.Authority
	ca        []byte
}

func newIdentities(t *testing.T) *identities {
	t.Helper()
	i := &identities{t: t, dir: t.TempDir()}
	i.newAuthority()
	i.trust(i.ca)
	i.issue()
	return i
}

// newAuthority creates a new CA, which signs all certificates that are issued afterwards.
func (i *identities) newAuthority() {
	i.t.Helper()
	a, pair, err := cert.NewAuthority("test", time.Now(), time.Hour)
	if err != nil {
		i.t.Fatal(err)
	}
	i.authority, i.ca = a, pair.Cert
}

func (i *identities) trust(authorities ...[]byte) {
	i.t.Helper()
	var all []byte
	for _, a := range authorities {
		all = append(all, a...)
	}
	i.write("ca.pem", all)
}

func (i *identities) issue() {
	i.t.Helper()
	for name, id := range map[string]cert.Identity{"member": {Member: true}, "client": {Client: "test"}} {
		pair, err := i.authority.Issue(cert.Request{Identity: id, Hosts: []string{"127.0.0.1"}, Valid: time.Hour}, time.Now())
		if err != nil {
			i.t.Fatal(err)
		}
		i.write(name+".key", pair.Key)
		i.write(name+".pem", pair.Cert)
	}
}

func (i *identities) write(name string, content []byte) {
	i.t.Helper()
	if err := os.WriteFile(filepath.Join(i.dir, name), content, 0o600); err != nil {
		i.t.Fatal(err)
	}
}

func (i *identities) flags(name string, more ...string) []string {
	return append([]string{"--tls-cert", filepath.Join(i.dir, name+".pem"), "--tls-key", filepath.Join(i.dir, name+".key"), "--tls-ca", filepath.Join(i.dir, "ca.pem")}, more...)
}

// callers runs clients that enqueue continuously until they are stopped. Any failed call fails the test.
type callers struct {
	t    *testing.T
	wait sync.WaitGroup
}

// caller is one running client.
type caller struct {
	done atomic.Int64
	stop context.CancelFunc
}

func (c *callers) start(config client.Config) *caller {
	c.t.Helper()
	api, err := client.New(config)
	if err != nil {
		c.t.Fatal(err)
	}
	ctx, stop := context.WithCancel(c.t.Context())
	one := &caller{stop: stop}
	c.wait.Go(func() {
		defer api.Close()
		for ctx.Err() == nil {
			if _, err := api.Enqueue(ctx, numbered{}, client.Queue(loadQueue)); err != nil && ctx.Err() == nil {
				c.t.Errorf("a call failed: %v", err)
				return
			}
			one.done.Add(1)
			pause(ctx, time.Millisecond)
		}
	})
	return one
}

// awaitProgress waits until more than 50 further enqueues have succeeded.
func (c *caller) awaitProgress(t *testing.T) {
	t.Helper()
	was := c.done.Load()
	cluster.Eventually(t, "enqueues", func(context.Context) (bool, error) {
		n := c.done.Load() - was
		return n > 50, fmt.Errorf("%d responses", n)
	})
}

// TestEnableTLSWithoutDowntime enables TLS in a running cluster and then rotates the CA, while clients enqueue. No call may fail.
func TestEnableTLSWithoutDowntime(t *testing.T) {
	c := newCluster(t, 3, "--raft-profile", "fast")
	ids := newIdentities(t)
	all := &callers{t: t}
	t.Cleanup(all.wait.Wait)
	addrs := c.Addrs()
	turning := ids.flags("member", "--tls-accept-plaintext")
	restart := func(flags []string, which ...int) {
		t.Helper()
		for _, i := range which {
			stop(t, c.Node(i).Process)
			c.Members[i].Flags = flags
			c.start(i)
			c.voters(i, 3)
		}
	}
	c.start(0, 1, 2)
	c.voters(0, 3)
	plain := all.start(client.Config{Addrs: addrs})
	t.Cleanup(plain.stop)
	plain.awaitProgress(t)
	restart(turning, 0, 1, 2)
	plain.awaitProgress(t)

	files, err := cert.Open(cert.Config{Cert: filepath.Join(ids.dir, "client.pem"), Key: filepath.Join(ids.dir, "client.key"), CA: filepath.Join(ids.dir, "ca.pem")})
	if err != nil {
		t.Fatal(err)
	}
	secure := all.start(client.Config{Addrs: addrs, TransportCredentials: files.Credentials()})
	t.Cleanup(secure.stop)
	secure.awaitProgress(t)
	plain.stop()
	c.ClientFlags = ids.flags("client")
	restart(ids.flags("member", "--tls-require-client-cert"), 0, 1, 2)
	secure.awaitProgress(t)
	if _, err := enqueueOnce(t, client.Config{Addrs: addrs[:1], RetryFor: 100 * time.Millisecond}); err == nil {
		t.Error("a client without TLS was served")
	}

	reload := func() {
		t.Helper()
		for i := range c.Members {
			n := c.Node(i)
			lines := strings.Count(n.Stderr.String(), "certificates reloaded")
			if err := n.Signal(syscall.SIGHUP); err != nil {
				t.Fatal(err)
			}
			cluster.Eventually(t, "new certificates", func(context.Context) (bool, error) {
				return strings.Count(n.Stderr.String(), "certificates reloaded") > lines, errors.New("none")
			})
		}
		secure.awaitProgress(t)
	}
	old := ids.ca
	ids.newAuthority()
	ids.trust(old, ids.ca)
	reload()
	ids.issue()
	reload()
	ids.trust(ids.ca)
	reload()
	c.voters(0, 3)
	secure.stop()
	all.wait.Wait()
}

// TestEnableTokensWithoutDowntime enables tokens in a running cluster and then rotates a token that is in use, while clients enqueue. No call may fail.
func TestEnableTokensWithoutDowntime(t *testing.T) {
	c := newCluster(t, 3, "--raft-profile", "fast")
	all := &callers{t: t}
	t.Cleanup(all.wait.Wait)
	addrs := c.Addrs()
	dir := t.TempDir()
	first, held := filepath.Join(dir, "first"), filepath.Join(dir, "held")
	restart := func(flags ...string) {
		t.Helper()
		for i := range c.Members {
			n := c.Node(i)
			stop(t, n.Process)
			c.Members[i].Flags = append([]string{"--bootstrap-token-file", first}, flags...)
			c.start(i)
			c.voters(i, 3)
		}
	}
	c.start(0, 1, 2)
	c.voters(0, 3)
	anonymous := all.start(client.Config{Addrs: addrs})
	t.Cleanup(anonymous.stop)
	anonymous.awaitProgress(t)

	must(t, c.Node(0), "token", "new", "--out", first)
	c.ClientFlags = []string{"--token-file", first}
	restart("--accept-anonymous")
	anonymous.awaitProgress(t)
	must(t, c.Node(0), "token", "create", "producer", "--role", "producer", "--queues", loadQueue, "--out", held, "--token-file", first)
	read := func() (string, error) {
		text, err := os.ReadFile(held)
		return strings.TrimSpace(string(text)), err
	}
	named := all.start(client.Config{Addrs: addrs, CallCredentials: client.Token(read, true)})
	t.Cleanup(named.stop)
	named.awaitProgress(t)
	anonymous.stop()
	restart()
	named.awaitProgress(t)
	if _, err := enqueueOnce(t, client.Config{Addrs: addrs[:1], RetryFor: 100 * time.Millisecond}); err == nil {
		t.Error("a client without a token was served")
	}

	old, err := read()
	if err != nil {
		t.Fatal(err)
	}
	must(t, c.Node(1), "token", "rotate", "producer", "--out", held, "--overlap", "1h", "--token-file", first)
	if now, err := read(); err != nil || now == old {
		t.Errorf("the token wasn't replaced: %v", err)
	}
	named.awaitProgress(t)
	named.stop()
	all.wait.Wait()
}

func enqueueOnce(t *testing.T, config client.Config) (client.Receipt, error) {
	t.Helper()
	api, err := client.New(config)
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	return api.Enqueue(t.Context(), numbered{}, client.Queue(loadQueue))
}
