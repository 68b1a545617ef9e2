//go:build system

package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/task"
)

// TestRetryOnTheLastRelease checks that the command line neither runs a delayed task early nor ships an unpaid order while the leader
// runs the last release.
func TestRetryOnTheLastRelease(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, "--raft-profile", "fast")
	c.binary, _ = buildRelease(t, 0)
	c.start(0, 1, 2)
	c.voters(0, 3)
	c.awaitLevel(0, task.MinLevel)
	n := c.Node(0)

	order := filepath.Join(t.TempDir(), "order.json")
	const tasks = `{"queue": "shop", "tasks": [{"ref": "charge", "kind": "charge"}, {"ref": "ship", "kind": "ship", "dependencies": ["charge"]}]}`
	if err := os.WriteFile(order, []byte(tasks), 0o600); err != nil {
		t.Fatal(err)
	}
	must(t, n, "workflow", "submit", order)
	must(t, n, "worker", "--queues", "shop", "--until-empty", "--exec", "exit 100")
	must(t, n, "enqueue", "shop", "--kind", "ship", "--delay", "1h")
	var ship string
	for info, err := range c.connect().List(limited(t), client.Query{Queue: "shop", Kind: "ship", States: []client.State{client.DeadLetter}}) {
		if err != nil {
			t.Fatal(err)
		}
		ship = info.ID
	}

	must(t, n, "task", "retry", "--queue", "shop", "--kind", "ship", "--yes")
	if code, _, _ := rowlock(t, n, "task", "retry", ship); code == 0 {
		t.Error("the shipment was retried by its ID")
	}
	for info, err := range c.connect().List(limited(t), client.Query{Queue: "shop", States: []client.State{client.Pending}}) {
		t.Errorf("got the pending task %+v, error %v", info, err)
	}
}
