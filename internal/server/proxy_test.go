package server

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
)

// proxied spells a loopback address so that it is not exempt from HTTPS_PROXY. Connections to it still reach the same listener.
func proxied(addr string) string { return strings.Replace(addr, "127.0.0.1", "0.0.0.0", 1) }

func TestMembersIgnoreTheProxy(t *testing.T) {
	const child = "TEST_PROXY_CHILD"
	if os.Getenv(child) == "" { // a process reads the proxy variables only once
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), child+"=1", "NO_PROXY=", "no_proxy=")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	var requests atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		stop()
		w.WriteHeader(http.StatusForbidden)
	}))
	defer proxy.Close()
	t.Setenv("HTTPS_PROXY", proxy.URL)

	start := func(membership MembershipConfig) client.Config {
		ready, done := make(chan client.Config, 1), make(chan error, 1)
		config := testConfig(t)
		config.Node.NodeID, config.Membership = "n"+strings.Repeat("1", len(membership.Join)), membership
		config.OnReady = func(_ context.Context, _ *Server, local client.Config) error { ready <- local; return nil }
		go func() {
			s, err := New(ctx, config)
			if err == nil {
				err = s.Run(ctx)
			}
			done <- err
		}()
		select {
		case local := <-ready:
			t.Cleanup(func() { <-done })
			local.Addrs = []string{proxied(local.Addrs[0])}
			return local
		case err := <-done:
			t.Fatalf("the member did not start: %v; the proxy received %d requests", err, requests.Load())
			return client.Config{}
		}
	}
	enqueue := func(config client.Config) error {
		c, err := client.New(config)
		if err != nil {
			return err
		}
		defer c.Close()
		_, err = c.Enqueue(ctx, client.Raw("k", nil))
		return err
	}
	first := start(MembershipConfig{BootstrapExpect: 1})
	start(MembershipConfig{Join: first.Addrs})
	if err := enqueue(first); err != nil || requests.Load() != 0 {
		t.Fatalf("a member's own client: %v; the proxy received %d requests", err, requests.Load())
	}
	if err := enqueue(client.Config{Addrs: first.Addrs}); err == nil || requests.Load() == 0 {
		t.Fatalf("an ordinary client did not use the proxy: %v", err)
	}
}
