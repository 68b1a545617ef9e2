package work

import (
	"github.com/rowlock/rowlock/task"
)

// maxCandidates limits the requesters and wait lists that are examined in one read of the state
// machine.
const maxCandidates = 64

// leaseProposal is a Lease command that is ready to be proposed.
type leaseProposal struct {
	requester *leaseRequester
	n         int
	cmd       task.Command
	source    *waitList // the wait list that selected the requester, or nil if the requester itself was dirty
}

// inspect calls fn with the state machine, while holding mu. Nothing reads the state machine while
// it holds mu already.
func (d *dispatcher) inspect(fn func(state task.View)) {
	d.node.Inspect(func(state task.View) {
		d.mu.Lock()
		defer d.mu.Unlock()
		fn(state)
	})
}

// serve proposes leases until no requester or wait list is dirty.
func (d *dispatcher) serve() {
	for d.hasDirty() {
		var asks []leaseProposal
		d.inspect(func(state task.View) { asks = d.plan(state) })
		d.propose(asks)
	}
}

// hasDirty reports whether any requester or wait list is dirty. The loop in serve terminates
// because each iteration removes some of them, or else requests leases or finds requesters starved.
func (d *dispatcher) hasDirty() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.dirty)+len(d.dirtyLists) > 0
}

// plan returns the Lease commands for some dirty requesters, and then for some dirty wait lists.
// The caller must hold mu.
func (d *dispatcher) plan(state task.View) (asks []leaseProposal) {
	d.loads.recount(state)
	for examined := 0; len(d.dirty) > 0 && examined < maxCandidates; examined++ {
		t := d.dirty[0]
		d.dirty = d.dirty[1:]
		t.queued = false
		if t.available() > 0 {
			asks = t.ask(asks, t.look(state, t.replaying), nil)
		}
	}
	for examined := 0; len(d.dirtyLists) > 0 && examined < maxCandidates; examined++ {
		l := d.dirtyLists[0]
		d.dirtyLists = d.dirtyLists[1:]
		l.queued = false
		if !state.PendingIn(l.name) { // the tasks have been leased, or the queue has reached a limit
			continue
		}
		var n int
		asks, n = l.share(asks, state)
		examined += n
		if n == maxCandidates {
			d.pushList(l)
		}
	}
	return asks
}

func (d *dispatcher) pushList(l *waitList) {
	if !l.queued {
		l.queued = true
		d.dirtyLists = append(d.dirtyLists, l)
	}
}

// propose submits the Lease commands in one entry.
func (d *dispatcher) propose(asks []leaseProposal) {
	if len(asks) == 0 {
		return
	}
	cs := make([]task.Command, len(asks))
	for i := range asks {
		cs[i] = asks[i].cmd
	}
	d.node.Submit(cs, true, func(rs []task.Result, err error) {
		for i := range asks {
			d.granted(asks[i].requester, asks[i].n, resultAt(rs, i), err)
		}
		d.answered(asks, err)
	})
}

// answered resumes the wait lists that selected the requesters of some commands. After an error,
// that is left to the sweep.
func (d *dispatcher) answered(asks []leaseProposal, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, a := range asks {
		if a.source == nil {
			continue
		}
		a.source.requested -= a.n
		if err == nil {
			d.pushList(a.source)
			d.signal()
		}
	}
}

// sweptRequesters limits the starved requesters that a sweep begins to check. Each check can visit
// thousands of queues, and a missed wake-up affects every idle worker of its queue.
const sweptRequesters = 32

// sweep makes all wait lists dirty, which retries the commands that failed. It also checks a sample
// of the starved requesters. One that is starved despite pending tasks in two consecutive sweeps has
// missed a wake-up. One sweep is not evidence, because an entry's effects may still be in progress.
func (d *dispatcher) sweep() {
	d.inspect(func(state task.View) {
		d.losses.prune(state, d.requesters)
		d.loads.sweep(state)
		for _, l := range d.waitLists {
			d.pushList(l)
		}

		sampled := 0
		for t := range d.requesters { // in a different order each time
			before := t.missed
			t.missed = false
			if !t.starved() || t.available() <= 0 || (!before && sampled == sweptRequesters) {
				continue
			}

			pending := state.PendingFor(t.session) > 0
			if !before {
				sampled++
				t.missed = pending
			} else if pending {
				d.metrics.late.Inc()
				d.push(t)
			}
		}
	})
}
