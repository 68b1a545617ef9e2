package task

import (
	"cmp"
	"slices"
)

// This file has the rewinders of the records other than tasks, schedules, holds and breakers. A
// corrected record gets a new alarm for its earlier deadline. The old alarm stays and has no
// effect, because it fires later.

func (m *Machine) queueKeys() (keys []uniqueKey) {
	for q := range m.allQueues() {
		keys = append(keys, numberKey(uint64(q.number)))
	}
	return keys
}

func (m *Machine) rewindQueue(key uniqueKey) {
	w := &m.timeRewind
	q := m.queues[keyNumber(key)]
	m.touchQueue(q)
	q.keysUntil = w.deadline(q.keysUntil)
	q.limit = bucket(w.deadline(Time(q.limit)))
	q.streak.since = w.past(q.streak.since)
	q.breakers.since = w.past(q.breakers.since)
	q.cuts.LastAt = w.past(q.cuts.LastAt)
	m.limitQueue(q)
	m.rewindHistory(&q.history)
	q.history.alarmAt = 0
	if len(q.history.blocks) > 0 {
		m.armRetention(q)
	}
}

// rewindHistory corrects the times of a history's blocks. Finished tasks are never rewritten, so it
// also stores the correction for readers to apply; see CorrectFinished.
func (m *Machine) rewindHistory(h *history) {
	w := &m.timeRewind
	m.budget -= len(h.blocks) / 64
	i := slices.IndexFunc(h.blocks, func(b historyBlock) bool { return b.last > w.to })
	if i < 0 {
		return
	}
	c := correction{by: w.by, floor: w.past(h.blocks[i].start)}
	if i > 0 {
		c.floor = max(c.floor, h.blocks[i-1].last)
	}
	c.floor = cmp.Or(w.floor, c.floor)
	if start := h.blocks[i].start; start > w.to {
		w.wrongSince = min(w.wrongSince, start)
	}
	for k := range h.blocks {
		b := &h.blocks[k]
		b.start = c.apply(b.start)
		b.last = c.apply(b.last)
	}
	h.corrections = slices.DeleteFunc(h.corrections, func(c historyCorrection) bool { return c.below <= h.first })
	h.corrections = append(h.corrections, historyCorrection{c, h.next})
}

// rateLimitedKeys lists the fair keys that have rate limit state.
func (m *Machine) rateLimitedKeys() (keys []uniqueKey) {
	for t := range m.fairKeys.each {
		if t.limit != 0 {
			keys = append(keys, t.stored)
		}
	}
	return keys
}

func (m *Machine) rewindFairKey(key uniqueKey) {
	t := m.fairKeys.Get(m.fairKeys.byStored[key])
	t.limit = bucket(m.timeRewind.deadline(Time(t.limit)))
	m.touchFairKey(t)
	m.limitFairKey(t)
	m.dropFairKeyIfUnused(t)
}

// endedWindows lists the unique windows that have outlived their tasks. The other windows are
// corrected with their tasks.
func (m *Machine) endedWindows() (keys []uniqueKey) {
	for key, e := range m.unique {
		if !m.hasKey(e.holder, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

func (m *Machine) rewindWindow(key uniqueKey) {
	e := m.unique[key]
	e.until = m.timeRewind.deadline(e.until)
	m.unique[key] = e
	m.dirty.markUnique(key)
	m.dirty.bytes += recordOverhead
	m.alarms.Push(alarm{at: e.until, kind: alarmUnique, key: key})
}

func (m *Machine) rewindSession(index uint32) {
	s := m.sessions.all[index]
	s.openedAt = m.timeRewind.past(s.openedAt)
	s.silentSince = m.timeRewind.deadline(s.silentSince)
	m.timeRewind.events(&s.outcomes.Since, &s.outcomes.LastFailedAt, &s.failedAt)
	m.touchSession(s)
}

func (p *producer) rewind(m *Machine) {
	p.lastUsed = m.timeRewind.past(p.lastUsed)
	m.producersByUse.put(&p.eviction, p.id, p.lastUsed, p.size())
	m.producerOwners.put(p)
	m.dirty.markID(KindProducer, p.id)
	m.dirty.bytes += p.size()
	m.budget -= p.size() / rewindBytes
	m.alarms.Push(alarm{at: after(p.lastUsed, ProducerTTL), kind: alarmProducer, id: p.id})
}

// rewindRequests corrects the times of request IDs within the budget, keeping them in order. It
// reports whether it has reached the last one.
func (m *Machine) rewindRequests() bool {
	w := &m.timeRewind
	l := &m.requests
	sequence := max(keyNumber(w.cursor)+1, l.first)
	for ; sequence < l.end() && m.budget > 0; sequence++ {
		i := int(sequence - l.first)
		e := l.entries.At(i)
		at := w.past(e.at)
		if i > 0 {
			at = max(at, l.entries.At(i-1).at)
		}
		if at != e.at && sequence < l.firstUnsaved {
			m.dirty.markID(KindRequest, sequence)
			m.dirty.bytes += e.size()
		}
		e.at = at
		w.cursor = numberKey(sequence)
		m.budget -= 1 + len(e.items)/rewindBytes
	}
	return sequence >= l.end()
}
