package raftfsm

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// voterPolls holds the results of the requests that every member sends to every other voter once a
// second (see clockMonitor). Unlike the statuses in peerMonitor, they do not depend on which member
// leads.
type voterPolls struct {
	mu     sync.Mutex // guards voters
	voters map[raft.ServerID]voterPoll
}

// voterPoll is what this member knows about one voter.
type voterPoll struct {
	at time.Time // when the last request ended
	ok bool      // whether the voter responded to it
	// silent is how long the voter has not responded. Only time in which this member ran and knew a
	// leader counts, so a member that was cut off does not take the others for dead.
	silent time.Duration
	// members is the configuration in the voter's last response, and log is the end of its log.
	members []string
	log     rank
	// address and processID identify the process that sent that response.
	address, processID string
}

// record stores the result of a request. response is nil if the request failed. led reports whether
// this member knows a leader.
func (p *voterPolls) record(id raft.ServerID, response *Description, led bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	v, known := p.voters[id]
	now := time.Now()
	switch {
	case response != nil:
		v = voterPoll{members: response.Members, log: rank{term: response.LastTerm, index: response.LastIndex}}
		v.address = response.Address
		v.processID = response.ProcessID
	case known && !v.ok && led:
		v.silent += min(now.Sub(v.at), peerTimeout+clockPollInterval)
	}
	v.at = now
	v.ok = response != nil
	if p.voters == nil {
		p.voters = map[raft.ServerID]voterPoll{}
	}
	p.voters[id] = v
}

// keep discards the results of all servers but the given ones.
func (p *voterPolls) keep(voters []raft.Server) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.voters, func(id raft.ServerID, _ voterPoll) bool {
		return !slices.ContainsFunc(voters, func(s raft.Server) bool { return s.ID == id })
	})
}

// all returns a copy of the results.
func (p *voterPolls) all() map[raft.ServerID]voterPoll {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.voters)
}

// reaches returns the value of Description.Reaches.
func (p *voterPolls) reaches() map[string]bool {
	out := map[string]bool{}
	for id, v := range p.all() {
		out[string(id)] = v.ok
	}
	return out
}
