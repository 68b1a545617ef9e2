package raftfsm

import (
	"time"

	"github.com/hashicorp/raft"
)

// A deposed leader may not know that it has been replaced, and would serve stale reads. It must
// therefore have a quorum of voters acknowledge a request that it sent after the read began (Raft
// dissertation, section 6.4, step 3). raft's VerifyLeader is not sufficient, because it also counts
// standbys, and responses to requests that were sent earlier.
//
// The transport therefore records, for each peer, when it sent the latest request that the peer
// accepted. confirmLeadership sends heartbeats of its own, called probes, and waits until those
// times are recent enough for a quorum. leaderLease lets concurrent reads share one such call.

// leadershipProbe is a heartbeat that checks whether a server accepts this member as the leader of
// a term.
type leadershipProbe struct {
	to   raft.Server
	term uint64
}

// raftState is the part of raft.Raft that confirmLeadership uses.
type raftState interface {
	State() raft.RaftState
	CurrentTerm() uint64
	GetConfiguration() raft.ConfigurationFuture
}

// confirmLeadership returns nil once a quorum of voters has accepted a request of the current term
// that was sent after the call began. This proves that no later leader had been elected when the
// call began. Calls must not overlap.
func (t *transport) confirmLeadership(node raftState) error {
	start := time.Now()
	term := node.CurrentTerm()
	retry := time.NewTicker(readyPoll)
	defer retry.Stop()

	for {
		if node.State() != raft.Leader || node.CurrentTerm() != term {
			return raft.ErrLeadershipLost
		}

		voters := currentVoters(node) // may change between rounds
		for _, voter := range voters {
			if voter.ID != t.receiver.self {
				t.probe(leadershipProbe{to: voter, term: term})
			}
		}

		// Check the quorum after each acknowledgment, until it is time to probe again.
		for probeAgain := false; !probeAgain; {
			if t.quorumAcked(voters, term, start) {
				return nil
			}
			select {
			case <-t.acks:
			case <-retry.C:
				probeAgain = true
			case <-t.closed:
				return raft.ErrRaftShutdown
			}
		}
	}
}

// currentVoters returns the voters in the latest configuration.
func currentVoters(node raftState) []raft.Server {
	return votersOf(node.GetConfiguration().Configuration().Servers)
}

// ackedWithin reports whether this member leads, and a quorum has accepted requests of its term
// that were sent at most maxAge ago.
func (t *transport) ackedWithin(node raftState, maxAge time.Duration) bool {
	term := node.CurrentTerm()
	voters := currentVoters(node)
	return node.State() == raft.Leader && t.quorumAcked(voters, term, time.Now().Add(-maxAge))
}

// quorumAcked reports whether a majority of voters has accepted a request of the given term that
// was sent at or after from. This member counts as having accepted.
func (t *transport) quorumAcked(voters []raft.Server, term uint64, from time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	acks := 0
	for _, voter := range voters {
		peer := t.peers[voter.ID]
		accepted := peer != nil && peer.term == term && !peer.ackedSentAt.Before(from)
		if accepted || voter.ID == t.receiver.self {
			acks++
		}
	}
	return acks > len(voters)/2
}

// probe sends a probe in the background. Each server has at most one outstanding probe and one
// waiting probe, which a newer one replaces. An unresponsive server therefore blocks only one
// goroutine.
func (t *transport) probe(probe leadershipProbe) {
	t.mu.Lock()
	defer t.mu.Unlock()
	select {
	case <-t.closed:
		return
	default:
	}

	peer := t.peer(probe.to.ID)
	peer.nextProbe = &probe
	if !peer.probing {
		peer.probing = true
		t.wg.Go(func() { t.sendProbes(peer) })
	}
}

// sendProbes sends probes to a peer until none is waiting.
func (t *transport) sendProbes(peer *peer) {
	header := t.header()
	for {
		t.mu.Lock()
		probe := peer.nextProbe
		peer.nextProbe = nil
		peer.probing = probe != nil
		t.mu.Unlock()
		if probe == nil {
			return
		}

		// Errors are ignored, because the next probe and raft's heartbeats try the server again.
		request := &raft.AppendEntriesRequest{RPCHeader: header, Term: probe.term}
		_ = t.AppendEntries(probe.to.ID, probe.to.Address, request, &raft.AppendEntriesResponse{})
	}
}
