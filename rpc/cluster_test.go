package rpc

import (
	"testing"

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
