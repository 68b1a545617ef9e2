package outbox

import (
	"container/heap"
	"time"
)

// state is what the columns error and retry_at say about a row. The values appear in SQL.
type state int

const (
	waiting   state = iota // it has no error: it is new, was interrupted, or was cleared by an operator
	noRoom                 // its queue is full or draining, or its quota is used up
	oversized              // its payload alone exceeds its queue's max_bytes
	temporary              // rejected for another temporary reason
	lasting                // retried, but later rows do not wait for it
	parked                 // it waits for an operator
)

// version is the part of a row that relays and operators change.
type version struct {
	state   state
	tries   int64
	retryAt float64 // in Unix seconds, by the database's clock
	inDoubt bool    // it has a sent_at: it may have been enqueued, and must be sent again before the servers forget its request ID
}

// key is the hash of a queue's singleton key or unique key. A collision only orders two rows that
// need no order.
type key uint64

// entry is what a relay remembers of one version of a row. If the row changes, a new entry replaces
// it.
type entry struct {
	position int64
	id       string
	version
	task uint64    // the hash of the task from which keys and lane were derived
	keys []key     // for which later rows wait
	seen time.Time // when this row or a later one was first read
	lane *lane     // nil if the row is parked

	size uint32 // of its task, in bytes

	asleep bool // it must not be sent yet
	queued bool // it is among its lane's heads
	gone   bool // it has left the backlog; lanes and timers drop it when they reach it
}

// backlog holds the rows that a relay knows, arranged so that no operation visits rows other than
// those it concerns. It does no I/O.
//
// A row is a head if it is awake and the first of each of its keys. Invariant: every head is among
// the candidates or queued in its lane, except between nextBatch and the call of reconsider for
// that batch.
type backlog struct {
	rows       list
	rejected   list // the rows with an error
	byKey      map[key]*list
	lanes      map[laneName]*lane
	timers     timers
	candidates []*entry // rows that may have become heads
	once       bool     // each row is tried at most once, so none wakes up and no lane is limited
}

// put adds a row of the given queue, in place of any entry with its position. The row sleeps for
// the given time.
func (b *backlog) put(e *entry, queue string, sleep time.Duration, now time.Time) {
	e.seen = now
	if b.byKey == nil {
		b.byKey = map[key]*list{}
		b.lanes = map[laneName]*lane{}
	}
	if e.state != parked {
		e.lane = b.laneFor(laneName{queue, e.state == oversized})
		e.lane.rows++ // before the old entry is removed, so that the lane keeps its window
	}
	if next := b.rows.from(e.position); next != nil {
		e.seen = next.seen
		if next.position == e.position {
			b.unlink(next)
		}
	}
	b.rows.insert(e)
	if e.state != waiting {
		b.rejected.insert(e)
	}
	for _, k := range e.keys {
		if b.byKey[k] == nil {
			b.byKey[k] = &list{}
		}
		b.byKey[k].insert(e)
	}
	e.asleep = e.state == parked || sleep > 0
	switch {
	case !e.asleep:
		b.reconsider(e)
	case e.state != parked && !b.once:
		heap.Push(&b.timers, timer{now.Add(sleep), e})
	}
}

// laneFor returns a lane, and creates it if necessary. Oversized rows have just been refused, so
// their lane starts with a probe.
func (b *backlog) laneFor(name laneName) *lane {
	if b.lanes[name] == nil {
		b.lanes[name] = &lane{laneName: name, window: maxBatchRows}
		if name.oversized && !b.once {
			b.lanes[name].window = 1
		}
	}
	return b.lanes[name]
}

// remove forgets a row.
func (b *backlog) remove(e *entry) {
	b.unlink(e)
	if b.rows.len == 0 {
		*b = backlog{once: b.once} // frees the memory of a past backlog
	}
}

func (b *backlog) unlink(e *entry) {
	e.gone = true
	b.rows.remove(e)
	if e.state != waiting {
		b.rejected.remove(e)
	}
	for _, k := range e.keys {
		b.byKey[k].remove(e)
		if b.byKey[k].len == 0 {
			delete(b.byKey, k)
		} else {
			b.reconsider(b.byKey[k].first())
		}
	}
	if e.lane != nil {
		e.lane.rows--
		if e.lane.rows == 0 {
			delete(b.lanes, e.lane.laneName)
		}
	}
}

// reconsider notes rows that may have become heads.
func (b *backlog) reconsider(entries ...*entry) { b.candidates = append(b.candidates, entries...) }

func (b *backlog) isHead(e *entry) bool {
	if e.gone || e.asleep {
		return false
	}
	for _, k := range e.keys {
		if b.byKey[k].first() != e {
			return false
		}
	}
	return true
}

// queueHeads wakes the rows whose time has come, and queues the new heads in their lanes.
func (b *backlog) queueHeads(now time.Time) {
	for len(b.timers) > 0 && !b.timers[0].at.After(now) {
		e := heap.Pop(&b.timers).(timer).entry
		e.asleep = false
		b.reconsider(e)
	}
	for _, e := range b.candidates {
		if !e.queued && b.isHead(e) {
			e.lane.push(e)
		}
	}
	b.candidates = nil
}

// hasFullBatch reports whether the rows without an error can fill the next batch, so that there is
// no need to read further.
func (b *backlog) hasFullBatch(now time.Time) bool {
	b.queueHeads(now)
	rows := 0
	for _, l := range b.lanes {
		rows += len(l.heads[fresh])
	}
	return rows >= maxBatchRows
}

// idleFor returns the time until a row wakes up or a probe is due, up to the limit.
func (b *backlog) idleFor(now time.Time, limit time.Duration) time.Duration {
	if len(b.timers) > 0 {
		limit = min(limit, b.timers[0].at.Sub(now))
	}
	for _, l := range b.lanes {
		if l.hasHeads() {
			limit = min(limit, l.probeAt.Sub(now))
		}
	}
	return limit
}

type timer struct {
	at    time.Time
	entry *entry
}

// timers is a heap with the earliest timer first.
type timers []timer

func (t timers) Len() int           { return len(t) }
func (t timers) Less(i, j int) bool { return t[i].at.Before(t[j].at) }
func (t timers) Swap(i, j int)      { t[i], t[j] = t[j], t[i] }
func (t *timers) Push(x any)        { *t = append(*t, x.(timer)) }

func (t *timers) Pop() any {
	n := len(*t) - 1
	last := (*t)[n]
	(*t)[n] = timer{}
	*t = (*t)[:n]
	return last
}
