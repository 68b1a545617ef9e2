package task

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
)

// appendDefinition encodes the fields that PutSchedule sets.
func (s *schedule) appendDefinition(b []byte) []byte {
	b = append(b, recordVersion)
	b = appendBytes(b, s.name)
	b = appendUint(b, s.revision)
	b = appendTerms(b, &s.spec, &s.policy, s.groupSize > 0)
	b = appendInt(b, s.created)
	b = appendInt(b, s.updated)
	return append(b, s.template...)
}

// hasGaps and hasNotes are added to the byte that holds schedule.paused if schedule.pauseGaps and
// schedule.notes follow.
const hasGaps, hasNotes = 2, 4

// taggedScheduleState is the version of a schedule's state that has a tail. The tail comes first,
// with its length, because the released encoding ends with untagged optional parts.
const taggedScheduleState = 2

// Tags of the optional fields of a schedule's state.
const tagAcknowledged = 1

func (s *schedule) appendTags(b []byte) []byte {
	if len(s.acknowledgedRuns) > 0 {
		b = append(b, tagAcknowledged)
		b = appendIDs(b, s.acknowledgedRuns)
	}
	return b
}

func (s *schedule) readTag(tag byte, r *reader) {
	if tag == tagAcknowledged {
		s.acknowledgedRuns = r.ids()
	}
	if tag != tagAcknowledged || len(s.acknowledgedRuns) == 0 {
		r.fail()
	}
}

// appendState encodes the schedule's progress. The ledger has separate records.
func (s *schedule) appendState(b []byte) []byte {
	noted := s.notes != ScheduleNotes{}
	if tags := s.appendTags(nil); len(tags) > 0 {
		b = append(b, taggedScheduleState)
		b = appendBytes(b, tags)
	} else {
		b = append(b, recordVersion)
	}
	flags := byte(b2i(s.paused))
	if len(s.pauseGaps) > 0 {
		flags |= hasGaps
	}
	if noted {
		flags |= hasNotes
	}
	b = append(b, flags)
	if len(s.pauseGaps) > 0 {
		b = s.pauseGaps.append(b)
	}
	if noted {
		b = s.notes.append(b)
	}
	b = appendInt(b, s.next)
	b = appendInt(b, s.due)
	b = appendInt(b, s.queued.nominal)
	b = appendInt(b, s.queued.due)
	b = appendWithOffset(b, uint64(s.queued.origin), s.queued.offset)
	b = appendUint(b, s.ledger.next)
	b = appendIDs(b, s.live)
	switch { // the last parts are optional, so that the record of an earlier level keeps its bytes
	case len(s.runs.ended) > 0:
		b = s.progress.append(b)
		b = s.earlyTicks.append(b)
		return s.runs.append(b)
	case len(s.earlyTicks) > 0:
		b = s.progress.append(b)
		return s.earlyTicks.append(b)
	case s.progress != scheduleProgress{}:
		return s.progress.append(b)
	}
	return b
}

func (k *ledgerBlock) append(b []byte) []byte {
	b = append(b, recordVersion)
	b = appendUint(b, uint64(k.count))
	return append(b, k.b...)
}

// ledgerKey is the key of a block's record.
func ledgerKey(id ID, first uint64) (key uniqueKey) {
	binary.BigEndian.PutUint64(key[:8], uint64(id))
	binary.BigEndian.PutUint64(key[8:], first)
	return key
}

func (d *dirtySet) ledger(id ID, first uint64) {
	d.markKey(KindScheduleLedger, ledgerKey(id, first))
}

// appendSchedule encodes a schedule's definition or state, depending on k. It returns nil if the
// schedule was deleted.
func (m *Machine) appendSchedule(b []byte, k Kind, id ID) []byte {
	s, ok := m.schedules.byID[id]
	switch {
	case !ok:
		return nil
	case k == KindSchedule:
		return s.appendDefinition(b)
	}
	s.dirty = false
	return s.appendState(b)
}

func (m *Machine) appendLedger(b []byte, key uniqueKey) []byte {
	s, ok := m.schedules.byID[ID(binary.BigEndian.Uint64(key[:8]))]
	if !ok {
		return nil
	}
	k := s.ledger.block(binary.BigEndian.Uint64(key[8:]))
	if k == nil {
		return nil
	}
	return k.append(b)
}

// hashNow sums the hashes of the definition, the state and the ledger blocks. The definition's hash
// is cached.
func (s *schedule) hashNow(m *Machine) uint64 {
	if s.definitionHash == 0 {
		m.scratch = s.appendDefinition(m.scratch[:0])
		s.definitionHash = hashOf(uint64(s.id), m.scratch)
	}
	h := s.definitionHash
	m.scratch = s.appendState(m.scratch[:0])
	h += hashOf(uint64(s.id), m.scratch)
	for i := range s.ledger.blocks {
		k := &s.ledger.blocks[i]
		m.scratch = k.append(m.scratch[:0])
		h += hashOf(mix(uint64(s.id))+k.first, m.scratch)
	}
	return h
}

func (m *Machine) loadSchedule(id ID, value []byte) error {
	r := reader{b: value}
	if r.byte() != recordVersion {
		return errCorrupt
	}
	s := &schedule{id: id}
	s.name = strings.Clone(r.string())
	s.revision = r.uint()
	group := readTerms(&r, &s.spec, &s.policy)
	s.spec.Expression = strings.Clone(s.spec.Expression)
	s.spec.TimeZone = strings.Clone(s.spec.TimeZone)
	s.created = r.int()
	s.updated = r.int()
	s.template = slices.Clone(r.b)
	if group {
		var g TaskGroup
		g.read(&r)
		s.groupSize = len(g.Tasks)
		if !g.valid() {
			return errCorrupt
		}
	} else {
		var t NewTask
		t.read(&r)
	}
	if err := r.done(); err != nil {
		return err
	}
	if _, taken := m.schedules.byName[s.name]; taken || id >= m.nextID || s.name == "" {
		return errCorrupt
	}
	m.schedules.byName[s.name] = s
	m.schedules.byID[id] = s
	m.schedules.bytes += s.size()
	return nil
}

func (m *Machine) loadScheduleState(id ID, value []byte) error {
	s, ok := m.schedules.byID[id]
	r := reader{b: value}
	version := r.byte()
	if !ok || (version != recordVersion && version != taggedScheduleState) {
		return errCorrupt
	}
	if version == taggedScheduleState {
		tail := reader{b: r.bytes()}
		tail.tail(s)
		if tail.done() != nil || len(s.acknowledgedRuns) == 0 {
			return errCorrupt
		}
	}
	flags := r.byteMax(1 + hasGaps + hasNotes)
	s.paused = flags%hasGaps == 1
	if flags&hasGaps != 0 {
		s.pauseGaps.read(&r)
	}
	if flags&hasNotes != 0 {
		s.notes.read(&r)
	}
	next := r.int()
	due := r.int()
	s.queued.nominal = r.int()
	s.queued.due = r.int()
	origin, offset := r.withOffset(uint64(originCount - 1))
	s.queued.origin = TickOrigin(origin)
	s.queued.offset = offset
	s.ledger.next = r.uint()
	s.live = r.ids()
	s.progress.read(&r)
	s.earlyTicks.read(&r)
	var runs runLog
	if len(r.b) > 0 {
		runs.read(&r)
	}
	if r.done() != nil || s.ledger.next == 0 || !slices.IsSorted(s.live) {
		return errCorrupt
	}
	stopped := s.paused || s.progress.ended != NotEnded
	if (stopped && next != 0) || !isNominalTime(next) || due < next {
		return errCorrupt
	}
	s.runs = runs
	m.schedules.runCount += len(runs.ended)
	m.schedules.setNextTick(s, next, due)
	return nil
}

func (m *Machine) loadLedger(key, value []byte) error {
	if len(key) != len(uniqueKey{}) {
		return errCorrupt
	}
	s, ok := m.schedules.byID[ID(binary.BigEndian.Uint64(key))]
	r := reader{b: value}
	if !ok || r.byte() != recordVersion {
		return errCorrupt
	}
	k := ledgerBlock{first: binary.BigEndian.Uint64(key[8:])}
	k.count = int(r.uintMax(ledgerBlockEntries))
	k.b = slices.Clone(r.b)
	if _, err := k.entries(); r.bad || err != nil || k.count == 0 {
		return errCorrupt
	}
	if n := len(s.ledger.blocks); n > 0 && s.ledger.blocks[n-1].first+ledgerBlockEntries != k.first {
		return errCorrupt
	}
	s.ledger.blocks = append(s.ledger.blocks, k)
	m.schedules.ledgerBlocks++
	return nil
}

// finishLoadingSchedules validates the loaded schedules and rebuilds their indexes.
func (m *Machine) finishLoadingSchedules() error {
	x := &m.schedules
	for _, name := range sortedKeys(x.byName) {
		s := x.byName[name]
		end := s.ledger.next
		if n := len(s.ledger.blocks); n > 0 {
			end = s.ledger.blocks[n-1].first + uint64(s.ledger.blocks[n-1].count)
		}
		if s.ledger.next == 0 || end != s.ledger.next {
			return fmt.Errorf("schedule %q: its records are inconsistent: %w", name, errCorrupt)
		}
		for _, id := range s.live {
			if !m.mayTrack(id) {
				return fmt.Errorf("schedule %q: its task %v isn't live: %w", name, id, errCorrupt)
			}
		}
		x.sorted = append(x.sorted, s)
		x.hashes.changed(s)
		if m.canFireQueuedTick(s) {
			x.wake(s.id)
		}
	}
	return nil
}
