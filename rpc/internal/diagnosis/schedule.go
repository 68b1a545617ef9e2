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

// This file judges the health of a schedule. It uses these terms:
//
//   - A tick is one scheduled time, and a run is the task, workflow or batch that a tick or a
//     manual trigger created. A run is open until it ends. Its nominal time is the time of its
//     tick.
//   - A tick is lost if it was processed but created no run, and unfired if it is due but has not
//     been processed.
//   - A period is one run, or a series of consecutive ticks that created none.
//   - A run is superseded if a later tick cancelled it, as the schedule's overlap policy can
//     demand.
//   - An obstacle keeps a run's task from reaching its handler, such as a lack of workers
//     (waits.go).
//   - An acknowledgement is an operator's note that the problems so far are known (notes.go). It
//     covers only the problems that have not become worse since.
//   - "A minute" is usualWait.
//
// Each recent run (runs.go) and each lost or unfired tick (ticks.go) is judged on its own, and may
// yield a finding. buildReport then chooses the finding that becomes the verdict. Problems that
// have ended are found too, because the alerts (watch.go) must not miss one that began and ended
// between two examinations.

// maxInterval limits the interval between ticks that counts toward a run's default deadline. The
// limit is a day, so that the hung run of a monthly schedule is not reported a month later.
const maxInterval = 24 * 60 * usualWait

// finding is a verdict with its reason.
type finding struct {
	verdict, reason string
	task            task.ID // the task that shows the problem, or 0
	since           task.Time
	endedAt         task.Time // when a success ended the problem, or 0

	// early is set if the run is in trouble but still has time. Such a finding is mentioned in the
	// reason, but does not make the schedule unhealthy.
	early bool

	// worsenedAt is when the problem last got worse, by a failure, a lost tick or a missed
	// deadline. An acknowledgement does not cover a problem that got worse after it.
	//
	// stuckAt is when the run's obstacle had lasted for a minute, or 0. It is separate from
	// worsenedAt because each member measures it for itself, and the results differ by a few
	// seconds.
	worsenedAt, stuckAt task.Time

	// fingerprint identifies the task's last error without quoting it. Only Watch.Examine sets it.
	fingerprint string
}

// findingOf returns a finding whose reason is one formatted sentence.
func findingOf(verdict string, id task.ID, format string, args ...any) *finding {
	return &finding{verdict: verdict, task: id, reason: fmt.Sprintf(format, args...) + "."}
}

// problemOf returns a finding whose reason leads with the cause. The task and the effects follow in
// parentheses.
func problemOf(
	verdict string, since task.Time, id task.ID, cause string, effects ...string,
) *finding {
	if id != 0 {
		effects = append([]string{"task " + id.String()}, effects...)
	}
	if len(effects) > 0 {
		cause += " (" + strings.Join(effects, "; ") + ")"
	}
	return &finding{
		verdict:    verdict,
		task:       id,
		since:      since,
		worsenedAt: since,
		reason:     cause + ".",
	}
}

// scheduleExam examines one schedule. The schedule is unhealthy for these causes and no others:
//
//   - A run failed or missed its deadline, or has been retrying for a minute; see overdueRetry.
//   - A batch that the schedule or one of its tasks created has failed; see batch.go.
//   - A tick was lost, and no run started within a minute of it.
//   - A run has not reached its handler for a minute, and does not merely wait for busy workers or
//     a limit. An open circuit breaker is not a limit.
//
// If the schedule declares a deadline, a run may retry or fail to reach its handler until that
// deadline, instead of for one minute.
type scheduleExam struct {
	*Examiner
	*pastRuns
	schedule *task.Schedule // the schedule that is examined
	waits    *Waits
	notes    task.ScheduleNotes
	calendar *cron.Schedule // parsed on first use
}

// ScheduleReport is the result of examining a schedule. The API, the metrics and the alerts all use
// it, so that they agree.
type ScheduleReport struct {
	*pb.ScheduleHealth

	// problem is the problem to alert about: the main one that continues, or else the one that
	// ended last. Acknowledged problems do not count. It is nil if there is no such problem.
	problem *finding

	// latest is when the newest unacknowledged problem began, or 0.
	latest task.Time

	notes task.ScheduleNotes

	// acknowledgedReason is the reason of the main problem if every current problem is
	// acknowledged, and otherwise empty.
	acknowledgedReason string
}

// Schedule determines a schedule's health.
func (e *Examiner) Schedule(schedule *task.Schedule, waits *Waits) ScheduleReport {
	exam := scheduleExam{
		Examiner: e,
		pastRuns: e.past(schedule),
		schedule: schedule,
		waits:    waits,
		notes:    e.View.ScheduleNotes(schedule.Name),
	}
	health := &pb.ScheduleHealth{
		UsualSeconds: message.Seconds(exam.usual),
		RecentRuns:   make([]*pb.ScheduleRun, len(exam.periods)),
	}

	// The periods are newest first, so the first one that is a run is the last run. LostTicks
	// counts only the ticks that were lost after that run.
	for i := range exam.periods {
		period := &exam.periods[i]
		health.RecentRuns[i] = exam.view(period, e.now)
		if health.GetLastRun() != nil {
			continue
		}
		if period.lost > 0 {
			health.LostTicks += period.lost
		} else {
			health.LastRun = exam.view(period, e.now)
		}
	}

	if exam.success.ID != 0 {
		health.LastSuccess = exam.view(&period{Run: exam.success}, e.now)
	}
	health.Slow = health.GetLastRun().GetSlow() || exam.isSlow(&exam.oldest, e.now)
	return exam.buildReport(health)
}

// buildReport adds the verdict to a schedule's health. A problem that is not acknowledged takes
// precedence over those that are.
func (x *scheduleExam) buildReport(health *pb.ScheduleHealth) ScheduleReport {
	problems := x.summarizeProblems()
	chosen := cmp.Or(problems.current, problems.acknowledged)
	if chosen != nil {
		health.Unhealthy = true
		health.LatestProblemAt = message.Timestamp(problems.worsenedAt)
	} else {
		chosen = x.judgeWithoutProblem()
		if problems.early != nil {
			chosen.task = problems.early.task
			chosen.reason += " " + problems.early.reason
		}
	}

	health.Verdict = chosen.verdict
	health.Reason = chosen.reason
	health.Since = message.Timestamp(chosen.since)
	health.Pause = viewNote(&x.notes.Pause)
	report := ScheduleReport{
		ScheduleHealth: health,
		problem:        cmp.Or(problems.current, problems.ended),
		latest:         problems.latest,
		notes:          x.notes,
	}
	if chosen == problems.acknowledged {
		report.acknowledgedReason = chosen.reason
		health.Acknowledgement = viewNote(&x.notes.Acknowledgement)
		health.Reason += " " + noteText("It was acknowledged", &x.notes.Acknowledgement) + "."
	}

	// Some runs continue as before although the schedule has been corrected or paused
	// (leftover.go). The reason mentions them, but they do not change the verdict.
	subject := chosen.task
	for _, found := range [][]leftover{x.outdatedRuns(), x.retriesInPause()} {
		if len(found) > 0 {
			health.Reason += " " + capitalized(found[0].text) + "."
			subject = cmp.Or(subject, found[0].task)
		}
	}
	if subject != 0 {
		health.TaskId = subject.String()
	}
	return report
}

// problemSummary has the main finding of each class, or nil if the class has none.
type problemSummary struct {
	current      *finding // continues, and is not acknowledged
	acknowledged *finding // continues, and is acknowledged
	early        *finding // is only a remark
	ended        *finding // ended last, of those that are not acknowledged

	latest     task.Time // when the newest problem that is not acknowledged began
	worsenedAt task.Time // when any problem last got worse
}

// summarizeProblems sorts the schedule's problems into classes.
func (x *scheduleExam) summarizeProblems() (summary problemSummary) {
	for _, problem := range x.findProblems() {
		if problem.early {
			summary.early = cmp.Or(summary.early, problem)
			continue
		}

		summary.worsenedAt = max(summary.worsenedAt, problem.worsenedAt, problem.stuckAt)
		switch {
		case problem.isAcknowledged(&x.notes):
			if problem.endedAt == 0 {
				summary.acknowledged = cmp.Or(summary.acknowledged, problem)
			}
			continue
		case problem.endedAt == 0:
			summary.current = cmp.Or(summary.current, problem)
		case summary.ended == nil || problem.endedAt > summary.ended.endedAt:
			summary.ended = problem
		}

		// This problem is not acknowledged, so it counts as newer than the newest acknowledged
		// problem (notes.Through), even if it first appeared earlier and only got worse since.
		summary.latest = max(summary.latest, problem.since, x.notes.Through+1)
	}
	return summary
}

// findProblems judges each run and tick on its own, so that none hides another. The findings are
// sorted by verdict, in the order of precedence that health.proto gives.
func (x *scheduleExam) findProblems() []*finding {
	if x.schedule.Paused {
		return nil
	}
	if x.schedule.Ended == task.EndedByFailures {
		effect := "the schedule stopped after " + CountOf(x.schedule.Failures, "failed run")
		return []*finding{x.judgeFailed(verdictStopped, &x.outcome.Run, effect)}
	}

	var found []*finding
	if x.oldest.open {
		found = append(found, x.judgeOpen(&x.oldest))
	}
	for i := range slices.Backward(x.ended) {
		if run := &x.ended[i]; !x.failedBatches().ofSchedules[run.ID] { // judgeBatches reports those
			found = append(found, x.judgeEnded(run))
		}
	}
	found = append(found, x.judgeBatches(), x.judgeUnfired())
	for i := range x.periods {
		if p := &x.periods[i]; p.lost > 0 {
			found = append(found, x.judgeLost(i))
		} else if p.open && p.ID != x.oldest.ID {
			found = append(found, x.judgeOpen(p))
		}
	}

	found = slices.DeleteFunc(found, func(f *finding) bool { return f == nil })
	order := []string{verdictNoWorker, verdictBlocked, verdictFailing, verdictOverdue}
	slices.SortStableFunc(found, func(a, b *finding) int {
		return slices.Index(order, a.verdict) - slices.Index(order, b.verdict)
	})
	return found
}

// age returns the time from the end of a run's initial delay until at.
func (x *scheduleExam) age(run *task.Run, at task.Time) task.Duration {
	return at - run.Created - x.schedule.Template.Delay
}

// isLate reports whether a run's deadline had passed at the given time.
func (x *scheduleExam) isLate(run *task.Run, at task.Time) bool {
	// Most runs need no calendar.
	if x.schedule.Policy.Deadline == 0 && x.age(run, at) <= usualWait {
		return false
	}
	return at > x.deadlineOf(run)
}

// deadlineOf returns the time after which a run is late. A declared deadline counts from the run's
// tick. By default, a run has one interval between ticks plus a minute, from the end of its delay.
//
// For example, an hourly schedule without a delay creates a run at 12:00:05 for the tick of 12:00.
// By default, the run is late after 13:01:05. With a deadline of ten minutes, it is late after
// 12:10:00.
func (x *scheduleExam) deadlineOf(run *task.Run) task.Time {
	if deadline := x.schedule.Policy.Deadline; deadline != 0 {
		return cmp.Or(run.Nominal, run.Created) + deadline
	}
	return run.Created + x.schedule.Template.Delay + usualWait + x.tickInterval(run.Nominal)
}

// tickAfter returns the schedule's first tick after a time, or 0 if there is none or its expression
// cannot be evaluated.
func (x *scheduleExam) tickAfter(after task.Time) task.Time {
	if x.calendar == nil {
		spec := x.schedule.Spec
		spec.End = 0 // the last tick has an interval too
		parsed, err := cron.Stored(&spec)
		if err != nil {
			return 0
		}
		x.calendar = parsed
	}

	tick, _ := x.calendar.Tick(x.schedule.Name, after)
	return tick
}

// tickInterval returns the time from the tick at nominal to the next tick, up to maxInterval. A run
// that was triggered manually has no tick of its own, and gets the interval of the tick that
// follows it.
func (x *scheduleExam) tickInterval(nominal task.Time) task.Duration {
	tick := x.tickAfter(nominal - 1)
	if next := x.tickAfter(tick); tick != 0 && next != 0 {
		return min(next-tick, maxInterval)
	}
	return maxInterval
}

// judgeOpen judges an unfinished run. It returns nil if there is nothing to report, and an early
// finding if the run is in trouble but still has time.
func (x *scheduleExam) judgeOpen(run *period) *finding {
	// Find what is wrong with the run. retrying is a task that has been retrying for too long, and
	// retryDue is when that became a problem. trouble starts as the run's obstacle, or nil, and
	// becomes the cause that the finding reports.
	retrying, retryDue := x.overdueRetry(run)
	trouble := x.findObstacle(&run.tasks)
	failed := cmp.Or(run.tasks.Dead, retrying, run.tasks.Retrying)
	pastFirstMinute := x.age(&run.Run, x.now) >= usualWait
	stuck := trouble != nil && pastFirstMinute && x.now-x.waits.obstacleSince(run) >= usualWait
	late := x.isLate(&run.Run, x.now)

	// A missed deadline or a dead letter always makes the schedule unhealthy. A minute of being stuck
	// or retrying does so only if the schedule declares no deadline.
	defaultDeadline := x.schedule.Policy.Deadline == 0
	hasDeadLetter := run.tasks.Dead != 0
	stuckOrRetrying := stuck || retrying != 0
	unhealthy := late || hasDeadLetter || (defaultDeadline && stuckOrRetrying)

	var effects []string
	if blocked := x.describeBlockedTicks(); blocked != "" && run.ID == x.oldest.ID {
		effects = append(effects, blocked)
	}

	// A failure is the cause, unless the run has lacked a worker for a minute.
	stuckWithoutWorker := stuck && trouble.verdict == verdictNoWorker
	switch {
	case failed != 0 && !stuckWithoutWorker:
		trouble = &obstacle{verdictFailing, failed, failureCause(x.liveTask(failed))}
	case trouble == nil && !unhealthy && len(effects) == 0:
		return nil
	case trouble == nil:
		trouble = &obstacle{verdictOverdue, run.exampleTask(), x.whyUnfinished(run.exampleTask())}
	}
	if len(effects) > 0 && trouble.verdict != verdictNoWorker {
		trouble.verdict = verdictBlocked
	}

	// Determine when the problem last got worse, which decides whether an acknowledgement covers
	// it.
	began := max(run.Nominal, x.lastFailure(run.ID, &run.tasks))
	if late {
		effects = append(effects, "the deadline has passed")
		began = max(began, x.lateSince(&run.Run))
	}
	if started, deadline := x.hungAttempt(run); started != 0 {
		effects = append(effects, "an attempt has been running for "+durationText(x.now-started))
		if deadline > x.notes.Acknowledgement.At {
			// The attempt began to hang after the acknowledgement, so the problem is new. The run's
			// last failure is included, so that the next acknowledgement covers the failures again.
			began = max(began, deadline, run.tasks.LastFailure)
		}
	}

	problem := problemOf(trouble.verdict, run.Nominal, trouble.task, trouble.cause, effects...)
	problem.early = !unhealthy
	problem.worsenedAt = began
	if defaultDeadline {
		// Retrying for too long makes the problem worse, unless an operator has acknowledged the
		// retries of this run.
		if !x.View.RetriesAcknowledged(x.schedule.Name, run.ID) {
			problem.worsenedAt = max(began, retryDue)
		}
		if stuck {
			problem.stuckAt = x.waits.obstacleSince(run) + usualWait
		}
	}
	return problem
}

// exampleTask returns the task that best explains why a run is unfinished.
func (p *period) exampleTask() task.ID {
	pending := task.ID(0)
	if len(p.tasks.Pending) > 0 {
		pending = p.tasks.Pending[0]
	}
	return cmp.Or(p.tasks.Running, pending, p.tasks.Waiting)
}

// describeBlockedTicks describes the ticks that the oldest unfinished run holds back, if there are
// any.
func (x *scheduleExam) describeBlockedTicks() string {
	switch latest := &x.periods[0]; {
	case isOverlap(&latest.latest):
		return CountOf(latest.lost, "tick") + " skipped"
	case x.schedule.Queued != 0 && x.now-x.schedule.Queued > x.schedule.Spec.Jitter+usualWait:
		return "the next tick waits"
	}
	return ""
}

// judgeEnded judges a run that has ended. It returns nil if there is nothing to report. The problem
// of an ended run lasts until this run or a later one succeeds.
func (x *scheduleExam) judgeEnded(run *task.Run) (problem *finding) {
	until := x.nextSuccess(run.ID, run.Ended)
	switch {
	case run.State == task.DeadLetter:
		problem = x.judgeFailed(verdictFailing, run)
	case run.Superseded:
		return x.judgeSuperseded(run)
	case run.State != task.Completed, !x.endedLate(run, until):
		return nil
	case run.Retried:
		// The run succeeded late, but on a retry. Its failure was already a problem while the run
		// was open or a dead letter, and the success that repairs it must not cause another alert.
		return nil
	default:
		cause := "A run took " + durationText(run.Ended-run.Created)
		problem = problemOf(verdictOverdue, run.Nominal, 0, cause,
			"it succeeded after its deadline")
		problem.worsenedAt = x.lateSince(run)
	}
	problem.endedAt = until
	return problem
}

// endedLate reports whether a run's work, which was done at the given time, was done after the
// run's deadline. Work that was done before the schedule was last changed is never late, because
// the deadline may have been different then.
func (x *scheduleExam) endedLate(run *task.Run, done task.Time) bool {
	return done >= x.schedule.UpdatedAt && x.isLate(run, done)
}

// judgeSuperseded judges a run that the overlap policy cancelled. It has missed its deadline unless
// a later run succeeds by then, or an operator cancels a later run.
func (x *scheduleExam) judgeSuperseded(run *task.Run) *finding {
	superseded := 0 // this run and later ones
	for _, other := range x.ended {
		switch {
		case other.Superseded && other.ID >= run.ID:
			superseded++
		case other.State == task.Cancelled && other.ID > run.ID:
			return nil
		}
	}

	// waiting stands for the work that has remained undone. Only the last task.KeptRuns runs are
	// recorded. If all of them were superseded, earlier runs may have been too, so the work counts
	// as waiting since the last success or the last change to the schedule.
	waiting := *run
	until := x.nextSuccess(run.ID, run.Ended)
	if until == 0 && superseded >= task.KeptRuns {
		waiting.Nominal = min(run.Nominal, max(x.success.Ended, x.schedule.UpdatedAt))
		waiting.Created = waiting.Nominal
	}
	if !x.endedLate(&waiting, cmp.Or(until, x.now)) {
		return nil
	}

	trouble := &obstacle{
		verdict: verdictOverdue,
		cause:   "A run did not finish before a later tick cancelled it",
	}
	if until == 0 {
		trouble = cmp.Or(x.findObstacle(&x.oldest.tasks), trouble)
	}
	problem := problemOf(trouble.verdict, run.Nominal, trouble.task, trouble.cause,
		"the deadline has passed")
	problem.endedAt = until
	problem.worsenedAt = x.lateSince(&waiting)
	return problem
}

// judgeFailed explains a run that ended as a dead letter.
func (x *scheduleExam) judgeFailed(verdict string, run *task.Run, effects ...string) *finding {
	tasks := x.View.RunTasks(run.ID, run.Group)
	id := run.ID
	if run.Group != task.NoGroup {
		id = tasks.Dead
	}
	if run.Group == task.BatchGroup {
		effects = append(effects, cmp.Or(x.batchProblem(run.ID), "batch "+run.ID.String()+" had dead letters"))
	}
	dead := x.liveTask(id)
	problem := problemOf(verdict, run.Ended, id, failureCause(dead), effects...)

	// If the task expired before it started, the real cause may be a lack of workers. A dead letter
	// may have been moved to another queue, so the workers of its original queue are checked.
	dead.Queue = cmp.Or(dead.OriginQueue, dead.Queue)
	expiredUnstarted := dead.Reason == task.ReasonExpired && !gaveUpAfterStart(dead)
	if expiredUnstarted && verdict == verdictFailing {
		if reason := x.noWorkerReason(dead.Work()); reason != nil {
			cause := reason.sentence()
			problem = problemOf(verdictNoWorker, run.Ended, id, cause, passedLimit(dead))
		}
	}

	// The dead letter may have been retried, and failed again.
	problem.worsenedAt = max(run.Ended, x.lastFailure(run.ID, &tasks))
	return problem
}

// nextSuccess returns the earliest time, not before from, at which the run with the given ID or a
// later run succeeded. It returns 0 if none has.
func (x *scheduleExam) nextSuccess(id task.ID, from task.Time) (at task.Time) {
	for _, run := range x.ended {
		succeeded := run.State == task.Completed && run.ID >= id && run.Ended >= from
		if succeeded && (at == 0 || run.Ended < at) {
			at = run.Ended
		}
	}
	return at
}

// judgeWithoutProblem returns the verdict on a schedule that shows no problem. It is ok only if a
// success is known.
func (x *scheduleExam) judgeWithoutProblem() *finding {
	last := &x.outcome
	if i := slices.IndexFunc(x.periods, func(p period) bool { return p.hasEnded() }); i >= 0 {
		last = &x.periods[i]
	}

	noRunEnded := last.ID == 0
	historyTrimmed := x.schedule.LedgerFirst > 1 // the oldest ticks have left the history
	hasNextTick := x.schedule.Next != 0
	switch {
	case x.schedule.Paused:
		return findingOf(verdictPaused, 0, "%s", noteText("The schedule is paused", &x.notes.Pause))
	case !hasNextTick && !x.oldest.open:
		return findingOf(verdictFinished, 0, "The schedule has no more ticks")
	case noRunEnded && historyTrimmed:
		return findingOf(verdictUnknown, 0, "The history has no run that has ended")
	case noRunEnded && x.oldest.open:
		return findingOf(verdictNew, x.oldest.exampleTask(), "The first run has not ended yet")
	case noRunEnded:
		return findingOf(verdictNew, 0, "No tick or trigger has created a run yet")
	case last.Superseded:
		return findingOf(verdictUnknown, 0, "The run of %s was cancelled by the overlap policy",
			timeText(last.Nominal))
	case last.State == task.Cancelled:
		why := x.batchProblem(last.ID)
		if why != "" {
			why = " (" + why + ")"
		}
		return findingOf(verdictUnknown, 0, "The run of %s was cancelled or deleted%s",
			timeText(last.Nominal), why)
	case last.State != task.Completed:
		return findingOf(verdictUnknown, 0, "The outcome of the run of %s is no longer known",
			timeText(last.Nominal))
	}

	how := ""
	if last.Retried {
		how = " on a retry"
	}
	return findingOf(verdictOK, 0, "The run of %s succeeded%s after %s",
		timeText(last.Nominal), how, durationText(last.duration(x.now)))
}
