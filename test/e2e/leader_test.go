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

// TestClientsGoToTheLeader: who knows only a member that follows is at the leader soon, with calls and workers: they don't notice when the
// member that they knew dies.
func TestClientsGoToTheLeader(t *testing.T) {
	c := newCluster(t, 3)
	c.start(0, 1, 2)
	for range 5 { // on a busy machine another may lead meanwhile, and they go there
		c.voters(0, 3)
		leader := c.leader(0)
		known := (leader + 1) % 3
		told := goToTheLeader(t, c, leader, known)
		if told == "" {
			return
		}
		if c.leader(leader) == leader {
			t.Fatal(told)
		}
		c.start(known)
	}
	t.Error("no leader stays")
}

// goToTheLeader has a client and a worker that know a member that follows do tasks before and after that one is killed, and returns what they
// noticed.
func goToTheLeader(t *testing.T, c *testCluster, leader, known int) (told string) {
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

	said := process.NewLog()
	own, err := client.New(client.Config{Addrs: []string{c.Members[known].API}})
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	w, err := worker.New(own, worker.Config{Queues: map[string]int{"q": 1}, Logger: slog.New(slog.NewTextHandler(said, nil))})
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
	connected := strings.Count(said.String(), "msg=connected")
	kill(t, c.Node(known).Process)
	until(t, cl, enqueue(t, cl, "q", "2"), "done", isState(client.Completed))
	if n := strings.Count(said.String(), "msg=connected"); n != connected || strings.Contains(said.String(), "no connection") {
		return fmt.Sprintf("the worker was connected %d times, and then %d:\n%s", connected, n, said)
	}
	return ""
}
