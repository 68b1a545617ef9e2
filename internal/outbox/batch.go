package outbox

import (
	"slices"
	"strings"
	"time"
)

// This file chooses the rows that a relay sends next.
//
// Rows that share a singleton key or a unique key must be enqueued in the table's order, so a row
// waits for the earlier rows with its keys. A head is a row that is due and waits for no earlier
// row. A batch consists of chains: each is a head, followed by rows that wait only for it and for
// each other. A chain is sent in order, and different chains share requests (send.go).
//
// The heads of each queue wait in a lane (lane.go), which keeps the relay from flooding a full
// queue with requests. The lane's room is the number of rows that one batch may take from it. The
// room shrinks when the queue refuses rows for lack of capacity. If the queue accepts none, the
// lane sends only one row per probeInterval, the probe, and has no room in between. A head that has
// not failed before is sent even then, because only a request shows whether the queue refuses it.
//
// A row is in doubt if its sent_at column is set: an earlier request may have enqueued it.

// chain is a head and the rows that wait for it, in the order in which they are sent.
//
// A row joins a chain only if every earlier row that shares a key with it is already in that chain.
// Two chains of a batch therefore never share a key. For example, if all of these rows are due:
//
//	position  1  2  3  4    5
//	keys      a  b  a  a,b  c
//
// The heads are 1, 2 and 5, and the chains are [1 3], [2] and [5]. Row 4 waits for rows of two
// chains, 3 and 2, so it is left for a later batch.
type chain struct {
	rows []*entry

	// visited is the index in rows at which extendChain resumes its search. The rows before that
	// index have no successor that can join the chain.
	visited int
}

func (c *chain) head() *entry { return c.rows[0] }

// batch is the rows that a relay claims and sends together.
type batch struct {
	chains  []*chain
	chainOf map[*entry]*chain // the chain of each row in the batch
	bytes   int               // the size of the rows' tasks
	// chosenAt is when the batch was chosen. The room of a lane is read as of this time.
	chosenAt time.Time
	taken    map[*lane]int // how many of the batch's rows count against each lane's room
}

// nextBatch takes heads from the lanes in turn, and then lengthens their chains evenly.
func (b *backlog) nextBatch(now time.Time) *batch {
	b.queueHeads(now)
	next := &batch{chainOf: map[*entry]*chain{}, chosenAt: now, taken: map[*lane]int{}}

	// Each round takes one head from each lane, so that a busy queue cannot fill the batch while
	// others wait. A lane that gives no head drops out.
	var lanes []*lane
	for _, lane := range b.lanes {
		lanes = append(lanes, lane)
	}
	for len(lanes) > 0 {
		remaining := lanes[:0]
		for _, lane := range lanes {
			if next.isFull() {
				break
			}
			began := b.startChain(next, lane)
			if began {
				remaining = append(remaining, lane)
			}
		}
		lanes = remaining
	}

	// Each round adds one row to each chain, and drops the chains that cannot grow.
	growing := slices.Clone(next.chains)
	for len(growing) > 0 {
		remaining := growing[:0]
		for _, chain := range growing {
			if next.isFull() || !next.hasRoom(chain.head().lane) {
				continue
			}
			grew := b.extendChain(next, chain)
			if grew {
				remaining = append(remaining, chain)
			}
		}
		growing = remaining
	}
	return next
}

func (t *batch) isFull() bool { return len(t.chainOf) >= maxBatchRows || t.bytes >= maxBatchBytes }

// hasRoom reports whether the batch has taken fewer rows from a lane than the lane allows.
func (t *batch) hasRoom(lane *lane) bool { return t.taken[lane] < lane.room(t.chosenAt) }

// startChain starts a chain with the lane's next head, and reports whether the lane had one to
// give.
func (b *backlog) startChain(batch *batch, lane *lane) bool {
	head := lane.pop(batch.hasRoom(lane), b.isHead)
	if head == nil {
		return false
	}

	started := &chain{}
	batch.chains = append(batch.chains, started)
	batch.add(started, head)

	// If the head is in doubt, the rows behind it may have been claimed with it, and then have a
	// sent_at too. A row whose sent_at gets too old needs an operator. A rejection of the head moves
	// sent_at forward, but only for the rows in the batch, so this chain is extended as far as
	// possible, even beyond the lane's room.
	grew := head.inDoubt
	for grew {
		grew = b.extendChain(batch, started)
	}
	return true
}

// extendChain adds to the chain one row that waits only for the chain's rows, and reports whether
// it did. A chain does not grow beyond maxChainRows rows.
func (b *backlog) extendChain(batch *batch, chain *chain) bool {
	for chain.visited < len(chain.rows) && len(chain.rows) < maxChainRows {
		row := chain.rows[chain.visited]
		for _, key := range row.keys {
			next := b.byKey[key].after(row.position)
			if next != nil && b.mayJoin(batch, chain, next) {
				batch.add(chain, next)
				return true
			}
		}
		chain.visited++
	}
	return false
}

// mayJoin reports whether a row is due, is not in the batch yet, and waits only for rows of the
// chain. A row that is asleep is not due: it waits for its retry or for an operator.
func (b *backlog) mayJoin(batch *batch, chain *chain, row *entry) bool {
	waitsForOthers := func(key key) bool {
		earlier := b.byKey[key].before(row.position)
		return earlier != nil && batch.chainOf[earlier] != chain
	}
	isAvailable := !row.asleep && batch.chainOf[row] == nil
	return isAvailable && !slices.ContainsFunc(row.keys, waitsForOthers)
}

// add appends a row to a chain. The row counts against the room of the chain's lane, unless it is a
// head that has not failed before.
func (t *batch) add(chain *chain, row *entry) {
	chain.rows = append(chain.rows, row)
	t.chainOf[row] = chain
	t.bytes += int(row.size)
	hasFailed := row.state != waiting
	if row != chain.head() || hasFailed {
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

// adjustLanes sets the room that the batch's lanes have in later batches, from the numbers of rows
// that their queues accepted and refused for lack of capacity. claimed has the results by row ID.
func (t *batch) adjustLanes(claimed map[string]*outboxRow, now time.Time) {
	accepted := map[*lane]int{}
	refused := map[*lane]int{}
	for entry := range t.chainOf {
		switch row := claimed[entry.id]; {
		case row == nil:
		case row.enqueued:
			accepted[entry.lane]++
		case row.showsQueueFull(entry.lane):
			refused[entry.lane]++
		}
	}

	// A lane that had no room was waiting for its next probe, and gave only heads that had not failed
	// before. It is skipped, because each refusal of such a head would postpone the probe.
	for _, chain := range t.chains {
		if lane := chain.head().lane; lane.room(t.chosenAt) > 0 {
			// The adjustment is idempotent, so it may be repeated for a lane with several chains.
			lane.adjust(accepted[lane], refused[lane], now)
		}
	}
}

// showsQueueFull reports whether the row's refusal is a reason to slow down its lane.
//
// A payload that exceeds the queue's max_bytes is refused even by an empty queue, which says
// nothing about the capacity for other rows. That refusal counts only in the separate lane that
// such oversized rows have.
func (l *outboxRow) showsQueueFull(lane *lane) bool {
	if !l.noRoom {
		return false
	}
	tooLarge := strings.Contains(l.refusal, neverFitsText)
	return lane.oversized || !tooLarge
}

// results returns the IDs of the enqueued rows, and the updates of the other claimed rows.
func (t *batch) results(claimed map[string]*outboxRow) (enqueued []string, updates []update) {
	for _, entry := range t.rows() {
		switch row := claimed[entry.id]; {
		case row == nil:
		case row.enqueued:
			enqueued = append(enqueued, row.id)
		default:
			change := row.toUpdate()
			// The sent_at of a head and of the rows behind it must move forward together. Only if the
			// head is in doubt has startChain put all of those rows into the batch.
			change.Renew = change.Renew && t.chainOf[entry].head().inDoubt
			updates = append(updates, change)
		}
	}
	return enqueued, updates
}
