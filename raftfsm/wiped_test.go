package raftfsm

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/store"
)

// lines counts the lines of a log that have a text.
type lines struct {
	text string
	n    atomic.Int32
}

func (l *lines) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte(l.text)) {
		l.n.Add(1)
	}
	return len(b), nil
}

func (l *lines) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// briskly has a member look soon for another leader.
func briskly(c *Config) {
	c.Raft.HeartbeatTimeout, c.Raft.ElectionTimeout, c.Raft.LeaderLeaseTimeout = 300*time.Millisecond, 300*time.Millisecond, 200*time.Millisecond
}

// roles are the indexes of the leader and of the two others of a group of three.
func (g *group) roles() (leader, b, c int) {
	g.t.Helper()
	l := g.leader()
	for i, m := range g.members {
		if m == l {
			leader = i
		}
	}
	return leader, (leader + 1) % 3, (leader + 2) % 3
}

// TestWipedMemberDoesNotVote: A and B have acknowledged a task that C lacks. B's disk is lost, and A is away: C asks the empty server at
// B's address, and must not be elected, or the task would be gone.
func TestWipedMemberDoesNotVote(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3, briskly)
	g.insist(enqueue("before", 1))
	g.converge()
	a, b, c := g.roles()
	g.members[c].close(t)
	g.insist(enqueue("acknowledged", 1))
	g.members[a].close(t)
	g.members[b].close(t)
	g.configs[b].DataDir = t.TempDir()
	g.restart(b)
	refused := &lines{text: errOtherServer.Error()}
	g.configs[c].Logger = refused.logger()
	m := g.restart(c)
	eventually(t, "C has asked in vain, or leads", func() bool { return refused.n.Load() >= 2 || m.raft.State() == raft.Leader })
	if m.raft.State() == raft.Leader {
		t.Error("C is elected with the vote of an empty server, which was asked as another")
	}
	g.restart(a)
	g.insist(enqueue("later", 1))
	if n := g.leader().enqueued("acknowledged"); n != 1 {
		t.Errorf("%d of 1 acknowledged tasks are there", n)
	}
}

// TestMemberWithoutItsLog: whose log is gone, with its votes and what it acknowledged, isn't who it was, or doesn't start.
func TestMemberWithoutItsLog(t *testing.T) {
	g := newGroup(t, 3, nil)
	g.insist(enqueue("q", 1))
	g.converge()
	_, b, _ := g.roles()
	m := g.members[b]
	id, dir := identity.ServerID(m.identity), store.Dir(m.config.DataDir)
	m.close(t)
	if err := os.Remove(dir.Log()); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(g.configs[b]); !errors.Is(err, store.ErrCorrupt) {
		t.Errorf("it starts from its state: %v", err)
	}
	if err := errors.Join(os.Remove(dir.State()), os.RemoveAll(dir.Segments())); err != nil {
		t.Fatal(err)
	}
	m = g.restart(b)
	if again := identity.ServerID(m.identity); again == id || identity.NodeOf(again) != identity.NodeOf(id) {
		t.Errorf("without any data it is %s, and was %s", again, id)
	}
}
