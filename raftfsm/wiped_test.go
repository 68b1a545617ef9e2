package raftfsm

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/store"
)

// logCounter counts the log lines that contain text.
type logCounter struct {
	text string
	n    atomic.Int32
}

func (l *logCounter) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte(l.text)) {
		l.n.Add(1)
	}
	return len(b), nil
}

func (l *logCounter) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// TestWipedMemberDoesNotVote covers a task that members A and B have acknowledged and C lacks. B loses its disk while A is down. C must not
// be elected with the vote of the empty server at B's address, or the task would be lost.
func TestWipedMemberDoesNotVote(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		g.mustApply(enqueue("before", 1))
		g.converge()
		a, b, c := g.roles()
		c.close(t)
		g.mustApply(enqueue("acknowledged", 1))
		a.close(t)
		b.close(t)
		g.restart(b, func(c *Config) { c.DataDir = t.TempDir() })
		refused := &logCounter{text: errOtherServer.Error()}
		m := g.restart(c, func(c *Config) { c.Logger = refused.logger() })
		eventually.True(t, "C's vote requests fail, or C leads", func() bool { return refused.n.Load() >= 2 || m.raft.State() == raft.Leader })
		if m.raft.State() == raft.Leader {
			t.Error("C was elected with a vote that was meant for B's previous incarnation")
		}
		g.restart(a)
		g.mustApply(enqueue("later", 1))
		if n := g.leader().enqueued("acknowledged"); n != 1 {
			t.Errorf("got %d acknowledged tasks, want 1", n)
		}
	})
}

// TestMemberWithoutLogLosesIdentity checks that a member that has lost its log and votes refuses to start if it still has a state, and
// otherwise gets a new incarnation.
func TestMemberWithoutLogLosesIdentity(t *testing.T) {
	simulateCluster(t, 3, nil, func(t *testing.T, g *testCluster) {
		g.mustApply(enqueue("q", 1))
		g.converge()
		m := g.follower()
		id, dir := m.id, store.Dir(m.config.DataDir)
		m.close(t)
		if err := os.Remove(dir.Log()); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(m.config); !errors.Is(err, store.ErrCorrupt) {
			t.Errorf("Open without the log: got %v, want store.ErrCorrupt", err)
		}
		if err := errors.Join(os.Remove(dir.State()), os.RemoveAll(dir.Segments())); err != nil {
			t.Fatal(err)
		}
		m = g.restart(m)
		if again := m.id; again == id || identity.NodeOf(again) != identity.NodeOf(id) {
			t.Errorf("got server ID %s, want a new incarnation of %s", again, id)
		}
	})
}
