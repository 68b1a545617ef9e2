package rpc

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestStatusOfMember(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		m.Enqueue(rpctest.Some(2, "q")...)
		out, err := m.Cluster.GetStatus(m.Ctx(), &pb.GetStatusRequest{})
		if err != nil || out.GetNodeId() != "n1" || out.GetRole() != "leader" || out.GetLeaderId() != "n1" || out.GetVersion() != "test" ||
			out.GetLiveTasks() != 2 || len(out.GetMembers()) != 1 || out.GetMembers()[0].GetRole() != "voter" || !out.GetMembers()[0].GetLeader() {
			t.Errorf("got %v, error %v", out, err)
		}
	})
}

// TestNewLeaderCallsNoRunningMemberUnreachable asks a leader at once, before its first round of probes.
func TestNewLeaderCallsNoRunningMemberUnreachable(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := startGroup(t, 3)
		leader := group[0]
		unprobed := 0
		for range 4 {
			time.Sleep(1100 * time.Millisecond) // fixed wait: in fake time, until the followers have dropped each other's status
			leader = leader.handOver(group)
			known, err := leader.Node.Members()
			leader.Check(err)
			for _, m := range known {
				if m.Unknown {
					unprobed++
				}
			}

			list, err := leader.Cluster.ListMembers(leader.Ctx(), &pb.ListMembersRequest{})
			leader.Check(err)
			for _, m := range list.GetMembers() {
				if !m.GetReachable() || m.GetApiAddress() == "" {
					t.Errorf("got %v for a member that runs", m)
				}
			}
		}
		if unprobed == 0 {
			t.Error("no leader was asked before its first probes")
		}
	})
}
