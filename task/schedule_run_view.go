package task

import (
	"cmp"
	"slices"
	"strings"
)

// ScheduleRuns returns a schedule's recorded runs by ascending ID, and its last success, whose ID
// is 0 if there is none. Runs that ended below LevelScheduleHealth are not recorded.
func (v View) ScheduleRuns(name string) (ended []Run, success Run) {
	schedule, ok := v.m.schedules.byName[name]
	if !ok {
		return nil, Run{}
	}
	return slices.Clone(schedule.runs.ended), schedule.runs.lastSuccess
}

// OpenRuns returns unfinished runs of the schedules that are not paused: for each schedule, the
// oldest one and the newest KeptRuns. Only the ID and Group of each run are set.
func (v View) OpenRuns() (runs []Run) {
	for _, schedule := range v.m.schedules.sorted {
		runs = schedule.appendOpenRuns(v.m, runs)
	}
	return runs
}

// RunTasks summarizes the live tasks of a run. Each field of the type ID names one task that is in
// the described condition, or is 0 if there is none.
type RunTasks struct {
	// Nominal is the time of the run's tick, without jitter. Created is when the run's batch was
	// created, or else when the first of the examined tasks was enqueued.
	Nominal, Created Time

	Running  ID
	Retrying ID // an unfinished task that has failed, or that retries a step
	Dead     ID // a dead letter
	Waiting  ID // a scheduled or blocked task

	// Pending has up to maxPendingExamples pending tasks that differ in their queue, kind or options.
	Pending []ID

	// Deferred is a scheduled task whose last lease did not reach its handler.
	Deferred ID
	// Unreached says since when and why leases have not reached the handler. It describes Deferred
	// or, if there is no such task, a pending task with the same problem.
	Unreached Unreached

	// Retries lists every task that is being retried.
	Retries []RunRetry
	// LastFailure is the latest time at which a task in Retries failed or a task became a dead
	// letter.
	LastFailure Time

	// DeadLetters lists every dead letter.
	DeadLetters []ID
	// LastDeath is the latest time at which a task became a dead letter.
	LastDeath Time

	// Starts has the time at which each running task was leased.
	Starts []Time
}

// maxPendingExamples limits RunTasks.Pending.
const maxPendingExamples = 8

// RunTasks examines the live tasks of a run. It reads at most MaxGraphTasks dead letters, and as
// many other tasks.
func (v View) RunTasks(id ID, group GroupKind) (out RunTasks) {
	if batch := v.m.batches.get(id); batch != nil {
		out.Created = batch.createdAt()
	}

	// A shape is the queue, kind and options that similar tasks share. out.Pending has one task for
	// each of these shapes.
	var shapes []*shape
	for rec := range v.m.liveRunTasks(id, group) {
		out.Created = cmp.Or(out.Created, rec.enqueued)
		if out.Nominal == 0 && rec.id >= id { // an older task has joined from elsewhere
			out.Nominal = v.m.coldOf(rec).tick.nominal
		}
		out.addByState(rec, v.m.tasks.extra(rec))
		if retry := v.m.describeRetry(rec); retry.Failures > 0 {
			out.Retrying = cmp.Or(out.Retrying, rec.id)
			out.Retries = append(out.Retries, retry)
			out.LastFailure = max(out.LastFailure, retry.FailedAt)
		}

		wasLeased := v.m.tasks.extra(rec).token != 0
		awaitsLease := rec.state == Scheduled || rec.state == Pending
		if out.Deferred == 0 && wasLeased && awaitsLease {
			out.noteUnreached(rec, v.m.coldOf(rec).unreached)
		}

		shape := v.m.tasks.shape(rec)
		wantsExample := rec.state == Pending && len(shapes) < maxPendingExamples
		if wantsExample && !slices.Contains(shapes, shape) {
			shapes = append(shapes, shape)
			out.Pending = append(out.Pending, rec.id)
		}
	}
	return out
}

// noteUnreached records that the last leases of a task did not reach its handler, if that is so.
func (t *RunTasks) noteUnreached(rec *record, unreached Unreached) {
	if unreached.Since == 0 {
		return
	}
	t.Unreached = Unreached{Since: unreached.Since, Reason: strings.Clone(unreached.Reason)}
	if rec.state == Scheduled {
		t.Deferred = rec.id
	}
}

// addByState records a task under its state.
func (t *RunTasks) addByState(rec *record, extra *extra) {
	switch rec.state {
	case DeadLetter:
		diedAt := extra.at
		t.Dead = cmp.Or(t.Dead, rec.id)
		t.LastFailure = max(t.LastFailure, diedAt)
		t.DeadLetters = append(t.DeadLetters, rec.id)
		t.LastDeath = max(t.LastDeath, diedAt)
	case Running:
		t.Running = cmp.Or(t.Running, rec.id)
		t.Starts = append(t.Starts, extra.started)
	case Scheduled, Blocked:
		t.Waiting = cmp.Or(t.Waiting, rec.id)
	}
}

// RunHasFailed reports whether the state shows that a task, workflow or batch which a schedule has
// created is dead or cancelled. It does not consult the history.
func (v View) RunHasFailed(name string, id ID, group GroupKind) bool {
	switch {
	case group == NoGroup && v.m.liveState(id) != None:
		return v.m.liveState(id) == DeadLetter
	case group != NoGroup && v.m.groupOf(id) == group:
		// A group also counts as completed if its tasks were deleted, or cancelled one by one.
		if state, ended := v.m.endOf(id, None); state != Completed {
			return ended
		}
	}

	schedule, ok := v.m.schedules.byName[name]
	if !ok {
		return false
	}
	i, found := schedule.runs.find(id)
	return found && schedule.runs.ended[i].State != Completed
}
