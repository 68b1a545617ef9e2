package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/cron"
)

// maxInterval limits the default deadline to a day, so that the hung run of a monthly schedule is not reported a month later.
const maxInterval = 24 * 60 * usualWait

// finding is a verdict with its reason.
type finding struct {
	verdict, reason string
	task            task.ID
	since           task.Time
	until           task.Time // when a success ended the problem, or 0
	early           bool      // the run may still succeed in time, so alerts ignore the problem
}

func findingOf(verdict string, id task.ID, format string, args ...any) *finding {
	return &finding{verdict: verdict, task: id, reason: fmt.Sprintf(format, args...) + "."}
}

// problemOf returns a finding whose reason leads with the cause. The task and the effects follow in parentheses.
func problemOf(verdict string, since task.Time, id task.ID, cause string, effects ...string) *finding {
	if id != 0 {
		effects = append([]string{"task " + id.String()}, effects...)
	}
	if len(effects) > 0 {
		cause += " (" + strings.Join(effects, "; ") + ")"
	}
	return &finding{verdict: verdict, task: id, since: since, reason: cause + "."}
}

// scheduleExam examines one schedule by one rule: every tick must create a run, and every run must succeed by its deadline.
type scheduleExam struct {
	*Examiner
	*pastRuns
	of       *task.Schedule
	calendar *cron.Schedule // parsed on first use
}

// ScheduleHealth determines a schedule's health.
func (e *Examiner) ScheduleHealth(s *task.Schedule) *pb.ScheduleHealth {
	health, _ := e.schedule(s)
	return health
}

// schedule also returns the problem for alerts to report: the main one that is due, or else the one that ended last. It may be nil.
func (e *Examiner) schedule(s *task.Schedule) (*pb.ScheduleHealth, *finding) {
	x := scheduleExam{Examiner: e, pastRuns: e.past(s), of: s}
	out := &pb.ScheduleHealth{UsualSeconds: message.Seconds(x.usual), RecentRuns: make([]*pb.ScheduleRun, len(x.periods))}
	for i := range x.periods {
		p := &x.periods[i]
		out.RecentRuns[i] = x.view(p, e.now)
		if out.GetLastRun() == nil && p.lost > 0 {
			out.LostTicks += p.lost
		} else if out.GetLastRun() == nil {
			out.LastRun = x.view(p, e.now)
		}
	}
	if x.success.ID != 0 {
		out.LastSuccess = x.view(&period{Run: x.success}, e.now)
	}
	out.Slow = out.GetLastRun().GetSlow() || x.isSlow(&x.oldest, e.now)
	var current, due, ended *finding
	for _, f := range x.problems() {
		switch {
		case f.early:
			current = cmp.Or(current, f)
		case f.until == 0:
			current, due = cmp.Or(current, f), cmp.Or(due, f)
		case ended == nil || f.until > ended.until:
			ended = f
		}
	}
	f := cmp.Or(current, x.noProblem())
	out.Verdict, out.Reason, out.Unhealthy, out.Since = f.verdict, f.reason, isUnhealthy(f.verdict), message.Timestamp(f.since)
	if f.task != 0 {
		out.TaskId = f.task.String()
	}
	return out, cmp.Or(due, ended)
}

// problems judges each run and tick on its own, so that none hides another. The result is in the order of verdicts in health.proto.
func (x *scheduleExam) problems() []*finding {
	if x.of.Paused {
		return nil
	}
	if x.of.Ended == task.EndedByFailures {
		return []*finding{x.failure(verdictStopped, &x.outcome.Run, "the schedule stopped after "+CountOf(x.of.Failures, "failed run"))}
	}
	var found []*finding
	if x.oldest.open {
		found = append(found, x.judgeOpen(&x.oldest))
	}
	for i := range slices.Backward(x.ended) {
		found = append(found, x.judgeEnded(&x.ended[i]))
	}
	if due := min(x.of.Due, x.of.Next+x.of.Spec.Jitter); x.of.Next != 0 && x.now-due > max(x.of.Policy.Grace, usualWait) {
		cause := "The leader is behind"
		if _, suspended := x.Suspended(); suspended {
			cause = "The cluster is suspended"
		} else if due < x.of.Due {
			cause = "A quota has delayed the ticks"
		}
		found = append(found, problemOf(verdictOverdue, x.of.Next, 0, cause, "a tick has not fired"))
	}
	var next task.ID
	for i := range x.periods {
		p := &x.periods[i]
		if p.lost > 0 {
			found = append(found, x.judgeLost(p, next))
		} else if p.open && p.ID != x.oldest.ID {
			found = append(found, x.judgeOpen(p))
		}
		next = cmp.Or(p.ID, next)
	}
	found = slices.DeleteFunc(found, func(f *finding) bool { return f == nil })
	order := []string{verdictNoWorker, verdictBlocked, verdictFailing, verdictOverdue}
	slices.SortStableFunc(found, func(a, b *finding) int { return slices.Index(order, a.verdict) - slices.Index(order, b.verdict) })
	return found
}

// age returns for how long a run had been allowed to start at the given time.
func (x *scheduleExam) age(run *task.Run, at task.Time) task.Duration {
	return at - run.Created - x.of.Template.Delay
}

// isLate reports whether a run's deadline had passed at the given time.
func (x *scheduleExam) isLate(run *task.Run, at task.Time) bool {
	if deadline := x.of.Policy.Deadline; deadline != 0 {
		return at-cmp.Or(run.Nominal, run.Created) > deadline
	}
	over := x.age(run, at) - usualWait
	return over > 0 && over > x.interval(run.Nominal)
}

// interval returns the time from a tick to the next, up to maxInterval. A trigger gets the interval of the tick that follows it.
func (x *scheduleExam) interval(nominal task.Time) task.Duration {
	if x.calendar == nil {
		spec := x.of.Spec
		spec.End = 0 // the last tick has an interval too
		parsed, err := cron.Stored(&spec)
		if err != nil {
			return maxInterval
		}
		x.calendar = parsed
	}
	tick, _ := x.calendar.Tick(x.of.Name, nominal-1)
	if next, _ := x.calendar.Tick(x.of.Name, tick); tick != 0 && next != 0 {
		return min(next-tick, maxInterval)
	}
	return maxInterval
}

// judgeOpen judges an unfinished run. Without a declared deadline, the run must also neither block a tick nor have an obstacle after its
// first minute.
func (x *scheduleExam) judgeOpen(run *period) *finding {
	verdict, id, cause := x.obstacle(run)
	heldUp := verdict != "" && x.age(&run.Run, x.now) >= usualWait
	var effects []string
	if blocked := x.blockedTicks(); blocked != "" && run.ID == x.oldest.ID {
		heldUp, effects = true, append(effects, blocked)
		if verdict != verdictNoWorker {
			verdict = verdictBlocked
		}
	}
	late := x.isLate(&run.Run, x.now)
	if late {
		effects = append(effects, "the deadline has passed")
	} else if verdict == "" {
		return nil
	}
	if id == 0 {
		id = run.example()
		cause = x.cause(id)
	}
	f := problemOf(cmp.Or(verdict, verdictOverdue), run.Nominal, id, cause, effects...)
	f.early = !late && run.tasks.Dead == 0 && (!heldUp || x.of.Policy.Deadline != 0)
	return f
}

// obstacle returns a task of an unfinished run that has failed or cannot start, if there is one. Waiting for a turn, behind busy workers or
// a limit, is no obstacle.
func (x *scheduleExam) obstacle(run *period) (verdict string, id task.ID, cause string) {
	for _, id := range run.tasks.Pending {
		if why := x.noWorker(x.liveTask(id)); why != nil {
			return verdictNoWorker, id, causeOf(why)
		}
	}
	if id := cmp.Or(run.tasks.Dead, run.tasks.Retrying); id != 0 {
		return verdictFailing, id, failureCause(x.liveTask(id))
	}
	_, suspended := x.Suspended()
	for _, id := range run.tasks.Pending {
		if suspended || x.Hold(id).Paused || x.pausedWorkers(x.liveTask(id)) != nil {
			return verdictOverdue, id, x.cause(id)
		}
	}
	// A worker that pauses postpones the task that it has leased.
	if t := x.liveTask(run.tasks.Waiting); t.State == task.Scheduled && !t.Reason.Suspended() && x.age(&run.Run, x.now) >= 0 {
		if why := x.pausedWorkers(t); why != nil {
			return verdictOverdue, t.ID, causeOf(why)
		}
	}
	return "", 0, ""
}

// example returns the task that best explains why a run is unfinished.
func (p *period) example() task.ID {
	pending := task.ID(0)
	if len(p.tasks.Pending) > 0 {
		pending = p.tasks.Pending[0]
	}
	return cmp.Or(p.tasks.Running, pending, p.tasks.Waiting)
}

func isOverlap(e *task.LedgerEntry) bool {
	return e.Outcome == task.TickSkipped && (e.Code == task.ScheduleOverlap || e.Code == task.ScheduleFull)
}

// blockedTicks describes the ticks that the oldest unfinished run holds back, if there are any.
func (x *scheduleExam) blockedTicks() string {
	switch latest := &x.periods[0]; {
	case isOverlap(&latest.latest):
		return CountOf(latest.lost, "tick") + " skipped"
	case x.of.Queued != 0 && x.now-x.of.Queued > x.of.Spec.Jitter+usualWait:
		return "the next tick waits"
	}
	return ""
}

// judgeEnded judges a run that has ended. An operator may cancel a run, if another run succeeds by its deadline.
func (x *scheduleExam) judgeEnded(run *task.Run) (f *finding) {
	until := x.nextSuccess(run.ID, run.Ended)
	switch {
	case run.State == task.DeadLetter:
		f = x.failure(verdictFailing, run)
	case run.Superseded:
		f = problemOf(verdictOverdue, run.Nominal, 0, "A run did not finish before a later tick cancelled it")
	case run.State == task.None, until != 0 && until < x.of.UpdatedAt, !x.isLate(run, cmp.Or(until, x.now)):
		return nil // a new definition does not make earlier successes late
	case run.Retried:
		return nil // it was judged while it was open or a dead letter, and its repair must not alert again
	case run.State == task.Cancelled:
		f = problemOf(verdictOverdue, run.Nominal, 0, "A run was cancelled or deleted", "the deadline has passed")
	default:
		f = problemOf(verdictOverdue, run.Nominal, 0, "A run took "+spanText(run.Ended-run.Created), "it succeeded after its deadline")
	}
	f.until = until
	return f
}

// failure explains a run that ended as a dead letter.
func (x *scheduleExam) failure(verdict string, run *task.Run, effects ...string) *finding {
	id := run.ID
	if run.Group != task.NoGroup {
		id = x.RunTasks(run.ID, run.Group).Dead
	}
	t := x.liveTask(id)
	if t.Queue = cmp.Or(t.OriginQueue, t.Queue); t.Reason == task.ReasonExpired && verdict == verdictFailing {
		if why := x.noWorker(t); why != nil {
			return problemOf(verdictNoWorker, run.Ended, id, causeOf(why), "its time to live expired")
		}
	}
	return problemOf(verdict, run.Ended, id, failureCause(t), effects...)
}

// judgeLost judges a series of ticks that created no run. next is the first run that was created after them, or 0.
func (x *scheduleExam) judgeLost(p *period, next task.ID) *finding {
	e, ticks := &p.latest, CountOf(p.lost, "tick")
	var f *finding
	switch {
	case e.Code == task.SchedulePaused, e.Code == task.ScheduleEnded, e.Code == task.TickRanEarly: // it was not meant to run
		return nil
	case isOverlap(e) && x.of.Policy.Deadline != 0: // the run in its way may take until the deadline
		return nil
	case isOverlap(e):
		f = problemOf(verdictOverdue, p.oldest, 0, "An earlier run was unfinished", ticks+" skipped")
	case e.Outcome == task.TickMissed:
		f = problemOf(verdictOverdue, p.oldest, 0, "The cluster missed "+ticks+", which the misfire policy does not fire late")
	default:
		f = problemOf(verdictOverdue, p.oldest, 0, capitalized(message.ViewTick(x.of.Name, e).GetMessage()), "a tick was refused")
	}
	f.until = x.nextSuccess(0, e.Nominal+e.Late)
	if f.until == 0 && next != 0 { // a rewind corrects the times of runs, but not those in the ledger
		f.until = x.nextSuccess(next, 0)
	}
	return f
}

// nextSuccess returns the first time, from the given time on, at which the run id or a later run succeeded. It returns 0 if none has.
func (x *scheduleExam) nextSuccess(id task.ID, from task.Time) (at task.Time) {
	for _, run := range x.ended {
		if run.State == task.Completed && run.ID >= id && run.Ended >= from && (at == 0 || run.Ended < at) {
			at = run.Ended
		}
	}
	return at
}

// noProblem returns the verdict on a schedule that shows no problem. It is ok only if a success is known.
func (x *scheduleExam) noProblem() *finding {
	last := &x.outcome
	if i := slices.IndexFunc(x.periods, func(p period) bool { return p.hasEnded() }); i >= 0 {
		last = &x.periods[i]
	}
	switch {
	case x.of.Paused:
		return findingOf(verdictPaused, 0, "The schedule is paused")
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
