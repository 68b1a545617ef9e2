package task

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
)

// schedule creates tasks from a template at nominal times. The machine does no calendar arithmetic:
// each command specifies the tick and its successor.
//
// Invariant: a paused schedule has no next tick.
type schedule struct {
	id        ID
	name      string
	revision  uint64 // number of PutSchedule commands applied
	spec      ScheduleSpec
	policy    SchedulePolicy
	template  []byte // encoded NewTask or TaskGroup; never modified in place
	groupSize int    // tasks per tick if the template is a TaskGroup, and otherwise 0
	created   Time
	updated   Time // time of the last PutSchedule

	paused   bool
	next     Time       // nominal time of the next tick, or 0
	due      Time       // when the next tick fires
	queued   occurrence // tick that waits for earlier tasks; its nominal time is 0 if there is none
	live     []ID       // unfinished tasks, workflows and batches, ascending; never a dead letter
	progress scheduleProgress
	ledger   ledger
	early    tickRanges // ticks that were handled while the state time was ahead; they are skipped when their time comes again
	gaps     tickRanges // see schedule_delay.go
	runs     runLog
	notes    ScheduleNotes
	// acknowledged has the runs that were being retried at the last acknowledgement, by ascending ID.
	acknowledged []ID

	hashPart
	definitionHash uint64 // cached hash of the definition, or 0
	heapPosition   int    // position in schedules.due, from 1; 0 if absent
	dirty          bool   // already in the dirty set
}

// schedules indexes all schedules by name and ID, and those with a next tick by due time.
type schedules struct {
	byName map[string]*schedule
	byID   map[ID]*schedule
	sorted []*schedule // by name
	due    indexed[*schedule, byDue]
	wakes  []ID // schedules whose queued tick may fire at the next Tick, ascending
	bytes  int  // of definitions

	ledgerBlocks int // of all schedules
	runs         int // recorded runs of all schedules

	hashes hashSum
}

func newSchedules() schedules {
	return schedules{byName: map[string]*schedule{}, byID: map[ID]*schedule{}}
}

func (x *schedules) place(name string) (int, bool) {
	return slices.BinarySearchFunc(x.sorted, name, func(s *schedule, name string) int { return strings.Compare(s.name, name) })
}

func (x *schedules) add(s *schedule) {
	i, _ := x.place(s.name)
	x.sorted = slices.Insert(x.sorted, i, s)
	x.byName[s.name], x.byID[s.id] = s, s
}

func (x *schedules) remove(s *schedule) {
	i, _ := x.place(s.name)
	x.sorted = slices.Delete(x.sorted, i, i+1)
	delete(x.byName, s.name)
	delete(x.byID, s.id)
	x.arm(s, 0, 0)
	x.hashes.drop(s)
}

// wake makes the next Tick check a schedule's queued tick.
func (x *schedules) wake(id ID) {
	if i, found := slices.BinarySearch(x.wakes, id); !found {
		x.wakes = slices.Insert(x.wakes, i, id)
	}
}

// startable reports whether a schedule has a queued tick that can fire now.
func (m *Machine) startable(s *schedule) bool {
	return s.queued.nominal != 0 && !m.heldByPause(s, s.queued) &&
		(len(s.live) == 0 || s.policy.Overlap == OverlapAllow || s.policy.Overlap == OverlapReplaceWaiting)
}

// heldByPause reports whether a tick must wait because its schedule is paused. From
// levelTriggerWhilePaused on, manual triggers do not wait.
func (m *Machine) heldByPause(s *schedule, o occurrence) bool {
	return s.paused && (o.origin != FromTrigger || m.level < levelTriggerWhilePaused)
}

// wakeStartable makes the next Tick check every queued tick that can fire. A member does the same
// when it loads its state, so restarted members agree with the others.
func (m *Machine) wakeStartable() {
	for _, s := range m.schedules.sorted {
		if m.startable(s) {
			m.schedules.wake(s.id)
		}
	}
}

// size estimates the memory of a schedule's definition.
func (s *schedule) size() int { return len(s.template) + len(s.name) + len(s.spec.Expression) }

// touchSchedule marks a schedule's state for saving and rehashing.
func (m *Machine) touchSchedule(s *schedule) {
	m.schedules.hashes.changed(s)
	m.meter.noteItem(KindSchedule, uint64(s.id))
	if !s.dirty {
		s.dirty = true
		m.dirty.markID(KindScheduleState, uint64(s.id))
		m.dirty.bytes += recordOverhead + len(s.runs.ended)*runFootprint + len(s.notes.Pause.Reason) + len(s.notes.Acknowledgement.Reason)
	}
}

// touchDefinition marks a schedule's definition and state for saving and rehashing.
func (m *Machine) touchDefinition(s *schedule) {
	m.dirty.markID(KindSchedule, uint64(s.id))
	m.dirty.bytes += recordOverhead + s.size()
	s.definitionHash = 0
	m.meter.dropItem(itemKey{KindSchedule, uint64(s.id)}) // its queues may have changed
	m.touchSchedule(s)
}

// arm sets a schedule's next tick, or clears it if next is 0.
func (x *schedules) arm(s *schedule, next, due Time) {
	s.next, s.due = next, max(due, next)
	switch i := s.heapPosition - 1; {
	case next == 0 && i < 0:
	case next == 0:
		x.due.remove(byDue{}, i)
	case i < 0:
		x.due.add(byDue{}, s)
	default:
		x.due.fix(byDue{}, i)
	}
}

// byDue orders schedules by when their next tick is due.
type byDue struct{}

func (byDue) less(a, b *schedule) bool {
	return cmp.Or(cmp.Compare(a.due, b.due), cmp.Compare(a.id, b.id)) < 0
}

func (byDue) setPosition(s *schedule, place int) { s.heapPosition = place }

// maxScheduleName is the maximum length of a schedule's name in bytes.
const maxScheduleName = 128

// maxScheduleText is the maximum length of a schedule's expression and of its time zone, in bytes.
const maxScheduleText = 1024

// valid checks only the conditions that the machine relies on. The proposer validates more, with
// better error messages.
func (c *PutSchedule) valid() bool {
	t := &c.Template
	p := &c.Policy
	longest := maxScheduleText
	if c.Spec.Dialect == DialectCalendar {
		longest = MaxCalendarText
	}
	return c.Name != "" && len(c.Name) <= maxScheduleName && len(c.Spec.Expression) <= longest && len(c.Spec.TimeZone) <= maxScheduleText &&
		t.isTemplate() && (c.Group == nil || c.Group.valid()) &&
		p.CatchUp <= MaxCatchUp && p.Ledger <= MaxScheduleLedger && p.Grace >= 0 && p.Deadline >= 0 && wholeSeconds(c.Next)
}

// wholeSeconds reports whether t is valid as a nominal time.
func wholeSeconds(t Time) bool { return t >= 0 && t%second == 0 }

func (*PutSchedule) opcode() opcode      { return opPutSchedule }
func (*PutSchedule) creates() creation   { return creation{} }
func (c *PutSchedule) needs(w *needWalk) { w.schedule(c) }

func (c *PutSchedule) apply(m *Machine) Result {
	if !c.valid() {
		return Result{Code: Invalid}
	}
	template, made := c.appendTemplate(nil), 0
	if c.Group != nil {
		made = len(c.Group.Tasks)
	}
	s, known := m.schedules.byName[c.Name]
	had := 0
	if known {
		had = s.size()
	} else if len(m.schedules.byName) >= MaxSchedules {
		return Result{Code: TooManySchedules}
	}
	if m.schedules.bytes-had+len(template)+len(c.Name)+len(c.Spec.Expression) > MaxScheduleBytes {
		return Result{Code: TooManySchedules}
	}
	if !known {
		s = &schedule{id: m.nextID, name: strings.Clone(c.Name), created: m.now, ledger: ledger{next: 1}}
		m.nextID++
		m.schedules.add(s)
	}
	policy := c.Policy
	policy.Ledger = first(policy.Ledger, DefaultScheduleLedger)
	same := known && s.spec == c.Spec
	if !same || s.policy != policy || s.groupSize != made || !bytes.Equal(s.template, template) {
		same = same && s.progress.ended == NotEnded
		s.progress = scheduleProgress{}
	}
	was := s.policy.Overlap
	s.spec = c.Spec
	s.spec.Expression, s.spec.TimeZone = strings.Clone(c.Spec.Expression), strings.Clone(c.Spec.TimeZone)
	s.policy = policy
	s.template = template
	s.groupSize = made
	s.updated = m.now
	s.revision++
	m.schedules.bytes += s.size() - had
	if c.Paused && !s.paused {
		m.notePause(s)
	}
	s.paused = s.paused || c.Paused
	switch {
	case s.paused && same:
		m.pauseTicks(s)
	case s.paused:
		s.gaps = nil
		m.resolveDueTick(s, 0, 0)
		m.schedules.arm(s, 0, 0)
	case !same:
		s.gaps = nil
		m.resolveDueTick(s, c.Next, c.Offset)
		if s.progress.ended == NotEnded {
			m.schedules.arm(s, c.Next, c.Due)
		}
	}
	m.trimLedger(s)
	m.touchDefinition(s)
	if s.policy.Overlap != was {
		m.reapplyOverlapPolicy(s)
	}
	if m.startable(s) {
		m.schedules.wake(s.id)
	}
	return Result{Items: []Item{{ID: s.id, Other: s.revision}}}
}

// HasSchedule reports whether the stored schedule is already what c declares, so that c would only
// raise its revision.
func (m *Machine) HasSchedule(c *PutSchedule) bool {
	s, policy := m.schedules.byName[c.Name], c.Policy
	policy.Ledger = first(policy.Ledger, DefaultScheduleLedger)
	return s != nil && s.spec == c.Spec && s.policy == policy && (s.paused || !c.Paused) &&
		(s.groupSize > 0) == (c.Group != nil) && bytes.Equal(s.template, c.appendTemplate(nil))
}

func (*DeleteSchedule) opcode() opcode    { return opDeleteSchedule }
func (*DeleteSchedule) level() uint32     { return LevelFeatures }
func (*DeleteSchedule) creates() creation { return creation{} }
func (*DeleteSchedule) needs(*needWalk)   {}

func (c *DeleteSchedule) apply(m *Machine) Result {
	s, ok := m.schedules.byName[c.Name]
	if !ok {
		return Result{Code: NoSuchSchedule}
	}
	m.schedules.remove(s)
	m.meter.noteItem(KindSchedule, uint64(s.id))
	m.schedules.bytes -= s.size()
	m.schedules.ledgerBlocks -= len(s.ledger.blocks)
	m.schedules.runs -= len(s.runs.ended)
	m.dirty.markID(KindSchedule, uint64(s.id))
	m.dirty.markID(KindScheduleState, uint64(s.id))
	for i := range s.ledger.blocks {
		m.dirty.ledger(s.id, s.ledger.blocks[i].first)
	}
	return Result{}
}

// pauseMatches reports whether the schedule is already paused or active as c requests.
func (s *schedule) pauseMatches(c *SetSchedulePaused) bool {
	return s.paused == c.Paused && (c.Paused || s.progress.ended == NotEnded)
}

func (*SetSchedulePaused) opcode() opcode    { return opSetSchedulePaused }
func (*SetSchedulePaused) creates() creation { return creation{} }
func (*SetSchedulePaused) needs(*needWalk)   {}

func (c *SetSchedulePaused) level() uint32 {
	if c.Revision != 0 {
		return LevelScheduleRevision
	}
	return LevelFeatures
}

func (c *SetSchedulePaused) isNoOp(m *Machine) bool {
	s, ok := m.schedules.byName[c.Name]
	return ok && s.pauseMatches(c)
}

func (c *SetSchedulePaused) apply(m *Machine) Result {
	s, ok := m.schedules.byName[c.Name]
	switch {
	case !ok:
		return Result{Code: NoSuchSchedule}
	case !wholeSeconds(c.Next):
		return Result{Code: Invalid}
	case c.Revision != 0 && c.Revision != s.revision:
		return Result{Code: ResolveAgain}
	case s.pauseMatches(c):
		if c.Paused && m.operatorNote().Reason != "" {
			m.notePause(s)
		}
		return Result{}
	}
	s.paused, s.notes.Pause = c.Paused, OperatorNote{}
	if !s.paused && s.progress.ended != NotEnded {
		s.progress = scheduleProgress{}
	}
	if s.paused {
		m.notePause(s)
		m.pauseTicks(s)
	} else {
		m.resumeTicks(s, c.Next, c.Due)
	}
	m.touchSchedule(s)
	if s.policy.Overlap == OverlapTerminate && !s.paused { // the pause may have held back a queued tick
		m.reapplyOverlapPolicy(s)
	}
	if m.startable(s) {
		m.schedules.wake(s.id)
	}
	return Result{}
}
