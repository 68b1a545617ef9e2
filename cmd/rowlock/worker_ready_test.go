package main

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/test/cluster"
)

// awaitReadiness waits until both readiness routes of a worker respond with the code and text.
func awaitReadiness(t *testing.T, w *booted, code int, text string) {
	t.Helper()
	for _, path := range []string{"/readyz", "/metrics?ready"} {
		cluster.Eventually(t, path+" responds with "+text, func(ctx context.Context) (bool, error) {
			request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+w.HTTP+path, nil)
			if err != nil {
				return false, err
			}
			response, err := http.DefaultClient.Do(request)
			if err != nil {
				return false, err
			}
			defer response.Body.Close()
			body, err := io.ReadAll(response.Body)
			return response.StatusCode == code && strings.HasPrefix(string(body), text), err
		})
	}
}

func launchWorker(t *testing.T, until string, args ...string) *booted {
	t.Helper()
	w, err := launch(until, append([]string{"worker", "--queues", "mail", "--metrics-addr", "127.0.0.1:0"}, args...))
	if err != nil {
		t.Fatal(err)
	}
	return w
}

// closedPort returns a loopback address that refuses connections.
func closedPort(t *testing.T) string {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

func TestWorkerWithoutServersIsNotReady(t *testing.T) {
	t.Parallel()
	w := launchWorker(t, "serving metrics", "--addr", closedPort(t), "--exec", "true")
	defer w.stop()
	awaitReadiness(t, w, http.StatusServiceUnavailable, "the worker has not registered")
}

// TestWorkerWithFailingEndpointIsNotReady checks that a worker whose endpoint has never worked is not ready until it does.
func TestWorkerWithFailingEndpointIsNotReady(t *testing.T) {
	server := started(t, "dev")
	defer server.stop()
	var fixed atomic.Bool
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !fixed.Load() {
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	defer endpoint.Close()
	w := launchWorker(t, "serving metrics", "--addr", server.API, "--http", endpoint.URL, "--await-http")
	defer w.stop()
	awaitReadiness(t, w, http.StatusOK, "ok")
	for range 10 {
		if code, _, stderr := run(t, server.API, "enqueue", "mail"); code != cli.ExitDone {
			t.Fatal(stderr)
		}
	}
	awaitReadiness(t, w, http.StatusServiceUnavailable, "the worker has completed no task")
	fixed.Store(true)
	awaitReadiness(t, w, http.StatusOK, "ok")
}

// TestWorkerAwaitsEndpoint checks that --await-http delays the start, and that a waiting worker stops cleanly.
func TestWorkerAwaitsEndpoint(t *testing.T) {
	t.Parallel()
	w := launchWorker(t, "waiting for the --http endpoint to accept connections",
		"--addr", closedPort(t), "--http", "http://"+closedPort(t), "--await-http")
	if code := w.stop(); code != cli.ExitDone || strings.Contains(w.log.String(), "serving metrics") {
		t.Errorf("got exit code %d, want 0 and a worker that has not started:\n%s", code, w.log.String())
	}
}
