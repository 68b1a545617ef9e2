//go:build system

package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
)

// awaitOutput waits until a command prints all of the given texts.
func awaitOutput(t *testing.T, n *process.Node, args []string, want ...string) {
	t.Helper()
	cluster.Eventually(t, fmt.Sprintf("%q prints %q", args, want), func(context.Context) (bool, error) {
		_, stdout, stderr := rowlock(t, n, args...)
		for _, text := range want {
			if !strings.Contains(stdout, text) {
				return false, fmt.Errorf("got %s%s", stdout, stderr)
			}
		}
		return true, nil
	})
}

// TestFailingEndpointSpendsNoAttempts takes an endpoint through refused connections and 404 responses, and restarts the server meanwhile.
func TestFailingEndpointSpendsNoAttempts(t *testing.T) {
	t.Parallel()
	var status atomic.Int32
	status.Store(http.StatusNotFound)
	endpoint := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(int(status.Load()))
	}))
	defer endpoint.Close()
	addr, dir := endpoint.Listener.Addr().String(), t.TempDir()
	n := serve(t, dir, nil)
	c := connect(t, n)
	var ids []string
	for range 40 {
		ids = append(ids, enqueue(t, c, "q", "", client.MaxAttempts(1)))
	}
	endpoint.Listener.Close()
	w := work(t, n, "--queues", "q", "--name", "w", "--concurrency", "4", "--http", "http://"+addr+"/run?code=hunter2",
		"--http-busy-status", "404", "--snooze", "100ms")
	explain := []string{"task", "explain", ids[len(ids)-1]}
	awaitOutput(t, n, explain, "are paused", "connection refused")
	kill(t, n.Process)
	n = serve(t, dir, n)
	awaitOutput(t, n, []string{"workers", "get", "w"}, "paused", "connection refused")

	var err error
	if endpoint.Listener, err = net.Listen("tcp", addr); err != nil {
		t.Fatal(err)
	}
	endpoint.Start()
	awaitOutput(t, n, explain, "are paused", "404 Not Found")
	awaitOutput(t, n, []string{"queue", "get", "q", "-o", "json"}, "workers_paused")
	status.Store(http.StatusOK)
	for _, id := range ids {
		if task := until(t, c, id, "it completes", isState(client.Completed)); task.RetryCount != 0 {
			t.Errorf("task %s has %d failures, want 0", id, task.RetryCount)
		}
	}
	awaitOutput(t, n, []string{"workers", "get", "w"}, "active")
	if got := fmt.Sprint(w.Stderr); strings.Contains(got, "hunter2") || !strings.Contains(got, "leasing has resumed") {
		t.Errorf("got the log %s, want the end of the pause and no key", got)
	}
}

func TestOnlyTaskWith404IsADeadLetter(t *testing.T) {
	t.Parallel()
	endpoint := httptest.NewServer(http.NotFoundHandler())
	defer endpoint.Close()
	n := serve(t, t.TempDir(), nil)
	c := connect(t, n)
	id := enqueue(t, c, "q", "")
	must(t, n, "worker", "--queues", "q", "--until-empty", "--http", endpoint.URL)
	if task, err := c.Get(limited(t), id); err != nil || task.State != client.DeadLetter || task.Attempt != 1 {
		t.Errorf("got %+v, %v, want a dead letter after one attempt", task, err)
	}
}

func TestServerAuthenticatesAlerts(t *testing.T) {
	t.Parallel()
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, _ = io.Copy(io.Discard, r.Body); r.Header.Get("X-Key") != "k" || r.Header.Get("Webhook-Signature") == "" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer endpoint.Close()
	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	n := serve(t, t.TempDir(), nil,
		"--alert-urls", endpoint.URL, "--alert-header-file", file("X-Key: k"), "--alert-secret-file", file("whsec_"+strings.Repeat("A", 32)))
	must(t, n, "alert", "put", "a", "--dead-letters", "0", "--url-file", file(endpoint.URL+"/hook"))
	must(t, n, "alert", "test", "a")
}

func TestAlertsLinkToTheDashboardURL(t *testing.T) {
	t.Parallel()
	const dashboard = "https://ops.test/rowlock"
	bodies := make(chan string, 1)
	endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		select {
		case bodies <- string(body):
		default:
		}
	}))
	defer endpoint.Close()
	urlFile := filepath.Join(t.TempDir(), "url")
	if err := os.WriteFile(urlFile, []byte(endpoint.URL), 0o600); err != nil {
		t.Fatal(err)
	}
	n := serve(t, t.TempDir(), nil, "--dashboard-url", dashboard)
	must(t, n, "alert", "put", "a", "--dead-letters", "0", "--format", "alertmanager", "--url-file", urlFile)
	must(t, n, "alert", "test", "a")
	if got := <-bodies; !strings.Contains(got, `"`+dashboard+`/#/"`) {
		t.Errorf("got the notification %s, want a link to %s", got, dashboard)
	}
}

// TestHTTPWorkerUsesMutualTLS starts with a client certificate that the endpoint rejects, and replaces it while the worker runs.
func TestHTTPWorkerUsesMutualTLS(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	put := func(name string, content []byte) string {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	_, rejected, err := cert.NewAuthority("rejected", time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	_, accepted, err := cert.NewAuthority("accepted", time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	endpoint := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.TLS.PeerCertificates[0].Subject.CommonName, " ", r.Header.Get("X-Key"))
	}))
	endpoint.TLS = &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool()}
	endpoint.TLS.ClientCAs.AppendCertsFromPEM(accepted.Cert)
	endpoint.Config.ErrorLog = log.New(io.Discard, "", 0)
	endpoint.StartTLS()
	defer endpoint.Close()
	n := serve(t, t.TempDir(), nil)
	c := connect(t, n)
	id := enqueue(t, c, "q", "") // a connection reset can overtake the TLS 1.3 alert, which uses an attempt
	work(t, n, "--queues", "q", "--http", endpoint.URL, "--http-header-file", put("headers", []byte("X-Key: k")),
		"--http-ca-file", put("ca", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: endpoint.Certificate().Raw})),
		"--http-client-cert", put("cert", rejected.Cert), "--http-client-key", put("key", rejected.Key))
	awaitOutput(t, n, []string{"task", "explain", id}, "are paused", "tls:")
	put("cert", accepted.Cert)
	put("key", accepted.Key)
	if task := until(t, c, id, "it completes", isState(client.Completed)); string(task.Result) != "accepted k" {
		t.Errorf("got the result %q, want %q", task.Result, "accepted k")
	}
}
