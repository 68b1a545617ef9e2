package task

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"
)

// uniqueKey is the first half of the SHA-256 of a queue number and a user's key. The hash makes
// deliberate collisions impractical, and the type contains no pointer.
type uniqueKey [16]byte

// uniqueEntry records the holder of a unique key.
//
// Invariant: the entry exists while its holder is live with flagHoldsUnique, which a dead letter
// never has, and at least until its window ends.
type uniqueEntry struct {
	holder ID
	until  Time // end of its window, or 0
}

func makeUniqueKey(queue uint32, key string) uniqueKey {
	b := make([]byte, 4, 4+len(key))
	binary.BigEndian.PutUint32(b, queue)
	sum := sha256.Sum256(append(b, key...))
	return uniqueKey(sum[:16])
}

// claim decides whether a new task may take a key, without changing anything. If free is false,
// resp is the response for the new task. Otherwise victim is the task that must first give up the
// key, or 0.
func (m *Machine) claim(key uniqueKey, mode UniqueMode) (resp Item, victim slot, free bool) {
	e, taken := m.unique[key]
	if !taken {
		return Item{}, 0, true
	}
	return m.claimOf(e, !m.hasKey(e.holder, key), mode)
}

// isRerun reports whether t is a retry of the ended task whose window still holds the key. An
// explicit retry may take the key despite the window.
func (m *Machine) isRerun(key uniqueKey, t *NewTask) bool {
	e, taken := m.unique[key]
	return taken && t.RetryOf == e.holder && !m.hasKey(e.holder, key) && m.level >= levelRetryInUniqueWindow
}

// claimOf is like claim, for a key with the entry e. ended reports whether the key's holder has
// ended.
func (m *Machine) claimOf(e uniqueEntry, ended bool, mode UniqueMode) (resp Item, victim slot, free bool) {
	if ended && e.until <= m.now {
		return Item{}, 0, true
	}
	switch mode {
	case UniqueReturn:
		return Item{ID: e.holder, Code: Existing}, 0, false
	case UniqueReplace:
		if ended {
			return Item{}, 0, true
		}
		if s := m.index.get(e.holder); !m.isInProgress(m.tasks.at(s)) {
			return Item{}, s, true
		}
	case UniqueDebounce: // Machine.debounce has already handled a holder that keeps the key
		if ended {
			return Item{}, 0, true
		}
		return Item{}, m.index.get(e.holder), true
	}
	return Item{ID: e.holder, Code: UniqueTaken}, 0, false
}

// KeyWindow returns the holder of a unique key and the end of the key's window. Both are 0 unless a
// window is open.
func (m *Machine) KeyWindow(queue, key string) (holder ID, until Time) {
	if q := m.queueNames[queue]; q != nil {
		if e := m.unique[makeUniqueKey(q.number, key)]; e.until > m.now {
			return e.holder, e.until
		}
	}
	return 0, 0
}

// takeKey makes the task id the holder of a key in q.
func (m *Machine) takeKey(q *queue, key uniqueKey, id ID, window Duration) {
	if dead := m.keptKeys[key]; dead != 0 && !m.loading {
		s := m.index.get(dead)
		m.dropKeptKey(s, m.tasks.at(s))
	}
	e := uniqueEntry{holder: id}
	if window > 0 {
		e.until = after(m.now, window)
		if m.level >= levelIdleQueueEviction && !m.loading && e.until > q.keysUntil {
			q.keysUntil = e.until
			m.touchQueue(q)
		}
		m.alarms.push(alarm{at: e.until, kind: alarmUnique, key: key})
	}
	m.unique[key] = e
	if m.meter.mode == meterAll {
		m.meterWindow(key, q.name)
	}
	if !m.loading {
		m.dirty.markUnique(key)
	}
}

// protectUniqueWindows prevents the eviction of any queue until all existing unique windows have
// ended. Keys are hashed, so the queue of a window is unknown.
func (m *Machine) protectUniqueWindows() {
	last := Time(0)
	for _, e := range m.unique {
		last = max(last, e.until)
	}
	if last <= m.now {
		return
	}
	for q := range m.allQueues() {
		q.keysUntil = last
		m.touchQueue(q)
	}
}

// releaseUnique releases the key of a task that has ended. The key's entry remains until the key's
// window ends.
func (m *Machine) releaseUnique(r *record) {
	if r.flags&flagHoldsUnique == 0 {
		return
	}
	m.tasks.setUnique(r, false)
	key := makeUniqueKey(m.tasks.shape(r).queue, m.coldOf(r).uniqueKey)
	e := m.unique[key]
	if e.holder != r.id {
		return
	}
	m.dirty.markUnique(key)
	if e.until <= m.now {
		m.dropKey(key)
	}
}

// retakeUnique gives a retried dead letter its key again if the key is available. Otherwise the
// task runs without it.
func (m *Machine) retakeUnique(r *record, c *cold) {
	if c.uniqueKey == "" {
		return
	}
	key := makeUniqueKey(m.tasks.shape(r).queue, c.uniqueKey)
	e, taken := m.unique[key]
	if taken && e.holder != r.id && (e.until > m.now || m.hasKey(e.holder, key)) {
		return
	}
	m.tasks.setUnique(r, true)
	m.takeKey(m.queueOf(r), key, r.id, c.windowEnd(r.enqueued)-m.now)
}

// windowEnd returns the time until which a task's key stays taken even if the task ends, or 0 if it
// has no window.
func (c *cold) windowEnd(enqueued Time) Time {
	if c.uniqueWindow <= 0 {
		return 0
	}
	return after(enqueued, c.uniqueWindow)
}

// hasKey reports whether the task is live and holds the key. Comparing the key matters: a dead
// letter that was moved and retried holds its key in the new queue, while its window may continue
// in the old queue.
func (m *Machine) hasKey(id ID, key uniqueKey) bool {
	s := m.index.get(id)
	if s == 0 {
		return false
	}
	r := m.tasks.at(s)
	return r.flags&flagHoldsUnique != 0 && makeUniqueKey(m.tasks.shape(r).queue, m.coldOf(r).uniqueKey) == key
}

// windowEnded drops the entry of a key whose window and holder have both ended, and reports whether
// it did.
func (m *Machine) windowEnded(key uniqueKey, firedAt Time) bool {
	e, ok := m.unique[key]
	if !ok || m.firedEarly(firedAt, e.until) || m.hasKey(e.holder, key) {
		return false
	}
	m.dropKey(key)
	m.dirty.markUnique(key)
	return true
}

// isOtherKind reports whether data that was encoded for t must not be given to r.
func (m *Machine) isOtherKind(r *record, t *NewTask) bool {
	return m.level >= levelPayloadKeepsMeaning && m.kindOf(r) != t.Kind
}

// isBeyondTemplate reports whether r would pass the payload of a scoped template to a queue that
// the template does not name. Its author was authorized only for the queues that it names.
func (m *Machine) isBeyondTemplate(r *record, t *NewTask) bool {
	if !t.Scoped {
		return false
	}
	queue := first(m.coldOf(r).handler.Queue, t.Queue)
	return queue != t.Queue && queue != t.OnFailure.Queue
}

// yieldsKey reports whether r, the live holder of a key, continues unchanged and without the key
// when t is enqueued with it.
func (m *Machine) yieldsKey(r *record, t *NewTask) bool {
	return t.UniqueMode == UniqueDebounce && (m.isInProgress(r) || m.isOtherKind(r, t) || m.isBeyondTemplate(r, t))
}

// DebouncedBy returns the task that would receive the payload of t, or 0.
func (m *Machine) DebouncedBy(t *NewTask) ID {
	q := m.queueNames[t.Queue]
	if q == nil || t.UniqueMode != UniqueDebounce {
		return 0
	}
	return m.debouncedHolder(makeUniqueKey(q.number, t.UniqueKey), t)
}

// debouncedHolder returns the live holder of a key, or 0 if there is none or it yields the key to t.
func (m *Machine) debouncedHolder(key uniqueKey, t *NewTask) ID {
	e, taken := m.unique[key]
	if !taken || !m.hasKey(e.holder, key) {
		return 0
	}
	if m.yieldsKey(m.tasks.at(m.index.get(e.holder)), t) {
		return 0
	}
	return e.holder
}

// debounce gives the waiting holder of a key the payload, labels and cost of t, postpones it and
// restarts its GiveUpAfter period. The holder's other options are unchanged. It returns false if
// the key has no holder or the holder yields it.
func (m *Machine) debounce(q *queue, key uniqueKey, t *NewTask) (Item, bool) {
	holder := m.debouncedHolder(key, t)
	if holder == 0 {
		return Item{}, false
	}
	s := m.index.get(holder)
	r := m.tasks.at(s)
	if !q.admitsPayloadChange(r, len(t.Payload)) {
		return Item{ID: r.id, Code: QueueFull}, true
	}
	m.touch(s, r)
	m.replacePayload(q, r, t.Payload)
	c := m.coldOf(r)
	if labels := m.debouncedLabels(c.labels, t.Labels); !slices.Equal(c.labels, labels) || c.cost != t.Cost {
		c.cost = t.Cost
		c.labels = labels
		m.setCold(r, c)
		m.summaryIndex.setLabels(s, m.labelBitsOf(r))
	}
	m.postpone(s, r, t)
	return Item{ID: r.id, Code: Existing, State: r.state}, true
}

// typesLabel is the prefix of the labels in which the TypeScript SDK describes a payload. They
// would misdescribe the next payload.
const typesLabel = "rowlock.types"

// debouncedLabels returns a task's labels after a debounce with the given labels.
func (m *Machine) debouncedLabels(old, given []Label) []Label {
	switch {
	case m.level < levelPayloadKeepsMeaning:
		return old
	case m.level < levelDebounceKeepsLabels || len(given) > 0:
		return given
	}
	return slices.DeleteFunc(slices.Clone(old), func(l Label) bool { return strings.HasPrefix(l.Key, typesLabel) })
}

// postpone moves a debounced task to the run time of t, but no later than t.MaxWait after the
// task's own enqueue, and no earlier than the end of its backoff. A pending task that has reached
// MaxWait keeps its position, because continuous debouncing would otherwise starve it.
func (m *Machine) postpone(s slot, r *record, t *NewTask) {
	at := t.runAt(m.now)
	x := m.tasks.extra(r)
	basis := basisLater
	if t.MaxWait > 0 {
		at = min(at, after(r.enqueued, t.MaxWait))
	}
	if at < t.runAt(m.now) && m.level >= LevelJumps {
		basis = basisEnqueue
	}
	m.restartGiveUp(s, r, t.GiveUpAfter, at, t.Delay)
	switch {
	case r.state == Blocked:
		m.moveExpiry(r, at)
		m.noteBasis(r, t.Delay, basis)
		m.tasks.setAt(r, at) // the task's run time once it is unblocked
		m.timers.set(s, m.deadline(r))
	case r.state == Scheduled && x.failures > 0 && x.at > at:
	case at > m.now:
		m.leave(s, r)
		m.moveExpiry(r, at)
		m.noteBasis(r, t.Delay, basis)
		m.tasks.setAt(r, at)
		m.transit(s, r, Scheduled)
	case r.state == Scheduled:
		m.moveExpiry(r, at)
		m.toPending(s, r)
	}
}
