package rpc

import (
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/raftfsm"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func withActivityFile(n *raftfsm.Config, c *Config) {
	c.ActivityFile = filepath.Join(n.DataDir, "activity.log")
}

// activityTotal returns the member's activity over seven days.
func (m *member) activityTotal() *pb.ActivityTotal {
	m.t.Helper()
	a, err := pb.NewActivityServiceClient(m.conn).GetActivity(m.ctx(), &pb.GetActivityRequest{Seconds: 7 * 86400, IncludeCurrent: true})
	m.check(err)
	return a.GetTotal()
}

func TestActivitySurvivesRestart(t *testing.T) {
	simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		for i := range uint64(3) {
			m := startIn(t, dir, withActivityFile)
			m.enqueue(some(5, "q")...)
			if got := m.activityTotal().GetEnqueued(); got != 5*(i+1) {
				t.Errorf("after %d restarts, %d tasks were enqueued, want %d", i, got, 5*(i+1))
			}
			m.stop()
		}
	})
}

// TestActivitySurvivesRollingRestart restarts each of three members while the others accept tasks. The second member loses its history
// file.
func TestActivitySurvivesRollingRestart(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var dirs []string
		group := startGroup(t, 3, withActivityFile, func(n *raftfsm.Config, _ *Config) { dirs = append(dirs, n.DataDir) })
		want := &pb.ActivityTotal{}
		enqueue := func(m *member) {
			m.enqueue(some(5, "q")...)
			want.Enqueued += 5
		}
		agree := func() {
			for _, m := range group {
				m.until("the member has the whole history", func() bool { return proto.Equal(m.activityTotal(), want) })
			}
		}
		leader := group[0]
		enqueue(leader)
		for _, i := range []int{2, 1, 0} {
			agree()
			old := group[i]
			if old == leader {
				leader = group[1]
				old.check(old.node.Transfer(old.ctx(), leader.node.Status().NodeID))
				leader.until("the new leader serves", leader.node.Serving)
			}
			self := old.node.Status()
			old.stop()
			if i == 1 {
				os.Remove(old.server.cfg.ActivityFile)
			}
			enqueue(leader)
			group[i] = startIn(t, dirs[i], withActivityFile, leader.joining(self.NodeID), func(n *raftfsm.Config, _ *Config) { n.RaftAddr = self.Address })
			enqueue(leader)
		}
		agree()
	})
}
