package task

import (
	"cmp"
	"strings"

	"github.com/rowlock/rowlock/internal/base/excerpt"
	"github.com/rowlock/rowlock/task/internal/container"
	"github.com/rowlock/rowlock/task/internal/statehash"
)

// A circuit breaker keeps tasks from calling a service that is down. With QueueSettings.Breaker,
// each kind or each fair key of a queue has one. That kind or key is the breaker's target.
//
//	closed   Tasks start as usual. It opens when five tasks or steps in a row fail their first try.
//	open     One task, the probe, starts per interval. The others wait, and use no attempts.
//
// Any success closes a breaker, even that of a task which started before it opened. So do LiftHold,
// a change of the setting, and an hour without a probe or a failure. Retries do not count toward
// opening, because a few tasks with bad input would otherwise stop all the others.
//
// Between probes the target is paused: as under a hold, its part of the ready tree is closed, and
// no task moves. Each probe's lease pauses it again, so a lost probe needs no tracking. Unlike held
// tasks, paused tasks still count as waiting, so a breaker silences no warning about them.
//
// This file has breakerTable, which follows the outcomes of attempts. The probes are in
// breaker_probe.go, the encoding in breaker_record.go, and the queries in breaker_view.go.
// ADR 28 gives the reasons for the rules.

// BreakerMode says which tasks of a queue share a circuit breaker.
type BreakerMode uint8

// The modes. Their numbers are part of the on-disk formats.
const (
	BreakerOff  BreakerMode = iota
	BreakerKind             // the tasks of one kind
	BreakerKey              // the tasks of one fair key; tasks without a key have no breaker
)

const (
	// breakerThreshold is the number of first failures in a row that open a breaker.
	breakerThreshold = 5
	// breakerIdle is how long a breaker is remembered after its last probe or failure. It frees the
	// records of targets that have no more tasks.
	breakerIdle = 3600 * second
	// maxBreakerError is the length in bytes to which the last error is truncated. It is kept in
	// memory, and a queue can have an open breaker for each fair key.
	maxBreakerError = 256
)

// breaker is the record of a target that has had a first failure since its last success.
//
// Invariants:
//   - pausedUntil is set exactly while the target is marked, in node.paused of the kind's classes
//     or through fairKey.closed.
//   - The fair key of an open breaker exists, so that it is listed even if it has no pending task.
type breaker struct {
	queue    uint32 // the number of its queue
	name     string // the kind or fair key
	failures uint8  // first failures in a row, up to breakerThreshold
	activeAt Time   // of the last probe or failure

	// These are set only while it is open.
	openedAt    Time
	pausedUntil Time     // 0 if a probe may start
	newestNext  bool     // the next probe is the newest task; see breaker_probe.go
	lastTask    ID       // the task that failed last
	lastError   string   // that task's error
	lastTook    Duration // how long its attempt had run

	place  uint32    // position in breakerTable.due, from 1
	stored uniqueKey // its key in the state file
	statehash.Part
}

func (b *breaker) isOpen() bool { return b.failures >= breakerThreshold }

// idleAt returns when the breaker is forgotten, unless a probe or a failure comes first.
func (b *breaker) idleAt() Time { return after(b.activeAt, breakerIdle) }

// dueAt returns when the breaker next changes by itself.
func (b *breaker) dueAt() Time {
	if b.pausedUntil == 0 {
		return b.idleAt()
	}
	return min(b.pausedUntil, b.idleAt())
}

// Compare orders the breakers of a queue by name.
func (b *breaker) Compare(name string) int { return strings.Compare(b.name, name) }

// byDueTime orders breakers by dueAt, and breaks ties in the same way on every member.
type byDueTime struct{}

func (byDueTime) Less(a, b *breaker) bool {
	if a.dueAt() != b.dueAt() {
		return a.dueAt() < b.dueAt()
	}
	return cmp.Or(cmp.Compare(a.queue, b.queue), a.Compare(b.name)) < 0
}

func (byDueTime) SetPosition(breaker *breaker, place int) { breaker.place = uint32(place) }

// queueBreakers indexes the breakers of one queue. They all belong to its current BreakerMode.
type queueBreakers struct {
	all   container.SortedSet[string, *breaker]
	open  container.SortedSet[string, *breaker]
	since Time // when the mode was set, or 0 for BreakerOff
	bytes int  // their part of queue.controlBytes
}

// openBreaker returns the open breaker of a kind or fair key, or nil.
func (q *queue) openBreaker(mode BreakerMode, name string) *breaker {
	if q.settings.Breaker != mode {
		return nil
	}
	return q.breakers.open.Get(name)
}

// breakerName returns the kind or fair key whose breaker covers a task, or false if none does.
func (m *Machine) breakerName(rec *record) (string, bool) {
	switch m.queueOf(rec).settings.Breaker {
	case BreakerKind:
		return m.kindOf(rec), true
	case BreakerKey:
		key := m.keysOf(rec).fairKey
		return key, key != ""
	default:
		return "", false
	}
}

// breakerTable has the breakers of all queues. The machine reaches it through the row of
// KindBreaker in recordKinds.
//
// Invariant: byStored and due have every breaker, and queue.breakers has those of each queue.
type breakerTable struct {
	byStored map[uniqueKey]*breaker                     // by key in the state file
	due      container.IndexedHeap[*breaker, byDueTime] // a heap, earliest first
	hashes   hashSum                                    // the breakers' part of the state hash
	bytes    int                                        // their part of Machine.controlBytes
}

func newBreakerTable() breakerTable { return breakerTable{byStored: map[uniqueKey]*breaker{}} }

// footprint estimates the memory of all breakers.
func (t *breakerTable) footprint() int { return t.bytes }

// of returns the record of a task's breaker, or nil if there is none.
func (t *breakerTable) of(m *Machine, rec *record) *breaker {
	if len(t.due) == 0 {
		return nil
	}
	name, ok := m.breakerName(rec)
	if !ok {
		return nil
	}
	return m.queueOf(rec).breakers.all.Get(name)
}

// noteFailure counts a failed attempt of a task or of one of its steps. isFirst says that it is the
// first of that task or step. It must be called before the error is added to the task.
func (t *breakerTable) noteFailure(m *Machine, rec *record, isFirst bool, text string) {
	name, ok := m.breakerName(rec)
	if !ok {
		return
	}
	queue := m.queueOf(rec)

	// If the breaker is turned on during an outage, every task may have failed already.
	counts := isFirst || m.lastErrorOf(rec).At < queue.breakers.since
	if counts && queue.breakers.all.Get(name) == nil {
		t.add(m, breaker{queue: queue.number, name: name})
	}
	breaker := queue.breakers.all.Get(name)
	if breaker == nil {
		return
	}

	wasOpen := breaker.isOpen()
	breaker.activeAt = m.now
	if counts && !wasOpen {
		breaker.failures++
	}
	if breaker.isOpen() {
		breaker.lastTask = rec.id
		breaker.lastTook = m.now - m.tasks.extra(rec).started
		t.setError(m, breaker, text)
	}
	t.touch(m, breaker)

	if breaker.isOpen() && !wasOpen {
		breaker.openedAt = m.now
		queue.breakers.open.Add(name, breaker)
		t.pause(m, breaker)
	}
}

// lastErrorOf returns a task's last error, or the zero value. Its strings alias the arena.
func (m *Machine) lastErrorOf(rec *record) AttemptError {
	var fields cold
	last, _ := fields.readLastError(new(newReader(m.coldBytes(rec))))
	return last
}

// noteOutcome closes the breaker of a running task if its outcome is a success.
func (t *breakerTable) noteOutcome(m *Machine, rec *record, outcome *Outcome) {
	if breaker := t.of(m, rec); breaker != nil && m.isSuccess(rec, outcome) && !m.reportsOnKey(rec) {
		t.close(m, breaker)
	}
}

// reportsOnKey reports whether a task is a failure task under the breaker of a fair key. Its success
// says nothing about the service, and would keep a series of dead letters from opening the breaker.
func (m *Machine) reportsOnKey(rec *record) bool {
	byKey := m.queueOf(rec).settings.Breaker == BreakerKey
	return byKey && m.level >= levelInheritedKeys && m.coldOf(rec).failure != nil
}

// isSuccess reports whether a handler has run without a failure. Waiting counts too, because a task
// that polls or sleeps may not complete for days.
func (m *Machine) isSuccess(rec *record, outcome *Outcome) bool {
	switch outcome.Kind {
	case OutcomeComplete:
		return true
	case OutcomeSnooze:
		return outcome.Hold == nil && !outcome.isUnreached() && outcome.Revoke == NotRevoked
	case OutcomeSuspend:
		return len(m.activeRetries(rec)) == 0
	default:
		return false
	}
}

// add stores a copy of the record for a target that has none.
func (t *breakerTable) add(m *Machine, record breaker) *breaker {
	added := &record
	added.name = strings.Clone(added.name)
	added.lastError = strings.Clone(added.lastError)
	added.stored = breakerKey(added.queue, added.name)

	t.byStored[added.stored] = added
	t.due.Add(byDueTime{}, added)
	m.queues[added.queue].breakers.all.Add(added.name, added)
	t.count(m, added, +1)
	t.touch(m, added)
	return added
}

// setError replaces a breaker's last error with a copy of text.
func (t *breakerTable) setError(m *Machine, breaker *breaker, text string) {
	t.count(m, breaker, -1)
	breaker.lastError = strings.Clone(excerpt.Head(text, maxBreakerError))
	t.count(m, breaker, +1)
}

// count adds (+1) or subtracts (-1) the memory of a breaker.
func (t *breakerTable) count(m *Machine, breaker *breaker, sign int) {
	change := sign * breaker.footprint()
	queue := m.queues[breaker.queue]
	t.bytes += change
	queue.breakers.bytes += change
	queue.countControl(m, change)
}

// touch marks a changed breaker for saving and rehashing, and updates its position in the heap.
func (t *breakerTable) touch(m *Machine, breaker *breaker) {
	m.dirty.markKey(KindBreaker, breaker.stored)
	t.hashes.Changed(breaker)
	t.due.Fix(byDueTime{}, int(breaker.place)-1)
}

// close removes a breaker's record, and offers the tasks that it paused to workers again.
func (t *breakerTable) close(m *Machine, breaker *breaker) {
	queue := m.queues[breaker.queue]
	if breaker.isOpen() {
		queue.breakers.open.Remove(breaker.name)
		t.setPause(m, breaker, 0)
	}

	m.dirty.markKey(KindBreaker, breaker.stored)
	t.hashes.Drop(breaker)
	t.due.Remove(byDueTime{}, int(breaker.place)-1)
	delete(t.byStored, breaker.stored)
	queue.breakers.all.Remove(breaker.name)
	t.count(m, breaker, -1)
}

// closeAll closes the breakers of a queue.
func (t *breakerTable) closeAll(m *Machine, queue *queue) {
	for queue.breakers.all.Len() > 0 {
		t.close(m, queue.breakers.all.Last())
	}
}

// changeMode is called before a queue's setting becomes mode.
func (t *breakerTable) changeMode(m *Machine, queue *queue, mode BreakerMode) {
	if mode == queue.settings.Breaker {
		return
	}
	t.closeAll(m, queue)
	queue.breakers.since = 0
	if mode != BreakerOff {
		queue.breakers.since = m.now
	}
}

// next returns when the next breaker is due.
func (t *breakerTable) next() (Time, bool) {
	if len(t.due) == 0 {
		return 0, false
	}
	return t.due[0].dueAt(), true
}

// expire ends the pauses that are over, and closes idle breakers. Like holdTable.expire, it runs
// before the commands of every log entry, and leaves any excess to a Tick.
func (t *breakerTable) expire(m *Machine) {
	if m.isRewinding() {
		return // some times may not have been corrected yet
	}
	for range m.bounds.transitions {
		if at, ok := t.next(); !ok || at > m.now {
			return
		}
		breaker := t.due[0]
		if breaker.idleAt() <= m.now {
			t.close(m, breaker)
		} else {
			t.setPause(m, breaker, 0)
		}
	}
}

// rewind corrects the times of a breaker after the state time was set back. The wrong time may have
// inflated the last attempt's duration and with it the pause, so both start again.
func (t *breakerTable) rewind(m *Machine, key uniqueKey) {
	breaker := t.byStored[key]
	m.timeRewind.events(&breaker.openedAt, &breaker.activeAt)
	breaker.lastTook = 0
	breaker.pausedUntil = min(breaker.pausedUntil, after(m.now, breaker.interval(m.now)))
	t.touch(m, breaker)
}

// scope returns the scope of the breakers' targets, or 0 for BreakerOff.
func (mode BreakerMode) scope() HoldScope {
	return [...]HoldScope{BreakerKind: HoldKind, BreakerKey: HoldKey}[mode]
}

// openBreakerOf returns the open breaker of a target, or nil.
func (q *queue) openBreakerOf(target HoldTarget) *breaker {
	if target.Scope != q.settings.Breaker.scope() {
		return nil
	}
	return q.breakers.open.Get(target.Name)
}

// footprint estimates the memory of a breaker in bytes.
func (b *breaker) footprint() int { return breakerFootprint + len(b.name) + len(b.lastError) }
