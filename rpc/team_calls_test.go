package rpc

import (
	"math"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/members"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// TestConcurrencyFollowsMemoryLimit checks the limits themselves. TestRunawayTeam in test/e2e checks that they protect a server.
func TestConcurrencyFollowsMemoryLimit(t *testing.T) {
	t.Parallel()
	usual := defaultConcurrencyLimits()
	for _, limit := range []int64{1 << 30, math.MaxInt64} {
		got := usual.fitToMemory(limit)
		if got.short = 0; got != usual {
			t.Errorf("with %d bytes, got %+v, want %+v", limit, got, usual)
		}
	}
	for _, limit := range []int64{32 << 20, 96 << 20, 500 << 20} {
		got := usual.fitToMemory(limit)
		fits := int64(max(got.waiting, got.short))*memoryPerCall <= limit && got.streams < usual.streams
		if !fits || got.short == 0 || got.longPerConn < max(members.LongLane, got.waiting) || got.longPerConn >= got.streams {
			t.Errorf("with %d bytes, got %+v, want lower limits with room for a forwarding lane and for short requests", limit, got)
		}
	}
}

// TestShortCallsOfOneTeamAreLimited has one team send more concurrent requests than it may, while others send theirs.
func TestShortCallsOfOneTeamAreLimited(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		limits := defaultConcurrencyLimits()
		limits.short = 4
		group, root := startGuarded(t, 1, withConcurrency(limits), rpctest.WithSlowLog)
		m, tokens := group[0], map[string]string{"root": root}
		for _, team := range []string{"billing", "mail"} {
			req := &pb.CreateTokenRequest{Name: team, Grants: []*pb.Grant{{Role: "producer", Queues: []string{team}}}}
			token, err := pb.NewAccessServiceClient(m.Conn).CreateToken(rpctest.WithToken(m.Ctx(), root), req)
			m.Check(err)
			tokens[team] = token.GetSecret()
		}
		var refused atomic.Bool
		var calls sync.WaitGroup
		for team, n := range map[string]int{"billing": 50, "mail": 1, "root": 50} {
			ctx := rpctest.WithToken(m.Ctx(), tokens[team])
			for range n {
				calls.Go(func() {
					_, err := m.Tasks.Enqueue(ctx, &pb.EnqueueRequest{Tasks: rpctest.Some(1, team)})
					if team == "billing" && status.Code(err) == codes.ResourceExhausted {
						refused.Store(true)
					} else if err != nil {
						t.Errorf("%s: got %v, want success", team, err)
					}
				})
			}
		}
		if calls.Wait(); !refused.Load() {
			t.Error("no request of billing was refused")
		}
	})
}

func TestOnlyFloodsOfRecordsAreRefused(t *testing.T) {
	t.Parallel()
	crowded := false
	r := teamRecords{crowded: func() bool { return crowded }, counts: map[task.Team]int{}}
	withID, producer := &pb.EnqueueRequest{RequestId: "a"}, &pb.OpenProducerRequest{}
	for i := range 3 * recentRecords {
		team := task.Team("billing")
		if i%10 == 0 {
			team = "mail"
		}
		if err := r.admit(team, withID); err != nil {
			t.Fatalf("with enough memory, got %v, want no error", err)
		}
	}
	crowded = true
	for _, c := range []struct {
		team    task.Team
		req     any
		refused bool
	}{
		{"billing", withID, true},
		{"billing", producer, true},
		{"billing", &pb.EnqueueRequest{ProducerId: 1}, false},
		{"billing", &pb.ExchangeRequest{RequestId: "a"}, false},
		{"mail", withID, false},
		{"new", producer, false},
	} {
		if err := r.admit(c.team, c.req); (err != nil) != c.refused {
			t.Errorf("%s, %T: got %v, want refused = %t", c.team, c.req, err, c.refused)
		}
	}
}

func TestEachRequestIDCountsTowardAFlood(t *testing.T) {
	calls := newTeamCalls(1, func() bool { return true })
	if err := calls.records.admit("a", &pb.EnqueueRequest{RequestIds: make([]string, minFlood)}); err == nil {
		t.Error("got no error, want a refusal")
	}
}
