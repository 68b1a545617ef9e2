package rpc

import (
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func withActivityFile(c *rpctest.Config) {
	path := filepath.Join(c.Node.DataDir, "activity.log")
	rpctest.WithAPI(func(api *Config) { api.ActivityFile = path })(c)
}

func TestActivitySurvivesRestart(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		for i := range uint64(3) {
			m := startIn(t, dir, withActivityFile)
			m.Enqueue(rpctest.Some(5, "q")...)
			if got := m.ActivityTotal().GetEnqueued(); got != 5*(i+1) {
				t.Errorf("after %d restarts, %d tasks were enqueued, want %d", i, got, 5*(i+1))
			}
			m.Stop()
		}
	})
}

// TestActivitySurvivesRollingRestart restarts each of three members while the others accept tasks. The second member loses its history
// file.
func TestActivitySurvivesRollingRestart(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		var dirs []string
		group := startGroup(t, 3, withActivityFile, func(c *rpctest.Config) { dirs = append(dirs, c.Node.DataDir) })
		want := &pb.ActivityTotal{}
		enqueue := func(m *member) {
			m.Enqueue(rpctest.Some(5, "q")...)
			want.Enqueued += 5
		}
		agree := func() {
			for _, m := range group {
				m.Until("the member has the whole history", func() bool { return proto.Equal(m.ActivityTotal(), want) })
			}
		}
		leader := group[0]
		enqueue(leader)
		for _, i := range []int{2, 1, 0} {
			agree()
			old := group[i]
			if old == leader {
				leader = group[1]
				old.Check(old.Node.Transfer(old.Ctx(), leader.Node.Status().NodeID))
				leader.Until("the new leader serves", leader.Node.Serving)
			}
			self := old.Node.Status()
			old.Stop()
			if i == 1 {
				os.Remove(old.server.cfg.ActivityFile)
			}
			enqueue(leader)
			group[i] = startIn(t, dirs[i], withActivityFile, leader.Joining(self.NodeID), func(c *rpctest.Config) { c.Node.RaftAddr = self.Address })
			enqueue(leader)
		}
		agree()
	})
}
