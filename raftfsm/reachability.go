package raftfsm

import (
	"time"

	"github.com/hashicorp/raft"
)

// unreachableTimeout is how long a majority must fail to call the leader before it transfers
// leadership. It covers a reconnection.
const unreachableTimeout = 5 * time.Second

// reachability holds each voter's Description.Reaches, as the leader knows them. A voter that does
// not respond has a nil entry, which is evidence of nothing.
//
// Raft does not notice a leader that accepts no connections, because the leader opens those that
// carry its heartbeats. Such a leader receives no requests.
type reachability map[raft.ServerID]map[string]bool

// reachability collects the voters' current reports. Only the leader may call it.
func (n *Node) reachability(voters []raft.Server) reachability {
	r := reachability{}
	for _, v := range voters {
		switch status := n.peerMonitor.status(v.ID); {
		case v.ID == n.peerMonitor.self:
			r[v.ID] = n.voterPolls.reaches()
		case status.err == nil:
			r[v.ID] = status.Reaches
		default:
			r[v.ID] = nil
		}
	}
	return r
}

// callers returns how many other voters report that they can call a voter, and how many report that
// they cannot.
func (r reachability) callers(id raft.ServerID) (can, cannot int) {
	for _, reaches := range r {
		switch ok, tried := reaches[string(id)]; {
		case ok:
			can++
		case tried:
			cannot++
		}
	}
	return can, cannot
}

// unreachable reports whether a majority of the voters cannot call a voter.
func (r reachability) unreachable(id raft.ServerID) bool {
	_, cannot := r.callers(id)
	return cannot > len(r)/2
}

// connected reports whether a voter forms a majority with the voters that it can call and that can
// call it. It can then win an election and receive requests. A connected voter is never
// unreachable, so leadership does not circulate.
func (r reachability) connected(id raft.ServerID) bool {
	votes := 1
	for other, reaches := range r {
		if reaches[string(id)] && r[id][string(other)] {
			votes++
		}
	}
	return votes > len(r)/2
}
