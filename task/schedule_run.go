package task

import (
	"cmp"
	"iter"
	"slices"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// A run is the work that one tick of a schedule has created, and a schedule's health is derived
// from its runs. The runs that have ended are in a short runLog, which is part of the state. Those
// that have not are only listed in schedule.live, and RunTasks examines their tasks on demand.

// KeptRuns is how many recent runs a schedule records.
const KeptRuns = 20

// maxRecordedRuns is the maximum length of a runLog. Besides the KeptRuns recent runs, the log
// keeps the last failed run and its recovery, which is the first later run that succeeded.
const maxRecordedRuns = KeptRuns + 2

// ImportLabel is the task label that records which import of a crontab or CronJob a schedule
// belongs to.
const ImportLabel = "import_source"

// Run is the task, workflow or batch of one tick or trigger. Backfills are not runs.
type Run struct {
	ID      ID
	Nominal Time // the time of the tick, without jitter
	Created Time
	Ended   Time      // 0 while it is unfinished
	Group   GroupKind // whether the run is a single task, a workflow or a batch
	// State is Completed, DeadLetter or Cancelled once the run has ended.
	State State
	// Retried is set if the task that completed the run had failed before.
	Retried bool
	// Superseded is set if a later tick cancelled the run.
	Superseded bool
}

// runLog records how a schedule's runs ended. Finished tasks expire from the history, and skipped
// ticks push older entries out of the schedule's ledger. The runLog is separate from both, so that
// the schedule's health depends on neither retention nor the number of skipped ticks.
//
// For example, suppose that runs 1 to 30 end in order, and only run 3 fails. The log then has:
//
//	ended:        3          the last failure
//	              4          its recovery
//	              11 to 30   the KeptRuns runs that ended last
//	lastSuccess:  30
type runLog struct {
	ended       []Run // at most maxRecordedRuns, by ascending ID
	lastSuccess Run   // the completed run with the highest ID, or the zero value
}

// find returns the position of a run in ended, and whether it is there.
func (l *runLog) find(id ID) (int, bool) {
	return slices.BinarySearchFunc(l.ended, id, func(run Run, id ID) int {
		return cmp.Compare(run.ID, id)
	})
}

// put adds or replaces a run, and returns by how many runs the log grew.
func (l *runLog) put(level uint32, run Run) int {
	if run.State == Completed && run.ID >= l.lastSuccess.ID {
		l.lastSuccess = run
	}

	oldLen := len(l.ended)
	if i, found := l.find(run.ID); found {
		l.ended[i] = run
	} else {
		l.ended = slices.Insert(l.ended, i, run)
	}

	excess := max(len(l.ended)-KeptRuns, 0)
	if level < levelLastFailure {
		l.ended = slices.Delete(l.ended, 0, excess)
		return len(l.ended) - oldLen
	}

	// Drop the runs that ended first, except the last failure and its recovery.
	byEnd := l.sortedByEnd()
	failure, recovery := lastFailureAndRecovery(byEnd)
	oldest := byEnd[:excess]
	l.ended = slices.DeleteFunc(l.ended, func(run Run) bool {
		return run.ID != failure && run.ID != recovery && slices.Contains(oldest, run)
	})
	return len(l.ended) - oldLen
}

// sortedByEnd returns a copy of the runs in the order in which they ended.
func (l *runLog) sortedByEnd() []Run {
	runs := slices.Clone(l.ended)
	slices.SortStableFunc(runs, func(a, b Run) int { return cmp.Compare(a.Ended, b.Ended) })
	return runs
}

// lastFailureAndRecovery returns the run that failed or was superseded last, and the first later
// run that succeeded afterwards. Either may be 0. An alert needs both to report the failure once,
// however many runs end between two evaluations.
func lastFailureAndRecovery(byEnd []Run) (failure, recovery ID) {
	for _, run := range byEnd {
		switch {
		case run.State == DeadLetter || run.Superseded:
			failure = run.ID
			recovery = 0
		case run.State == Completed && failure != 0 && run.ID > failure:
			recovery = cmp.Or(recovery, run.ID)
		}
	}
	return failure, recovery
}

// continuesOutage reports whether an expiring task should be cancelled instead of becoming a dead
// letter, because an existing dead letter already reports the same outage. Otherwise a long outage
// would leave one dead letter for each tick.
//
// This applies only to a task that has never been leased, and whose schedule was imported from a
// crontab or CronJob. The schedule's last failed run must be a dead letter that expired, and no
// later run may have succeeded.
func (m *Machine) continuesOutage(rec *record) bool {
	if m.level < levelLastFailure {
		return false
	}
	createdBySchedule := rec.flags&flagFromSchedule != 0
	wasLeased := m.tasks.extra(rec).token != 0
	if !createdBySchedule || wasLeased {
		return false
	}

	cold := m.coldOf(rec)
	schedule := m.schedules.byName[cold.tick.schedule]
	if schedule == nil || !slices.Contains(schedule.live, rec.id) {
		return false
	}
	isImportLabel := func(l Label) bool { return l.Key == ImportLabel }
	if !slices.ContainsFunc(cold.labels, isImportLabel) {
		return false
	}

	failure, recovery := lastFailureAndRecovery(schedule.runs.sortedByEnd())
	if recovery != 0 || m.liveState(failure) != DeadLetter {
		return false
	}
	deadLetter := m.tasks.At(m.index.Get(failure))
	return m.tasks.extra(deadLetter).reason == ReasonExpired
}

// recordRun records that the run id has ended in the given state. rec is the last of the run's
// tasks to end, and supplies the tick and the details of the outcome.
func (s *schedule) recordRun(m *Machine, id ID, rec *record, state State) {
	if m.level < LevelScheduleHealth {
		return
	}

	// A run counts as cancelled if its task was deleted (the state None), or if it completed only
	// because some of its tasks were removed.
	if state == None || (state == Completed && m.hasDroppedTasks(id)) {
		state = Cancelled
	}

	created := rec.enqueued
	if batch := m.batches.get(id); batch != nil { // the task may have been added later
		created = batch.createdAt()
	}

	hadErrors := rec.flags&flagErrors != 0
	run := Run{
		ID:         id,
		Group:      m.groupOf(id),
		Nominal:    m.coldOf(rec).tick.nominal,
		Created:    created,
		Ended:      m.now,
		State:      state,
		Retried:    state == Completed && hadErrors,
		Superseded: state == Cancelled && m.tasks.extra(rec).reason == ReasonSuperseded,
	}
	m.schedules.runCount += s.runs.put(m.level, run)
	s.touch(m)
}

// inheritedTick returns the tick that a new task inherits from its adder, which is the running task
// that adds the new task to a batch. It returns the zero value unless the adder belongs to the same
// batch and has a tick.
//
// The end of a run is recorded only when a task with a tick ends. The new task may be the last of
// the batch to end, so it needs the tick too.
func (m *Machine) inheritedTick(added *NewTask) tickRef {
	slot := m.index.Get(added.AddedBy.ID)
	if m.level < LevelScheduleHealth || slot == 0 {
		return tickRef{}
	}

	adder := m.tasks.At(slot)
	if m.batchOf(adder) != added.Batch {
		return tickRef{}
	}
	return m.coldOf(adder).tick
}

// recordRecovery is called when a task of a schedule ends in the state to. If the task belongs to a
// run that is recorded as failed, and the whole run has thereby succeeded, it changes the record to
// a success. This happens when the run's dead letters are retried.
func (s *schedule) recordRecovery(m *Machine, rec *record, to State) {
	// The run is the task's workflow, or else the task itself or its batch.
	workflowID, _ := m.membership(rec)
	i, found := s.runs.find(cmp.Or(workflowID, rec.id))
	if !found && workflowID == 0 {
		i, found = s.runs.find(m.batchOf(rec))
	}
	if !found {
		return
	}

	// A dead letter can outlive its batch. The run's ID then no longer refers to a group of the
	// recorded kind, and there are no counts to show that the whole run has succeeded.
	run := s.runs.ended[i]
	if run.State != DeadLetter || run.Group != m.groupOf(run.ID) {
		return
	}

	// The task must have completed, or be a failure handler that is no longer needed. Such a handler
	// is cancelled after its parent completes, so it can be the last task of a successful run to end.
	// Any other cancellation, such as that of a dead letter, is not a recovery.
	isUnneededHandler := to == Cancelled && m.tasks.extra(rec).reason == ReasonNotNeeded
	if to != Completed && !isUnneededHandler {
		return
	}
	runState, _ := m.endOf(run.ID, to)
	if runState != Completed || m.hasDroppedTasks(run.ID) {
		return
	}

	run.State = Completed
	run.Ended = m.now
	run.Retried = true
	s.runs.put(m.level, run)
	s.touch(m)
}

func (l *runLog) append(b []byte) []byte {
	b = wire.AppendUint(b, uint64(len(l.ended)))
	for i := range l.ended {
		b = l.ended[i].append(b)
	}
	b = wire.AppendBool(b, l.lastSuccess.ID != 0)
	if l.lastSuccess.ID != 0 {
		b = l.lastSuccess.append(b)
	}
	return b
}

func (l *runLog) read(r *reader) {
	l.ended = make([]Run, r.UintMax(maxRecordedRuns))
	for i := range l.ended {
		l.ended[i].read(r)
	}
	if r.Bool() {
		l.lastSuccess.read(r)
	}
	if len(l.ended) == 0 || !l.isValid() {
		r.Fail()
	}
}

// isValid reports whether the runs are in order, and lastSuccess is the newest success.
func (l *runLog) isValid() bool {
	for i, run := range l.ended {
		outOfOrder := i > 0 && l.ended[i-1].ID >= run.ID
		newerSuccess := run.State == Completed && run.ID > l.lastSuccess.ID
		if outOfOrder || newerSuccess {
			return false
		}
	}
	validSuccess := l.lastSuccess.ID == 0 || l.lastSuccess.State == Completed
	return len(l.ended) <= maxRecordedRuns && validSuccess
}

func (run *Run) append(b []byte) []byte {
	b = append(b, byte(run.Group))
	b = append(b, byte(run.State))
	b = wire.AppendBool(b, run.Retried)
	b = wire.AppendBool(b, run.Superseded)
	b = wire.AppendUint(b, uint64(run.ID))
	b = wire.AppendInt(b, run.Nominal)
	b = wire.AppendInt(b, run.Created-run.Nominal)
	return wire.AppendInt(b, run.Ended-run.Created)
}

func (run *Run) read(r *reader) {
	run.Group = GroupKind(r.ByteMax(byte(groupKinds - 1)))
	run.State = State(r.Byte())
	run.Retried = r.Bool()
	run.Superseded = r.Bool()
	run.ID = ID(r.Uint())
	run.Nominal = r.Int()
	run.Created = run.Nominal + r.Int()
	run.Ended = run.Created + r.Int()

	hasEnded := run.State == Completed || run.State == DeadLetter || run.State == Cancelled
	if run.ID == 0 || !hasEnded {
		r.Fail()
	}
}

// appendOpenRuns appends the oldest and the newest KeptRuns of a schedule's unfinished runs, unless
// it is paused. Only the ID and Group of each run are set.
func (s *schedule) appendOpenRuns(m *Machine, runs []Run) []Run {
	for i, id := range s.live {
		isOldest := i == 0
		isRecent := i >= len(s.live)-KeptRuns
		if !s.paused && (isOldest || isRecent) {
			runs = append(runs, Run{ID: id, Group: m.groupOf(id)})
		}
	}
	return runs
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

// liveRunTasks yields a run's live tasks: at most MaxGraphTasks dead letters, and as many others. A
// batch that knows its schedule has indexes, which include the tasks that were added later.
func (m *Machine) liveRunTasks(id ID, group GroupKind) iter.Seq[*record] {
	if batch := m.batches.get(id); batch != nil && batch.indexesMembers() {
		return batch.oldestMembers(m)
	}
	return func(yield func(*record) bool) {
		from, count := m.runIDRange(id, group)
		for member := from; member < from+ID(count); member++ {
			if rec := m.liveRunTask(member, id, group); rec != nil && !yield(rec) {
				return
			}
		}
	}
}

// runIDRange returns the first of the consecutive task IDs that liveRunTasks examines for a run, and
// their number. A workflow's first task has the ID of the workflow, and a batch's first task has
// the ID after that of the batch.
func (m *Machine) runIDRange(id ID, group GroupKind) (from ID, count int) {
	from = id
	count = 1
	if group != NoGroup && group == m.groupOf(id) {
		count = min(m.membersOf(id), MaxGraphTasks)
	}
	if group == BatchGroup {
		from++
	}
	return from, count
}

// liveRunTask returns the live task with an ID from runIDRange. It returns nil if there is no such
// task, or if the task does not belong to the run.
func (m *Machine) liveRunTask(member, run ID, group GroupKind) *record {
	slot := m.index.Get(member)
	if slot == 0 {
		return nil
	}

	rec := m.tasks.At(slot)
	createdBySchedule := rec.flags&flagFromSchedule != 0
	if !createdBySchedule || (group == BatchGroup && m.batchOf(rec) != run) {
		return nil
	}
	return rec
}

// describeRetry describes a live task's failures. The result has no failures unless the task is
// being retried.
func (m *Machine) describeRetry(rec *record) RunRetry {
	if rec.state == DeadLetter {
		return RunRetry{}
	}

	extra := m.tasks.extra(rec)
	step := lastFailedAttempt(m.activeRetries(rec))
	out := RunRetry{
		ID:        rec.id,
		State:     rec.state,
		Failures:  step.attempt,
		FailedAt:  step.at,
		StartedAt: extra.started,
		ReadyAt:   extra.ready,
	}

	if extra.failures > 0 && !extra.reason.Suspended() {
		out.Failures = max(out.Failures, uint32(extra.failures))
		if errs := m.coldOf(rec).errors; len(errs) > 0 {
			out.FailedAt = max(out.FailedAt, errs[len(errs)-1].At)
		}
	}
	return out
}

// idOfTick returns the ID of the schedule that has fired a tick, or 0 if the tick was
// backfilled or its schedule is gone.
func (t *scheduleTable) idOfTick(m *Machine, tick tickRef) ID {
	schedule := t.byName[tick.schedule]
	if schedule == nil || !tick.isRun() || m.level < levelBatchOutcome {
		return 0
	}
	return schedule.id
}

// cancelFailedRun records that an operator has given up a batch, if it is a failed run.
func (t *scheduleTable) cancelFailedRun(m *Machine, scheduleID, batch ID) {
	schedule := t.byID[scheduleID]
	if schedule == nil {
		return
	}
	if i, found := schedule.runs.find(batch); found && schedule.runs.ended[i].State == DeadLetter {
		schedule.runs.ended[i].State = Cancelled
		schedule.touch(m)
	}
}
