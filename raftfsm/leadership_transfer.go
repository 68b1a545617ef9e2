package raftfsm

import (
	"time"

	"github.com/hashicorp/raft"
)

// inFlightTimeout is how long a leadership transfer waits for the entries in flight.
const inFlightTimeout = time.Second

// handOver runs a leadership transfer so that callers do not get ErrUnknownOutcome. It first waits for the entries in flight, and queues
// new proposals meanwhile. If the transfer fails, the queued proposals are replicated. If it succeeds, they are rejected without having
// reached any log, so callers can safely retry them on the new leader.
func (n *Node) handOver(transfer func() raft.Future) error {
	n.proposer.pause(inFlightTimeout)
	defer n.proposer.resume()
	done := make(chan error, 1)
	go func() { done <- transfer().Error() }()
	select {
	case err := <-done:
		return err
	case <-n.log.stop: // at shutdown, raft never resolves a transfer that it has not started
		return raft.ErrRaftShutdown
	}
}

// pause stops sealing entries until resume is called. It returns when no entry is in flight or the timeout expires.
func (p *proposer) pause(timeout time.Duration) {
	p.mu.Lock()
	p.pauses++
	p.mu.Unlock()
	deadline := time.After(timeout)
	poll := time.NewTicker(time.Millisecond)
	defer poll.Stop()
	for !p.drained() {
		select {
		case <-poll.C:
		case <-deadline:
			return
		}
	}
}

// drained reports whether no entry is in flight.
func (p *proposer) drained() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.slots == 0
}

func (p *proposer) resume() {
	p.mu.Lock()
	p.pauses--
	p.mu.Unlock()
	p.signal()
}
