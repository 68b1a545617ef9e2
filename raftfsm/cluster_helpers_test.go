package raftfsm

import (
	"crypto/rand"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/test/process"
)

// On a busy machine, a cluster can lose its leader at any time, and tests of other behavior must tolerate that. The helpers in this file
// make such changes rare, and retry after them.

// relaxedTimeouts sets Raft timeouts that are long enough for a busy machine.
func relaxedTimeouts(c *RaftConfig) {
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = time.Second, time.Second, 900*time.Millisecond
}

// stableLeader configures a cluster whose leader must not change by itself, even if the machine pauses for seconds. If the leader stops,
// testCluster.leader triggers an election.
func stableLeader(c *Config) {
	c.Raft.HeartbeatTimeout, c.Raft.ElectionTimeout, c.Raft.LeaderLeaseTimeout = stableLeaderTimeout, stableLeaderTimeout, 7*time.Second
	c.Raft.stall, c.Raft.settle = testTimeout, testTimeout
}

const stableLeaderTimeout = 8 * time.Second

// triggerElection makes the voter with the longest log campaign if all members are followers with the timeouts of stableLeader. They would
// otherwise wait a long time for an election.
func (g *testCluster) triggerElection() {
	var next *member
	for _, m := range g.running() {
		if m.config.Raft.HeartbeatTimeout != stableLeaderTimeout || m.raft.State() != raft.Follower {
			return
		}
		votes := slices.ContainsFunc(m.raft.GetConfiguration().Configuration().Servers, func(s raft.Server) bool {
			return s.ID == identity.ServerID(m.identity) && s.Suffrage == raft.Voter
		})
		if votes && (next == nil || m.raft.LastIndex() > next.raft.LastIndex()) {
			next = m
		}
	}
	if next != nil {
		next.campaign()
	}
}

// campaign makes the member start an election without waiting for its timer.
func (m *member) campaign() {
	response := make(chan raft.RPCResponse, 1)
	now := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
	select {
	case m.transport.requests <- raft.RPC{Command: now, RespChan: response}:
		<-response
	case <-m.done:
	case <-time.After(100 * time.Millisecond): // the member may be the leader by now
	}
}

// freeAddr returns an address that stays reserved until the test ends, even while nothing listens on it.
func freeAddr(t testing.TB) string {
	t.Helper()
	ports, err := process.Reserve(1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(ports.Release)
	return ports.Addrs[0]
}

// leaderChanged reports whether a call failed because leadership moved. The call may still have taken effect.
func leaderChanged(err error) bool {
	var other *NotLeaderError
	return lostLeadership(err) || errors.As(err, &other) || errors.Is(err, ErrUnknownOutcome) || errors.Is(err, errOtherLeader)
}

// onLeader calls call with the current leader, retries it if leadership moves, and returns its error.
func (g *testCluster) onLeader(what string, call func(l *member) error) (err error) {
	g.t.Helper()
	eventually(g.t, what, func() bool {
		err = call(g.leader())
		return !leaderChanged(err)
	})
	return err
}

// once wraps c so that it is applied only once, however often it is proposed.
func once(c task.Command) task.Command {
	switch c := c.(type) {
	case *task.Request, *task.Tick:
		return c
	case *task.Enqueue:
		if c.Producer != 0 {
			return c
		}
	}
	return &task.Request{ID: rand.Text(), Command: c}
}

// handOver transfers leadership to another member, and returns that member.
func (g *testCluster) handOver() *member {
	g.t.Helper()
	old := g.leader()
	next := old
	eventually(g.t, "another leader", func() bool {
		if old.leadership.serving() {
			_ = old.raft.LeadershipTransfer().Error() // retried on failure
		}
		next = g.leader()
		return next != old
	})
	return next
}

// restore restores a backup into the cluster. known is false if the restore took effect but a leader change lost its summary.
func (g *testCluster) restore(b backup, r OnlineRestore) (done RestoreSummary, known bool) {
	g.t.Helper()
	_, before := g.suspended(g.leader())
	eventually(g.t, "restored", func() bool {
		l := g.leader()
		if _, now := g.suspended(l); now != before {
			return true
		}
		attempt := r
		attempt.Path = b.upload(g.t, l)
		var err error
		if done, err = l.Restore(g.t.Context(), attempt); err != nil && !leaderChanged(err) && !errors.Is(err, errLevelRose) {
			g.t.Fatal(err)
		}
		known = err == nil
		return known
	})
	return done, known
}

// enqueued returns the total number of tasks that were enqueued in a queue.
func (m *member) enqueued(queue string) (n uint64) {
	m.Machine(func(x *task.Machine) {
		q, _ := x.Queue(queue)
		n = q.Enqueued
	})
	return n
}

func (m *member) liveTasks() (n uint64) {
	m.Machine(func(x *task.Machine) { n = x.LiveTasks() })
	return n
}

// TestOnceDeduplicatesRetries checks that a command wrapped by once is applied only once if it is proposed twice.
func TestOnceDeduplicatesRetries(t *testing.T) {
	g := newCluster(t, 1, nil)
	c := once(enqueue("q", 3))
	if first, second := g.mustApply(c), g.mustApply(c); first.Items[0] != second.Items[0] {
		t.Errorf("%+v, then %+v", first, second)
	}
	if n := g.leader().enqueued("q"); n != 3 {
		t.Errorf("got %d tasks, want 3", n)
	}
}
