package raftfsm

import (
	"time"

	"github.com/hashicorp/raft"
)

// A deposed leader may not know that it has been replaced, and would serve stale reads. It must
// therefore have a quorum of voters acknowledge a request that it sent after the read began (Raft
// dissertation, section 6.4, step 3). raft's VerifyLeader is not sufficient, because it also counts
// standbys, and responses to requests that were sent earlier.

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
	poll := time.NewTicker(readyPoll)
	defer poll.Stop()
	for {
		if node.State() != raft.Leader || node.CurrentTerm() != term {
			return raft.ErrLeadershipLost
		}
		voters := votersOf(node.GetConfiguration().Configuration().Servers) // may change between rounds
		for _, v := range voters {
			if v.ID != t.receiver.self {
				t.probe(leadershipProbe{v, term})
			}
		}
		for again := false; !again; {
			if t.quorumAcked(voters, term, start) {
				return nil
			}
			select {
			case <-t.acks:
			case <-poll.C:
				again = true
			case <-t.closed:
				return raft.ErrRaftShutdown
			}
		}
	}
}

// ackedWithin reports whether this member leads, and a quorum has accepted requests of its term
// that were sent at most d ago.
func (t *transport) ackedWithin(node raftState, d time.Duration) bool {
	term := node.CurrentTerm()
	voters := votersOf(node.GetConfiguration().Configuration().Servers)
	return node.State() == raft.Leader && t.quorumAcked(voters, term, time.Now().Add(-d))
}

// quorumAcked reports whether a majority of voters has accepted a request of the given term that
// was sent at or after from. This member counts as having accepted.
func (t *transport) quorumAcked(voters []raft.Server, term uint64, from time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	votes := 0
	for _, v := range voters {
		p := t.peers[v.ID]
		if v.ID == t.receiver.self || (p != nil && p.term == term && !p.ackedSentAt.Before(from)) {
			votes++
		}
	}
	return votes > len(voters)/2
}

// probe sends q in the background. Each server has at most one outstanding probe and one waiting
// probe, which a newer one replaces. An unresponsive server therefore blocks only one goroutine.
func (t *transport) probe(q leadershipProbe) {
	t.mu.Lock()
	defer t.mu.Unlock()
	select {
	case <-t.closed:
		return
	default:
	}
	p := t.peer(q.to.ID)
	p.nextProbe = &q
	if !p.probing {
		p.probing = true
		t.wg.Go(func() { t.sendProbes(p) })
	}
}

// sendProbes sends probes to a peer until none is waiting.
func (t *transport) sendProbes(p *peer) {
	header := t.header()
	for {
		t.mu.Lock()
		q := p.nextProbe
		p.nextProbe = nil
		p.probing = q != nil
		t.mu.Unlock()
		if q == nil {
			return
		}
		// Errors are ignored, because the next probe and raft's heartbeats try the server again.
		_ = t.AppendEntries(q.to.ID, q.to.Address, &raft.AppendEntriesRequest{RPCHeader: header, Term: q.term}, &raft.AppendEntriesResponse{})
	}
}
