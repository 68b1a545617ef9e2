package raftfsm

import "time"

const (
	// entrySpacing is the shortest interval between entries that justifies another entry in flight.
	entrySpacing = time.Millisecond
	// roundTripPeriod is the length of a sampling period. A measured round trip affects the
	// estimate for at least one period and at most two.
	roundTripPeriod = 5 * time.Second
)

// roundTrip estimates the network round trip to a quorum as the shortest recent sample, which
// excludes time spent waiting for a CPU.
type roundTrip struct {
	current, previous time.Duration // the minimum of each period
	began             time.Time     // start of the current period
}

// observe adds a sample and returns the estimate.
func (r *roundTrip) observe(sample time.Duration, now time.Time) time.Duration {
	switch age := now.Sub(r.began); {
	case age > 2*roundTripPeriod:
		*r = roundTrip{current: sample, previous: sample, began: now}
	case age > roundTripPeriod:
		*r = roundTrip{current: sample, previous: r.current, began: now}
	default:
		r.current = min(r.current, sample)
	}
	return min(r.current, r.previous)
}

// entriesInFlight returns how many entries to replicate at a time: as many as a follower can write
// during a round trip. With fewer in flight, a proposal waits for an earlier entry's round trip.
// With more, entries queue at the follower's disk instead of being batched.
func entriesInFlight(minimum int, roundTrip, write time.Duration) int {
	return min(max(minimum, 1+int(roundTrip/max(write, entrySpacing))), maxInFlight)
}

// confirmQuorum runs one round of the leader lease. The round's heartbeats involve no disk, so
// confirmQuorum also uses them to measure the network round trip, and adjusts the number of entries
// in flight. Calls must not overlap.
func (n *Node) confirmQuorum() error {
	start := time.Now()
	if err := n.transport.confirmLeadership(n.raft); err != nil {
		return err
	}
	now := time.Now()
	write, _ := n.log.speed.slow(now) // this member's write latency serves as an estimate of the followers' latency
	limit := entriesInFlight(n.config.Proposals.InFlight, n.roundTrip.observe(now.Sub(start), now), write)
	if n.transport.inFlight.Swap(int64(limit)) != int64(limit) {
		n.proposer.setInFlight(limit, limit > n.config.Proposals.InFlight)
	}
	return nil
}

// setInFlight sets the number of slots. distant says that the round trip has raised it.
func (p *proposer) setInFlight(limit int, distant bool) {
	p.mu.Lock()
	p.config.InFlight = limit
	p.gatherer.distant = distant
	p.mu.Unlock()
	p.signal()
}
