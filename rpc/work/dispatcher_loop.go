package work

import (
	"github.com/rowlock/rowlock/task"
)

// maxCandidates limits the requesters or wait lists that are examined in one read of the state machine.
const maxCandidates = 64

// candidate is a requester that may be granted leases.
type candidate struct {
	*leaseRequester
	source  *waitList // the wait list that selected it, or nil if the requester itself was dirty
	pending uint64    // number of pending tasks that it could lease
}

// serve proposes leases until no requester or wait list is dirty.
func (d *dispatcher) serve() {
	var list []candidate
	for d.hasDirty() {
		list = d.candidates(list[:0], d.pendingLists())
		if len(list) == 0 {
			continue
		}
		d.node.Machine(func(m *task.Machine) {
			for i := range list {
				list[i].pending = m.PendingFor(list[i].session)
			}
		})
		d.propose(d.share(list))
	}
}

// hasDirty reports whether any requester or wait list is dirty. The loop in serve terminates because each iteration removes some of them,
// and only results and applied entries add new ones.
func (d *dispatcher) hasDirty() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.dirty)+len(d.dirtyLists) > 0
}

// pendingLists removes up to maxCandidates wait lists from dirtyLists, and returns those with pending tasks. Most have none, because a
// companion Lease command has already leased the tasks.
func (d *dispatcher) pendingLists() []*waitList {
	d.mu.Lock()
	n := min(len(d.dirtyLists), maxCandidates)
	lists := d.dirtyLists[:n:n]
	d.dirtyLists = d.dirtyLists[n:]
	for _, l := range lists {
		l.queued = false
	}
	d.mu.Unlock()
	if n == 0 {
		return nil
	}
	pending := lists[:0]
	d.node.Machine(func(m *task.Machine) {
		for _, l := range lists {
			if m.PendingIn(l.name) {
				pending = append(pending, l)
			}
		}
	})
	return pending
}

// candidates appends requesters with free capacity to list: first from dirty, and then from the given wait lists.
func (d *dispatcher) candidates(list []candidate, lists []*waitList) []candidate {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.dirty) > 0 && len(list) < maxCandidates {
		t := d.dirty[0]
		d.dirty = d.dirty[1:]
		t.queued = false
		if t.available() > 0 {
			list = append(list, candidate{leaseRequester: t})
		}
	}
	for _, l := range lists {
		limit := len(list) + maxCandidates
		l.unvisited = min(l.unvisited, len(l.requesters))
		l.each(func(t *leaseRequester) bool {
			if l.unvisited == 0 {
				return false
			}
			l.unvisited--
			if t.available() > 0 {
				list = append(list, candidate{leaseRequester: t, source: l})
			}
			return len(list) < limit
		})
		if l.unvisited > 0 {
			d.pushList(l)
		}
	}
	return list
}

func (d *dispatcher) pushList(l *waitList) {
	if !l.queued {
		l.queued = true
		d.dirtyLists = append(d.dirtyLists, l)
	}
}

// leaseProposal is a Lease command that is ready to be proposed.
type leaseProposal struct {
	requester *leaseRequester
	n         int
	cmd       task.Command
}

// share divides the pending tasks among the candidates. Candidates from the same wait list get equal shares.
func (d *dispatcher) share(list []candidate) []leaseProposal {
	d.mu.Lock()
	defer d.mu.Unlock()
	var asks []leaseProposal
	for i := range list {
		c := &list[i]
		if c.replaying {
			c.pending = max(c.pending, uint64(c.capacity))
		}
		if c.starved = c.pending == 0; c.starved {
			continue
		}
		sharing := uint64(1)
		for k := range list {
			if c.source != nil && k != i && list[k].source == c.source && list[k].pending > 0 {
				sharing++
			}
		}
		part := (c.pending + sharing - 1) / sharing
		if n := min(c.available(), int(min(part, grantMax))); n > 0 {
			asks = append(asks, leaseProposal{c.leaseRequester, n, c.requestLeases(n)})
		}
	}
	return asks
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
	})
}

// sweep visits all requesters, and retries those whose last command failed. A requester that is starved despite pending tasks in two
// consecutive sweeps has missed a wake-up. One sweep is not evidence, because an entry's effects may still be in progress.
func (d *dispatcher) sweep() {
	d.mu.Lock()
	var list []candidate
	for t := range d.requesters {
		if !t.starved {
			t.missed = false
			d.push(t)
		} else if t.available() > 0 {
			list = append(list, candidate{leaseRequester: t})
		}
	}
	d.mu.Unlock()
	if len(list) == 0 {
		return
	}
	d.node.Machine(func(m *task.Machine) {
		for i := range list {
			list[i].pending = m.PendingFor(list[i].session)
		}
	})
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, c := range list {
		twice := c.missed
		c.missed = c.starved && c.pending > 0
		if twice && c.missed {
			c.missed = false
			d.metrics.late.Inc()
			d.push(c.leaseRequester)
		}
	}
}
