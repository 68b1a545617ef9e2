package client_test

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/eventually"
)

// logBuffer collects log output for a test to read.
type logBuffer struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

func (n *logBuffer) Write(b []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.text.Write(b)
}

func (n *logBuffer) count(s string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return strings.Count(n.text.String(), s)
}

// TestUnreachableClusterIsLoggedOnce checks that the warning is logged while calls are still retrying, and only once per outage.
func TestUnreachableClusterIsLoggedOnce(t *testing.T) {
	addr := deadAddr(t)
	var log logBuffer
	c := newClient(t, client.Config{Addrs: []string{addr}, RetryFor: time.Hour, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var calls sync.WaitGroup
	calls.Go(func() { _, _ = c.Get(ctx, "0000000000001") })
	calls.Go(func() { _, _ = c.Enqueue(t.Context(), client.Raw("k", nil)) })
	eventually.True(t, "the warning is logged", func() bool { return log.count("no Rowlock server is reachable") == 1 && log.count(addr) > 0 })
	server := startFakeAt(t, addr)
	eventually.True(t, "the task arrives", func() bool { return server.count("k") == 1 })
	cancel()
	calls.Wait()
	if n := log.count("no Rowlock server is reachable"); n != 1 {
		t.Errorf("said %d times", n)
	}
}
