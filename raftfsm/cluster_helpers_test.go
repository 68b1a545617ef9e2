package raftfsm

import (
	"cmp"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/test/process"
)

// In a test cluster, no timer ends a term. Leadership moves if the test transfers it or stops the leader, and testCluster.leader starts
// any election that is needed. Tests of the timers use electionTimers.

// stableLeaderTimeout is longer than any pause of a usable machine. A failed leadership transfer, which takes twice as long, still ends
// within testTimeout.
const stableLeaderTimeout = testTimeout / 3

// stableLeader is the default configuration of a test cluster's members.
func stableLeader(c *Config) {
	c.Raft.HeartbeatTimeout, c.Raft.ElectionTimeout = stableLeaderTimeout, stableLeaderTimeout
	c.Raft.LeaderLeaseTimeout = stableLeaderTimeout - time.Second // leaves room for electAtOnce
	c.Raft.stall, c.Raft.settle, c.Raft.hang = time.Hour, time.Hour, testTimeout
}

// electionTimers lets timers end a term. The test must then tolerate a change of the leader at any time.
func electionTimers(c *Config) {
	c.Raft.HeartbeatTimeout, c.Raft.ElectionTimeout, c.Raft.LeaderLeaseTimeout = time.Second, time.Second, 900*time.Millisecond
	c.Raft.hang = hangTimeout
}

// elector stands in for the election timers of a cluster with the timeouts of stableLeader. It counts polls instead of time.
type elector struct {
	mu              sync.Mutex // guards the fields below
	polls, attempts int        // since the last election began; since the cluster last had a leader
	term            uint64     // of the last election that it started, which deposes the leaders of earlier terms
}

// poll returns the member that leads in the highest term. If none leads, it returns nil and may start an election.
func (e *elector) poll(members []*member) (leader *member) {
	e.mu.Lock()
	defer e.mu.Unlock()
	patience, newest := 50, e.term
	for _, m := range members {
		if term := m.raft.CurrentTerm(); term >= newest && m.leads(term) {
			leader, newest = m, term
		} else if m.raft.State() == raft.Candidate {
			patience = 250 * (e.attempts + 1) // grows until it exceeds the duration of an election on this machine
		}
	}
	if e.polls++; leader != nil {
		e.polls, e.attempts = 0, 0
	} else if e.polls > patience {
		e.elect(members)
	}
	return leader
}

// elect makes the voter with the most recent log campaign. After failures, the other voters take turns, because that one may be isolated.
func (e *elector) elect(members []*member) {
	voters := slices.DeleteFunc(members, func(m *member) bool {
		return m.config.Raft.HeartbeatTimeout != stableLeaderTimeout ||
			!slices.ContainsFunc(votersOf(m.servers()), func(s raft.Server) bool { return s.ID == identity.ServerID(m.identity) })
	})
	if len(voters) == 0 {
		return
	}
	slices.SortStableFunc(voters, func(a, b *member) int {
		return cmp.Or(cmp.Compare(b.lastTerm(), a.lastTerm()), cmp.Compare(b.raft.LastIndex(), a.raft.LastIndex()))
	})
	next := voters[e.attempts%len(voters)]
	if next.raft.State() != raft.Follower {
		next.depose()
	}
	e.polls, e.attempts, e.term = 0, e.attempts+1, next.raft.CurrentTerm()+1
	next.campaign()
}

// depose turns a leader or a candidate into a follower, with a vote request of a later term from a candidate that has no log.
func (m *member) depose() {
	m.inject(&raft.RequestVoteRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: m.raft.CurrentTerm() + 1, LeadershipTransfer: true,
	})
}

// campaign makes the member start an election without waiting for its timer.
func (m *member) campaign() {
	m.inject(&raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}})
}

// inject hands a request to the member's raft, unless the member has stopped.
func (m *member) inject(request any) {
	response := make(chan raft.RPCResponse, 1)
	select {
	case m.transport.requests <- raft.RPC{Command: request, RespChan: response}:
		<-response
	case <-m.transport.closed:
	case <-time.After(stableLeaderTimeout):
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
