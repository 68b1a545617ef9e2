package rpc

import (
	"context"
	"sync"
	"testing"

	"github.com/rowlock/rowlock/raftfsm"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestHandoverFailsNoRequest checks that no request to any member fails during leadership transfers, even though the clients do not retry.
func TestHandoverFailsNoRequest(t *testing.T) {
	t.Parallel()
	group := startGroup(t, 3, func(_ *raftfsm.Config, c *Config) { c.timeoutScale = 20 })
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var callers sync.WaitGroup
	for _, m := range group {
		for range 4 {
			callers.Go(func() {
				for ctx.Err() == nil {
					_, err := m.tasks.Enqueue(m.ctx(), &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "q"}}})
					if err != nil {
						t.Errorf("%s: %v", m.node.Status().NodeID, err)
						return
					}
				}
			})
		}
	}
	for range 6 {
		group[0].until("it is handed over", func() bool {
			for _, m := range group {
				if m.node.Serving() && m.node.Transfer(ctx, "") == nil {
					return true
				}
			}
			return false
		})
	}
	cancel()
	callers.Wait()
}
