//go:build system

package e2e

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
)

// TestClientsMoveToLeader checks that clients and workers that know only a follower move to the leader, so that they are unaffected when
// that follower dies. The follower is a standby, so that the leader cannot change.
func TestClientsMoveToLeader(t *testing.T) {
	leader := serve(t, t.TempDir(), nil, "--max-voters", "1")
	follower, err := process.StartNode(limited(t), binary, nil,
		"server", "--node-id", "b", "--join", leader.API, "--max-voters", "1", "--data-dir", t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { kill(t, follower.Process) })
	cl, err := client.New(client.Config{Addrs: []string{follower.API}})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	cluster.Eventually(t, "calls go to the leader", func(ctx context.Context) (bool, error) {
		var to peer.Peer
		_, err := rowlockv1.NewQueueServiceClient(cl.Conn()).ListQueues(ctx, &rowlockv1.ListQueuesRequest{}, grpc.Peer(&to))
		return err == nil && to.Addr.String() == leader.API, err
	})

	workerLog := process.NewLog()
	own, err := client.New(client.Config{Addrs: []string{follower.API}})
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
	kill(t, follower.Process)
	until(t, cl, enqueue(t, cl, "q", "2"), "done", isState(client.Completed))
	if n := strings.Count(workerLog.String(), "msg=connected"); n != connected || strings.Contains(workerLog.String(), "no connection") {
		t.Errorf("the worker was connected %d times, and then %d:\n%s", connected, n, workerLog)
	}
}
