package task

import (
	"bytes"
	"cmp"

	"github.com/rowlock/rowlock/task/internal/container"
	"github.com/rowlock/rowlock/task/internal/wire"
)

// A dead letter gives up its unique key. This file is the part of the retry guard
// (dependency_retry.go) that protects the key. It refuses a dead letter in two cases:
//
//   - Another task holds the key, or has an open window on it. A later retry can succeed.
//   - The dead letter is outdated: a later task of its kind has taken the key with UniqueReplace or
//     UniqueDebounce, which say that only the latest payload counts. That lasts after the later task
//     has ended, so it is stored in cold.outdated.
//
// A task that has recorded steps does not become outdated, because the later task does not finish
// its work. Children that are retried with their parent do not pass through the guard.

// keyRefusal returns the code with which the guard refuses a task because of its unique key, or OK.
func (m *Machine) keyRefusal(rec *record) Code {
	if m.level < levelKeyGuard || rec.state != DeadLetter {
		return OK
	}
	cold := m.coldOf(rec)
	if cold.outdated {
		return KeyOutdated
	}
	if key, ok := m.keyOnRetry(rec, &cold); ok && m.isKeyTakenByOther(key, rec.id) {
		return UniqueTaken
	}
	return OK
}

// keyOnRetry returns the unique key that a retry would give a dead letter. It returns false if the
// task has no key, or its queue no longer exists.
func (m *Machine) keyOnRetry(rec *record, cold *cold) (uniqueKey, bool) {
	queue := m.queueNames[m.homeOf(rec, cold)]
	if cold.uniqueKey == "" || queue == nil {
		return uniqueKey{}, false
	}
	return makeUniqueKey(queue.number, cold.uniqueKey), true
}

// homeOf returns the name of the queue in which a dead letter would run again.
func (m *Machine) homeOf(rec *record, cold *cold) string {
	return cmp.Or(cold.origin, m.queueOf(rec).name)
}

// outdates reports whether a new task makes the earlier tasks of its key and kind outdated.
func (m *Machine) outdates(task *NewTask) bool {
	keepsLatest := task.UniqueMode == UniqueReplace || task.UniqueMode == UniqueDebounce
	return keepsLatest && m.level >= levelKeyGuard
}

// outdateHolder marks the task that continues without the key that a new task is about to take. It
// may become a dead letter later.
func (m *Machine) outdateHolder(key uniqueKey, task *NewTask) {
	if !m.outdates(task) {
		return
	}
	if holder := m.liveHolder(key); holder != nil && !m.isOtherKind(holder, task) {
		m.markOutdated(holder)
	}
}

// markOutdated marks a task as outdated, unless it has recorded steps.
func (m *Machine) markOutdated(rec *record) {
	if m.journalOf(rec).hasRecordedWork() {
		return
	}
	m.touch(m.index.Get(rec.id), rec)
	cold := m.coldOf(rec)
	cold.outdated = true
	m.setCold(rec, cold)
}

// deadHolders finds the dead letters that a new task makes outdated. It is derived from the tasks.
//
// Invariant: it has every dead letter that can become outdated, and only dead letters.
type deadHolders struct {
	entries container.SortedSet[deadHolder, deadHolder]
}

// deadHolder is a dead letter with a unique key.
type deadHolder struct {
	series uniqueKey // see seriesOf
	id     ID
}

// Compare orders the entries by series, and then by ID.
func (h deadHolder) Compare(other deadHolder) int {
	return cmp.Or(bytes.Compare(h.series[:], other.series[:]), cmp.Compare(h.id, other.id))
}

// seriesOf identifies the tasks of one queue, kind and unique key. It uses the queue's name, because
// a dead letter can outlive the queue in which it died.
func seriesOf(queue, kind, key string) uniqueKey {
	b := wire.AppendBytes(nil, queue)
	b = wire.AppendBytes(b, kind)
	b = wire.AppendBytes(b, key)
	return makeUniqueKey(0, string(b))
}

// asDeadHolder returns the entry that a dead letter has, if it is listed.
func (m *Machine) asDeadHolder(rec *record, cold *cold) deadHolder {
	series := seriesOf(m.homeOf(rec, cold), m.kindOf(rec), cold.uniqueKey)
	return deadHolder{series: series, id: rec.id}
}

// canBecomeOutdated reports whether a dead letter belongs in deadHolders.
func (c *cold) canBecomeOutdated() bool {
	return c.uniqueKey != "" && !c.outdated && !c.journal.hasRecordedWork()
}

func (d *deadHolders) has(entry deadHolder) bool { return d.entries.Get(entry) == entry }

// add lists a task if it is a dead letter that can become outdated.
func (d *deadHolders) add(m *Machine, rec *record) {
	if rec.state == DeadLetter && rec.cold != 0 {
		d.addDecoded(m, rec, new(m.coldOf(rec)))
	}
}

// addDecoded is add for a dead letter with the given cold fields.
func (d *deadHolders) addDecoded(m *Machine, rec *record, cold *cold) {
	if !cold.canBecomeOutdated() {
		return
	}
	if entry := m.asDeadHolder(rec, cold); !d.has(entry) {
		d.entries.Add(entry, entry)
	}
}

// remove unlists a task if it is listed. It must precede every change of a dead letter's state or
// home queue.
func (d *deadHolders) remove(m *Machine, rec *record) {
	if rec.state != DeadLetter || d.entries.Len() == 0 {
		return
	}
	cold := m.coldOf(rec)
	if cold.uniqueKey == "" {
		return
	}
	if entry := m.asDeadHolder(rec, &cold); d.has(entry) {
		d.entries.Remove(entry)
	}
}

// outdate marks the dead letters that an accepted task makes outdated. Each is marked only once, so
// the work is bounded by the number of deaths.
func (d *deadHolders) outdate(m *Machine, task *NewTask) {
	if d.entries.Len() == 0 || !m.outdates(task) {
		return
	}

	d.outdateSeries(m, seriesOf(task.Queue, task.Kind, task.UniqueKey))
	for _, kind := range m.formerKindsOf(task) {
		d.outdateSeries(m, seriesOf(task.Queue, kind, task.UniqueKey))
	}
}

// outdateSeries marks the dead letters of one series.
func (d *deadHolders) outdateSeries(m *Machine, series uniqueKey) {
	var outdated []deadHolder
	for entry := range d.entries.From(deadHolder{series: series}) {
		if entry.series != series {
			break
		}
		outdated = append(outdated, entry)
	}
	for _, entry := range outdated {
		d.entries.Remove(entry)
		m.markOutdated(m.tasks.At(m.index.Get(entry.id)))
	}
}

// footprint estimates the memory of the entries in bytes.
func (d *deadHolders) footprint() int { return d.entries.Len() * deadHolderFootprint }
