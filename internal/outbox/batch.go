package outbox

import (
	"slices"
	"strings"
	"time"
)

// chain is a head and rows that wait for it, which are sent one after the other. A chain has a row
// only after all earlier rows that share a key with it, so the chains of a batch share no key.
type chain struct {
	rows    []*entry
	visited int // the rows before this one have no successor that could join
}

func (c *chain) head() *entry { return c.rows[0] }

// batch is the rows that a relay claims and sends together.
type batch struct {
	chains  []*chain
	chainOf map[*entry]*chain
	began   time.Time
	taken   map[*lane]int // the number of paced rows
}

// nextBatch takes heads from the lanes in turn, and then lengthens their chains evenly.
func (b *backlog) nextBatch(now time.Time) *batch {
	b.queueHeads(now)
	t := &batch{chainOf: map[*entry]*chain{}, began: now, taken: map[*lane]int{}}
	var lanes []*lane
	for _, l := range b.lanes {
		lanes = append(lanes, l)
	}
	for len(lanes) > 0 {
		lanes = slices.DeleteFunc(lanes, func(l *lane) bool { return t.isFull() || !b.begin(t, l) })
	}
	for growing := slices.Clone(t.chains); len(growing) > 0; {
		growing = slices.DeleteFunc(growing, func(c *chain) bool { return t.isFull() || !t.hasRoom(c.head().lane) || !b.extend(t, c) })
	}
	return t
}

func (t *batch) isFull() bool { return len(t.chainOf) >= outboxBatch }

func (t *batch) hasRoom(l *lane) bool { return t.taken[l] < l.room(t.began) }

// begin starts a chain with the lane's next head, if it has one. A head with a sent_at gets its
// whole chain, whatever the lane's room, because a rejection must renew sent_at for all rows that
// were claimed with it.
func (b *backlog) begin(t *batch, l *lane) bool {
	head := l.pop(t.hasRoom(l), b.isHead)
	if head == nil {
		return false
	}
	c := &chain{}
	t.chains = append(t.chains, c)
	t.add(c, head)
	for more := head.inDoubt; more; {
		more = b.extend(t, c)
	}
	return true
}

// extend adds one row to the chain, if there is one that waits only for the chain's rows.
func (b *backlog) extend(t *batch, c *chain) bool {
	for ; c.visited < len(c.rows) && len(c.rows) < outboxChain; c.visited++ {
		e := c.rows[c.visited]
		for _, k := range e.keys {
			if next := b.byKey[k].after(e.position); next != nil && b.mayJoin(t, c, next) {
				t.add(c, next)
				return true
			}
		}
	}
	return false
}

func (b *backlog) mayJoin(t *batch, c *chain, e *entry) bool {
	return !e.asleep && t.chainOf[e] == nil && !slices.ContainsFunc(e.keys, func(k key) bool {
		earlier := b.byKey[k].before(e.position)
		return earlier != nil && t.chainOf[earlier] != c
	})
}

func (t *batch) add(c *chain, e *entry) {
	c.rows, t.chainOf[e] = append(c.rows, e), c
	if e != c.head() || e.state != waiting {
		t.taken[c.head().lane]++
	}
}

func (t *batch) rows() (all []*entry) {
	for _, c := range t.chains {
		all = append(all, c.rows...)
	}
	return all
}

// pace adjusts the batch's lanes to its results. It skips those that were waiting for a probe,
// which new rows must not postpone.
func (t *batch) pace(claimed map[string]*outboxRow, now time.Time) {
	accepted, refused := map[*lane]int{}, map[*lane]int{}
	for e := range t.chainOf {
		if row := claimed[e.id]; row != nil && row.enqueued {
			accepted[e.lane]++
		} else if row != nil && row.noRoom && (e.lane.oversized || !strings.Contains(row.refusal, neverFits)) {
			refused[e.lane]++
		}
	}
	for _, c := range t.chains {
		if l := c.head().lane; l.room(t.began) > 0 {
			l.adjust(accepted[l], refused[l], now) // idempotent
		}
	}
}

// results returns the IDs of the enqueued rows, and the updates of the other claimed rows.
func (t *batch) results(claimed map[string]*outboxRow) (enqueued []string, updates []update) {
	for _, e := range t.rows() {
		switch row := claimed[e.id]; {
		case row == nil:
		case row.enqueued:
			enqueued = append(enqueued, row.id)
		default:
			u := row.update()
			u.Renew = u.Renew && t.chainOf[e].head().inDoubt // other chains may have been cut short
			updates = append(updates, u)
		}
	}
	return enqueued, updates
}
