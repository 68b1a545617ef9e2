package task_test

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rowlock/rowlock/task"
)

const (
	backfillReplacesLevel = 14
	keptRunsLevel         = 14
)

// modelSchedule is a schedule: its view, and its whole ledger.
type modelSchedule struct {
	task.Schedule // LedgerFirst is not maintained
	queued        modelTick
	ledger        []task.LedgerEntry
	oldestKept    uint64     // the first sequence that the machine still has
	runs          []task.Run // by ID
	success       task.Run
	held          task.Time      // the delayed tick with which the schedule resumes
	pauses        [][2]task.Time // that delayed ticks have to pass: when each began, and the first tick after it
}

// modelTick is one tick of a schedule.
type modelTick struct {
	nominal, due task.Time
	origin       task.TickOrigin
}

func (m *model) schedule(name string) *modelSchedule {
	for _, s := range m.schedules {
		if s.Name == name {
			return s
		}
	}
	return nil
}

func (m *model) putSchedule(c *task.PutSchedule) task.Result {
	if len(c.Template.DependsOn) > 0 || c.Next%second != 0 {
		return task.Result{Code: task.Invalid}
	}
	if result, done := m.putWithoutEdit(c); done {
		return result
	}
	s := m.schedule(c.Name)
	if s == nil {
		m.lastID++
		s = &modelSchedule{oldestKept: 1}
		s.ID, s.Name, s.CreatedAt, s.LedgerNext = m.lastID, c.Name, m.now, 1
		m.schedules = append(m.schedules, s)
	}
	sameTimes, was := s.Revision > 0 && s.Spec == c.Spec, s.Policy.Overlap
	policy := c.Policy
	policy.Ledger = cmp.Or(policy.Ledger, 100)
	over := s.Ended != task.NotEnded
	if !sameTimes || policy != s.Policy || string(encodeTemplate(c.Template, c.Group)) != string(encodeTemplate(s.Template, s.Group)) {
		times := c.Spec
		times.Jitter, times.End, times.Dialect = s.Spec.Jitter, s.Spec.End, s.Spec.Dialect
		if m.level < keptRunsLevel || s.Ended == task.EndedByRuns && times != s.Spec {
			s.Runs = 0
		}
		s.Failures, s.Ended = 0, task.NotEnded
	}
	s.Spec, s.Policy, s.Template, s.Group, s.UpdatedAt = c.Spec, policy, c.Template, c.Group, m.now
	if policy.MaxRuns != 0 && s.Runs >= policy.MaxRuns {
		m.endSchedule(s, task.EndedByRuns)
	}
	if c.Paused && !s.Paused {
		s.DeclaredPause = c.Declared != "" && c.Declared != s.Declared
	}
	s.Declared = c.Declared
	s.Revision++
	s.trimLedger()
	s.Paused = s.Paused || c.Paused
	if s.Paused || !sameTimes || over && s.Ended == task.NotEnded {
		if !sameTimes {
			s.held, s.pauses = 0, nil
		}
		if !s.Paused || !sameTimes || !m.holdDelayedTicks(s) {
			m.resolveDueTick(s, c.Next)
		}
		s.Next, s.Due = 0, 0
		if !s.Paused && s.Ended == task.NotEnded {
			s.Next, s.Due = c.Next, max(c.Due, c.Next)
		}
	}
	if s.Policy.Overlap != was {
		m.reapplyOverlapPolicy(s)
	}
	return task.Result{Items: []task.Item{{ID: s.ID, Other: s.Revision}}}
}

// encodeTemplate encodes what a schedule enqueues, without the former kinds.
func encodeTemplate(t task.NewTask, g *task.TaskGroup) []byte {
	t.FormerKinds = nil
	if g != nil {
		g = new(*g)
		g.Tasks = slices.Clone(g.Tasks)
		for i := range g.Tasks {
			g.Tasks[i].FormerKinds = nil
		}
		for i, callback := range g.Callbacks {
			if callback != nil {
				g.Callbacks[i] = new(*callback)
				g.Callbacks[i].FormerKinds = nil
			}
		}
	}
	return task.AppendCommand(nil, &task.PutSchedule{Template: t, Group: g})
}

// resolveDueTick fires or records a due tick before it is replaced.
func (m *model) resolveDueTick(s *modelSchedule, next task.Time) {
	m.leaveSchedules()
	if s.Next == 0 || m.now < s.Next || m.level < task.LevelCorrected || !s.Paused && next != 0 && next <= s.Next {
		return
	}
	t := modelTick{s.Next, min(s.Due, m.now), task.FromTick}
	s.Next = 0
	if s.Paused {
		m.note(s, t, task.LedgerEntry{Outcome: task.TickSkipped, Code: task.SchedulePaused})
	} else if m.suspended() || s.Policy.Misfire == task.MisfireSkip && m.now-t.due > s.Policy.Grace {
		m.note(s, t, task.LedgerEntry{Outcome: task.TickMissed, Missed: 1, Last: t.nominal})
	} else {
		m.occur(s, t)
	}
}

// countEnd updates a schedule's count of consecutive failures when its task ends.
func (m *model) countEnd(t *modelTask, as task.State) {
	defer m.endBatchRuns()
	s := m.schedule(t.Schedule)
	if s == nil {
		return
	}
	if !slices.Contains(s.Live, s.runOf(t)) {
		m.recordRecovery(s, t, as)
		return
	}
	run := s.runOf(t)
	if m.groupOf(run) != task.NoGroup {
		if m.unfinished(run) {
			return
		}
		as = m.groupEnd(run)
	}
	m.recordRun(s, run, t, as)
	m.endRun(s, run, as)
}

// endBatchRuns ends the runs whose batches have ended with a task that no tick of theirs created.
func (m *model) endBatchRuns() {
	for _, s := range m.schedules {
		for _, run := range slices.Backward(s.Live) {
			if m.groupOf(run) == task.BatchGroup && !m.unfinished(run) {
				m.endRun(s, run, m.groupEnd(run))
			}
		}
	}
}

func (m *model) endRun(s *modelSchedule, run task.ID, as task.State) {
	s.Live = slices.DeleteFunc(slices.Clone(s.Live), func(id task.ID) bool { return id == run })
	if s.Policy.MaxFailures == 0 || s.Ended != task.NotEnded {
		return
	}
	if as == task.Completed {
		s.Failures = 0
	}
	if as == task.DeadLetter {
		s.Failures++
	}
	if s.Failures >= s.Policy.MaxFailures {
		m.endSchedule(s, task.EndedByFailures)
	}
}

func (m *model) endSchedule(s *modelSchedule, why task.ScheduleEnd) {
	s.Ended, s.Next, s.Due, s.held, s.pauses = why, 0, 0, 0, nil
	if t := s.queued; t.nominal != 0 && t.origin == task.FromTick {
		s.queued = modelTick{}
		m.note(s, t, task.LedgerEntry{Outcome: task.TickSkipped, Code: task.ScheduleEnded})
	}
}

// reapplyOverlapPolicy applies the current overlap policy to the queued tick.
func (m *model) reapplyOverlapPolicy(s *modelSchedule) {
	m.leaveSchedules()
	t := s.queued
	switch p := s.Policy.Overlap; {
	case t.nominal == 0 || len(s.Live) == 0:
	case p == task.OverlapSkip, p == task.OverlapTerminate && !m.heldByPause(s, t):
		s.queued = modelTick{}
		m.occur(s, t)
	case p == task.OverlapCancel:
		m.stopLive(s)
		m.leaveSchedules()
	}
}

func (m *model) deleteSchedule(c *task.DeleteSchedule) task.Result {
	s := m.schedule(c.Name)
	if s == nil {
		return task.Result{Code: task.NoSuchSchedule}
	}
	if c.If != task.AnyETag && c.If != s.etag() {
		return refusalOf(c.If)
	}
	m.schedules = slices.DeleteFunc(m.schedules, func(o *modelSchedule) bool { return o == s })
	return task.Result{}
}

func (m *model) setSchedulePaused(c *task.SetSchedulePaused) task.Result {
	s := m.schedule(c.Name)
	switch {
	case s == nil:
		return task.Result{Code: task.NoSuchSchedule}
	case c.Revision != 0 && c.Revision != s.Revision:
		return task.Result{Code: task.ResolveAgain}
	case s.Paused == c.Paused && (s.Paused || s.Ended == task.NotEnded):
		if m.action != nil && m.action.Reason != "" {
			s.DeclaredPause = false
		}
		return task.Result{}
	}
	s.Paused, s.DeclaredPause = c.Paused, false
	if s.Paused {
		if !m.holdDelayedTicks(s) {
			m.resolveDueTick(s, 0)
		}
	} else if s.Ended != task.NotEnded {
		if m.level < keptRunsLevel || s.Ended == task.EndedByRuns {
			s.Runs = 0
		}
		s.Failures, s.Ended = 0, task.NotEnded
	}
	s.Next, s.Due = 0, 0
	if !s.Paused {
		s.Next, s.Due = c.Next, max(c.Due, c.Next)
		if s.held != 0 {
			s.pauses[len(s.pauses)-1][1] = c.Next
			s.Next, s.Due, s.held = s.held, m.now+1, 0
		}
		if s.Policy.Overlap == task.OverlapTerminate {
			m.reapplyOverlapPolicy(s)
		}
	}
	return task.Result{}
}

// holdDelayedTicks reports whether a schedule that is being paused has delayed ticks, and keeps them.
func (m *model) holdDelayedTicks(s *modelSchedule) bool {
	m.leaveSchedules()
	if s.Next == 0 || m.level < task.LevelQuotaDelays || len(s.pauses) == 0 && (s.Next > m.now || s.Due <= s.Next+s.Spec.Jitter) {
		return false
	}
	if s.held = s.Next; len(s.pauses) < 16 {
		s.pauses = append(s.pauses, [2]task.Time{m.now})
	}
	return true
}

// passPauses leaves out the ticks of the pauses that a schedule's delayed ticks have reached.
func (m *model) passPauses(s *modelSchedule) {
	for len(s.pauses) > 0 && (s.Next == 0 || s.Next > s.pauses[0][0]) {
		switch after := s.pauses[0][1]; {
		case after == 0 || s.Next == 0:
			s.Next, s.Due = 0, 0
		case after > s.Next:
			s.Next, s.Due = after, max(after, m.now)+1
		}
		s.pauses = s.pauses[1:]
	}
}

func (m *model) triggerSchedule(c *task.TriggerSchedule) task.Result {
	s := m.schedule(c.Name)
	if s == nil {
		return task.Result{Code: task.NoSuchSchedule}
	}
	return task.Result{Items: []task.Item{m.occur(s, modelTick{m.now / second * second, m.now, task.FromTrigger})}}
}

func (m *model) backfillSchedule(c *task.BackfillSchedule) task.Result {
	s := m.schedule(c.Name)
	if s == nil {
		return task.Result{Code: task.NoSuchSchedule}
	}
	if g := c.Guard; g != nil {
		isLate := func(e task.LedgerEntry) bool { return e.Origin == task.FromBackfill || e.Origin == task.FromRetry }
		if g.LedgerNext > s.LedgerNext || g.LedgerNext < s.oldestKept || s.LedgerNext-g.LedgerNext > uint64(s.Policy.Ledger) ||
			slices.ContainsFunc(s.ledger[g.LedgerNext-1:], isLate) {
			return task.Result{Code: task.ResolveAgain}
		}
	}
	kept := slices.Clone(s.ledger[s.oldestKept-1:])
	return items(c.Nominals, func(n task.Time) task.Item {
		earlier, runs := m.tasksOfTick(kept, n)
		unfinished := slices.ContainsFunc(earlier, func(t *modelTask) bool { return t.State != task.DeadLetter })
		if c.Guard != nil && (unfinished || c.Guard.Skip[slices.Index(c.Nominals, n)]) {
			return task.Item{}
		}
		item := m.makeTask(s, modelTick{n, m.now, task.FromBackfill})
		for i, t := range earlier {
			if item.Code == task.OK && t.State == task.DeadLetter {
				m.markCancelled(runs[i])
				m.toHistory(t, task.Cancelled, task.ReasonReplaced)
			}
		}
		return item
	})
}

// tasksOfTick returns the live tasks of a tick that a backfill considers, and the run of each.
func (m *model) tasksOfTick(ledger []task.LedgerEntry, nominal task.Time) (tasks []*modelTask, runs []task.ID) {
	for _, e := range slices.Backward(ledger) {
		if m.level < backfillReplacesLevel || e.Outcome != task.TickFired || e.Nominal != nominal {
			continue
		}
		for _, t := range m.liveWhere(func(t *modelTask) bool { return t.Schedule != "" }) {
			if map[task.GroupKind]task.ID{task.NoGroup: t.ID, task.WorkflowGroup: t.Workflow, task.BatchGroup: t.Batch}[e.Group] == e.Task {
				tasks = append(tasks, t)
				runs = append(runs, e.Task)
			}
		}
	}
	return tasks, runs
}

// fireOne processes one tick of a FireSchedules.
func (m *model) fireOne(t task.ScheduleTick) task.Item {
	s := m.schedule(t.Schedule)
	if s == nil {
		return task.Item{Code: task.NoSuchSchedule}
	}
	last := t.Nominal
	if t.Missed > 0 {
		last = t.Last
	}
	if m.suspended() || s.Next == 0 || t.Nominal != s.Next || t.Revision != s.Revision || m.now < s.Due {
		return task.Item{Code: task.WrongState}
	}
	if t.Next != 0 && t.Next <= last {
		return task.Item{Code: task.Invalid}
	}
	if t.Missed > 0 && m.now-last <= s.Policy.Grace {
		return task.Item{Code: task.WrongState}
	}
	tick := modelTick{s.Next, s.Due, task.FromTick}
	s.Next, s.Due = t.Next, max(t.Due, t.Next)
	defer m.passPauses(s)
	if t.Missed > 0 || (s.Policy.Misfire == task.MisfireSkip && m.now-tick.due > s.Policy.Grace) {
		m.note(s, tick, task.LedgerEntry{Outcome: task.TickMissed, Missed: max(t.Missed, 1), Last: last})
		return task.Item{}
	}
	if t.OverQuota && m.level >= task.LevelQuotaDelays {
		s.Next, s.Due = t.Nominal, m.now+min(max(t.Next-t.Nominal, second)/4, 5*second)
		return task.Item{Code: task.QuotaExceeded}
	}
	if t.OverQuota {
		m.note(s, tick, task.LedgerEntry{Outcome: task.TickSkipped, Code: task.QuotaExceeded})
		return task.Item{Code: task.QuotaExceeded}
	}
	if m.level >= task.LevelCorrected && s.Policy.Misfire == task.MisfireCatchUp && m.now-tick.due > s.Policy.Grace {
		return m.makeTask(s, tick)
	}
	return m.occur(s, tick)
}

// heldByPause reports whether a tick must wait for its schedule to be resumed. Manual triggers do not wait.
func (m *model) heldByPause(s *modelSchedule, t modelTick) bool {
	return s.Paused && (t.origin != task.FromTrigger || m.level < task.LevelCorrected)
}

// wouldAccept reports whether a tick's task would be accepted if the schedule's tasks had ended.
func (m *model) wouldAccept(s *modelSchedule, t modelTick) bool {
	leaving := m.tasksOf(s)
	if s.Group != nil {
		m.leaving = leaving
		defer func() { m.leaving = nil }()
		return m.refusesGraph(s.groupAt(t).Tasks).Code == task.OK
	}
	n, q := s.task(t), m.queue(s.Template.Queue)
	b, batched := m.batches[n.Batch]
	waits, code := m.unfinishedParents(n)
	if code != task.OK || n.Batch != 0 && (!batched || b.ClosedAt != 0) || q != nil && q.Mode == task.QueueDraining {
		return false
	}
	if q == nil {
		return true
	}
	var gone []task.ID
	for _, l := range leaving {
		gone = append(gone, l.ID)
	}
	if h, taken := m.hold(modelKey{q.Number, n.UniqueKey}); taken && n.UniqueKey != "" {
		owned := m.owns(h.holder, modelKey{q.Number, n.UniqueKey}) && !slices.Contains(gone, h.holder)
		switch inWindow, runs := m.now < h.until, owned && m.live[h.holder].inProgress(); m.modeAgainst(h, n) {
		case task.UniqueReject, task.UniqueReturn:
			if owned || inWindow {
				return false
			}
		case task.UniqueReplace:
			if runs || owned && slices.Contains(waits, h.holder) {
				return false
			}
			if owned {
				gone = append(gone, h.holder)
			}
		case task.UniqueDebounce:
			replaces := owned && m.replaces(m.live[h.holder], n)
			if owned && m.merges(m.live[h.holder], n) || replaces && slices.Contains(waits, h.holder) {
				return false
			}
			if replaces {
				gone = append(gone, h.holder)
			}
		}
	}
	tasks, bytes := m.used(q)
	for _, id := range gone {
		if t := m.live[id]; t.Queue == q.Name {
			tasks, bytes = tasks-1, bytes-uint64(t.PayloadLen)
		}
	}
	return (q.Settings.MaxTasks == 0 || tasks < q.Settings.MaxTasks) && (q.Settings.MaxBytes == 0 || bytes+uint64(len(n.Payload)) <= q.Settings.MaxBytes)
}

// liveTasks returns a schedule's unfinished tasks.
func (m *model) liveTasks(s *modelSchedule) []task.ID {
	return slices.DeleteFunc(slices.Clone(s.Live), func(id task.ID) bool {
		if m.groupOf(id) != task.NoGroup {
			return !m.unfinished(id)
		}
		t, live := m.live[id]
		return !live || t.State == task.DeadLetter
	})
}

// unfinished reports whether a workflow or batch has tasks that haven't ended.
func (m *model) unfinished(id task.ID) bool {
	if b, ok := m.batches[id]; ok {
		return m.batchCounts(b).Unfinished() > 0
	}
	return len(m.liveWhere(func(t *modelTask) bool { return t.State != task.DeadLetter && t.Workflow == id })) > 0
}

// leaveSchedules removes ended tasks from their schedules. A retried dead letter does not rejoin its schedule.
func (m *model) leaveSchedules() {
	for _, s := range m.schedules {
		s.Live = m.liveTasks(s)
	}
}

func (m *model) occur(s *modelSchedule, t modelTick) task.Item {
	m.leaveSchedules()
	if len(s.Live) == 0 && (s.queued.nominal == 0 || m.heldByPause(s, s.queued) && !m.heldByPause(s, t)) {
		return m.makeTask(s, t)
	}
	if s.Policy.Overlap == task.OverlapReplaceWaiting {
		item := m.makeTask(s, t)
		for _, l := range m.tasksOf(s) {
			if item.Code == task.OK && l.ID != item.ID && s.runOf(l) == l.ID && m.groupOf(l.ID) == task.NoGroup && !l.inProgress() && l.Attempt == 0 {
				m.supersede(s, l)
			}
		}
		m.leaveSchedules()
		return item
	}
	if ends := s.Policy.Overlap == task.OverlapTerminate || s.Policy.Overlap == task.OverlapCancel; ends && m.level >= task.LevelCorrected && !m.wouldAccept(s, t) {
		return m.makeTask(s, t)
	}
	if m.replaceOutdated(s, t) {
		at := len(s.ledger)
		item := m.makeTask(s, t)
		if item.Code == task.OK {
			s.ledger[at].Code = task.ScheduleOverlap
		}
		return item
	}
	if t.origin == task.FromTick && (s.Policy.Overlap == task.OverlapSkip || s.Policy.Overlap == task.OverlapQueueOne) {
		m.endBackoffs(s)
	}
	var oldest task.ID
	if len(s.Live) > 0 {
		oldest = s.Live[0]
	}
	switch {
	case s.Policy.Overlap == task.OverlapSkip, s.Policy.Overlap == task.OverlapQueueOne && s.queued.nominal != 0:
		m.note(s, t, task.LedgerEntry{Outcome: task.TickSkipped, Code: task.ScheduleOverlap, Task: oldest})
		return task.Item{ID: oldest, Code: task.ScheduleOverlap, Other: uint64(m.groupOf(oldest))}
	case s.Policy.Overlap == task.OverlapQueueOne:
		s.queued = t
		m.note(s, t, task.LedgerEntry{Outcome: task.TickQueued, Task: oldest})
		return task.Item{}
	case s.Policy.Overlap == task.OverlapTerminate:
		for _, t := range m.tasksOf(s) {
			if t.State == task.Running {
				m.revoke(t, task.RevokedCancelled)
			}
			m.supersede(s, t)
		}
		m.leaveSchedules()
		for _, grown := range s.Live {
			m.cancelBatch(grown)
		}
		if s.queued.nominal != 0 { // queued under an earlier policy; the new tick replaces it
			m.note(s, s.queued, task.LedgerEntry{Outcome: task.TickSkipped, Code: task.ScheduleOverlap, Task: cmp.Or(s.Live...)})
			s.queued = modelTick{}
		}
	}
	if s.Policy.Overlap == task.OverlapCancel {
		return m.cancelThenFire(s, t)
	}
	return m.makeTask(s, t)
}

// cancelThenFire cancels the waiting tasks, asks the running ones to stop, and queues the tick in place of any queued one.
func (m *model) cancelThenFire(s *modelSchedule, t modelTick) task.Item {
	m.stopLive(s)
	m.leaveSchedules()
	var oldest task.ID
	if len(s.Live) > 0 {
		oldest = s.Live[0]
	}
	if s.queued.nominal != 0 {
		m.note(s, s.queued, task.LedgerEntry{Outcome: task.TickSkipped, Code: task.ScheduleOverlap, Task: oldest})
		s.queued = modelTick{}
	}
	if len(s.Live) == 0 {
		return m.makeTask(s, t)
	}
	s.queued = t
	m.note(s, t, task.LedgerEntry{Outcome: task.TickQueued, Task: oldest})
	return task.Item{}
}

// stopLive cancels the waiting tasks, and asks the workers of the running tasks to stop.
func (m *model) stopLive(s *modelSchedule) {
	for _, l := range m.tasksOf(s) {
		if l.State != task.Running {
			m.supersede(s, l)
		} else {
			m.effects.Stopping = append(m.effects.Stopping, task.StopRequest{Session: l.Session, Lease: task.LeaseRef{ID: l.ID, Token: l.Token}})
		}
	}
}

// stopping reports whether a tick under OverlapCancel waits for a running task.
func (m *model) stopping(t *modelTask) bool {
	for _, s := range m.schedules {
		if t.State == task.Running && s.Policy.Overlap == task.OverlapCancel && s.queued.nominal != 0 && t.Schedule == s.Name && slices.Contains(s.Live, s.runOf(t)) {
			return true
		}
	}
	return false
}

// cancelIfStopping cancels a stopping task when its attempt ends without success.
func (m *model) cancelIfStopping(t *modelTask) bool {
	switch {
	case m.stopping(t):
		m.supersede(m.schedule(t.Schedule), t)
	case m.beingCancelled(t):
		m.toHistory(t, task.Cancelled, task.ReasonCancelled)
	default:
		return false
	}
	return true
}

// task returns the task to enqueue for a tick.
func (s *modelSchedule) task(t modelTick) task.NewTask {
	n := s.Template
	payload := string(n.Payload)
	for _, x := range [][2]string{
		{"{{nominal_time}}", time.Unix(t.nominal/second, 0).UTC().Format("2006-01-02T15:04:05Z")},
		{"{{nominal_unix}}", strconv.FormatInt(t.nominal/second, 10)},
		{"{{schedule}}", s.Name},
	} {
		payload = strings.ReplaceAll(payload, x[0], x[1])
	}
	n.Payload = []byte(payload)
	return n
}

func (m *model) makeTask(s *modelSchedule, t modelTick) task.Item {
	var item task.Item
	if s.Group != nil {
		item = m.makeGroup(s, t)
	} else {
		item = m.enqueueOne(s.task(t))
	}
	m.leaveSchedules() // the new task may have replaced one
	if item.Code != task.OK {
		m.note(s, t, task.LedgerEntry{Outcome: task.TickSkipped, Code: item.Code, Task: item.ID})
		return item
	}
	if s.Group == nil {
		m.setTick(m.live[item.ID], s, t)
	}
	if t.origin != task.FromBackfill {
		s.Live = append(s.Live, item.ID)
	}
	m.note(s, t, task.LedgerEntry{Outcome: task.TickFired, Task: item.ID})
	if s.Policy.MaxRuns > 0 && t.origin == task.FromTick && s.Ended == task.NotEnded {
		if s.Runs++; s.Runs == s.Policy.MaxRuns {
			m.endSchedule(s, task.EndedByRuns)
		}
	}
	return item
}

func (m *model) setTick(t *modelTask, s *modelSchedule, tick modelTick) {
	t.Schedule = s.Name
	t.NominalTime = tick.nominal
	t.backfilled = tick.origin == task.FromBackfill && m.level >= mixedStreaksLevel
}

func (m *model) note(s *modelSchedule, t modelTick, e task.LedgerEntry) {
	e.Sequence, e.Nominal, e.Origin = s.LedgerNext, t.nominal, t.origin
	if e.Outcome != task.TickSkipped || e.Code == task.ScheduleOverlap {
		e.Group = m.groupOf(e.Task)
	}
	if t.origin == task.FromTick && m.level >= task.LevelQuotaDelays {
		t.due = min(t.due, t.nominal+s.Spec.Jitter)
	}
	e.Late = (m.now - t.due) / 1000 * 1000
	s.LedgerNext++
	s.ledger = append(s.ledger, e)
	s.trimLedger()
}

// trimLedger drops entries in blocks of 16.
func (s *modelSchedule) trimLedger() {
	for s.oldestKept+16+uint64(s.Policy.Ledger) <= s.LedgerNext {
		s.oldestKept += 16
	}
}

// startable reports whether a schedule has a queued tick that can fire now.
func (m *model) startable(s *modelSchedule) bool {
	return s.queued.nominal != 0 && !m.heldByPause(s, s.queued) &&
		(len(m.liveTasks(s)) == 0 || s.Policy.Overlap == task.OverlapAllow || s.Policy.Overlap == task.OverlapReplaceWaiting)
}

// fireQueued fires the queued ticks that can start, oldest schedule first.
func (m *model) fireQueued() {
	for {
		m.leaveSchedules()
		i := slices.IndexFunc(m.schedules, m.startable)
		if i < 0 {
			return
		}
		s := m.schedules[i]
		t := s.queued
		s.queued = modelTick{}
		m.makeTask(s, t)
	}
}

// compareSchedules compares the schedule views with the model.
func compareSchedules(t reporter, r *replica, m *model) {
	t.Helper()
	m.leaveSchedules()
	byName := slices.SortedFunc(slices.Values(m.schedules), func(a, b *modelSchedule) int { return cmp.Compare(a.Name, b.Name) })
	same(t, "number of schedules", r.machine.View().ScheduleCount(), len(byName))
	var listed []string
	for after, n := "", 0; n <= len(byName); n++ {
		page := r.machine.View().Schedules("", after, 1)
		if len(page) == 0 {
			break
		}
		after = page[0].Name
		listed = append(listed, after)
	}
	var names []string
	var next task.Time
	for _, s := range byName {
		names = append(names, s.Name)
		if s.Next != 0 && (next == 0 || s.Due < next) {
			next = s.Due
		}
		compareSchedule(t, r, m, s)
	}
	same(t, "list of schedules", listed, names)
	if m.suspended() {
		next = 0
	}
	at, _ := r.machine.View().NextSchedule()
	same(t, "next schedule", at, next)
	compareDue(t, r, m)
}

func compareSchedule(t reporter, r *replica, m *model, s *modelSchedule) {
	t.Helper()
	got, ok := r.machine.View().Schedule(s.Name)
	if !ok {
		t.Fatalf("schedule %s is lost", s.Name)
	}
	want := s.Schedule
	want.Queued = s.queued.nominal
	want.LedgerFirst = got.LedgerFirst
	same(t, "template of schedule "+s.Name, encodeTemplate(got.Template, got.Group), encodeTemplate(s.Template, s.Group))
	want.Group, got.Group = nil, nil
	for i, id := range want.Live {
		if k := m.groupOf(id); k != task.NoGroup {
			if want.LiveGroups == nil {
				want.LiveGroups = make([]task.GroupKind, len(want.Live))
			}
			want.LiveGroups[i] = k
		}
	}
	same(t, "schedule "+s.Name, got, want)
	compareRuns(t, r, s)
	kept := want.LedgerNext - got.LedgerFirst
	if least := min(uint64(len(s.ledger)), uint64(s.Policy.Ledger)); kept < least || kept > least+16 {
		t.Fatalf("schedule %s: %d ledger entries are kept, want %d or a few more", s.Name, kept, least)
	}
	var entries []task.LedgerEntry // newest first
	for before := uint64(0); ; before = entries[len(entries)-1].Sequence {
		page, _ := r.machine.View().ScheduleLedger(s.Name, before, 3)
		if len(page) == 0 {
			break
		}
		entries = append(entries, page...)
	}
	slices.Reverse(entries)
	same(t, "ledger of "+s.Name, entries, s.ledger[len(s.ledger)-int(kept):])
}

// compareDue compares the due schedules with the model, earliest first.
func compareDue(t reporter, r *replica, m *model) {
	t.Helper()
	due := slices.SortedFunc(slices.Values(m.schedules), func(a, b *modelSchedule) int {
		return cmp.Or(cmp.Compare(a.Due, b.Due), cmp.Compare(a.ID, b.ID))
	})
	due = slices.DeleteFunc(due, func(s *modelSchedule) bool { return s.Next == 0 || s.Due > m.now || m.suspended() })
	for limit := 1; limit <= len(due)+1; limit++ {
		var want, got []string
		for _, s := range due[:min(limit, len(due))] {
			want = append(want, fmt.Sprint(s.Name, s.Revision, s.Next, s.Due))
		}
		for _, d := range r.machine.View().DueSchedules(m.now, limit) {
			got = append(got, fmt.Sprint(d.Name, d.Revision, d.Nominal, d.Due))
		}
		same(t, "due schedules", got, want)
	}
}
