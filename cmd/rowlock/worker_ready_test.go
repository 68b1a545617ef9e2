package main

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// awaitReadiness waits until both readiness routes of a worker respond with the code and text.
func awaitReadiness(t *testing.T, w *booted, code int, text string) {
	t.Helper()
	for _, path := range []string{"/readyz", "/metrics?ready"} {
		for deadline := time.Now().Add(time.Minute); ; <-time.After(20 * time.Millisecond) {
			got, body := probeWorker(t, "http://"+w.HTTP+path)
			if got == code && strings.HasPrefix(body, text) {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("%s: got %d %q, want %d %q", path, got, body, code, text)
			}
		}
	}
}

func probeWorker(t *testing.T, url string) (int, string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(body)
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
