package task

import (
	"crypto/sha256"
	"encoding/binary"
)

// uniqueKey stands for a queue and a key of a user: the first half of SHA-256, so that nobody can make two keys meet,
// and without a pointer.
type uniqueKey [16]byte

// uniqueEntry says who has a key.
//
// Invariant: an entry exists while its holder is live, not a dead letter and flagged flagUnique, or until `until`.
type uniqueEntry struct {
	holder ID
	until  Time // the end of its window; 0: none
}

func makeUniqueKey(queue uint32, key string) uniqueKey {
	b := make([]byte, 4, 4+len(key))
	binary.BigEndian.PutUint32(b, queue)
	sum := sha256.Sum256(append(b, key...))
	return uniqueKey(sum[:16])
}

// claim asks for the key: it returns the answer to whoever wanted it, or that it is free, once the task victim, if there
// is one, has been replaced.
func (m *Machine) claim(key uniqueKey, mode UniqueMode) (answer Item, victim slot, free bool) {
	e, taken := m.unique[key]
	if !taken {
		return Item{}, 0, true
	}
	return m.claimOf(e, !m.hasKey(e.holder, key), mode)
}

// isAgain reports whether a key is taken only until the end of its window, and by the very task that a new one runs again: who retries a task that
// has ended wants it once more.
func (m *Machine) isAgain(key uniqueKey, t *NewTask) bool {
	e, taken := m.unique[key]
	return taken && t.RetryOf == e.holder && !m.hasKey(e.holder, key) && m.level >= levelRetryInUniqueWindow
}

// claimOf asks for a key that has an entry, whose holder has ended or not.
func (m *Machine) claimOf(e uniqueEntry, ended bool, mode UniqueMode) (answer Item, victim slot, free bool) {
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
		if s := m.index.get(e.holder); !m.inProgress(m.tasks.at(s)) {
			return Item{}, s, true
		}
	case UniqueDebounce: // one that waits has been put off already
		if ended {
			return Item{}, 0, true
		}
		return Item{}, m.index.get(e.holder), true
	}
	return Item{ID: e.holder, Code: UniqueTaken}, 0, false
}

// takeKey gives a key of a queue to a task.
func (m *Machine) takeKey(q *queue, key uniqueKey, id ID, window Duration) {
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
	if !m.loading {
		m.dirty.unique(key)
	}
}

// spareKeys keeps every queue until the windows that there are by now are over: whose they are isn't known.
func (m *Machine) spareKeys() {
	last := Time(0)
	for _, e := range m.unique {
		last = max(last, e.until)
	}
	if last <= m.now {
		return
	}
	for q := range m.named() {
		q.keysUntil = last
		m.touchQueue(q)
	}
}

// releaseUnique frees the key of a task that ended, unless its window goes on.
func (m *Machine) releaseUnique(r *record) {
	if r.flags&flagUnique == 0 {
		return
	}
	r.flags &^= flagUnique
	key := makeUniqueKey(m.tasks.shape(r).queue, m.coldOf(r).uniqueKey)
	e := m.unique[key]
	if e.holder != r.id {
		return
	}
	m.dirty.unique(key)
	if e.until <= m.now {
		delete(m.unique, key)
	}
}

// retakeUnique gives a revived task its key again if that is free; else it goes on without it.
func (m *Machine) retakeUnique(r *record, c *cold) {
	if c.uniqueKey == "" {
		return
	}
	key := makeUniqueKey(m.tasks.shape(r).queue, c.uniqueKey)
	e, taken := m.unique[key]
	if taken && e.holder != r.id && (e.until > m.now || m.hasKey(e.holder, key)) {
		return
	}
	r.flags |= flagUnique
	m.takeKey(m.queueOf(r), key, r.id, c.windowEnd(r.enqueued)-m.now)
}

// windowEnd is until when a task's key stays taken, whatever becomes of the task; 0: no window.
func (c *cold) windowEnd(enqueued Time) Time {
	if c.uniqueWindow <= 0 {
		return 0
	}
	return after(enqueued, c.uniqueWindow)
}

// hasKey reports whether the task is live and holds the key. One that was moved as a dead letter, and revived, holds its
// key in another queue, while its window may go on in the old one.
func (m *Machine) hasKey(id ID, key uniqueKey) bool {
	s := m.index.get(id)
	if s == 0 {
		return false
	}
	r := m.tasks.at(s)
	return r.flags&flagUnique != 0 && makeUniqueKey(m.tasks.shape(r).queue, m.coldOf(r).uniqueKey) == key
}

// windowEnded drops the entry of a key whose window is over, if its holder has ended.
func (m *Machine) windowEnded(key uniqueKey, came Time) bool {
	e, ok := m.unique[key]
	if !ok || m.early(came, e.until) || m.hasKey(e.holder, key) {
		return false
	}
	delete(m.unique, key)
	m.dirty.unique(key)
	return true
}

// debounce lets the task that has the key, and waits, stand for a new one: it gets the new one's payload, and waits anew;
// false: there is none. Everything else stays as it was enqueued first.
func (m *Machine) debounce(q *queue, key uniqueKey, t *NewTask) (Item, bool) {
	e, taken := m.unique[key]
	if !taken || !m.hasKey(e.holder, key) {
		return Item{}, false
	}
	s := m.index.get(e.holder)
	r := m.tasks.at(s)
	if m.inProgress(r) {
		return Item{}, false
	}
	if !q.admitsPayload(r, len(t.Payload)) {
		return Item{ID: r.id, Code: QueueFull}, true
	}
	m.touch(s, r)
	m.replacePayload(q, r, t.Payload)
	m.putOff(s, r, t)
	return Item{ID: r.id, Code: Existing, State: r.state}, true
}

// putOff lets a waiting task wait anew, but no longer than the new one says after its own enqueue, and no shorter than its
// backoff after a failure. One that has waited as long as it may keeps its place: else it would never come to run while
// others keep coming.
func (m *Machine) putOff(s slot, r *record, t *NewTask) {
	at, x := t.runAt(m.now), m.tasks.extra(r)
	if t.MaxWait > 0 {
		at = min(at, after(r.enqueued, t.MaxWait))
	}
	switch {
	case r.state == Blocked:
		m.moveExpiry(r, at)
		m.tasks.setAt(r, at) // for when it is unblocked
		m.timers.set(s, m.tasks.deadline(r))
	case r.state == Scheduled && x.failures > 0 && x.at > at:
	case at > m.now:
		m.leave(s, r)
		m.moveExpiry(r, at)
		m.tasks.setAt(r, at)
		m.transit(s, r, Scheduled)
	case r.state == Scheduled:
		m.moveExpiry(r, at)
		m.toPending(s, r)
	}
}
