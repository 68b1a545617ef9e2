package task

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
)

// schedule makes tasks of a template at nominal times. It fires by commands that name the tick: the machine knows no
// calendar.
//
// Invariant: a schedule that is paused has no next tick.
type schedule struct {
	id       ID
	name     string
	revision uint64 // counts the puts
	spec     ScheduleSpec
	policy   SchedulePolicy
	template []byte // an encoded NewTask, or TaskGroup; never changed in place
	made     int    // how many tasks a tick makes, if the template is a TaskGroup; 0: it isn't
	created  Time
	updated  Time // of the last put

	paused bool
	next   Time       // the tick that fires next, by its nominal time; 0: none
	due    Time       // when it does
	queued occurrence // the tick that waits for the tasks before it; its nominal time is 0: none does
	live   []ID       // tasks, workflows and batches that haven't ended, ascending; none of the tasks is a dead letter
	tally  tally
	ledger ledger

	hashPart
	fixed uint64 // the definition's part in the state hash; 0: it isn't known
	dueAt int    // place in the heap plus one; 0: none
	dirty bool   // in the dirty set already
}

// schedules are all schedules, found by name and in order of names, and those with a next tick in the order in which
// they are due.
type schedules struct {
	byName map[string]*schedule
	byID   map[ID]*schedule
	sorted []*schedule // by name
	due    indexed[*schedule, byDue]
	wakes  []ID // those whose queued tick may fire at the next Tick, ascending
	bytes  int  // of definitions

	ledgerBlocks int // of all schedules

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

// wake has the next Tick look at a queued tick.
func (x *schedules) wake(id ID) {
	if i, found := slices.BinarySearch(x.wakes, id); !found {
		x.wakes = slices.Insert(x.wakes, i, id)
	}
}

// startable reports whether a schedule's queued tick needs to wait no longer. A pause doesn't keep one that was asked for by hand.
func (m *Machine) startable(s *schedule) bool {
	return s.queued.nominal != 0 && !m.pauses(s, s.queued) && (len(s.live) == 0 || s.policy.Overlap == OverlapAllow)
}

// pauses reports whether a tick waits because its schedule is paused.
func (m *Machine) pauses(s *schedule, o occurrence) bool {
	return s.paused && (o.origin != FromTrigger || m.level < levelTriggerWhilePaused)
}

// wakeStartable has the next Tick look at all ticks that wait for nothing, as one that was loaded would.
func (m *Machine) wakeStartable() {
	for _, s := range m.schedules.sorted {
		if m.startable(s) {
			m.schedules.wake(s.id)
		}
	}
}

// size is about what a schedule's definition takes in memory.
func (s *schedule) size() int { return len(s.template) + len(s.name) + len(s.spec.Expression) }

// touchSchedule notes a change of a schedule's state.
func (m *Machine) touchSchedule(s *schedule) {
	m.schedules.hashes.changed(s)
	if !s.dirty {
		s.dirty = true
		m.dirty.record(KindScheduleState, uint64(s.id))
		m.dirty.bytes += recordOverhead
	}
}

// touchDefinition notes a change of what its owner wrote.
func (m *Machine) touchDefinition(s *schedule) {
	m.dirty.record(KindSchedule, uint64(s.id))
	m.dirty.bytes += recordOverhead + s.size()
	s.fixed = 0
	m.touchSchedule(s)
}

// arm sets a schedule's next tick; 0: none.
func (x *schedules) arm(s *schedule, next, due Time) {
	s.next, s.due = next, max(due, next)
	switch i := s.dueAt - 1; {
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

func (byDue) stand(s *schedule, place int) { s.dueAt = place }

// maxScheduleName is how long a schedule's name may be, in bytes.
const maxScheduleName = 128

// maxScheduleText is how long its expression and time zone may be, in bytes.
const maxScheduleText = 1024

// valid checks what the machine relies on; proposers have checked more, and said what is wrong.
func (c *PutSchedule) valid() bool {
	t, p, longest := &c.Template, &c.Policy, maxScheduleText
	if c.Spec.Dialect == DialectCalendar {
		longest = MaxCalendarText
	}
	return c.Name != "" && len(c.Name) <= maxScheduleName && len(c.Spec.Expression) <= longest && len(c.Spec.TimeZone) <= maxScheduleText &&
		t.isTemplate() && (c.Group == nil || c.Group.valid()) &&
		p.CatchUp <= MaxCatchUp && p.Ledger <= MaxScheduleLedger && p.Grace >= 0 && wholeSeconds(c.Next)
}

// wholeSeconds reports whether a time is a nominal time.
func wholeSeconds(t Time) bool { return t >= 0 && t%second == 0 }

func (m *Machine) putSchedule(c *PutSchedule) Result {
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
	if !same || s.policy != policy || s.made != made || !bytes.Equal(s.template, template) {
		same = same && s.tally.ended == NotEnded
		s.tally = tally{}
	}
	was := s.policy.Overlap
	s.spec = c.Spec
	s.spec.Expression, s.spec.TimeZone = strings.Clone(c.Spec.Expression), strings.Clone(c.Spec.TimeZone)
	s.policy, s.template, s.made, s.updated = policy, template, made, m.now
	s.revision++
	m.schedules.bytes += s.size() - had
	s.paused = s.paused || c.Paused
	switch {
	case s.paused:
		m.leaveTick(s, 0, 0)
		m.schedules.arm(s, 0, 0)
	case !same:
		m.leaveTick(s, c.Next, c.Offset)
		if s.tally.ended == NotEnded {
			m.schedules.arm(s, c.Next, c.Due)
		}
	}
	m.trimLedger(s)
	m.touchDefinition(s)
	if s.policy.Overlap != was {
		m.settleQueued(s)
	}
	if m.startable(s) {
		m.schedules.wake(s.id)
	}
	return Result{Items: []Item{{ID: s.id, Other: s.revision}}}
}

func (m *Machine) deleteSchedule(c *DeleteSchedule) Result {
	s, ok := m.schedules.byName[c.Name]
	if !ok {
		return Result{Code: NoSuchSchedule}
	}
	m.schedules.remove(s)
	m.schedules.bytes -= s.size()
	m.schedules.ledgerBlocks -= len(s.ledger.blocks)
	m.dirty.record(KindSchedule, uint64(s.id))
	m.dirty.record(KindScheduleState, uint64(s.id))
	for i := range s.ledger.blocks {
		m.dirty.ledger(s.id, s.ledger.blocks[i].first)
	}
	return Result{}
}

// isSet reports whether a schedule is paused, or goes on, as a command wants it.
func (s *schedule) isSet(c *SetSchedulePaused) bool {
	return s.paused == c.Paused && (c.Paused || s.tally.ended == NotEnded)
}

func (m *Machine) setSchedulePaused(c *SetSchedulePaused) Result {
	s, ok := m.schedules.byName[c.Name]
	switch {
	case !ok:
		return Result{Code: NoSuchSchedule}
	case !wholeSeconds(c.Next):
		return Result{Code: Invalid}
	case c.Revision != 0 && c.Revision != s.revision:
		return Result{Code: ResolveAgain}
	case s.isSet(c):
		return Result{}
	}
	s.paused = c.Paused
	if !s.paused && s.tally.ended != NotEnded {
		s.tally = tally{}
	}
	if s.paused {
		m.leaveTick(s, 0, 0)
		m.schedules.arm(s, 0, 0)
	} else {
		m.schedules.arm(s, c.Next, c.Due)
	}
	m.touchSchedule(s)
	if s.policy.Overlap == OverlapTerminate && !s.paused { // which may have waited for that
		m.settleQueued(s)
	}
	if m.startable(s) {
		m.schedules.wake(s.id)
	}
	return Result{}
}
