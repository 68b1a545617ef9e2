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

// OpenRuns returns a page of the unfinished runs of the schedules that are not paused: for each
// schedule, the oldest one and the newest KeptRuns. Only the ID and Group of each run are set.
//
// The page starts at the name from, and ends once it covers limit schedules or runs. next is where
// the following page starts, or empty after the last page.
func (v View) OpenRuns(from string, limit int) (runs []Run, next string) {
	start, _ := v.m.schedules.search(from)
	for examined, schedule := range v.m.schedules.sorted[start:] {
		if examined >= limit || len(runs) >= limit {
			return runs, schedule.name
		}
		runs = schedule.appendOpenRuns(v.m, runs)
	}
	return runs, ""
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
		// endOf also calls a group completed if its tasks were deleted, or cancelled one by one.
		if state, ended := v.m.endOf(id, None); state != Completed || v.m.hasDroppedTasks(id) {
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

// GroupProgress describes what the tasks of a run that is a workflow or batch have done.
type GroupProgress struct {
	// HasWork reports that one of its tasks has completed, or is live and has completed a step.
	HasWork bool
	// First and Count are the range of IDs of the tasks with which it began.
	First ID
	Count int
}

// GroupProgress describes a workflow or batch, or returns false if it is no longer kept.
func (v View) GroupProgress(id ID, group GroupKind) (progress GroupProgress, ok bool) {
	if group == NoGroup || v.m.groupOf(id) != group {
		return progress, false
	}
	progress.First, progress.Count = v.m.runIDRange(id, group)
	progress.HasWork = v.m.runGroup(id).memberStates().Completed > 0
	for rec := range v.m.liveRunTasks(id, group) {
		progress.HasWork = progress.HasWork || v.m.journalOf(rec).hasDoneWork()
	}
	return progress, true
}

// HasDoneWork reports whether a live or finished task has completed a step or spawned a child.
func (v View) HasDoneWork(t *Task) bool {
	if slot := v.m.index.Get(t.ID); slot != 0 {
		return v.m.journalOf(v.m.tasks.At(slot)).hasDoneWork()
	}
	return t.journal.hasDoneWork()
}

// hasDoneWork reports whether a new run would repeat something that the journal records.
func (j journal) hasDoneWork() bool {
	for _, e := range j.all() {
		isDone := (e.kind() == EntryStep && e.state() == EntryDone) || e.kind() == EntryCheckpoint
		if isDone || (e.kind() == EntryChild && e.child() != 0) {
			return true
		}
	}
	return false
}

// WasBackfilled reports whether a backfill has created a later run for the tick of a task.
func (v View) WasBackfilled(t *Task) bool {
	return v.ledgerHas(t.Schedule, func(e LedgerEntry) bool {
		return e.Outcome == TickFired && e.Origin == FromBackfill && e.Nominal == t.NominalTime && e.Task > t.ID
	})
}

// IsWholeRun reports whether a schedule's history has a task as the whole run of a tick.
func (v View) IsWholeRun(name string, id ID) bool {
	return v.ledgerHas(name, func(e LedgerEntry) bool {
		return e.Outcome == TickFired && e.Task == id && e.Group == NoGroup
	})
}

// ledgerHas reports whether a schedule exists, and its history has a matching entry.
func (v View) ledgerHas(name string, matches func(LedgerEntry) bool) bool {
	schedule, ok := v.m.schedules.byName[name]
	if !ok {
		return false
	}
	entries := schedule.ledger.page(0 /* before */, len(schedule.ledger.blocks)*ledgerBlockEntries)
	return slices.ContainsFunc(entries, matches)
}
