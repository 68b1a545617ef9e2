package task

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/rowlock/rowlock/task/internal/container"
	"github.com/rowlock/rowlock/task/internal/memory"
	"github.com/rowlock/rowlock/task/internal/wire"
)

// journalValueRecords is the row of KindJournalValue in recordKinds. Its check covers the journals too.
var journalValueRecords = recordKind{
	keyed:  true,
	load:   (*Loader).value,
	encode: func(m *Machine, b []byte, k recordKey) []byte { return m.journals.appendValue(m, b, k.key) },
	shrink: func(m *Machine, s *container.Shrinker) {
		container.ShrinkMap(s, &m.journals.values)
		container.ShrinkMap(s, &m.journals.keptKeys)
		container.ShrinkSlice(s, &m.journals.abandoned)
	},
	checks: []func(*checker){(*checker).journals},
}

// valueKey identifies the value of a journal entry that is not stored inline.
type valueKey struct {
	task   ID
	number uint32
}

func (k valueKey) compare(o valueKey) int {
	return cmp.Or(cmp.Compare(k.task, o.task), cmp.Compare(k.number, o.number))
}

func (k valueKey) stored() (key uniqueKey) {
	binary.BigEndian.PutUint64(key[:], uint64(k.task))
	binary.BigEndian.PutUint64(key[8:], uint64(k.number))
	return key
}

func readValueKey(key []byte) valueKey {
	return valueKey{ID(binary.BigEndian.Uint64(key)), uint32(binary.BigEndian.Uint64(key[8:]))}
}

// JournalValueKey returns the key of an entry's record of KindJournalValue.
func JournalValueKey(id ID, number uint32) []byte {
	key := valueKey{id, number}.stored()
	return key[:]
}

// ValueKey returns the key of the record of KindJournalValue that has the entry's value.
func (e *JournalEntry) ValueKey(id ID) []byte { return JournalValueKey(id, cmp.Or(e.origin, e.Number)) }

// cachedValue is a journal value in the arena. Cached values count as cached payloads. The state
// hash covers them through their entries' checksums.
//
// Invariant: a value is cached until the state file has it. A record that is marked as changed but
// has no cached value has therefore been deleted.
type cachedValue struct {
	ref    memory.Ref
	length int
}

func (t *journalTable) putValue(m *Machine, key valueKey, value []byte) {
	t.values[key] = cachedValue{m.arena.Put(value), len(value)}
	m.resident += len(value)
	m.dirty.markKey(KindJournalValue, key.stored())
	m.dirty.bytes += recordOverhead + len(value)
}

func (t *journalTable) deleteValue(m *Machine, key valueKey) {
	t.uncacheValue(m, key)
	m.dirty.markKey(KindJournalValue, key.stored())
}

// deleteValues deletes the values of a task that leaves memory.
func (t *journalTable) deleteValues(m *Machine, r *record) {
	for _, e := range m.journalOf(r).all() {
		if e.has(entryExternal) {
			t.deleteValue(m, valueKey{r.id, e.origin()})
		}
	}
}

// compactValues moves a task's cached values out of sparse blocks, and returns the work, in tasks.
func (t *journalTable) compactValues(m *Machine, r *record) (work int) {
	for _, e := range m.journalOf(r).all() {
		work++
		if !e.has(entryExternal) {
			continue
		}
		key := valueKey{r.id, e.origin()}
		if v, ok := t.values[key]; ok {
			work += m.compactItem(&v.ref)
			t.values[key] = v
		}
	}
	return work
}

func (t *journalTable) uncacheValue(m *Machine, key valueKey) {
	if v, ok := t.values[key]; ok {
		m.arena.Release(v.ref)
		m.resident -= v.length
		delete(t.values, key)
	}
}

// cachedValue returns a value that aliases the arena, or nil if only the state file has it.
func (t *journalTable) cachedValue(m *Machine, key valueKey) []byte {
	if v, ok := t.values[key]; ok {
		return m.arena.Get(v.ref, v.length)
	}
	return nil
}

// appendValue encodes a record of KindJournalValue. It returns nil if the value was deleted.
func (t *journalTable) appendValue(m *Machine, b []byte, key uniqueKey) []byte {
	value := t.cachedValue(m, readValueKey(key[:]))
	if value == nil {
		return nil
	}
	b = append(b, recordVersion)
	return append(b, value...)
}

// evictValues frees values of a committed checkpoint until the cached bytes are within the budget.
func (t *journalTable) evictValues(m *Machine, committed []Record, budget int) {
	for i := len(committed) - 1; i >= 0 && m.resident > budget; i-- {
		r := &committed[i]
		if r.Kind != KindJournalValue || r.Value == nil {
			continue
		}
		_, changed := m.dirty.records.has[recordKey{kind: KindJournalValue, key: uniqueKey(r.Key)}]
		if key := readValueKey(r.Key); !changed && bytes.Equal(t.cachedValue(m, key), r.Value[1:]) {
			t.uncacheValue(m, key)
		}
	}
}

// dormantAfter is the shortest wait for which a suspended task's payload and values are not worth
// caching.
const dormantAfter = 60 * second

// isDormant reports whether a task sleeps or waits for a signal, and is not due soon. A parent is
// not dormant, because its children are being worked on.
func (m *Machine) isDormant(r *record) bool {
	x := m.tasks.extra(r)
	return (x.reason == ReasonSleeping || x.reason == ReasonWaitingForSignal) && (x.at == 0 || x.at-m.now >= dormantAfter)
}

// evictDormant frees the payload and values of a task in the committed checkpoint. A task that has
// changed since that checkpoint is left to the next checkpoint, because the task may have values
// that the state file lacks.
func (t *journalTable) evictDormant(m *Machine, id ID) {
	s := m.index.Get(id)
	if s == 0 || m.tasks.At(s).gen == m.dirty.gen {
		return
	}
	m.evictPayload(id)
	for _, e := range m.journalOf(m.tasks.At(s)).all() {
		if e.has(entryExternal) {
			t.uncacheValue(m, valueKey{id, e.origin()})
		}
	}
}

// SetValue fills in a value that is on disk from its record of KindJournalValue. It fails if the
// record holds another value.
func (e *JournalEntry) SetValue(record []byte) error {
	if len(record) != 1+int(e.ValueLen) || record[0] != recordVersion || crc32.Checksum(record[1:], castagnoli) != e.sum {
		return wire.ErrCorrupt
	}
	e.Value = slices.Clone(record[1:])
	e.OnDisk = false
	return nil
}

// loadedValue describes a record of KindJournalValue until the Loader has matched it with its entry.
type loadedValue struct {
	key         valueKey
	length, sum uint32
	used        bool
}

func (l *Loader) value(key, record []byte) error {
	if len(key) != len(uniqueKey{}) || len(record) < 2 || record[0] != recordVersion || readValueKey(key).stored() != uniqueKey(key) {
		return wire.ErrCorrupt
	}
	l.values = append(l.values, loadedValue{key: readValueKey(key), length: uint32(len(record) - 1), sum: crc32.Checksum(record[1:], castagnoli)})
	return nil
}

// claimValues matches the entries of a journal with the loaded values, and returns the numbers of
// the entries whose values are missing.
func (l *Loader) claimValues(id ID, j journal) (missing []uint32) {
	for _, e := range j.all() {
		if !e.has(entryExternal) {
			continue
		}
		i, found := slices.BinarySearchFunc(l.values, valueKey{id, e.origin()}, func(v loadedValue, k valueKey) int { return v.key.compare(k) })
		if found && int(l.values[i].length) == e.valueLen() && l.values[i].sum == e.valueSum() {
			l.values[i].used = true
		} else {
			missing = append(missing, e.number())
		}
	}
	return missing
}

// linkValues checks a loaded task's journal against the loaded values. A repair removes the entries
// whose values are lost, so that their steps run again. It keeps child entries, because the
// children's results are also in the history.
func (l *Loader) linkValues(slot slot, r *record) (changed bool, err error) {
	m := l.m
	missing := l.claimValues(r.id, m.journalOf(r))
	if len(missing) == 0 {
		return false, nil
	}
	if l.repair == nil {
		return false, fmt.Errorf("%w: the value of journal entry %d is missing", wire.ErrCorrupt, missing[0])
	}
	j := m.journalOf(r)
	stopped := false
	for _, e := range j.all() {
		if containsSorted(missing, e.number()) {
			l.repair.note("task %v has lost the value of its journal entry %q", r.id, e.name())
			if !stopped && e.kind() != EntryChild && m.level >= LevelStepRules {
				l.repair.stopped = append(l.repair.stopped, lostStep{r.id, string(e.name())})
				stopped = true
			}
			j.add(journalValueBytes, -e.storedBytes())
			e.omitValue()
		}
	}
	durable(slot, r).removeEntries(m, func(e entry) bool { return containsSorted(missing, e.number()) && e.kind() != EntryChild })
	return true, nil
}

// lostStep is the first entry that a repair has removed from a task's journal.
type lostStep struct {
	task ID
	name string
}

// stopForLostStep makes a task a dead letter, so that an operator decides whether its step runs
// again.
func (m *Machine) stopForLostStep(lost lostStep) {
	s := m.index.Get(lost.task)
	if s == 0 {
		return
	}
	r := m.tasks.At(s)
	m.touch(s, r)
	c := m.coldOf(r)
	c.addError(AttemptError{
		At: m.now, Attempt: m.tasks.extra(r).attempt, Cause: CausePermanent,
		Message: fmt.Sprintf("a repair of the state file removed journal entry %q, whose value was lost: a retry repeats it", lost.name),
	})
	m.setCold(r, c)
	m.updateSummary(s, r, r.state)
	if r.state != DeadLetter {
		m.toDeadLetter(s, r, ReasonFailed)
	}
}

// dropUnusedValues returns an error for a value that no journal refers to. A repairing loader drops
// such values instead.
func (l *Loader) dropUnusedValues() error {
	for _, v := range l.values {
		if v.used {
			continue
		}
		err := fmt.Errorf("journal value %d of task %v has no entry: %w", v.key.number, v.key.task, wire.ErrCorrupt)
		if l.repair == nil {
			return err
		}
		l.repair.drop(KindJournalValue, JournalValueKey(v.key.task, v.key.number), err)
	}
	l.values = nil
	return nil
}
