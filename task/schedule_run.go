package task

import (
	"cmp"
	"slices"
	"strings"
)

// KeptRuns is how many recent runs a schedule records.
const KeptRuns = 20

// maxRecordedRuns leaves room for the last failure and its recovery.
const maxRecordedRuns = KeptRuns + 2

// ImportLabel is the task label that records which import of a crontab or CronJob a schedule
// belongs to.
const ImportLabel = "import_source"

// Run is the task, workflow or batch of one tick or trigger. Backfills are not runs.
type Run struct {
	ID      ID
	Nominal Time
	Created Time
	Ended   Time // 0 while it is unfinished
	Group   GroupKind
	// State is Completed, DeadLetter or Cancelled once the run has ended.
	State State
	// Retried is set if the task that completed the run had failed before.
	Retried bool
	// Superseded is set if a later tick cancelled the run.
	Superseded bool
}

// runLog records how a schedule's runs ended. It outlives their tasks and the ledger, so that the
// schedule's health depends on neither retention nor the number of skipped ticks.
type runLog struct {
	ended   []Run // at most maxRecordedRuns, by ascending ID
	success Run   // the completed run with the highest ID, or the zero value
}

func (l *runLog) find(id ID) (int, bool) {
	return slices.BinarySearchFunc(l.ended, id, func(r Run, id ID) int { return cmp.Compare(r.ID, id) })
}

// put adds or replaces a run, and returns by how many runs the log grew.
func (l *runLog) put(level uint32, run Run) int {
	if run.State == Completed && run.ID >= l.success.ID {
		l.success = run
	}
	had := len(l.ended)
	if i, found := l.find(run.ID); found {
		l.ended[i] = run
	} else {
		l.ended = slices.Insert(l.ended, i, run)
	}
	excess := max(len(l.ended)-KeptRuns, 0)
	if level < levelLastFailure {
		l.ended = slices.Delete(l.ended, 0, excess)
		return len(l.ended) - had
	}
	byEnd := l.byEnd()
	failure, recovery := lastFailure(byEnd)
	l.ended = slices.DeleteFunc(l.ended, func(r Run) bool { return r.ID != failure && r.ID != recovery && slices.Contains(byEnd[:excess], r) })
	return len(l.ended) - had
}

// byEnd returns a copy of the runs in the order in which they ended.
func (l *runLog) byEnd() []Run {
	runs := slices.Clone(l.ended)
	slices.SortStableFunc(runs, func(a, b Run) int { return cmp.Compare(a.Ended, b.Ended) })
	return runs
}

// lastFailure returns the run that failed or was superseded last, and the first later run that
// succeeded afterwards. Either may be 0. An alert needs both to report the failure once, however
// many runs end between two evaluations.
func lastFailure(byEnd []Run) (failure, recovery ID) {
	for _, run := range byEnd {
		switch {
		case run.State == DeadLetter || run.Superseded:
			failure, recovery = run.ID, 0
		case run.State == Completed && failure != 0 && run.ID > failure:
			recovery = first(recovery, run.ID)
		}
	}
	return failure, recovery
}

// continuesOutage reports whether r is an imported job whose schedule has not succeeded since a run
// became a dead letter by expiring. That dead letter stands for the whole outage, so r is cancelled
// when it expires too, unless it has started.
func (m *Machine) continuesOutage(r *record) bool {
	if m.level < levelLastFailure || r.flags&flagScheduled == 0 || m.tasks.extra(r).token != 0 {
		return false
	}
	c := m.coldOf(r)
	s := m.schedules.byName[c.tick.schedule]
	if s == nil || !slices.Contains(s.live, r.id) || !slices.ContainsFunc(c.labels, func(l Label) bool { return l.Key == ImportLabel }) {
		return false
	}
	failure, recovery := lastFailure(s.runs.byEnd())
	return recovery == 0 && m.LiveState(failure) == DeadLetter && m.tasks.extra(m.tasks.at(m.index.get(failure))).reason == ReasonExpired
}

// recordRun records that the run id ended in state as, when its task r ended.
func (m *Machine) recordRun(s *schedule, id ID, r *record, as State) {
	if m.level < LevelScheduleHealth {
		return
	}
	if as == None || as == Completed && m.droppedWork(id) {
		as = Cancelled
	}
	created := r.enqueued
	if b := m.batches.byID[id]; b != nil { // r may have been added later
		created = b.created
	}
	m.schedules.runs += s.runs.put(m.level, Run{
		ID: id, Group: m.groupOf(id), Nominal: m.coldOf(r).tick.nominal, Created: created, Ended: m.now, State: as,
		Retried:    as == Completed && r.flags&flagErrors != 0,
		Superseded: as == Cancelled && m.tasks.extra(r).reason == ReasonSuperseded,
	})
	m.touchSchedule(s)
}

// tickOfAdder returns the tick of the task that adds t to its batch, if a schedule created that
// batch. The run must end with t if t ends last, and only tasks with a tick end runs.
func (m *Machine) tickOfAdder(t *NewTask) tickRef {
	i := m.index.get(t.AddedBy.ID)
	if m.level < LevelScheduleHealth || i == 0 || m.batchOf(m.tasks.at(i)) != t.Batch {
		return tickRef{}
	}
	return m.coldOf(m.tasks.at(i)).tick
}

// droppedWork reports whether tasks of a workflow or batch were removed instead of being run. A
// successful workflow cancels the failure handlers that it does not need, so it may have cancelled
// tasks.
func (m *Machine) droppedWork(id ID) bool {
	switch m.groupOf(id) {
	case WorkflowGroup:
		c := m.workflows.byID[id].counts
		return c.Completed == 0 || c.Deleted > 0
	case BatchGroup:
		c := m.batches.byID[id].counts
		return c.Cancelled > 0 || c.Deleted > 0
	}
	return false
}

// recordRecovery turns a failed run into a success when its last retried dead letter ends.
func (m *Machine) recordRecovery(s *schedule, r *record, to State) {
	id, _ := m.membership(r)
	i, found := s.runs.find(first(id, r.id))
	if !found && id == 0 {
		i, found = s.runs.find(m.batchOf(r))
	}
	if !found {
		return
	}
	run := s.runs.ended[i]
	if run.State != DeadLetter || run.Group != m.groupOf(run.ID) { // a dead letter can outlive its batch
		return
	}
	// Cancelling a dead letter is not a recovery, but cancelling a failure handler that is no longer
	// needed may complete one.
	worked := to == Completed || to == Cancelled && m.tasks.extra(r).reason == ReasonNotNeeded
	if as, _ := m.endOf(run.ID, to); !worked || as != Completed || m.droppedWork(run.ID) {
		return
	}
	run.State = Completed
	run.Ended = m.now
	run.Retried = true
	s.runs.put(m.level, run)
	m.touchSchedule(s)
}

func (l *runLog) append(b []byte) []byte {
	b = appendUint(b, uint64(len(l.ended)))
	for i := range l.ended {
		b = l.ended[i].append(b)
	}
	b = appendBool(b, l.success.ID != 0)
	if l.success.ID != 0 {
		b = l.success.append(b)
	}
	return b
}

func (l *runLog) read(r *reader) {
	l.ended = make([]Run, r.uintMax(maxRecordedRuns))
	for i := range l.ended {
		l.ended[i].read(r)
	}
	if r.bool() {
		l.success.read(r)
	}
	if len(l.ended) == 0 || !l.valid() {
		r.fail()
	}
}

// valid reports whether the runs are in order, and success is the newest success.
func (l *runLog) valid() bool {
	for i, run := range l.ended {
		if i > 0 && l.ended[i-1].ID >= run.ID || run.State == Completed && run.ID > l.success.ID {
			return false
		}
	}
	return len(l.ended) <= maxRecordedRuns && (l.success.ID == 0 || l.success.State == Completed)
}

func (run *Run) append(b []byte) []byte {
	b = append(b, byte(run.Group))
	b = append(b, byte(run.State))
	b = appendBool(b, run.Retried)
	b = appendBool(b, run.Superseded)
	b = appendUint(b, uint64(run.ID))
	b = appendInt(b, run.Nominal)
	b = appendInt(b, run.Created-run.Nominal)
	return appendInt(b, run.Ended-run.Created)
}

func (run *Run) read(r *reader) {
	run.Group = GroupKind(r.byteMax(byte(groupKinds - 1)))
	run.State = State(r.byte())
	run.Retried = r.bool()
	run.Superseded = r.bool()
	run.ID = ID(r.uint())
	run.Nominal = r.int()
	run.Created = run.Nominal + r.int()
	run.Ended = run.Created + r.int()
	if run.ID == 0 || run.State != Completed && run.State != DeadLetter && run.State != Cancelled {
		r.fail()
	}
}

// ScheduleRuns returns a schedule's recorded runs by ascending ID, and its last success, whose ID
// is 0 if there is none. Runs that ended below LevelScheduleHealth are not recorded.
func (m *Machine) ScheduleRuns(name string) (ended []Run, success Run) {
	s, ok := m.schedules.byName[name]
	if !ok {
		return nil, Run{}
	}
	return slices.Clone(s.runs.ended), s.runs.success
}

// OpenRuns returns the ID and group of the oldest unfinished run of every schedule that is not
// paused, and of its newest KeptRuns.
func (m *Machine) OpenRuns() (runs []Run) {
	for _, s := range m.schedules.sorted {
		runs = m.appendOpenRuns(runs, s)
	}
	return runs
}

func (m *Machine) appendOpenRuns(runs []Run, s *schedule) []Run {
	for i, id := range s.live {
		if !s.paused && (i == 0 || i >= len(s.live)-KeptRuns) {
			runs = append(runs, Run{ID: id, Group: m.groupOf(id)})
		}
	}
	return runs
}

// RunTasks describes the live tasks of a run by an example of each condition. An ID is 0 if no task
// is in that condition.
type RunTasks struct {
	Nominal, Created Time
	Running          ID
	Retrying         ID   // an unfinished task that has failed, or that retries a step
	Dead             ID   // a dead letter
	Waiting          ID   // a scheduled or blocked task
	Pending          []ID // pending tasks that differ in their queue, kind or options; at most maxPendingExamples
	// Deferred is a scheduled task whose last lease did not reach its handler. Unreached describes
	// that task, or else a pending one.
	Deferred  ID
	Unreached Unreached
	// Retries lists every task that is being retried. LastFailure is when one of them last failed, or
	// a task became a dead letter.
	Retries     []RunRetry
	LastFailure Time
	// DeadLetters lists every dead letter. LastDeath is when a task last became one.
	DeadLetters []ID
	LastDeath   Time
	// Starts has the time at which each running task was leased.
	Starts []Time
}

// RunRetry describes an unfinished task that has failed, or that retries a step.
type RunRetry struct {
	ID       ID
	State    State
	Failures uint32 // of the task or of the step, whichever has more
	// FailedAt is the time of the last failure, and StartedAt that of the last lease. ReadyAt is when
	// a pending or running task became pending.
	FailedAt, StartedAt, ReadyAt Time
}

const maxPendingExamples = 8

// RunTasks examines the live tasks of a run. It reads at most MaxGraphTasks of them.
func (m *Machine) RunTasks(id ID, group GroupKind) (out RunTasks) {
	from, n := id, 1
	if group != NoGroup && group == m.groupOf(id) {
		n = min(m.membersOf(id), MaxGraphTasks)
	}
	if group == BatchGroup {
		from++
	}
	var shapes []*shape
	for member := from; member < from+ID(n); member++ {
		i := m.index.get(member)
		if i == 0 || m.tasks.at(i).flags&flagScheduled == 0 {
			continue
		}
		r := m.tasks.at(i)
		if group == BatchGroup && m.batchOf(r) != id {
			continue
		}
		if out.Created == 0 {
			out.Nominal, out.Created = m.coldOf(r).tick.nominal, r.enqueued
		}
		out.note(r, m.tasks.extra(r))
		if retry := m.retryOf(r); retry.Failures > 0 {
			out.Retrying, out.Retries = first(out.Retrying, r.id), append(out.Retries, retry)
			out.LastFailure = max(out.LastFailure, retry.FailedAt)
		}
		if out.Deferred == 0 && m.tasks.extra(r).token != 0 && (r.state == Scheduled || r.state == Pending) {
			out.noteUnreached(r, m.coldOf(r).unreached)
		}
		if s := m.tasks.shape(r); r.state == Pending && len(shapes) < maxPendingExamples && !slices.Contains(shapes, s) {
			shapes, out.Pending = append(shapes, s), append(out.Pending, r.id)
		}
	}
	return out
}

func (t *RunTasks) noteUnreached(r *record, u Unreached) {
	if u.Since == 0 {
		return
	}
	t.Unreached = Unreached{Since: u.Since, Reason: strings.Clone(u.Reason)}
	if r.state == Scheduled {
		t.Deferred = r.id
	}
}

func (t *RunTasks) note(r *record, x *extra) {
	switch r.state {
	case DeadLetter:
		t.Dead, t.LastFailure = first(t.Dead, r.id), max(t.LastFailure, x.at)
		t.DeadLetters = append(t.DeadLetters, r.id)
		t.LastDeath = max(t.LastDeath, x.at)
	case Running:
		t.Running = first(t.Running, r.id)
		t.Starts = append(t.Starts, x.started)
	case Scheduled, Blocked:
		t.Waiting = first(t.Waiting, r.id)
	}
}

// retryOf describes a live task's failures. The result has no failures unless the task is being
// retried.
func (m *Machine) retryOf(r *record) RunRetry {
	if r.state == DeadLetter {
		return RunRetry{}
	}
	x, step := m.tasks.extra(r), lastRetried(m.activeRetries(r))
	out := RunRetry{ID: r.id, State: r.state, Failures: step.attempt, FailedAt: step.at, StartedAt: x.started, ReadyAt: x.ready}
	if x.failures > 0 && !x.reason.Suspended() {
		out.Failures = max(out.Failures, uint32(x.failures))
		if errs := m.coldOf(r).errors; len(errs) > 0 {
			out.FailedAt = max(out.FailedAt, errs[len(errs)-1].At)
		}
	}
	return out
}
