//go:build system

package e2e

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/credentials"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
)

// secondConn counts the writes to a client's second connection.
type secondConn struct {
	credentials.TransportCredentials
	opened, writes atomic.Int64
}

func (s *secondConn) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if s.opened.Add(1) == 2 {
		conn = countedWrites{conn, &s.writes}
	}
	return s.TransportCredentials.ClientHandshake(ctx, authority, conn)
}

type countedWrites struct {
	net.Conn
	n *atomic.Int64
}

func (c countedWrites) Write(p []byte) (int, error) {
	c.n.Add(1)
	return c.Conn.Write(p)
}

func TestEnqueueConnWithCertificatesAndTokens(t *testing.T) {
	t.Parallel()
	ids := newIdentities(t)
	const token = "a-bootstrap-token-that-is-long-enough-to-pass"
	ids.write("token", []byte(token))
	n := serve(t, t.TempDir(), nil, ids.flags("member", "--tls-require-client-cert", "--bootstrap-token-file", filepath.Join(ids.dir, "token"))...)
	for name, call := range map[string]credentials.PerRPCCredentials{
		"client": client.Token(func() (string, error) { return token, nil }, false),
		"member": nil, // its certificate identifies it
	} {
		base := filepath.Join(ids.dir, name)
		files, err := cert.Open(cert.Config{Cert: base + ".pem", Key: base + ".key", CA: filepath.Join(ids.dir, "ca.pem")})
		if err != nil {
			t.Fatal(err)
		}
		conns := &secondConn{TransportCredentials: files.Credentials()}
		c, err := client.New(client.Config{Addrs: []string{n.API}, TransportCredentials: conns, CallCredentials: call})
		if err != nil {
			t.Fatal(err)
		}
		cluster.Eventually(t, name+": requests on the enqueue connection", func(context.Context) (bool, error) {
			for range 10 {
				enqueue(t, c, loadQueue, "x")
			}
			return conns.writes.Load() > 20, errors.New("too few")
		})
		c.Close()
	}
}

// proxiedAddr names the variable that makes the test binary a client behind a proxy.
const proxiedAddr = "TEST_PROXIED_ADDR"

// A client that must use an HTTP proxy opens no separate enqueue connection, either through the proxy or around it.
func TestEnqueueThroughHTTPSProxy(t *testing.T) {
	t.Parallel()
	if addr := os.Getenv(proxiedAddr); addr != "" { // a process reads the proxy variables only once
		c, err := client.New(client.Config{Addrs: []string{addr}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for range 100 {
			enqueue(t, c, loadQueue, "x")
		}
		return
	}
	n := serve(t, t.TempDir(), nil)
	proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		server, err := net.Dial("tcp", n.API)
		if err != nil || r.Method != http.MethodConnect {
			t.Errorf("%s: %v", r.Method, err)
			return
		}
		defer server.Close()
		conn, _, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		io.WriteString(conn, "HTTP/1.1 200 OK\r\n\r\n")
		go io.Copy(conn, server)
		io.Copy(server, conn)
	}))
	var conns atomic.Int64
	proxy.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			conns.Add(1)
		}
	}
	proxy.Start()
	defer proxy.Close()
	cmd := exec.CommandContext(limited(t), os.Args[0], "-test.run=^"+t.Name()+"$")
	proxied := strings.Replace(n.API, "127.0.0.1", "0.0.0.0", 1) // loopback addresses are exempt from the proxy
	cmd.Env = append(os.Environ(), proxiedAddr+"="+proxied, "HTTPS_PROXY="+proxy.URL, "NO_PROXY=", "no_proxy=")
	if out, err := cmd.CombinedOutput(); err != nil || conns.Load() != 1 {
		t.Errorf("%d connections to the proxy, want 1: %v\n%s", conns.Load(), err, out)
	}
}
