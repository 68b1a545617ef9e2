package task

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/task/internal/container"
	"github.com/rowlock/rowlock/task/internal/statehash"
	"github.com/rowlock/rowlock/task/internal/wire"
)

// This file encodes schedules (schedule.go) for the state file. A schedule has three kinds of
// record, so that a tick does not rewrite the template or the whole ledger.
//
// The definition (KindSchedule) has what PutSchedule sets. schedule_encode.go explains the terms:
//
//	version | [tail] | name | revision | terms | created | updated | template
//
// The state (KindScheduleState) has what ticks and pauses change. Parts in brackets are optional:
//
//	version | [tail] | flags | [pause gaps] | [notes] | next | due | queued tick |
//	next ledger sequence | live runs | [progress | [early ticks | [recent runs]]]
//
// Each block of the ledger (KindScheduleLedger) has a record under ledgerKey:
//
//	version | number of entries | entries
//
// The other two kinds are loaded after the definitions, and finishLoading then checks that
// they agree. Released encodings never change; tail.go says where new fields go.
//
// A tick is one occurrence of a schedule. A run is the task, workflow or batch that a tick creates.
// The ledger is a schedule's history of recent ticks. Early ticks are those that were handled while
// the state time was ahead, and must not run again.

// scheduleRecords is the row of KindSchedule in recordKinds. A schedule is stored as three kinds, so
// that a tick does not rewrite its definition.
var scheduleRecords = recordKind{
	load: func(l *Loader, key, value []byte) error {
		return l.m.schedules.loadDefinition(l.m, ID(storedID(key)), value)
	},
	encode: encodeSchedule,
	footprint: func(m *Machine) Footprint {
		size := len(m.schedules.byID)*scheduleFootprint + m.schedules.bytes
		return Footprint{Schedules: uint64(size)}
	},
}

// scheduleStateRecords is the row of KindScheduleState in recordKinds. It hashes, rewinds and checks
// the whole schedule.
var scheduleStateRecords = recordKind{
	load: func(l *Loader, key, value []byte) error {
		return l.m.schedules.loadState(ID(storedID(key)), value)
	},
	encode: encodeSchedule,
	hashes: func(m *Machine) *hashSum {
		return &m.schedules.hashes // includes the definitions
	},
	busy: func(m *Machine) bool { return len(m.schedules.wakes) > 0 },
	footprint: func(m *Machine) Footprint {
		return Footprint{Schedules: uint64(m.schedules.runCount * runFootprint)}
	},
	rewind: rewinder{
		phase: rewindSchedules,
		step:  func(m *Machine, c *StepRewindTime) bool { return m.schedules.rewind(m, c.Ticks) },
	},
	shrink: func(m *Machine, s *container.Shrinker) {
		container.ShrinkMap(s, &m.schedules.byName)
		container.ShrinkMap(s, &m.schedules.byID)
		container.ShrinkSlice(s, &m.schedules.sorted)
		container.ShrinkSlice(s, &m.schedules.due)
	},
	checks: []func(*checker){(*checker).schedules},
}

// ledgerRecords is the row of KindScheduleLedger in recordKinds.
var ledgerRecords = recordKind{
	keyed:  true,
	load:   (*Loader).ledger,
	encode: func(m *Machine, b []byte, k recordKey) []byte { return m.schedules.appendLedger(b, k.key) },
	footprint: func(m *Machine) Footprint {
		return Footprint{Schedules: uint64(m.schedules.ledgerBlocks * ledgerFootprint)}
	},
}

// definitionTail has the optional fields of a schedule's definition.
type definitionTail struct {
	declared      Declaration
	declaredPause bool
}

// Tags of the optional fields of a schedule's definition.
const (
	tagScheduleDeclared      = iota + 1
	tagScheduleDeclaredPause // has no value
)

// appendTags implements tailed.
func (t *definitionTail) appendTags(b []byte) []byte {
	b = t.declared.appendTag(b, tagScheduleDeclared)
	if t.declaredPause {
		b = append(b, tagScheduleDeclaredPause)
	}
	return b
}

// readTag implements tailed.
func (t *definitionTail) readTag(tag byte, r *reader) {
	switch tag {
	case tagScheduleDeclared:
		t.declared = r.declaration()
	case tagScheduleDeclaredPause:
		t.declaredPause = true
	default:
		r.Fail()
	}
}

// taggedScheduleRecord is the version of a schedule's definition or state that has a tail. The tail
// comes first, with its length, because the released encodings have no marked end.
const taggedScheduleRecord = 2

// appendVersionAndTail encodes the start of a schedule's definition or state.
func appendVersionAndTail(b []byte, t tailed) []byte {
	tail := t.appendTags(nil)
	if len(tail) == 0 {
		return append(b, recordVersion)
	}
	b = append(b, taggedScheduleRecord)
	return wire.AppendBytes(b, tail)
}

// readVersionAndTail decodes the output of appendVersionAndTail.
func readVersionAndTail(r *reader, t tailed) error {
	version := r.Byte()
	if version == recordVersion {
		return nil
	}
	tail := r.Bytes()
	if version != taggedScheduleRecord || len(tail) == 0 {
		return wire.ErrCorrupt
	}
	tailReader := newReader(tail)
	tailReader.tail(t)
	return tailReader.Done()
}

// appendDefinition encodes the fields that PutSchedule sets.
func (s *schedule) appendDefinition(b []byte) []byte {
	isGroup := s.groupSize > 0
	b = appendVersionAndTail(b, &definitionTail{declared: s.declared, declaredPause: s.declaredPause})
	b = wire.AppendBytes(b, s.name)
	b = wire.AppendUint(b, s.revision)
	b = appendTerms(b, &s.spec, &s.policy, isGroup)
	b = wire.AppendInt(b, s.created)
	b = wire.AppendInt(b, s.updated)
	return append(b, s.template...)
}

// The flags in a schedule's state.
const (
	scheduleIsPaused = 1 << iota // the value of schedule.paused
	scheduleHasGaps              // schedule.pauseGaps follows
	scheduleHasNotes             // schedule.notes follows
)

// Tags of the optional fields of a schedule's state.
const tagAcknowledged = 1 // followed by the IDs in schedule.acknowledgedRuns

// appendTags implements tailed.
func (s *schedule) appendTags(b []byte) []byte {
	if len(s.acknowledgedRuns) > 0 {
		b = append(b, tagAcknowledged)
		b = appendIDs(b, s.acknowledgedRuns)
	}
	return b
}

// readTag implements tailed.
func (s *schedule) readTag(tag byte, r *reader) {
	if tag != tagAcknowledged {
		r.Fail()
		return
	}
	s.acknowledgedRuns = r.ids()
	if len(s.acknowledgedRuns) == 0 { // appendTags would have omitted the tag
		r.Fail()
	}
}

// appendState encodes the schedule's state, which loadState reads.
func (s *schedule) appendState(b []byte) []byte {
	b = appendVersionAndTail(b, s)
	b = s.appendPauseState(b)
	b = wire.AppendInt(b, s.next)
	b = wire.AppendInt(b, s.due)
	b = s.queued.append(b)
	b = wire.AppendUint(b, s.ledger.next)
	b = appendIDs(b, s.live)

	// The last parts are optional, so that the record of an earlier level keeps its bytes. A part is
	// written if it, or a part after it, is set.
	withRuns := len(s.runs.ended) > 0
	withEarlyTicks := withRuns || len(s.earlyTicks) > 0
	withProgress := withEarlyTicks || s.progress != scheduleProgress{}
	if withProgress {
		b = s.progress.append(b)
	}
	if withEarlyTicks {
		b = s.earlyTicks.append(b)
	}
	if withRuns {
		b = s.runs.append(b)
	}
	return b
}

// appendPauseState encodes the flags of a schedule's state, and the parts that they announce.
func (s *schedule) appendPauseState(b []byte) []byte {
	var flags byte
	if s.paused {
		flags |= scheduleIsPaused
	}
	if len(s.pauseGaps) > 0 {
		flags |= scheduleHasGaps
	}
	if s.notes != (ScheduleNotes{}) {
		flags |= scheduleHasNotes
	}

	b = append(b, flags)
	if flags&scheduleHasGaps != 0 {
		b = s.pauseGaps.append(b)
	}
	if flags&scheduleHasNotes != 0 {
		b = s.notes.append(b)
	}
	return b
}

// readPauseState decodes the output of appendPauseState.
func (s *schedule) readPauseState(r *reader) {
	flags := r.ByteMax(scheduleIsPaused | scheduleHasGaps | scheduleHasNotes)
	s.paused = flags&scheduleIsPaused != 0
	if flags&scheduleHasGaps != 0 {
		s.pauseGaps.read(r)
	}
	if flags&scheduleHasNotes != 0 {
		s.notes.read(r)
	}
}

// append encodes a queued tick.
func (o *occurrence) append(b []byte) []byte {
	b = wire.AppendInt(b, o.nominal)
	b = wire.AppendInt(b, o.due)
	return appendWithOffset(b, uint64(o.origin), o.offset)
}

func (o *occurrence) read(r *reader) {
	o.nominal = r.Int()
	o.due = r.Int()
	origin, offset := r.withOffset(uint64(FromBackfill))
	o.origin = TickOrigin(origin)
	o.offset = offset
}

// append encodes the record of a block, which loadLedger reads.
func (k *ledgerBlock) append(b []byte) []byte {
	b = append(b, recordVersion)
	b = wire.AppendUint(b, uint64(k.count))
	return append(b, k.b...)
}

// ledgerKey is the key of a block's record: the schedule's ID, and the sequence of the block's
// first entry. They are big-endian, so that a schedule's blocks sort in the order of the ledger.
func ledgerKey(id ID, first uint64) (key uniqueKey) {
	binary.BigEndian.PutUint64(key[:8], uint64(id))
	binary.BigEndian.PutUint64(key[8:], first)
	return key
}

// splitLedgerKey is the inverse of ledgerKey.
func splitLedgerKey(key uniqueKey) (id ID, first uint64) {
	id = ID(binary.BigEndian.Uint64(key[:8]))
	first = binary.BigEndian.Uint64(key[8:])
	return id, first
}

// ledger marks a block of a schedule's ledger for saving.
func (d *dirtySet) ledger(id ID, first uint64) {
	d.markKey(KindScheduleLedger, ledgerKey(id, first))
}

// appendRecord encodes a schedule's definition or state, depending on kind. It returns nil if the
// schedule was deleted.
func (t *scheduleTable) appendRecord(b []byte, kind Kind, id ID) []byte {
	schedule, ok := t.byID[id]
	if !ok {
		return nil
	}
	if kind == KindSchedule {
		return schedule.appendDefinition(b)
	}
	schedule.dirty = false // so that schedule.touch marks the next change
	return schedule.appendState(b)
}

// appendLedger encodes the ledger block with the given key. It returns nil if there is none.
func (t *scheduleTable) appendLedger(b []byte, key uniqueKey) []byte {
	id, firstSequence := splitLedgerKey(key)
	schedule, ok := t.byID[id]
	if !ok {
		return nil
	}
	block := schedule.ledger.block(firstSequence)
	if block == nil {
		return nil
	}
	return block.append(b)
}

// HashNow sums the hashes of the definition, the state and the ledger blocks. The definition's hash
// is cached.
func (s *schedule) HashNow(m *Machine) uint64 {
	seed := uint64(s.id)
	if s.definitionHash == 0 {
		m.scratch = s.appendDefinition(m.scratch[:0])
		s.definitionHash = statehash.Of(seed, m.scratch)
	}
	sum := s.definitionHash

	m.scratch = s.appendState(m.scratch[:0])
	sum += statehash.Of(seed, m.scratch)

	for i := range s.ledger.blocks {
		block := &s.ledger.blocks[i]
		m.scratch = block.append(m.scratch[:0])
		sum += statehash.Of(statehash.Mix(seed)+block.first, m.scratch)
	}
	return sum
}

// loadDefinition reads a schedule's definition from the state file, and adds the schedule.
func (t *scheduleTable) loadDefinition(m *Machine, id ID, value []byte) error {
	r := newReader(value)
	var tail definitionTail
	if err := readVersionAndTail(&r, &tail); err != nil {
		return err
	}

	// The schedule outlives value, so it needs copies of its strings and template.
	loaded := &schedule{id: id, declared: tail.declared, declaredPause: tail.declaredPause}
	loaded.name = strings.Clone(r.Text())
	loaded.revision = r.Uint()
	isGroup := readTerms(&r, &loaded.spec, &loaded.policy)
	loaded.spec.Expression = strings.Clone(loaded.spec.Expression)
	loaded.spec.TimeZone = strings.Clone(loaded.spec.TimeZone)
	loaded.created = r.Int()
	loaded.updated = r.Int()
	loaded.template = slices.Clone(r.Remaining())

	// The template is kept in its encoding. Check it now, because a tick panics if it is malformed.
	if isGroup {
		var group TaskGroup
		group.read(&r)
		loaded.groupSize = len(group.Tasks)
		if !group.valid() {
			return wire.ErrCorrupt
		}
	} else {
		var task NewTask
		task.read(&r)
	}
	if err := r.Done(); err != nil {
		return err
	}

	_, nameTaken := t.byName[loaded.name]
	if nameTaken || loaded.name == "" || id >= m.nextID {
		return wire.ErrCorrupt
	}
	t.byName[loaded.name] = loaded
	t.byID[id] = loaded
	t.bytes += loaded.size()
	return nil
}

// loadState reads a schedule's state from the state file. Its definition must be loaded
// already.
func (t *scheduleTable) loadState(id ID, value []byte) error {
	schedule, ok := t.byID[id]
	if !ok {
		return wire.ErrCorrupt
	}
	r := newReader(value)
	if err := readVersionAndTail(&r, schedule); err != nil {
		return err
	}

	schedule.readPauseState(&r)
	next := r.Int()
	due := r.Int()
	schedule.queued.read(&r)
	schedule.ledger.next = r.Uint()
	schedule.live = r.ids()
	schedule.progress.read(&r)
	schedule.earlyTicks.read(&r)
	var runs runLog
	if r.Len() > 0 {
		runs.read(&r)
	}

	stopped := schedule.paused || schedule.progress.ended != NotEnded
	switch {
	case r.Done() != nil:
		return wire.ErrCorrupt
	case schedule.ledger.next == 0 || !slices.IsSorted(schedule.live):
		return wire.ErrCorrupt
	case stopped && next != 0:
		return wire.ErrCorrupt
	case !isNominalTime(next) || due < next:
		return wire.ErrCorrupt
	}

	schedule.runs = runs
	t.runCount += len(runs.ended)
	t.setNextTick(schedule, next, due)
	return nil
}

// loadLedger reads a ledger block from the state file. Its schedule and the ledger's earlier blocks
// must be loaded already.
func (t *scheduleTable) loadLedger(key, value []byte) error {
	if len(key) != len(uniqueKey{}) {
		return wire.ErrCorrupt
	}
	id, firstSequence := splitLedgerKey(uniqueKey(key))
	schedule, ok := t.byID[id]
	if !ok {
		return wire.ErrCorrupt
	}

	r := newReader(value)
	if version := r.Byte(); version != recordVersion {
		return wire.ErrCorrupt
	}
	block := ledgerBlock{first: firstSequence}
	block.count = int(r.UintMax(ledgerBlockEntries))
	block.b = slices.Clone(r.Remaining())
	if _, err := block.entries(); r.Failed() || err != nil || block.count == 0 {
		return wire.ErrCorrupt
	}

	// Blocks are consecutive, and each covers the same number of sequences.
	earlier := schedule.ledger.blocks
	if len(earlier) > 0 && earlier[len(earlier)-1].first+ledgerBlockEntries != block.first {
		return wire.ErrCorrupt
	}
	schedule.ledger.blocks = append(earlier, block)
	t.ledgerBlocks++
	return nil
}

// finishLoading validates the loaded schedules and rebuilds their indexes.
func (t *scheduleTable) finishLoading(m *Machine) error {
	for _, name := range sortedKeys(t.byName) {
		schedule := t.byName[name]
		if !schedule.ledger.agreesWithState() {
			return fmt.Errorf("schedule %q: its records are inconsistent: %w", name, wire.ErrCorrupt)
		}
		for _, id := range schedule.live {
			if !m.mayTrack(id) {
				return fmt.Errorf("schedule %q: its task %v isn't live: %w", name, id, wire.ErrCorrupt)
			}
		}

		t.sorted = append(t.sorted, schedule)
		t.hashes.Changed(schedule)
		if schedule.canFireQueuedTick(m) {
			t.wake(schedule.id)
		}
	}
	return nil
}

// agreesWithState reports whether the loaded blocks end at the next sequence, which is stored in
// the schedule's state.
func (l *ledger) agreesWithState() bool {
	if l.next == 0 { // the record of the state is missing
		return false
	}
	if len(l.blocks) == 0 {
		return true
	}
	last := &l.blocks[len(l.blocks)-1]
	return last.first+uint64(last.count) == l.next
}

// encodeSchedule encodes a schedule's definition or its progress, depending on k.kind. They are
// separate records, so that a tick does not rewrite the definition.
func encodeSchedule(m *Machine, b []byte, k recordKey) []byte {
	return m.schedules.appendRecord(b, k.kind, ID(k.id))
}

// repairSchedules removes the lost runs from each schedule, and repairs its ledger.
func (l *Loader) repairSchedules() {
	m := l.m
	for _, name := range sortedKeys(m.schedules.byName) {
		schedule := m.schedules.byName[name]
		runsBefore := len(schedule.live)
		schedule.live = slices.DeleteFunc(schedule.live, func(id ID) bool { return !m.isRun(id) })
		ledgerDropped := l.repairLedger(schedule)

		if ledgerDropped || len(schedule.live) != runsBefore {
			m.schedules.hashes.Changed(schedule)
			l.repair.markChanged(KindScheduleState, uint64(schedule.id))
		}
	}
}

// repairLedger drops a schedule's ledger, the history of its ticks, if the blocks do not end where
// the schedule's record says. It reports whether it did.
func (l *Loader) repairLedger(schedule *schedule) (dropped bool) {
	ledger := &schedule.ledger
	end := ledger.next
	if len(ledger.blocks) > 0 {
		last := &ledger.blocks[len(ledger.blocks)-1]
		end = last.first + uint64(last.count)
	}
	if ledger.next != 0 && end == ledger.next { // sequences start at 1
		return false
	}

	l.repair.note("schedule %s has lost a part of its records: its history is dropped", schedule.name)
	ledger.next = max(ledger.next, end, 1)
	ledger.blocks = nil
	for _, key := range l.repair.ledgers[schedule.id] {
		l.repair.dropped = append(l.repair.dropped, Record{Kind: KindScheduleLedger, Key: key})
	}
	return true
}
