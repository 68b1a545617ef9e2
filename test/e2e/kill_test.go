//go:build system

package e2e

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/suite"
)

// fastElection shortens the election after a restart. Short timeouts are safe here, because a single server cannot lose leadership.
var fastElection = []string{"--raft-profile", "fast"}

// TestKilledServerLosesNothing repeatedly kills the server under load. After each restart, every acknowledged task must exist, and no task whose completion was
// acknowledged may run again.
func TestKilledServerLosesNothing(t *testing.T) {
	rounds := 12
	if suite.Long() {
		rounds = 100
	}
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))

	dir := t.TempDir()
	n := serve(t, dir, nil, fastElection...)
	c := connect(t, n)
	l := startLoad(t, c, newLedger(), 8, 4)
	for round := range rounds {
		// The delay varies so that some kills interrupt a checkpoint and others interrupt startup.
		before, _ := l.counts()
		pause(t.Context(), time.Duration(random.IntN(1500))*time.Millisecond)
		kill(t, n.Process)
		n = serve(t, dir, n, fastElection...)
		l.checkRecent(t, c)
		if t.Failed() {
			t.Fatalf("in round %d\n%s", round, n.Stderr)
		}
		if round%10 == 9 {
			accepted, completed := l.counts()
			t.Logf("round %d: %d enqueues acknowledged, %d of them in this round, %d completions", round, accepted, accepted-before, completed)
		}
	}
	l.end()
	l.checkAll(t, c)
	checkNoDuplicates(t, c)
	accepted, completed := l.counts()
	if accepted < 10*rounds || completed < 10*rounds {
		t.Errorf("only %d enqueues and %d completions were acknowledged, too few for a meaningful test", accepted, completed)
	}

	// After a graceful restart, all remaining tasks complete. Those that the stopped load had leased must wait for its sessions to expire.
	stop(t, n.Process)
	n = serve(t, dir, n, "--session-ttl", "10s")
	l = startLoad(t, c, l.ledger, 0, 4)
	for _, queue := range []string{loadQueue, streamQueue} {
		cluster.Eventually(t, "the queue "+queue+" is empty", func(ctx context.Context) (bool, error) {
			q, err := c.Queues().Get(ctx, queue)
			return err == nil && q.Pending+q.Scheduled+q.Running == 0, err
		})
	}
	l.end()
	for task, err := range c.List(limited(t), client.Query{}) {
		if err != nil {
			t.Fatal(err)
		}
		t.Errorf("task %s is %s after all is done", task.ID, task.State)
	}
	stop(t, n.Process)
}
