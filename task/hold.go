package task

import (
	"cmp"
	"math"
	"strings"

	"github.com/rowlock/rowlock/task/internal/container"
	"github.com/rowlock/rowlock/task/internal/statehash"
)

// A hold stops the leasing of a queue's tasks: all of them, those of one kind, or those of one
// fair key, such as a customer. An operator places it with HoldTasks, or a handler with a snooze.
// It lasts until a given time or until it is lifted. Running tasks continue, and enqueues are
// still accepted.
//
// Dispatch does not test each task for holds. Pending tasks are already grouped by queue, kind and
// fair key in the ready tree (ready_tree.go), so a hold marks its target's groups as closed
// (hold_ready.go). The tasks do not move, so they keep their order and add no cost to the dispatch
// of other tasks.
//
// This file has holdTable, which keeps the holds that are in force: place creates or extends one,
// end removes it, and expire ends those that are due. The commands are in hold_command.go, the
// encodings in hold_record.go, and the accounting of memory in control.go.

// Limits of holds.
const (
	// MaxHoldReason is the length in bytes to which a hold's reason and author are truncated. Every
	// hold is kept in memory, and a queue can have one for each fair key.
	MaxHoldReason = 256
	// maxKindHolds limits the held kinds of a queue, so that one response can list them. With a
	// kind of 128 bytes, a reason and an author, a hold has at most 640 bytes of text, so the list
	// has at most 640 kB.
	maxKindHolds = 1000
)

// HoldScope is the kind of target that a hold has.
type HoldScope uint8

// The scopes of holds. Their numbers are part of the on-disk formats.
const (
	HoldKey   HoldScope = iota + 1 // the tasks of one fair key
	HoldKind                       // the tasks of one kind
	HoldQueue                      // all tasks of the queue
)

// HoldTarget selects the tasks of a queue that a hold covers.
type HoldTarget struct {
	Scope HoldScope
	Name  string // the fair key or kind; empty for the tasks without one, and for HoldQueue
}

// ActiveHold is a hold that is in force. It keeps the tasks of its target from being leased.
type ActiveHold struct {
	Target HoldTarget
	Until  Time // 0 if it lasts until it is lifted
	Reason string
	SetBy  string // the caller, or the worker whose handler set it
	SetAt  Time
	Task   ID // the task whose handler set it, or 0
}

// hold is the record of an ActiveHold.
//
// Invariant: a hold exists exactly while its target is marked, in fairKey.held, in node.held of the
// kind's classes, or in queue.held.
type hold struct {
	ActiveHold
	queue  uint32    // the number of its queue
	place  uint32    // position in holdTable.ending, from 1; 0 if it has no end
	stored uniqueKey // its key in the state file
	statehash.Part
}

// holdTable has the holds of all queues. The machine reaches it through the row of KindHold in
// recordKinds.
//
// Invariant: byStored has every hold, ending has those with an end, and queue.holds has those of
// each queue.
type holdTable struct {
	byStored map[uniqueKey]*hold                 // by key in the state file
	ending   container.IndexedHeap[*hold, byEnd] // a heap, earliest end first
	hashes   hashSum                             // the holds' part of the state hash
}

func newHoldTable() holdTable { return holdTable{byStored: map[uniqueKey]*hold{}} }

// byEnd orders holds by their ends, and breaks ties in the same way on every member.
type byEnd struct{}

func (byEnd) Less(a, b *hold) bool {
	if a.Until != b.Until {
		return a.Until < b.Until
	}
	return cmp.Or(cmp.Compare(a.queue, b.queue), a.Compare(b.Target)) < 0
}

// SetPosition records where the heap has moved a hold, so that touch finds it without a search.
func (byEnd) SetPosition(hold *hold, place int) { hold.place = uint32(place) }

// Compare orders the holds of a queue by scope, and then by name.
func (h *hold) Compare(target HoldTarget) int {
	return cmp.Or(
		cmp.Compare(h.Target.Scope, target.Scope),
		strings.Compare(h.Target.Name, target.Name),
	)
}

// end is Until, or the largest time for a hold that lasts until it is lifted.
func (h *ActiveHold) end() Time { return cmp.Or(h.Until, math.MaxInt64) }

// storedKey returns the key of a target's hold in the state file: a hash of the queue number and
// the target. A time rewind visits holds and fair keys in the same pass, so their keys must differ
// (see rewinder). holdBit ensures that, because no queue number has it.
func (t HoldTarget) storedKey(queue uint32) uniqueKey {
	const holdBit = 1 << 31
	return makeUniqueKey(queue|holdBit, string(t.append(nil)))
}

// hasPrevailingHold reports whether the target of next already has a hold that next must not
// replace. The hold that ends later prevails. If both end together, an operator can replace the
// current one, but a handler cannot.
func (q *queue) hasPrevailingHold(next *ActiveHold) bool {
	current := q.holds.Get(next.Target)
	if current == nil {
		return false
	}
	if current.end() == next.end() {
		setByHandler := next.Task != 0
		return setByHandler
	}
	return current.end() > next.end()
}

// place creates or extends a hold. It never shortens one.
func (t *holdTable) place(m *Machine, queue *queue, next ActiveHold) {
	if queue.hasPrevailingHold(&next) {
		return
	}

	placed := queue.holds.Get(next.Target)
	if placed == nil {
		placed = t.add(m, queue, next.Target)
	} else {
		queue.countControl(m, -placed.footprint()) // counted again below, with its new strings
	}

	// The strings of next alias a log entry or the state file, which the hold outlives.
	next.Target = placed.Target
	next.Reason = strings.Clone(next.Reason)
	next.SetBy = strings.Clone(next.SetBy)
	placed.ActiveHold = next

	queue.countControl(m, placed.footprint())
	t.touch(m, placed)
}

// add creates the record for a target that has no hold, and closes its part of the ready tree.
func (t *holdTable) add(m *Machine, queue *queue, target HoldTarget) *hold {
	added := &hold{queue: queue.number, stored: target.storedKey(queue.number)}
	added.Target = HoldTarget{Scope: target.Scope, Name: strings.Clone(target.Name)}
	t.byStored[added.stored] = added
	queue.holds.Add(added.Target, added)
	added.Target.mark(m, queue, true /* held */)
	return added
}

// touch marks a changed hold for saving and rehashing, and updates its position in the heap of holds
// that have an end time.
func (t *holdTable) touch(m *Machine, hold *hold) {
	m.dirty.markKey(KindHold, hold.stored)
	t.hashes.Changed(hold)

	hasEnd := hold.Until != 0
	inHeap := hold.place != 0
	index := int(hold.place) - 1
	switch {
	case hasEnd && inHeap:
		t.ending.Fix(byEnd{}, index)
	case hasEnd:
		t.ending.Add(byEnd{}, hold)
	case inHeap:
		t.ending.Remove(byEnd{}, index)
	}
}

// end removes a hold, and offers the tasks that it covered to workers again.
func (t *holdTable) end(m *Machine, hold *hold) {
	queue := m.queues[hold.queue]
	hold.Until = 0 // so that touch removes it from t.ending
	t.touch(m, hold)
	t.hashes.Drop(hold)
	delete(t.byStored, hold.stored)
	queue.holds.Remove(hold.Target)
	queue.countControl(m, -hold.footprint())

	hold.Target.mark(m, queue, false /* held */)
	if queue.live[Pending] > 0 {
		m.announce(queue)
	}
}

// next returns when the next hold ends.
func (t *holdTable) next() (Time, bool) {
	if len(t.ending) == 0 {
		return 0, false
	}
	return t.ending[0].Until, true
}

// expire ends the holds that are due. It runs before the commands of every log entry, so its work
// is bounded. If holds remain due, next reports them, and the leader proposes a Tick.
func (t *holdTable) expire(m *Machine) {
	if m.isRewinding() {
		return // some ends may not have been corrected yet
	}
	for range m.bounds.transitions {
		until, ok := t.next()
		if !ok || until > m.now {
			return
		}
		t.end(m, t.ending[0])
	}
}

// rewind corrects the times of a hold after the state time was set back.
func (t *holdTable) rewind(m *Machine, key uniqueKey) {
	hold := t.byStored[key]
	hold.Until = m.timeRewind.counted(hold.Until, hold.SetAt) // needs the uncorrected SetAt
	hold.SetAt = m.timeRewind.past(hold.SetAt)
	t.touch(m, hold)
}
