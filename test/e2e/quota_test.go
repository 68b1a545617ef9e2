//go:build system

package e2e

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
)

// TestQuotaSurvivesLeaderChangeAndRestore checks that each leader and a restored cluster enforce a quota with the same use.
func TestQuotaSurvivesLeaderChangeAndRestore(t *testing.T) {
	t.Parallel()
	const pattern, fitting = "billing.*", 3
	c := startCluster(t)
	api, all, payload := c.connect(), &process.Node{API: c.AddrList()}, strings.Repeat("x", 1000)
	must(t, all, "quota", "set", pattern, "--max-payloads", "3500", "--max-memory", "1MiB")
	var ids []string
	for i := range fitting {
		ids = append(ids, enqueue(t, api, fmt.Sprint("billing.", i), payload, client.MaxAttempts(1)))
	}
	quota := func() *client.Quota {
		t.Helper()
		q, err := api.Quotas().Get(limited(t), pattern)
		if err != nil {
			t.Fatal(err)
		}
		return q
	}
	before := quota()
	enforced := func(when string, limit uint64) {
		t.Helper()
		if q := quota(); q.Use != before.Use || q.Limits.PayloadBytes != limit {
			t.Fatalf("%s: got %+v, want the use %+v and a limit of %d bytes", when, q, before.Use, limit)
		}
		_, err := api.Enqueue(limited(t), client.Raw("", []byte(payload)), client.Queue("billing.0"))
		if !errors.Is(err, client.ErrQuotaExceeded) {
			t.Fatalf("%s: got %v for a task in the quota, want ErrQuotaExceeded", when, err)
		}
		enqueue(t, api, "mail", payload)
	}
	enforced("at first", 3500)

	old := c.leader(0)
	kill(t, c.Node(old).Process)
	enforced("after the leader was killed", 3500)
	must(t, all, "quota", "set", pattern, "--max-payloads", "1000")
	enforced("with a limit below the use", 1000)

	c.start(old)
	c.voters(old, 3)
	backup := filepath.Join(t.TempDir(), "full.rowlock")
	must(t, all, "quota", "set", "deleted", "--max-queues", "1")
	must(t, all, "backup", "save", "--to", backup)
	must(t, all, "quota", "delete", pattern, "--yes")
	enqueue(t, api, "billing.later", payload)
	must(t, all, "quota", "set", pattern, "--max-payloads", "2000")
	must(t, all, "quota", "delete", "deleted", "--yes")
	c.restore(old, backup)
	must(t, all, "quota", "get", "deleted")
	must(t, all, "cluster", "resume")
	api = c.connect() // the restore has ended the previous client's producer
	enforced("after the restore", 2000)

	work(t, all, "--queues", pattern, "--exec", "true")
	for _, id := range ids {
		until(t, api, id, "the task completes in its only attempt", isState(client.Completed))
	}
	cluster.Eventually(t, "the quota accepts tasks again", func(ctx context.Context) (bool, error) {
		_, err := api.Enqueue(ctx, client.Raw("", []byte("small")), client.Queue("billing.0"))
		return err == nil, err
	})
}
