package raftfsm

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/test/eventually"
)

// TestStandbysDoNotConfirmLeadership checks that a leader that cannot reach the only other voter fails to confirm its leadership, although
// the standbys respond.
func TestStandbysDoNotConfirmLeadership(t *testing.T) {
	simulate(t, func(t *testing.T) {
		g := newCluster(t, 2, func(c *Config) { c.MaxVoters = 2 })
		for range 2 {
			g.join(g.add(false, nil), false)
		}
		g.converge()
		l := g.leader()
		if err := errors.Join(l.transport.confirmLeadership(l.raft), g.follower().network.Close()); err != nil {
			t.Fatal(err)
		}
		pass(time.Millisecond)
		if err := l.transport.confirmLeadership(l.raft); !lostLeadership(err) {
			t.Errorf("confirmed without the other voter: %v", err)
		}
	})
}

// fakeLeader is a raftState whose configuration the test can change.
type fakeLeader struct {
	raft.ConfigurationFuture
	members atomic.Pointer[[]raft.Server]
	asked   atomic.Int32
}

func (*fakeLeader) State() raft.RaftState                        { return raft.Leader }
func (*fakeLeader) CurrentTerm() uint64                          { return 3 }
func (l *fakeLeader) GetConfiguration() raft.ConfigurationFuture { return l }

func (l *fakeLeader) Configuration() raft.Configuration {
	l.asked.Add(1)
	return raft.Configuration{Servers: *l.members.Load()}
}

// TestConfirmationUsesCurrentVoters checks that a pending confirmation stops waiting for an unreachable voter once that voter is removed.
func TestConfirmationUsesCurrentVoters(t *testing.T) {
	simulate(t, func(t *testing.T) {
		tr := sender(t, "test")
		var l fakeLeader
		self, gone := raft.Server{ID: tr.receiver.self}, raft.Server{ID: "gone", Address: "127.0.0.1:1"}
		l.members.Store(&[]raft.Server{self, gone})
		confirmed := make(chan error, 1)
		go func() { confirmed <- tr.confirmLeadership(&l) }()
		eventually.True(t, "the configuration is read again", func() bool { return l.asked.Load() > 1 })
		if len(confirmed) > 0 {
			t.Fatalf("confirmed by 1 of 2: %v", <-confirmed)
		}
		l.members.Store(&[]raft.Server{self})
		if err := take(t, confirmed); err != nil {
			t.Error(err)
		}
	})
}

// TestStaleResponsesDoNotConfirmLeadership checks that a response counts only if it comes from a voter, and its request was sent in the
// current term after the confirmation began.
func TestStaleResponsesDoNotConfirmLeadership(t *testing.T) {
	tr := sender(t, "test")
	voters := []raft.Server{{ID: tr.receiver.self}, {ID: "a"}, {ID: "b"}}
	start := time.Now()
	before, after := start.Add(-time.Millisecond), start.Add(time.Millisecond)
	for _, x := range []struct {
		who  raft.ServerID
		term uint64
		sent time.Time
		want bool
	}{
		{"a", 3, before, false},
		{"standby", 3, after, false},
		{"b", 2, after, false},
		{"b", 4, before, false},
		{"a", 3, after, true},
		{"a", 3, before, true}, // responses may arrive out of order
	} {
		response := &raft.AppendEntriesResponse{RPCHeader: raft.RPCHeader{ID: []byte(x.who)}, Term: x.term, Success: true}
		if err := tr.incoming(x.who, &raft.AppendEntriesRequest{Term: x.term}, response, x.sent); err != nil {
			t.Fatal(err)
		}
		if got := tr.quorumAcked(voters, 3, start); got != x.want {
			t.Errorf("response from %s in term %d to a request sent %s after the call: got %t, want the opposite", x.who, x.term, x.sent.Sub(start), got)
		}
	}
}

// TestBlockedRequestsTimeOut checks that incoming requests fail after raftTimeout, instead of accumulating, while raft is blocked.
func TestBlockedRequestsTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := &transport{receiver: &receiver{}, requests: make(chan raft.RPC), closed: make(chan struct{})}
		response := make(chan raft.RPCResponse, 1)
		start := time.Now()
		if !tr.forward(raft.RPC{Command: &raft.RequestVoteRequest{}, RespChan: response}) || time.Since(start) != raftTimeout {
			t.Errorf("forward waited for %s, want raftTimeout", time.Since(start))
		}
		if a := <-response; !errors.Is(a.Error, errRaftBlocked) {
			t.Errorf("got %v, want errRaftBlocked", a.Error)
		}
		go func() { <-tr.requests }()
		if !tr.forward(raft.RPC{}) || len(response) > 0 {
			t.Error("a request that raft accepted was failed")
		}
		close(tr.closed)
		if tr.forward(raft.RPC{}) {
			t.Error("a closed transport passes a request")
		}
	})
}
