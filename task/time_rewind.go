package task

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// RewindTime sets the state time back to To, after wrong clocks have advanced it. StepRewindTime
// commands then correct the stored times. Until the last of them, the state time stands still and
// all other commands are refused with TimeRewinding. No record is therefore written with the new
// time while others still have the old one. See ADR 23.
//
// The code is WrongState unless the state time is later than To.
type RewindTime struct{ To Time }

// StepRewindTime corrects the times of a bounded number of records. The code is WrongState if no
// rewind is in progress.
type StepRewindTime struct {
	// Ticks has the first tick after the new time for each of the schedules that Machine.TimeRewind
	// returned.
	Ticks []FirstTick
}

// FirstTick is a schedule's first tick after a rewind. Next is 0 if there is none.
type FirstTick struct {
	Schedule  string
	Next, Due Time
}

func (c *RewindTime) encode(b []byte) []byte { return appendInt(b, c.To) }
func (c *RewindTime) decode(r *reader)       { c.To = r.int() }

func (c *StepRewindTime) encode(b []byte) []byte {
	b = appendUint(b, uint64(len(c.Ticks)))
	for _, t := range c.Ticks {
		b = appendBytes(b, t.Schedule)
		b = appendInt(b, t.Next)
		b = appendInt(b, t.Due)
	}
	return b
}

func (c *StepRewindTime) decode(r *reader) {
	for range r.count() {
		c.Ticks = append(c.Ticks, FirstTick{
			Schedule: r.string(),
			Next:     r.int(),
			Due:      r.int(),
		})
	}
}

// StepsRewindTime reports whether a log entry contains a StepRewindTime. Its timestamp may be
// earlier than those of the entries before it.
func StepsRewindTime(entry []byte) bool {
	_, cs, err := readEntry(entry, nil)
	return err == nil && slices.ContainsFunc(cs, func(c Command) bool { return c.opcode() == opStepRewindTime })
}

// rewindPhase is the kind of record that a rewind is correcting. The numbers are part of the state
// file's format.
type rewindPhase uint8

// The phases, in order. Queues precede tasks, because correcting a task's unique window extends
// queue.keysUntil. They also precede schedules, which need the timeRewind.began that the queues'
// histories provide.
const (
	notRewinding rewindPhase = iota
	rewindQueues
	rewindKeys // fair keys, holds and breakers; a new kind of keyed record can share this phase
	rewindWindows
	rewindTasks
	rewindSessions
	rewindProducers
	rewindRequests
	rewindWorkflows
	rewindBatches
	rewindOperations
	rewindSchedules
	rewindDone // lasts until the end of the entry
)

// timeRewind is the progress of a rewind.
type timeRewind struct {
	shift
	phase  rewindPhase
	cursor uniqueKey // key of the last record that the phase has corrected, or zero; see numberKey
	began  Time      // earliest recorded time that is known to be wrong

	keys []recordKey // cache of the phase's records after cursor, by ascending key; not replicated
}

func numberKey(n uint64) (key uniqueKey) {
	binary.BigEndian.PutUint64(key[:], n)
	return key
}

func keyNumber(key uniqueKey) uint64 { return binary.BigEndian.Uint64(key[:]) }

func (w *timeRewind) append(b []byte) []byte {
	b = append(b, byte(w.phase))
	b = appendInt(b, w.to)
	b = appendInt(b, w.by)
	b = appendInt(b, w.began)
	return appendBytes(b, w.cursor[:])
}

func (w *timeRewind) read(r *reader) {
	w.phase = rewindPhase(r.byteMax(byte(rewindDone - 1)))
	w.to = r.int()
	w.by = r.int()
	w.began = r.int()
	cursor := r.bytes()
	copy(w.cursor[:], cursor)
	if len(cursor) > len(w.cursor) || w.phase == notRewinding || w.to <= 0 || w.by <= 0 {
		r.fail()
	}
}

// RewindingTime reports whether a rewind is in progress.
func (m *Machine) RewindingTime() bool { return m.timeRewind.phase != notRewinding }

// TimeRewind returns the target of the rewind in progress, and up to limit schedules for which the
// next step needs a FirstTick.
func (m *Machine) TimeRewind(limit int) (to Time, schedules []DueSchedule) {
	w := &m.timeRewind
	if w.phase != rewindSchedules {
		return w.to, nil
	}
	rest := m.schedules.sorted[min(keyNumber(w.cursor), uint64(len(m.schedules.sorted))):]
	for _, s := range rest[:min(limit, len(rest))] {
		schedules = append(schedules, DueSchedule{Name: s.name, Spec: s.spec, Nominal: s.next, Due: s.due})
	}
	return w.to, schedules
}

// allowedWhileRewinding reports whether a command may be applied during a rewind.
func allowedWhileRewinding(c Command) bool {
	if c, ok := c.(*AdvanceCounters); ok { // a new leader's first command
		return c.level() >= LevelClockIDs
	}
	return c.opcode() == opStepRewindTime || c.opcode() == opChecksum
}

func (*RewindTime) opcode() opcode    { return opRewindTime }
func (*RewindTime) level() uint32     { return LevelRewindTime }
func (*RewindTime) creates() creation { return creation{} }
func (*RewindTime) needs(*needWalk)   {}

func (c *RewindTime) apply(m *Machine) Result {
	switch {
	case m.level < LevelRewindTime || c.To <= 0:
		return Result{Code: Invalid}
	case c.To >= m.now:
		return Result{Code: WrongState}
	}
	s := shift{to: c.To, by: m.now - c.To}
	jump := first(m.jump, m.now)
	if m.level >= LevelJumps {
		s.floor = s.deadline(jump)
	}
	m.timeRewind, m.jump = timeRewind{shift: s, phase: rewindQueues, began: jump}, 0
	if i := slices.IndexFunc(m.audit.entries, func(e auditEntry) bool { return e.at > s.to }); i >= 0 {
		m.timeRewind.began = min(jump, m.audit.entries[i].at)
	}
	// Request IDs that expired under the wrong time are gone, so a retry from that period must still
	// fail as possibly forgotten.
	m.requests.evictedUntil = max(s.past(m.requests.evictedUntil), min(m.now-requestTTL, s.to))
	m.suspension.Since = s.past(m.suspension.Since)
	m.expiry.rewind(s.to)
	if m.archived.Index != 0 {
		m.archived.At = s.past(m.archived.At)
		m.dirty.markID(KindArchived, archivedID)
	}
	if t := m.events.tally; t != nil {
		t.stepEnd, t.SinceTime = 0, min(t.SinceTime, s.to)
	}
	m.now = c.To
	return Result{}
}

func (*StepRewindTime) opcode() opcode    { return opStepRewindTime }
func (*StepRewindTime) level() uint32     { return LevelRewindTime }
func (*StepRewindTime) creates() creation { return creation{} }
func (*StepRewindTime) needs(*needWalk)   {}

func (c *StepRewindTime) apply(m *Machine) Result {
	w := &m.timeRewind
	if w.phase == notRewinding {
		return Result{Code: WrongState}
	}
	for w.phase < rewindDone && m.budget > 0 && m.stepRewindPhase(c) {
		w.phase++
		w.cursor = uniqueKey{}
		w.keys = nil
	}
	return Result{}
}

// rewinder corrects the times of one kind of record during a phase. It has either step, or keys and
// record.
type rewinder struct {
	phase rewindPhase
	// step corrects records within the budget, and reports whether it has reached the last one. No
	// other kind shares its phase.
	step func(m *Machine, c *StepRewindTime) bool
	// keys lists the records to correct, and record corrects one of them. The kinds that share a
	// phase must not have a key in common.
	keys   func(m *Machine) []uniqueKey
	record func(m *Machine, key uniqueKey)
}

// rewindByID returns the rewinder for a table whose keys are positive numbers.
func rewindByID[K ~uint64, V any](phase rewindPhase, table func(*Machine) map[K]V, correct func(*Machine, V)) rewinder {
	return rewinder{
		phase: phase,
		keys: func(m *Machine) (keys []uniqueKey) {
			for n := range table(m) {
				keys = append(keys, numberKey(uint64(n)))
			}
			return keys
		},
		record: func(m *Machine, key uniqueKey) { correct(m, table(m)[K(keyNumber(key))]) },
	}
}

// stepRewindPhase corrects records of the current phase within the budget, and reports whether the
// phase is complete.
func (m *Machine) stepRewindPhase(c *StepRewindTime) bool {
	w := &m.timeRewind
	for i := range recordKinds {
		if r := &recordKinds[i].rewind; r.phase == w.phase && r.step != nil {
			return r.step(m, c)
		}
	}
	if w.keys == nil {
		w.keys = w.remaining(m)
	}
	for ; len(w.keys) > 0 && m.budget > 0; m.budget-- {
		k := w.keys[0]
		w.cursor, w.keys = k.key, w.keys[1:]
		recordKinds[k.kind].rewind.record(m, k.key)
	}
	return len(w.keys) == 0
}

// remaining returns the records that the current phase has yet to correct, by ascending key, which
// is the same order on every member.
func (w *timeRewind) remaining(m *Machine) (records []recordKey) {
	for i := range recordKinds {
		if r := &recordKinds[i].rewind; r.phase == w.phase {
			for _, key := range r.keys(m) {
				if bytes.Compare(key[:], w.cursor[:]) > 0 {
					records = append(records, recordKey{kind: Kind(i), key: key})
				}
			}
		}
	}
	slices.SortFunc(records, func(a, b recordKey) int { return bytes.Compare(a.key[:], b.key[:]) })
	return records
}

// endTimeRewind ends a rewind whose last step was in the current entry. Leases were refused during
// the rewind, so it announces every queue that has pending tasks.
func (m *Machine) endTimeRewind() {
	if m.timeRewind.phase != rewindDone {
		return
	}
	m.timeRewind = timeRewind{}
	for q := range m.allQueues() {
		if q.live[Pending] > 0 {
			m.announce(q)
		}
	}
}
