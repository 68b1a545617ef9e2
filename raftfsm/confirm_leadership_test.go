package raftfsm

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// TestStandbysDontConfirm: a leader of two voters that the other doesn't hear has lost its right to answer, whatever standbys say.
func TestStandbysDontConfirm(t *testing.T) {
	t.Parallel()
	two := func(c *Config) { c.MaxVoters = 2 }
	g := newGroup(t, 2, two)
	for i := range 2 {
		g.add(false, two)
		g.join(2+i, false)
	}
	g.insist(enqueue("q", 1))
	if err := g.again("the voters confirm", func(l *member) error { return l.transport.confirmLeadership(l.raft) }); err != nil {
		t.Fatal(err)
	}
	l := g.leader()
	for _, m := range g.members[:2] {
		if m != l {
			if err := m.network.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := l.transport.confirmLeadership(l.raft); !lost(err) {
		t.Errorf("confirmed without the other voter: %v", err)
	}
}

// leaderOf is a leader whose group changes.
type leaderOf struct {
	raft.ConfigurationFuture
	members atomic.Pointer[[]raft.Server]
	asked   atomic.Int32
}

func (*leaderOf) State() raft.RaftState                        { return raft.Leader }
func (*leaderOf) CurrentTerm() uint64                          { return 3 }
func (l *leaderOf) GetConfiguration() raft.ConfigurationFuture { return l }

func (l *leaderOf) Configuration() raft.Configuration {
	l.asked.Add(1)
	return raft.Configuration{Servers: *l.members.Load()}
}

// TestConfirmedByTheVotersOfNow: who waits for a voter that leaves the group, as it is gone, goes on without it.
func TestConfirmedByTheVotersOfNow(t *testing.T) {
	tr := sender(t, "test")
	var l leaderOf
	self, gone := raft.Server{ID: tr.receiver.self}, raft.Server{ID: "gone", Address: "127.0.0.1:1"}
	l.members.Store(&[]raft.Server{self, gone})
	confirmed := make(chan error, 1)
	go func() { confirmed <- tr.confirmLeadership(&l) }()
	eventually(t, "it is asked again", func() bool { return l.asked.Load() > 1 })
	if len(confirmed) > 0 {
		t.Fatalf("confirmed by 1 of 2: %v", <-confirmed)
	}
	l.members.Store(&[]raft.Server{self})
	eventually(t, "confirmed by all that are left", func() bool { return len(confirmed) > 0 })
	if err := take(t, confirmed); err != nil {
		t.Error(err)
	}
}

// TestOldAnswersDontConfirm: what counts is when the question was sent, in the leader's own term, and who is a voter now.
func TestOldAnswersDontConfirm(t *testing.T) {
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
		{"a", 3, before, true}, // answers may overtake each other
	} {
		response := &raft.AppendEntriesResponse{RPCHeader: raft.RPCHeader{ID: []byte(x.who)}, Term: x.term, Success: true}
		if err := tr.incoming(x.who, &raft.AppendEntriesRequest{Term: x.term}, response, x.sent); err != nil {
			t.Fatal(err)
		}
		if got := tr.majority(voters, 3, start); got != x.want {
			t.Errorf("after an answer of %s in term %d to what was sent %s after the call: %t", x.who, x.term, x.sent.Sub(start), got)
		}
	}
}

// TestLateRequests: while raft waits for its disk, requests whose senders have given up don't heap up.
func TestLateRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := &transport{requests: make(chan raft.RPC), closed: make(chan struct{})}
		answer := make(chan raft.RPCResponse, 1)
		start := time.Now()
		if !tr.pass(raft.RPC{Command: &raft.RequestVoteRequest{}, RespChan: answer}) || time.Since(start) != raftTimeout {
			t.Errorf("it waited for %s", time.Since(start))
		}
		if a := <-answer; !errors.Is(a.Error, errFull) {
			t.Errorf("answered %v", a.Error)
		}
		go func() { <-tr.requests }()
		if !tr.pass(raft.RPC{}) || len(answer) > 0 {
			t.Error("a request that raft takes is answered")
		}
		close(tr.closed)
		if tr.pass(raft.RPC{}) {
			t.Error("a closed transport passes a request")
		}
	})
}
