package raftfsm

import (
	"context"
	"testing"
	"time"
)

// firewalledLeader is a Discoverer whose requests to the first member fail. If old is set, responses lack the fields that version 0.6.0
// added.
type firewalledLeader struct {
	*testCluster
	old bool
}

func (f firewalledLeader) Describe(ctx context.Context, address string) (Description, error) {
	d, err := f.testCluster.Describe(ctx, address)
	if d.NodeID == "n1" {
		return Description{}, context.DeadlineExceeded
	}
	if f.old {
		d.Reaches, d.Members = nil, nil
	}
	return d, err
}

// TestOnlyReportsMakeALeaderUnreachable checks that the silence of an older version about its calls is no reason to hand over.
func TestOnlyReportsMakeALeaderUnreachable(t *testing.T) {
	for name, want := range map[string]float64{"0.5.0": 0, "current": 1} {
		t.Run(name, func(t *testing.T) {
			simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
				term := g.leader().raft.CurrentTerm()
				for _, m := range g.members {
					m.SetDiscoverer(firewalledLeader{g, want == 0})
				}
				pass(time.Minute)
				got, elections := g.members[0].handovers(t, reasonReach), g.leader().raft.CurrentTerm()-term
				if got != want || elections != uint64(want) {
					t.Errorf("got %v handovers and %d elections, want %v of each", got, elections, want)
				}
			})
		})
	}
}
