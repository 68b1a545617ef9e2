package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// TestBusyURLFailsAttemptAfterBusyFor checks that a 503 response counts as a failed attempt once the task is older than --busy-for.
func TestBusyURLFailsAttemptAfterBusyFor(t *testing.T) {
	server := started(t, "dev")
	defer server.stop()
	busy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }))
	defer busy.Close()
	for _, args := range [][]string{
		{"enqueue", "hooks", "--max-attempts", "1"},
		{"worker", "--queues", "hooks", "--http", busy.URL, "--busy-for", "1ns", "--max-tasks", "1"},
	} {
		if code, _, stderr := run(t, server.API, args...); code != cli.ExitDone {
			t.Fatal(stderr)
		}
	}
	if _, stdout, stderr := run(t, server.API, "dlq", "list", "--queue", "hooks"); !strings.Contains(stdout, "503 Service Unavailable") {
		t.Errorf("got dead letters %q, want one with status 503; stderr: %s", stdout, stderr)
	}
}
