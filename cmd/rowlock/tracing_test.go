package main

import (
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// TestTracePropagatesThroughWorker checks that a producer's trace continues in the worker's program, and that the worker exports its span.
func TestTracePropagatesThroughWorker(t *testing.T) {
	var mu sync.Mutex // guards got
	got := map[string]string{}
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		mu.Lock()
		defer mu.Unlock()
		got[r.URL.Path] += string(body)
	}))
	defer collector.Close()
	server := started(t, "dev")
	defer server.stop()
	const trace = "0af7651916cd43dd8448eb211c80319c"
	code, id, stderr := run(t, server.API, "enqueue", "mail", "--trace-context", "00-"+trace+"-b7ad6b7169203331-01")
	if code != cli.ExitDone {
		t.Fatal(stderr)
	}
	args := []string{"worker", "--queues", "mail", "--exec", `printf %s "$TRACEPARENT"`, "--max-tasks", "1", "--otlp-endpoint", collector.URL}
	if code, _, stderr := run(t, server.API, args...); code != cli.ExitDone {
		t.Fatal(stderr)
	}
	id = strings.TrimSpace(id)
	_, task, _ := run(t, server.API, "task", "get", id)
	if !strings.Contains(task, "00-"+trace+"-") || strings.Count(task, "b7ad6b7169203331") > 1 {
		t.Errorf("want the producer's trace with the attempt's span in TRACEPARENT, got:\n%s", task)
	}
	binary, err := hex.DecodeString(trace)
	if err != nil {
		t.Fatal(err)
	}
	mu.Lock()
	defer mu.Unlock()
	for _, want := range []string{string(binary), "process mail", id, "rowlock-worker"} {
		if !strings.Contains(got["/v1/traces"], want) {
			t.Errorf("the collector didn't get %q: %q", want, got)
		}
	}
	if code, _, stderr := run(t, server.API, "worker", "--queues", "mail", "--exec", "true", "--otlp-endpoint", "collector:4318"); code != cli.ExitUsage || !strings.Contains(stderr, "want a URL") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
}

// TestMalformedTracingVariablesAreWarnings checks that variables that a platform sets for every process stop no command.
func TestMalformedTracingVariablesAreWarnings(t *testing.T) {
	collector := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer collector.Close()
	server := started(t, "dev")
	defer server.stop()
	for _, name := range []string{
		"RESOURCE_ATTRIBUTES", "TRACES_SAMPLER", "BSP_MAX_QUEUE_SIZE", "EXPORTER_OTLP_HEADERS", "EXPORTER_OTLP_TIMEOUT", "EXPORTER_OTLP_CERTIFICATE",
	} {
		t.Setenv("OTEL_"+name, "nonsense,")
	}
	env := []string{"ROWLOCK_ADDR=" + server.API, "OTEL_EXPORTER_OTLP_ENDPOINT=" + collector.URL, "TRACEPARENT=" + strings.Repeat("x", 513)}
	for _, args := range [][]string{
		{"TRACEPARENT", "enqueue", "mail"}, {"OTEL_RESOURCE_ATTRIBUTES", "worker", "--queues", "mail", "--exec", "true", "--max-tasks", "1"},
	} {
		var stderr strings.Builder
		if code := Main(t.Context(), args[1:], strings.NewReader(""), io.Discard, &stderr, env); code != cli.ExitDone ||
			!strings.Contains(stderr.String(), args[0]) {
			t.Fatalf("%s: got exit code %d and %q, want 0 and a warning about %s", args[1], code, &stderr, args[0])
		}
	}
}
