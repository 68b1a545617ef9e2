package task

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"time"
)

// occurrence is one tick of a schedule.
type occurrence struct {
	nominal Time
	due     Time
	origin  TickOrigin
	offset  ZoneOffset
	// replaces is set if the tick has cancelled outdated runs. Such a tick is never queued, so the
	// field is not stored.
	replaces bool
}

func (*FireSchedules) opcode() opcode    { return opFireSchedules }
func (*FireSchedules) creates() creation { return creation{} }

func (c *FireSchedules) level() uint32 {
	if c.hasRefusals() {
		return LevelQuotas
	}
	return tickLevel(slices.ContainsFunc(c.Ticks, func(t ScheduleTick) bool { return t.Offset != 0 }))
}

func (c *FireSchedules) needs(w *needWalk) {
	for i := range c.Ticks {
		w.yieldTick(&c.Ticks[i])
	}
}

// apply processes ticks. Each is processed at most once, because only a schedule's next tick is
// accepted.
func (c *FireSchedules) apply(m *Machine) Result {
	items := make([]Item, len(c.Ticks))
	for i := range c.Ticks {
		items[i] = m.fireTick(&c.Ticks[i])
	}
	return Result{Items: items}
}

func (m *Machine) fireTick(t *ScheduleTick) Item {
	s, ok := m.schedules.byName[t.Schedule]
	if !ok {
		return Item{Code: NoSuchSchedule}
	}
	last := t.Nominal
	if t.Missed > 0 {
		last = t.Last
	}
	switch {
	case m.isClusterSuspended(), s.next == 0 || s.next != t.Nominal || s.revision != t.Revision || s.due > m.now:
		return Item{Code: WrongState}
	case !isNominalTime(t.Next) || (t.Next != 0 && t.Next <= last) || last < t.Nominal || !isNominalTime(last):
		return Item{Code: Invalid}
	case t.Missed > 0 && m.now-last <= s.policy.Grace:
		return Item{Code: WrongState}
	case m.budget < min(m.fireCost(s), m.bounds.transitions): // the leader proposes the tick again
		return Item{Code: WrongState}
	}
	o := occurrence{nominal: s.next, due: s.due, origin: FromTick, offset: t.Offset}
	m.schedules.setNextTick(s, t.Next, t.Due)
	defer m.skipGaps(s)
	m.touchSchedule(s)
	late := m.now - o.due
	if t.Missed > 0 || (late > s.policy.Grace && s.policy.Misfire == MisfireSkip) {
		m.recordTick(s, LedgerEntry{Nominal: o.nominal, Outcome: TickMissed, Late: late, Missed: max(t.Missed, 1), Last: last})
		return Item{}
	}
	m.budget -= m.fireCost(s)
	if s.earlyTicks.has(o.nominal) {
		m.skip(s, o, Item{Code: TickRanEarly})
		return Item{}
	}
	if t.OverQuota && m.level >= LevelQuotaDelays {
		// Several tries per interval let the schedule catch up. The leader applies the misfire
		// policy to the original due time.
		m.schedules.setNextTick(s, o.nominal, m.now+min(max(t.Next-t.Nominal, second)/4, 5*second))
		return Item{Code: QuotaExceeded}
	}
	if t.OverQuota {
		return m.skip(s, o, Item{Code: QuotaExceeded})
	}
	if m.level >= levelCatchUpOverlaps && late > s.policy.Grace && s.policy.Misfire == MisfireCatchUp {
		return m.makeTask(s, o) // ignore the overlap policy, or the first late tick would block the others
	}
	return m.applyOverlapPolicy(s, o)
}

// fireCost returns the maximum number of transitions of one tick: its new tasks, the tasks that
// they replace through unique keys, and the tasks that the overlap policy cancels or makes pending.
func (m *Machine) fireCost(s *schedule) int {
	switch {
	case s.policy.Overlap >= OverlapTerminate:
		return s.makeCost() + m.countLive(s)
	case s.policy.Overlap != OverlapAllow && m.level >= levelTickEndsBackoff:
		return s.makeCost() + len(s.live)
	}
	return s.makeCost()
}

func (s *schedule) makeCost() int { return 2 * max(s.groupSize, 1) }

func (*TriggerSchedule) opcode() opcode      { return opTriggerSchedule }
func (c *TriggerSchedule) level() uint32     { return tickLevel(c.Offset != 0) }
func (*TriggerSchedule) creates() creation   { return creation{} }
func (c *TriggerSchedule) needs(w *needWalk) { w.yield(w.needOfTicks(c.Name, 1)) }

func (c *TriggerSchedule) apply(m *Machine) Result {
	s, ok := m.schedules.byName[c.Name]
	if !ok {
		return Result{Code: NoSuchSchedule}
	}
	o := occurrence{nominal: m.now - m.now%second, due: m.now, origin: FromTrigger, offset: c.Offset}
	return Result{Items: []Item{m.applyOverlapPolicy(s, o)}}
}

func (*BackfillSchedule) opcode() opcode    { return opBackfillSchedule }
func (c *BackfillSchedule) level() uint32   { return tickLevel(len(c.Offsets) > 0) }
func (*BackfillSchedule) creates() creation { return creation{} }
func (c *BackfillSchedule) needs(w *needWalk) {
	w.yield(w.needOfTicks(c.Name, uint64(len(c.Nominals))))
}

func (c *BackfillSchedule) apply(m *Machine) Result {
	s, ok := m.schedules.byName[c.Name]
	if !ok {
		return Result{Code: NoSuchSchedule}
	}
	if len(c.Nominals) > MaxBackfill || len(c.Nominals)*s.groupSize > MaxBackfillTasks || slices.ContainsFunc(c.Nominals, func(n Time) bool { return !isNominalTime(n) }) {
		return Result{Code: Invalid}
	}
	items := make([]Item, len(c.Nominals))
	for i, n := range c.Nominals {
		items[i] = m.makeTask(s, occurrence{nominal: n, due: m.now, origin: FromBackfill, offset: c.offset(i)})
	}
	return Result{Items: items}
}

func (c *BackfillSchedule) offset(i int) ZoneOffset {
	if i >= len(c.Offsets) {
		return 0
	}
	return c.Offsets[i]
}

// applyOverlapPolicy fires, queues or skips a tick according to the overlap policy.
func (m *Machine) applyOverlapPolicy(s *schedule, o occurrence) Item {
	if len(s.live) == 0 && (s.queued.nominal == 0 || (m.isHeldByPause(s, s.queued) && !m.isHeldByPause(s, o))) {
		return m.makeTask(s, o)
	}
	if s.policy.Overlap == OverlapReplaceWaiting {
		return m.fireAndReplaceWaiting(s, o)
	}
	if s.policy.Overlap >= OverlapTerminate && m.level >= levelRefusedTickKeepsTasks && !m.wouldAccept(s, o) {
		return m.makeTask(s, o) // records the refusal without cancelling the earlier tasks
	}
	o.replaces = (replacement{m, s}).applies(o)
	if o.replaces {
		m.terminateLive(s)
		return m.makeTask(s, o)
	}
	if o.origin == FromTick {
		m.endBackoffs(s)
	}
	switch s.policy.Overlap {
	case OverlapSkip:
		return m.skip(s, o, Item{ID: s.oldest(), Code: ScheduleOverlap})
	case OverlapQueueOne:
		if s.queued.nominal != 0 {
			return m.skip(s, o, Item{ID: s.oldest(), Code: ScheduleOverlap})
		}
		s.queued = o
		m.recordTick(s, LedgerEntry{Nominal: o.nominal, Outcome: TickQueued, Origin: o.origin, Late: m.now - o.due, Task: s.oldest()})
		return Item{}
	case OverlapTerminate:
		m.terminateLive(s)
		m.skipQueued(s)
	case OverlapCancel:
		return m.cancelThenFire(s, o)
	}
	return m.makeTask(s, o)
}

// oldest returns the schedule's oldest unfinished task, workflow or batch, or 0.
func (s *schedule) oldest() ID {
	if len(s.live) == 0 {
		return 0
	}
	return s.live[0]
}

// makeTask creates a tick's task or group, or records why it was refused. Backfilled tasks are not
// tracked, so they neither block later ticks nor are cancelled by them.
func (m *Machine) makeTask(s *schedule, o occurrence) Item {
	follow := o.origin != FromBackfill
	if follow && len(s.live) >= MaxScheduleLive {
		return m.skip(s, o, Item{ID: s.oldest(), Code: ScheduleFull})
	}
	var item Item
	if s.groupSize > 0 {
		item = m.makeGroup(s, o)
	} else {
		t := s.task(o)
		item = m.acceptFor(&t, source{tick: m.tickRefOf(s, o)})
	}
	if item.Code != OK {
		return m.skip(s, o, item)
	}
	if follow {
		s.live = append(s.live, item.ID)
	}
	fired := LedgerEntry{Nominal: o.nominal, Outcome: TickFired, Origin: o.origin, Task: item.ID, Late: m.now - o.due}
	if o.replaces {
		fired.Code = ScheduleOverlap
	}
	m.recordTick(s, fired)
	m.countRun(s, o)
	return item
}

func (m *Machine) tickRefOf(s *schedule, o occurrence) tickRef {
	return tickRef{schedule: s.name, nominal: o.nominal, backfill: o.origin == FromBackfill && m.level >= levelMixedStreaks}
}

func (m *Machine) skip(s *schedule, o occurrence, why Item) Item {
	if why.Code == ScheduleOverlap || why.Code == ScheduleFull {
		why.Other = uint64(m.groupOf(why.ID))
	}
	m.recordTick(s, LedgerEntry{Nominal: o.nominal, Outcome: TickSkipped, Origin: o.origin, Code: why.Code, Task: why.ID, Late: m.now - o.due})
	return why
}

// leaveSchedule updates a task's schedule, if it has one, when the task ends in state to.
func (m *Machine) leaveSchedule(r *record, to State) {
	if r.flags&flagFromSchedule == 0 {
		if r.flags&flagBatch != 0 && m.level >= LevelScheduleHealth {
			m.leaveBatchRun(m.batches.byID[m.batchOf(r)])
		}
		return
	}
	s, ok := m.schedules.byName[m.coldOf(r).tick.schedule]
	if !ok {
		return
	}
	i, found := m.runOf(s, r)
	if !found { // the task was backfilled, is a retried dead letter, or is from a deleted schedule of the same name
		m.recordRecovery(s, r, to)
		return
	}
	as, ended := m.endOf(s.live[i], to)
	if !ended {
		return
	}
	m.recordRun(s, s.live[i], r, as)
	m.endRun(s, i, as)
}

// endRun removes the run s.live[i], which has ended in state as.
func (m *Machine) endRun(s *schedule, i int, as State) {
	m.countEnd(s, as)
	s.live = slices.Delete(s.live, i, i+1)
	m.touchSchedule(s)
	if m.canFireQueuedTick(s) {
		m.schedules.wake(s.id)
	}
}

// stepSchedules fires the queued ticks that can start, until the budget is used up.
func (m *Machine) stepSchedules() {
	x := &m.schedules
	for len(x.wakes) > 0 && m.budget > 0 {
		id := x.wakes[0]
		x.wakes = x.wakes[1:]
		s, ok := x.byID[id]
		if !ok || !m.canFireQueuedTick(s) {
			continue
		}
		if s.groupSize > 0 && m.budget < min(s.makeCost(), m.bounds.transitions) {
			x.wake(id)
			return
		}
		m.budget -= s.makeCost()
		o := s.queued
		s.queued = occurrence{}
		m.touchSchedule(s)
		m.makeTask(s, o)
	}
}

// task returns the task to enqueue for a tick. It may alias the template.
func (s *schedule) task(o occurrence) NewTask {
	t := s.unexpandedTask()
	s.policy.Expand(&t, s.name, o.nominal, o.offset)
	return t
}

// unexpandedTask decodes the template of a schedule of single tasks. The result aliases the template.
func (s *schedule) unexpandedTask() NewTask {
	r := reader{b: s.template}
	var t NewTask
	t.read(&r)
	if r.done() != nil {
		panic("task: a schedule's template in memory doesn't decode")
	}
	return t
}

// ScheduleEnd is the policy limit that ended a schedule.
type ScheduleEnd uint8

// The reasons. Their numbers are part of the state file's format.
const (
	// NotEnded means that no limit was reached. The schedule's time range may still be over.
	NotEnded ScheduleEnd = iota
	// EndedByRuns means that the schedule reached MaxRuns.
	EndedByRuns
	// EndedByFailures means that the schedule reached MaxFailures.
	EndedByFailures

	scheduleEnds
)

var scheduleEndNames = [scheduleEnds]string{"", "max_runs", "max_failures"}

// String returns the name that users see.
func (e ScheduleEnd) String() string {
	if e < scheduleEnds {
		return scheduleEndNames[e]
	}
	return "invalid"
}

// scheduleProgress counts a schedule's progress toward MaxRuns and MaxFailures. A counter is
// maintained only if its limit is set.
//
// Invariant: an ended schedule has no next tick, and no queued tick except a manual trigger.
type scheduleProgress struct {
	runs     uint32 // ticks that created their task
	failures uint32 // dead letters since the last task that completed
	ended    ScheduleEnd
}

func (t *scheduleProgress) append(b []byte) []byte {
	b = appendUint(b, uint64(t.runs))
	b = appendUint(b, uint64(t.failures))
	return append(b, byte(t.ended))
}

func (t *scheduleProgress) read(r *reader) {
	if len(r.b) > 0 {
		t.runs = uint32(r.uintMax(1<<32 - 1))
		t.failures = uint32(r.uintMax(1<<32 - 1))
		t.ended = ScheduleEnd(r.byteMax(byte(scheduleEnds - 1)))
	}
}

// countRun counts a tick that created its task toward MaxRuns.
func (m *Machine) countRun(s *schedule, o occurrence) {
	if s.policy.MaxRuns == 0 || o.origin != FromTick || s.progress.ended != NotEnded {
		return
	}
	s.progress.runs++
	if reachedLimit(s.progress.runs, s.policy.MaxRuns) {
		m.endSchedule(s, EndedByRuns)
	}
}

// countEnd updates the count of consecutive failures when a run of the schedule ends in state to.
func (m *Machine) countEnd(s *schedule, to State) {
	if s.policy.MaxFailures == 0 || s.progress.ended != NotEnded {
		return
	}
	switch to {
	case Completed:
		s.progress.failures = 0
	case DeadLetter:
		s.progress.failures++
		if reachedLimit(s.progress.failures, s.policy.MaxFailures) {
			m.endSchedule(s, EndedByFailures)
		}
	}
}

func (m *Machine) endSchedule(s *schedule, why ScheduleEnd) {
	s.progress.ended = why
	s.pauseGaps = nil
	m.schedules.setNextTick(s, 0, 0)
	if q := s.queued; q.nominal != 0 && q.origin == FromTick {
		s.queued = occurrence{}
		m.skip(s, q, Item{Code: ScheduleEnded})
	}
	m.touchSchedule(s)
}

// resolveDueTick is called before a schedule's next tick is replaced. If the old tick's nominal
// time has passed, only jitter or a late leader has delayed that tick. The old tick then fires now,
// or the ledger records why it did not. next is the first tick of the new definition. If next is no
// later than the old tick, next takes the old tick's place and resolveDueTick does nothing.
func (m *Machine) resolveDueTick(s *schedule, next Time, offset ZoneOffset) {
	if m.level < levelDueTickSurvivesUpdate || s.next == 0 || s.next > m.now || (next != 0 && next <= s.next) {
		return
	}
	o := occurrence{nominal: s.next, due: min(s.due, m.now), origin: FromTick, offset: offset}
	m.schedules.setNextTick(s, 0, 0)
	switch late := m.now - o.due; {
	case s.paused:
		m.skip(s, o, Item{Code: SchedulePaused})
	case s.earlyTicks.has(o.nominal):
		m.skip(s, o, Item{Code: TickRanEarly})
	case m.isClusterSuspended() || (late > s.policy.Grace && s.policy.Misfire == MisfireSkip):
		m.recordTick(s, LedgerEntry{Nominal: o.nominal, Outcome: TickMissed, Late: late, Missed: 1, Last: o.nominal})
	default:
		m.applyOverlapPolicy(s, o)
	}
}

// reachedLimit reports whether n has reached bound, where 0 is unlimited.
func reachedLimit(n, bound uint32) bool { return bound != 0 && n >= bound }

// These are the placeholders of a template. They are replaced byte for byte wherever they occur,
// and nothing else in the template is interpreted.
const (
	// PlaceholderTime becomes the nominal time in RFC 3339, UTC: 2026-03-29T01:00:00Z.
	PlaceholderTime = "{{nominal_time}}"
	// PlaceholderUnix becomes the nominal time in seconds since 1970.
	PlaceholderUnix = "{{nominal_unix}}"
	// PlaceholderSchedule becomes the schedule's name.
	PlaceholderSchedule = "{{schedule}}"
	// PlaceholderDate becomes the date of the nominal time in the schedule's time zone: 2026-03-29.
	// It requires SchedulePolicy.ExpandAll.
	PlaceholderDate = "{{nominal_date}}"
)

// ZoneOffset is a time zone's offset from UTC at a nominal time, in seconds. Time zone data can
// differ between members, so commands carry it. It is 0 below LevelScheduleCalendar.
type ZoneOffset int32

// maxZoneOffset bounds a ZoneOffset in both directions.
const maxZoneOffset = 24 * 60 * 60

// ExpandPayload replaces the placeholders in the payload of a schedule that does not set
// SchedulePolicy.ExpandAll. The result may be the template itself.
func ExpandPayload(template []byte, schedule string, nominal Time) []byte {
	return expandBytes(template, placeholderValues(schedule, nominal))
}

// Expand replaces the placeholders in a schedule's template with the values of one tick.
func (p *SchedulePolicy) Expand(t *NewTask, schedule string, nominal Time, offset ZoneOffset) {
	if !bytes.Contains(t.Payload, []byte("{{")) && !strings.Contains(t.UniqueKey, "{{") {
		return
	}
	values := placeholderValues(schedule, nominal)
	if p.ExpandAll {
		values = append(values, PlaceholderDate, time.Unix(nominal/second+int64(offset), 0).UTC().Format(time.DateOnly))
		t.UniqueKey = strings.NewReplacer(values...).Replace(t.UniqueKey)
	}
	t.Payload = expandBytes(t.Payload, values)
}

// placeholderValues returns pairs of placeholder and value.
func placeholderValues(schedule string, nominal Time) []string {
	return []string{
		PlaceholderTime, time.UnixMicro(nominal).UTC().Format(time.RFC3339),
		PlaceholderUnix, strconv.FormatInt(nominal/second, 10),
		PlaceholderSchedule, schedule,
	}
}

func expandBytes(template []byte, values []string) []byte {
	if !bytes.Contains(template, []byte("{{")) {
		return template
	}
	return []byte(strings.NewReplacer(values...).Replace(string(template)))
}
