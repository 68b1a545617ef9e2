package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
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

// TestDeliveredRequestUsesAnAttempt fails the first request of a task with one attempt. Only --http-busy-status may send it again.
func TestDeliveredRequestUsesAnAttempt(t *testing.T) {
	server := started(t, "dev")
	defer server.stop()
	for _, row := range []struct {
		status int // 0 breaks the connection
		flags  []string
		calls  int32
	}{{0, nil, 1}, {404, nil, 1}, {502, nil, 1}, {502, []string{"--http-busy-status", "404,502"}, 2}} {
		var calls atomic.Int32
		endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if calls.Add(1) > 1 {
				return
			}
			if row.status == 0 {
				panic(http.ErrAbortHandler)
			}
			w.Header().Set("Retry-After", "0")
			w.WriteHeader(row.status)
		}))
		w := launchWorker(t, "serving metrics", append(row.flags, "--addr", server.API, "--http", endpoint.URL)...)
		code, _, stderr := run(t, server.API, "enqueue", "mail", "--max-attempts", "1", "--wait")
		if calls.Load() != row.calls || (code == cli.ExitDone) != (row.calls > 1) {
			t.Errorf("got %d calls and exit code %d, want %+v; stderr: %s", calls.Load(), code, row, stderr)
		}
		w.stop()
		endpoint.Close()
	}
}
