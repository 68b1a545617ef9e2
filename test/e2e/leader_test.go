package e2e

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/cluster"
	"github.com/rowlock/rowlock/test/process"
	"github.com/rowlock/rowlock/worker"
)

// TestClientsMoveToLeader checks that clients and workers that know only a follower move to the leader, so that they are unaffected when
// that follower dies.
func TestClientsMoveToLeader(t *testing.T) {
	c := newCluster(t, 3)
	c.start(0, 1, 2)
	for range 5 { // try again if the leader changes, as it can on a busy machine
		c.voters(0, 3)
		leader := c.leader(0)
		known := (leader + 1) % 3
		problem := runThroughFollower(t, c, leader, known)
		if problem == "" {
			return
		}
		if c.leader(leader) == leader {
			t.Fatal(problem)
		}
		c.start(known)
	}
	t.Error("the leader changed in every attempt")
}

// runThroughFollower connects a client and a worker to the follower known, and runs a task before and after killing it. If the worker had to
// reconnect, it returns a description of the problem.
func runThroughFollower(t *testing.T, c *testCluster, leader, known int) (problem string) {
	t.Helper()
	cl, err := client.New(client.Config{Addrs: []string{c.Members[known].API}})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	cluster.Eventually(t, "calls go to the leader", func(ctx context.Context) (bool, error) {
		if now := c.leader(known); now != leader {
			return true, nil
		}
		var to peer.Peer
		_, err := rowlockv1.NewQueueServiceClient(cl.Conn()).ListQueues(ctx, &rowlockv1.ListQueuesRequest{}, grpc.Peer(&to))
		return err == nil && to.Addr.String() == c.Members[leader].API, err
	})

	workerLog := process.NewLog()
	own, err := client.New(client.Config{Addrs: []string{c.Members[known].API}})
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	w, err := worker.New(own, worker.Config{Queues: map[string]int{"q": 1}, Logger: slog.New(slog.NewTextHandler(workerLog, nil))})
	if err != nil {
		t.Fatal(err)
	}
	w.HandleFunc(worker.AnyKind, func(context.Context, *worker.RawTask) error { return nil })
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- w.Run(ctx) }()
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	until(t, cl, enqueue(t, cl, "q", "1"), "done", isState(client.Completed))
	connected := strings.Count(workerLog.String(), "msg=connected")
	kill(t, c.Node(known).Process)
	until(t, cl, enqueue(t, cl, "q", "2"), "done", isState(client.Completed))
	if n := strings.Count(workerLog.String(), "msg=connected"); n != connected || strings.Contains(workerLog.String(), "no connection") {
		return fmt.Sprintf("the worker was connected %d times, and then %d:\n%s", connected, n, workerLog)
	}
	return ""
}
