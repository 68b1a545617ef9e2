package rpc

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// scheduleHealth is the health of a schedule, with what alerts need in addition.
type scheduleHealth struct {
	*pb.ScheduleHealth
	early bool // see finding
}

// finding is a verdict with its reason.
type finding struct {
	verdict, reason string
	task            task.ID
	early           bool // the problem is that of a young run, which may still succeed in time
}

func findingOf(verdict string, id task.ID, format string, args ...any) *finding {
	return &finding{verdict: verdict, task: id, reason: fmt.Sprintf(format, args...) + "."}
}

// scheduleExam examines one schedule.
type scheduleExam struct {
	*examiner
	*pastRuns
	of   *task.Schedule
	lost []period  // the series of ticks since the last run, newest first
	open []*period // the oldest open run, and then the recent ones
}

// schedule determines a schedule's health. The API, the metrics and the alerts all report this result.
func (e *examiner) schedule(s *task.Schedule) scheduleHealth {
	x := scheduleExam{examiner: e, pastRuns: e.past(s), of: s}
	out := &pb.ScheduleHealth{UsualSeconds: message.Seconds(x.usual), RecentRuns: make([]*pb.ScheduleRun, len(x.periods))}
	if x.oldest.open {
		x.open = append(x.open, &x.oldest)
	}
	for i := range x.periods {
		p := &x.periods[i]
		out.RecentRuns[i] = x.view(p, e.now)
		if p.open && p.ID != x.oldest.ID {
			x.open = append(x.open, p)
		}
		if out.GetLastRun() == nil && p.lost > 0 {
			x.lost, out.LostTicks = x.periods[:i+1], out.GetLostTicks()+p.lost
		} else if out.GetLastRun() == nil {
			out.LastRun = x.view(p, e.now)
		}
	}
	if x.success.ID != 0 {
		out.LastSuccess = x.view(&period{Run: x.success}, e.now)
	}
	out.Slow = out.GetLastRun().GetSlow() || x.isSlow(&x.oldest, e.now)
	f := x.verdict()
	out.Verdict, out.Reason, out.Unhealthy = f.verdict, f.reason, isUnhealthy(f.verdict)
	if f.task != 0 {
		out.TaskId = f.task.String()
	}
	return scheduleHealth{ScheduleHealth: out, early: f.early}
}

// verdict returns the first finding that applies. A cause comes before its effects: a run without a worker also blocks ticks, and blocked
// ticks also miss their deadline.
func (x *scheduleExam) verdict() *finding {
	var early *finding
	for _, check := range []func() *finding{
		x.halted, x.unservedRun, x.blockedTicks, x.failedRun, x.failingRun,
		x.missedDeadline, x.lateTick, x.lostTick, x.stalledRun, x.cancelledRuns,
	} {
		switch f := check(); {
		case f == nil:
		case f.early:
			early = cmp.Or(early, f)
		case early != nil: // the schedule has a lasting problem as well
			early.early = false
			return early
		default:
			return f
		}
	}
	if early != nil {
		return early
	}
	return x.noProblem()
}

func (x *scheduleExam) halted() *finding {
	switch {
	case x.of.Paused:
		return findingOf(verdictPaused, 0, "The schedule is paused")
	case x.of.Ended == task.EndedByFailures:
		id, why := x.deadLetter(&x.outcome)
		return findingOf(verdictStopped, id, "The schedule stopped after %s in a row, and must be resumed%s",
			countOf(x.of.Failures, "failed run"), why)
	}
	return nil
}

// deadLetter returns a task that made a run fail. If it is still a dead letter, it also returns a clause that says why.
func (x *scheduleExam) deadLetter(run *period) (task.ID, string) {
	if run.State != task.DeadLetter {
		return 0, ""
	}
	if id := x.RunTasks(run.ID, run.Group).Dead; id != 0 {
		return id, x.clause(id)
	}
	if run.Group == task.NoGroup {
		return run.ID, ""
	}
	return 0, ""
}

// clause explains the state of a live task, as the continuation of a sentence.
func (x *scheduleExam) clause(id task.ID) string {
	if id == 0 {
		return ""
	}
	return fmt.Sprintf(": task %s %s", id, x.why(x.liveTask(id)).GetMessage())
}

// example returns the task that best explains why a run is unfinished.
func (p *period) example() task.ID {
	pending := task.ID(0)
	if len(p.tasks.Pending) > 0 {
		pending = p.tasks.Pending[0]
	}
	return cmp.Or(p.tasks.Retrying, p.tasks.Running, pending, p.tasks.Waiting)
}

// isYoung reports whether a run has lasted neither for usualWait nor until a later tick.
func (x *scheduleExam) isYoung(run *period) bool {
	return run.duration(x.now) < usualWait && x.periods[0].ID == run.ID
}

func (x *scheduleExam) unservedRun() *finding {
	for _, run := range x.open {
		for _, id := range run.tasks.Pending {
			if why := x.noWorker(x.liveTask(id)); why != nil {
				f := findingOf(verdictNoWorker, id, "The run of %s cannot proceed: task %s %s", clock(run.Nominal), id, why.GetMessage())
				f.early = x.isYoung(run)
				return f
			}
		}
	}
	return nil
}

func isOverlap(e *task.LedgerEntry) bool {
	return e.Outcome == task.TickSkipped && (e.Code == task.ScheduleOverlap || e.Code == task.ScheduleFull)
}

// isExcused reports whether a skipped tick was not meant to run.
func isExcused(e *task.LedgerEntry) bool {
	return e.Code == task.SchedulePaused || e.Code == task.ScheduleEnded || e.Code == task.TickRanEarly
}

func (x *scheduleExam) blockedTicks() *finding {
	var what string
	switch {
	case !x.oldest.open:
		return nil
	case len(x.lost) > 0 && isOverlap(&x.lost[0].latest):
		what = "has caused " + countOf(x.lost[0].lost, "tick") + " to be skipped"
	case x.of.Queued != 0 && x.now-x.of.Queued > x.of.Spec.Jitter+usualWait:
		what = "holds back the tick of " + clock(x.of.Queued)
	default:
		return nil
	}
	id := x.oldest.example()
	return findingOf(verdictBlocked, id, "The unfinished run of %s %s%s", clock(x.oldest.Nominal), what, x.clause(id))
}

func (x *scheduleExam) failedRun() *finding {
	if x.outcome.State != task.DeadLetter {
		return nil
	}
	id, why := x.deadLetter(&x.outcome)
	return findingOf(verdictFailing, id, "The run of %s failed%s", clock(x.outcome.Nominal), why)
}

// failingRun reports an open run with failures, unless a later run has succeeded.
func (x *scheduleExam) failingRun() *finding {
	for _, run := range x.open {
		if id := cmp.Or(run.tasks.Dead, run.tasks.Retrying); id != 0 && run.ID > x.success.ID {
			f := findingOf(verdictFailing, id, "The run of %s has failed so far%s", clock(run.Nominal), x.clause(id))
			f.early = run.tasks.Dead == 0 && x.isYoung(run)
			return f
		}
	}
	return nil
}

// missedDeadline reports a run that is still open at its deadline, or a tick whose deadline has passed without any success since.
func (x *scheduleExam) missedDeadline() *finding {
	deadline := x.of.Policy.Deadline
	if deadline == 0 {
		return nil
	}
	if x.oldest.open && x.now-x.oldest.Nominal > deadline {
		id := x.oldest.example()
		return findingOf(verdictOverdue, id, "The run of %s has not succeeded within the deadline of %s%s",
			clock(x.oldest.Nominal), spanText(deadline), x.clause(id))
	}
	for i := range x.periods {
		p := &x.periods[i]
		tick := cmp.Or(p.oldest, p.Nominal)
		switch {
		case p.hasEnded() && (p.ID <= x.success.ID || p.State == task.None):
			return nil
		case p.lost > 0 && (tick <= x.success.Ended || isExcused(&p.latest)):
		case x.now-tick > deadline:
			return findingOf(verdictOverdue, 0, "No run has succeeded within the deadline of %s after the tick of %s",
				spanText(deadline), clock(tick))
		}
	}
	return nil
}

func (x *scheduleExam) lateTick() *finding {
	if x.of.Next == 0 || x.now-x.of.Due <= max(x.of.Policy.Grace, usualWait) {
		return nil
	}
	why := ""
	if _, suspended := x.Suspended(); suspended {
		why = ", because the cluster is suspended"
	}
	return findingOf(verdictOverdue, 0, "The tick of %s has not fired%s", clock(x.of.Next), why)
}

// lostTick reports that the latest tick created no run, although no earlier run was in its way.
func (x *scheduleExam) lostTick() *finding {
	if len(x.lost) == 0 {
		return nil
	}
	switch p := &x.lost[0]; {
	case p.latest.Outcome == task.TickMissed:
		return findingOf(verdictOverdue, 0, "The schedule missed %s up to %s, which its misfire policy does not fire late",
			countOf(p.lost, "tick"), clock(p.Nominal))
	case isOverlap(&p.latest), isExcused(&p.latest):
		return nil
	default:
		return findingOf(verdictOverdue, 0, "The tick of %s was refused: %s", clock(p.Nominal), viewTick(x.of.Name, &p.latest).GetMessage())
	}
}

// stalledRun reports an open run that waits in a paused queue, or that is slow while later runs pile up behind it.
func (x *scheduleExam) stalledRun() *finding {
	run := &x.oldest
	if !run.open || run.ID < x.success.ID {
		return nil
	}
	if i := slices.IndexFunc(run.tasks.Pending, func(id task.ID) bool { return x.Hold(id).Paused }); i >= 0 {
		id := run.tasks.Pending[i]
		f := findingOf(verdictOverdue, id, "The run of %s cannot proceed%s", clock(run.Nominal), x.clause(id))
		f.early = x.isYoung(run)
		return f
	}
	if len(x.of.Live) == 1 || !x.isSlow(run, x.now) {
		return nil
	}
	return findingOf(verdictOverdue, run.example(), "%d runs are unfinished, although a run usually takes %s%s",
		len(x.of.Live), spanText(x.usual), x.clause(run.example()))
}

// endedRuns returns the recent runs that have ended, newest first.
func (x *scheduleExam) endedRuns() (runs []*period) {
	for i := range x.periods {
		if x.periods[i].hasEnded() {
			runs = append(runs, &x.periods[i])
		}
	}
	return runs
}

// cancelledRuns reports runs that end without doing their work. An operator may cancel a single run.
func (x *scheduleExam) cancelledRuns() *finding {
	switch runs := x.endedRuns(); {
	case len(runs) == 0 || runs[0].State != task.Cancelled:
	case runs[0].Superseded:
		return findingOf(verdictOverdue, 0, "The run of %s did not finish before a later tick cancelled it", clock(runs[0].Nominal))
	case len(runs) > 1 && runs[1].State == task.Cancelled:
		return findingOf(verdictOverdue, 0, "The last runs were cancelled or deleted, most recently that of %s", clock(runs[0].Nominal))
	}
	return nil
}

// noProblem returns the verdict on a schedule that shows no problem. It is ok only if a success is known.
func (x *scheduleExam) noProblem() *finding {
	last := &x.outcome
	if runs := x.endedRuns(); len(runs) > 0 {
		last = runs[0]
	}
	switch {
	case x.of.Next == 0 && !x.oldest.open:
		return findingOf(verdictFinished, 0, "The schedule has no more ticks")
	case last.ID == 0 && x.of.LedgerFirst > 1:
		return findingOf(verdictUnknown, 0, "The history has no run that has ended")
	case last.ID == 0 && x.oldest.open:
		return findingOf(verdictNew, x.oldest.example(), "The first run has not ended yet")
	case last.ID == 0:
		return findingOf(verdictNew, 0, "The schedule has not run yet")
	case last.State == task.Cancelled:
		return findingOf(verdictUnknown, 0, "The run of %s was cancelled or deleted", clock(last.Nominal))
	case last.State != task.Completed:
		return findingOf(verdictUnknown, 0, "The outcome of the run of %s is no longer known", clock(last.Nominal))
	}
	how := ""
	if last.Retried {
		how = " on a retry"
	}
	return findingOf(verdictOK, 0, "The run of %s succeeded%s after %s", clock(last.Nominal), how, spanText(last.duration(x.now)))
}
