package outbox

import (
	"slices"
	"strings"
	"time"
)

// This file chooses the rows that a relay sends next.
//
// A head is a row that waits for no earlier row (backlog.go). A batch takes heads from the lanes
// (lane.go), and puts behind each head the rows that wait only for it and for each other. Such a
// chain is sent in order, and different chains are sent concurrently (send.go).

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
	next := &batch{chainOf: map[*entry]*chain{}, began: now, taken: map[*lane]int{}}

	// Each round takes one head from each lane, and drops the lanes that have none to give.
	var lanes []*lane
	for _, lane := range b.lanes {
		lanes = append(lanes, lane)
	}
	for len(lanes) > 0 {
		lanes = slices.DeleteFunc(lanes, func(lane *lane) bool {
			return next.isFull() || !b.begin(next, lane)
		})
	}

	// Each round adds one row to each chain, and drops the chains that cannot grow.
	growing := slices.Clone(next.chains)
	for len(growing) > 0 {
		growing = slices.DeleteFunc(growing, func(chain *chain) bool {
			return next.isFull() || !next.hasRoom(chain.head().lane) || !b.extend(next, chain)
		})
	}
	return next
}

func (t *batch) isFull() bool { return len(t.chainOf) >= outboxBatch }

// hasRoom reports whether the batch may take another paced row from a lane.
func (t *batch) hasRoom(lane *lane) bool { return t.taken[lane] < lane.room(t.began) }

// begin starts a chain with the lane's next head, if it has one. A head with a sent_at gets its
// whole chain, whatever the lane's room, because a rejection must renew sent_at for all rows that
// were claimed with it.
func (b *backlog) begin(batch *batch, lane *lane) bool {
	head := lane.pop(batch.hasRoom(lane), b.isHead)
	if head == nil {
		return false
	}

	started := &chain{}
	batch.chains = append(batch.chains, started)
	batch.add(started, head)
	for more := head.inDoubt; more; {
		more = b.extend(batch, started)
	}
	return true
}

// extend adds one row to the chain, if there is one that waits only for the chain's rows.
func (b *backlog) extend(batch *batch, chain *chain) bool {
	for ; chain.visited < len(chain.rows) && len(chain.rows) < outboxChain; chain.visited++ {
		row := chain.rows[chain.visited]
		for _, key := range row.keys {
			next := b.byKey[key].after(row.position)
			if next != nil && b.mayJoin(batch, chain, next) {
				batch.add(chain, next)
				return true
			}
		}
	}
	return false
}

// mayJoin reports whether a row is awake, is not in the batch yet, and waits only for rows of the
// chain.
func (b *backlog) mayJoin(batch *batch, chain *chain, row *entry) bool {
	waitsForOthers := func(key key) bool {
		earlier := b.byKey[key].before(row.position)
		return earlier != nil && batch.chainOf[earlier] != chain
	}
	return !row.asleep && batch.chainOf[row] == nil && !slices.ContainsFunc(row.keys, waitsForOthers)
}

// add appends a row to a chain. Every row but a head without an error counts as paced.
func (t *batch) add(chain *chain, row *entry) {
	chain.rows = append(chain.rows, row)
	t.chainOf[row] = chain
	if row != chain.head() || row.state != waiting {
		t.taken[chain.head().lane]++
	}
}

// rows returns the rows of all chains.
func (t *batch) rows() (all []*entry) {
	for _, c := range t.chains {
		all = append(all, c.rows...)
	}
	return all
}

// pace adjusts the batch's lanes to its results. It skips those that were waiting for a probe,
// which new rows must not postpone.
func (t *batch) pace(claimed map[string]*outboxRow, now time.Time) {
	accepted := map[*lane]int{}
	refused := map[*lane]int{}
	for entry := range t.chainOf {
		switch row := claimed[entry.id]; {
		case row == nil:
		case row.enqueued:
			accepted[entry.lane]++
		case row.noRoom && (entry.lane.oversized || !strings.Contains(row.refusal, neverFits)):
			// An oversized row counts only in its own lane: it says nothing about the room for others.
			refused[entry.lane]++
		}
	}

	for _, chain := range t.chains {
		if lane := chain.head().lane; lane.room(t.began) > 0 {
			lane.adjust(accepted[lane], refused[lane], now) // idempotent, so a lane may have several chains
		}
	}
}

// results returns the IDs of the enqueued rows, and the updates of the other claimed rows.
func (t *batch) results(claimed map[string]*outboxRow) (enqueued []string, updates []update) {
	for _, entry := range t.rows() {
		switch row := claimed[entry.id]; {
		case row == nil:
		case row.enqueued:
			enqueued = append(enqueued, row.id)
		default:
			change := row.update()
			// Only a chain whose head is in doubt is certain to be whole; see begin.
			change.Renew = change.Renew && t.chainOf[entry].head().inDoubt
			updates = append(updates, change)
		}
	}
	return enqueued, updates
}
