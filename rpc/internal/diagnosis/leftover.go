package diagnosis

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/task"
)

// leftover describes a run that continues as before, although its schedule has been corrected or
// paused.
type leftover struct {
	task task.ID
	text string // quotes no payload and no error, so that it can be logged and shown to viewers
}

// Leftovers returns a warning for each recent run that fails with an outdated definition, and one
// if s is paused and runs keep retrying. s may be a stored schedule with another definition, as in
// a dry run.
func (e *Examiner) Leftovers(s *task.Schedule) (warnings []string) {
	x := scheduleExam{Examiner: e, pastRuns: e.past(s), schedule: s}
	for _, l := range slices.Concat(x.outdatedRuns(), x.retriesInPause()) {
		warnings = append(warnings, l.text)
	}
	return warnings
}

// PauseWarning names the runs of a paused schedule that keep retrying. It returns "" if there are
// none.
func (e *Examiner) PauseWarning(s *task.Schedule) string {
	x := scheduleExam{Examiner: e, pastRuns: e.past(s), schedule: s}
	if found := x.retriesInPause(); len(found) > 0 {
		return found[0].text
	}
	return ""
}

// unfinishedRuns returns the oldest and the recent open runs, and the failed runs that are retrying
// again, oldest first. It omits the runs that were created after createdBy, without reading their
// tasks.
func (x *scheduleExam) unfinishedRuns(createdBy task.Time) (runs []*period) {
	if x.oldest.open {
		runs = append(runs, &x.oldest)
	}
	for i := range x.periods {
		if p := &x.periods[i]; p.open && p.ID != x.oldest.ID {
			runs = append(runs, p)
		}
	}
	runs = slices.DeleteFunc(runs, func(run *period) bool { return run.Created > createdBy })
	for _, run := range x.ended {
		if run.State != task.DeadLetter || run.Created > createdBy {
			continue
		}
		if tasks := x.View.RunTasks(run.ID, run.Group); tasks.Retrying != 0 {
			runs = append(runs, &period{Run: run, tasks: tasks})
		}
	}
	slices.SortFunc(runs, func(a, b *period) int { return cmp.Compare(a.ID, b.ID) })
	return runs
}

// retriesInPause describes the oldest run that keeps retrying although the schedule is paused, if
// there is one.
func (x *scheduleExam) retriesInPause() []leftover {
	if !x.schedule.Paused {
		return nil
	}
	runs := x.unfinishedRuns(math.MaxInt64)
	runs = slices.DeleteFunc(runs, func(run *period) bool { return run.tasks.Retrying == 0 && run.tasks.Deferred == 0 })
	if len(runs) == 0 {
		return nil
	}
	oldest := runs[0]
	id := cmp.Or(oldest.tasks.Retrying, oldest.tasks.Deferred)
	text := fmt.Sprintf("the run of %s (task %s) keeps retrying during the pause: to end it, run '%s'",
		timeText(oldest.Nominal), id, cancelCommand(oldest))
	if len(runs) > 1 {
		text += fmt.Sprintf("; the same applies to at least %s in the history", CountOf(len(runs)-1, "later run"))
	}
	return []leftover{{id, text}}
}

// outdatedRuns describes the runs with a task that has failed or lacks a worker, and whose payload,
// kind or queue is outdated.
func (x *scheduleExam) outdatedRuns() (found []leftover) {
	// In a run that is newer than the definition, any difference is an operator's correction of the
	// task.
	for _, run := range x.unfinishedRuns(x.schedule.UpdatedAt) {
		drift, ok := x.View.FirstDrift(x.schedule, &run.Run, x.troubledTasks(&run.tasks))
		if !ok {
			continue
		}
		text := fmt.Sprintf("the run of %s (task %s) is unfinished, and differs from the schedule in its %s: to keep its period, %s",
			timeText(run.Nominal), drift.ID, outdatedFields(drift), x.remedy(run, drift))
		if x.tickMayReplace(run, drift) {
			text += "; if no worker can run it, the next tick may cancel it, and its period then needs a backfill"
		}
		found = append(found, leftover{drift.ID, text})
	}
	return found
}

// tickMayReplace reports whether a tick can replace an outdated run. Whether it does depends on the
// workers at that time.
func (x *scheduleExam) tickMayReplace(run *period, drift task.Drift) bool {
	holdsBackTicks := run.open && x.schedule.Policy.Overlap == task.OverlapSkip
	return holdsBackTicks && run.Group == task.NoGroup && (drift.Kind || drift.Payload || drift.Removed)
}

// troubledTasks returns the tasks of a run that have failed, have not reached their handler or lack
// a worker.
func (x *scheduleExam) troubledTasks(tasks *task.RunTasks) []task.ID {
	ids := append(slices.Clone(tasks.DeadLetters), tasks.Deferred)
	for _, retry := range tasks.Retries {
		ids = append(ids, retry.ID)
	}
	for _, id := range slices.Concat(tasks.Pending, []task.ID{tasks.Waiting}) {
		if id == 0 {
			continue
		}
		if t := x.liveTask(id); t.Unreached.Since != 0 || x.noWorkerReason(t.Work()) != nil {
			ids = append(ids, id)
		}
	}
	return slices.DeleteFunc(ids, func(id task.ID) bool { return id == 0 })
}

func outdatedFields(drift task.Drift) string {
	if drift.Removed {
		return "definition"
	}
	var names []string
	if drift.Payload {
		names = append(names, "payload")
	}
	if drift.Kind {
		names = append(names, "kind")
	}
	if drift.NewQueue != "" {
		names = append(names, "queue")
	}
	return strings.Join(names, " and ")
}

// remedy says how to do the work of an outdated run. A task's payload and queue can be corrected,
// but its kind cannot.
func (x *scheduleExam) remedy(run *period, drift task.Drift) string {
	if drift.Kind || drift.Removed {
		return x.replacement(run)
	}
	command := "rowlock task retry " + drift.ID.String()
	if t := x.liveTask(drift.ID); t.State == task.Scheduled && t.StartedAt == 0 { // a retry would cut its delay short
		command = "rowlock task edit " + drift.ID.String()
	}
	if drift.NewQueue != "" {
		command += " --queue " + advice.ShellWord(drift.NewQueue)
	}
	if drift.Payload {
		return fmt.Sprintf("run '%s --payload JSON' with the new payload, and fill in its placeholders for that time", command)
	}
	return fmt.Sprintf("run '%s'", command)
}

// replacement says how to start a run again from the current definition. Only a tick of that
// definition can be backfilled.
func (x *scheduleExam) replacement(run *period) string {
	afterEnd := x.schedule.Spec.End != 0 && run.Nominal > x.schedule.Spec.End
	if afterEnd || x.tickAfter(run.Nominal-1) != run.Nominal {
		return fmt.Sprintf("let a worker finish it as it is, or run '%s' and enqueue its work yourself", cancelCommand(run))
	}
	tick := time.UnixMicro(run.Nominal).UTC().Format(time.RFC3339)
	return fmt.Sprintf("start it over with '%s' and 'rowlock schedule backfill %s --from %s --to %[3]s'",
		cancelCommand(run), advice.ShellWord(x.schedule.Name), advice.ShellWord(tick))
}

func cancelCommand(run *period) string {
	return fmt.Sprintf("rowlock %s cancel %s", run.Group.Noun(), run.ID)
}
