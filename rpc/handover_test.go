package rpc

import (
	"context"
	"sync"
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestHandoverFailsNoRequest checks that no request to any member fails during leadership transfers, even though the clients do not retry.
func TestHandoverFailsNoRequest(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := startGroup(t, 3)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var callers sync.WaitGroup
		for _, m := range group {
			for range 4 {
				callers.Go(func() {
					for ctx.Err() == nil {
						_, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "q"}}})
						if err != nil {
							t.Errorf("%s: %v", m.Node.Status().NodeID, err)
							return
						}
					}
				})
			}
		}
		for i, leader := 0, group[0]; i < 6; i++ {
			leader = leader.handOver(group)
		}
		cancel()
		callers.Wait()
	})
}
