package raftfsm

import "time"

// An entry costs every member a write and a sync, however little it holds. When many callers each
// wait for one small request, sealing an entry whenever a slot is free splits them into several
// small groups, and the members spend much of their CPU time on syncs. A busy leader therefore
// gathers: it lets a small batch wait for the entry in flight, and then briefly for the callers that
// this entry has released. A worker's request never waits, because the worker may be idle meanwhile.

const (
	// busyProposals is the average number of proposals per entry from which a leader gathers. It is
	// above what one stall, or a few clients that combine their callers' tasks, can cause.
	busyProposals = 8
	// gatherBytes is the size from which a batch does not wait. Up to this size, a write takes about
	// as long as the smallest one.
	gatherBytes = 64 << 10
	// maxGatherWait bounds the wait for callers, who may have nothing more to send.
	maxGatherWait = 2 * time.Millisecond
)

// gatherer decides whether a batch waits for more proposals. proposer.mu guards it.
type gatherer struct {
	distant bool    // a round trip to a quorum costs more than an entry, so nothing is gathered
	average float64 // proposals per entry, over roughly the last eight

	// After an entry is applied, the next batch waits until it has wanted proposals, or until the
	// deadline.
	wanted   int
	deadline time.Time
}

// sealed notes an entry of the given number of proposals.
func (g *gatherer) sealed(proposals int) {
	g.average += (float64(proposals) - g.average) / 8
	g.wanted = 0
}

// released notes that the callers of an entry have their results, while the given number of other
// proposals is queued.
func (g *gatherer) released(b *batch, queued int, now time.Time) {
	// More than half makes two groups of callers merge. Waiting for all would leave the CPUs idle
	// while their entry is written.
	g.wanted = (len(b.proposals) + queued) * 3 / 4
	g.deadline = now.Add(min(2*now.Sub(b.sealed), maxGatherWait))
}

// holds reports whether the only queued batch should wait, while the given number of entries is in
// flight. Without one in flight, the wait ends at g.deadline.
func (g *gatherer) holds(b *batch, inFlight int) bool {
	busy := g.average >= busyProposals && !g.distant
	if !busy || b.urgent || b.bytes >= gatherBytes {
		return false
	}
	return inFlight > 0 || len(b.proposals) < g.wanted
}

// gathering reports whether the next batch should wait for more proposals. The caller must hold
// p.mu.
func (p *proposer) gathering() bool {
	return len(p.queue) == 1 && p.gatherer.holds(p.queue[0], p.slots)
}

// postpone reports whether the flusher must leave the next batch in the queue. If so, release or the
// timer wakes the flusher. The caller must hold p.mu.
func (p *proposer) postpone() bool {
	if !p.gathering() {
		return false
	}
	if p.slots > 0 {
		return true
	}

	wait := time.Until(p.gatherer.deadline)
	if wait > 0 {
		p.gatherTimer.Reset(wait)
	}
	return wait > 0
}
