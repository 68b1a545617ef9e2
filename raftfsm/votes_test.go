package raftfsm

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
)

// recordingStore is a stable store that records raft's writes, each with raft's state at that time.
type recordingStore struct {
	*raft.InmemStore
	raft   atomic.Pointer[raft.Raft]
	writes chan string
}

func (s *recordingStore) record(key []byte, value any) {
	state := "starting"
	if r := s.raft.Load(); r != nil {
		state = r.State().String()
	}
	s.writes <- fmt.Sprintln(state, string(key), value)
}

func (s *recordingStore) Set(key, value []byte) error {
	s.record(key, string(value))
	return s.InmemStore.Set(key, value)
}

func (s *recordingStore) SetUint64(key []byte, value uint64) error {
	s.record(key, value)
	return s.InmemStore.SetUint64(key, value)
}

// TestRaftWritesVotesAsExpected pins the private behavior of hashicorp/raft that the type votes depends on: the keys, their order, and
// that raft raises its term as a candidate only to vote for itself.
func TestRaftWritesVotesAsExpected(t *testing.T) {
	simulate(t, func(t *testing.T) {
		_, own := raft.NewInmemTransport("a:1")
		_, peer := raft.NewInmemTransport("b:1")
		own.Connect("b:1", peer)
		peer.Connect("a:1", own)
		c := raft.DefaultConfig()
		c.LocalID, c.Logger, c.PreVoteDisabled = "a", newRaftLogger(testLogger(t)), true
		s, snapshots := &recordingStore{InmemStore: raft.NewInmemStore(), writes: make(chan string, 100)}, raft.NewDiscardSnapshotStore()
		members := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a:1"}, {ID: "b", Address: "b:1"}}}
		if err := raft.BootstrapCluster(c, s, s, snapshots, own, members); err != nil {
			t.Fatal(err)
		}
		r, err := raft.NewRaft(c, noopFSM{}, s, s, snapshots, own)
		if err != nil {
			t.Fatal(err)
		}
		s.raft.Store(r)
		defer func() { _ = r.Shutdown().Error() }()
		expect := func(when, state string, term uint64, candidate string, terms int) {
			t.Helper()
			pass(0)
			want, got := slices.Repeat([]string{fmt.Sprintln(state, keyTerm, term)}, terms), []string{}
			if candidate != "" {
				want = append(want, fmt.Sprintln(state, keyVoteTerm, term), fmt.Sprintln(state, keyCandidate, candidate))
			}
			for len(s.writes) > 0 {
				got = append(got, <-s.writes)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: raft wrote %q, want %q", when, got, want)
			}
		}
		expect("bootstrap and start", "starting", 1, "", 2)

		request := take(t, peer.Consumer())
		expect("a campaign", "Candidate", 2, "a:1", 1)
		request.Respond(&raft.RequestVoteResponse{Term: 3}, nil)
		expect("a response of a later term", "Follower", 3, "", 1)

		take(t, peer.Consumer())
		expect("another campaign", "Candidate", 4, "a:1", 1)
		vote := &raft.RequestVoteRequest{RPCHeader: headerOf("b", peer), Term: 5, LastLogIndex: 1, LastLogTerm: 1}
		if err := peer.RequestVote("a", "a:1", vote, &raft.RequestVoteResponse{}); err != nil {
			t.Fatal(err)
		}
		expect("another candidate", "Follower", 5, "b:1", 1)

		take(t, peer.Consumer())
		expect("a third campaign", "Candidate", 6, "a:1", 1)
		heartbeat := &raft.AppendEntriesRequest{RPCHeader: headerOf("b", peer), Term: 7}
		if err := peer.AppendEntries("a", "a:1", heartbeat, &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
		expect("a leader", "Follower", 7, "", 1)
	})
}
