package diagnosis

import (
	"cmp"
	"strings"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// A verdict is the one word that summarizes the health of a schedule, a queue or the backups.
// health.proto defines the meaning of each.
const (
	verdictOK            = "ok"
	verdictUnknown       = "unknown"
	verdictPaused        = "paused"
	verdictNew           = "new"
	verdictFinished      = "finished"
	verdictLimited       = "limited"
	verdictBusy          = "busy"
	verdictNotConfigured = "not_configured"
	verdictFailing       = "failing"
	verdictOverdue       = "overdue"
	verdictBlocked       = "blocked"
	verdictNoWorker      = "no_worker"
	verdictStopped       = "stopped"
	verdictStuck         = "stuck"
)

// ScheduleVerdicts are the verdicts that a schedule can have.
var ScheduleVerdicts = []string{
	verdictOK, verdictNew, verdictUnknown, verdictPaused, verdictFinished,
	verdictFailing, verdictOverdue, verdictBlocked, verdictNoWorker, verdictStopped,
}

func isUnhealthy(verdict string) bool {
	switch verdict {
	case verdictFailing, verdictOverdue, verdictBlocked, verdictNoWorker,
		verdictStopped, verdictStuck:
		return true
	}
	return false
}

const (
	// usualWait is how long a task may wait in a working system, for example while a worker starts.
	usualWait = task.Duration(time.Minute / time.Microsecond)
	// ExaminedAtOnce limits the schedules, runs or queues that are examined in one view of the
	// state. The member cannot apply log entries while a view is open, so each view must be brief.
	ExaminedAtOnce = 100
)

// Examiner determines the health of schedules and queues from a view of the replicated state. A
// view is valid only inside the callback that receives it, and so is its Examiner.
type Examiner struct {
	explainer
	now    task.Time
	failed *failedBatches // nil until it is needed
}

// NewExaminer returns an Examiner. The Examiners of one pass share their workers. mayQuoteErrors
// reports whether reasons may quote the errors of a queue's tasks.
func NewExaminer(
	view *raftfsm.View,
	workers *Workers,
	now time.Time,
	mayQuoteErrors func(queue string) bool,
) *Examiner {
	return &Examiner{
		explainer: explainer{View: view, workers: workers, mayQuoteErrors: mayQuoteErrors},
		now:       max(now.UnixMicro(), view.Now()),
	}
}

// liveTask returns a quotable copy of a live task, or a zero task if id is not live.
func (e *Examiner) liveTask(id task.ID) *task.Task {
	subject, _ := e.View.Memory.Task(id)
	return e.quotable(&subject)
}

// mainReason returns the main reason that ExplainTask gives for a live task. For a pending task, it
// leaves out two reasons: the position in the queue, which is expensive to count, and an open
// circuit breaker, which breaker.go judges separately.
func (e *Examiner) mainReason(subject *task.Task) *Reason {
	if _, suspended := e.View.Suspended(); suspended || subject.State != task.Pending {
		return e.explain(subject)[0]
	}

	// A hold is reported before a lack of workers, because it may be the cause: autoscalers ignore
	// held tasks, and so start no workers for them.
	if held := e.holdReasons(subject); len(held) > 0 {
		return held[0]
	}
	if noWorker := e.noWorkerReason(subject.Work()); noWorker != nil {
		return noWorker
	}
	if limits := e.limitReasons(subject); len(limits) > 0 {
		return limits[0]
	}
	if paused := e.pausedWorkersReason(subject.Work()); paused != nil {
		return paused
	}
	if isolation, _ := e.isolation(subject); isolation != nil {
		return isolation
	}

	return waiting(workersBusy, "the workers of queue %s are at capacity", subject.Queue)
}

// whyUnfinished says briefly why a task is unfinished. The task belongs to a run, which is the task,
// workflow or batch that one tick of a schedule created.
func (e *Examiner) whyUnfinished(id task.ID) string {
	switch subject := e.liveTask(id); subject.State {
	case task.None:
		return "A run is unfinished"
	case task.Running:
		elapsed := durationText(e.now - subject.StartedAt)
		return "A run has been running on worker " + subject.Worker + " for " + elapsed
	default:
		return e.mainReason(subject).sentence()
	}
}

// FailureCause returns the cause of a live task's last failure.
func (e *Examiner) FailureCause(id task.ID) string { return failureCause(e.liveTask(id)) }

// failureCause returns the cause of a task's last failure. The subject is the zero value if the
// task has been removed.
func failureCause(subject *task.Task) string {
	fallback := "A run failed"
	switch {
	case subject.GaveUp() && filter.LastError(subject) != "":
		return "A run gave up: " + filter.ErrorSummary(filter.LastError(subject))
	case subject.Reason == task.ReasonExpired:
		return "A run " + expiryCause(subject)
	case subject.Reason == task.ReasonPoison:
		return "The worker died during a run"
	case subject.State != task.DeadLetter && subject.State != task.None:
		fallback = "An attempt failed"
	}
	return cmp.Or(filter.ErrorSummary(filter.LastError(subject)), fallback)
}

func capitalized(text string) string {
	n := min(len(text), 1)
	return strings.ToUpper(text[:n]) + text[n:]
}

// durationText formats a duration for a reason.
func durationText(duration task.Duration) string {
	length := time.Duration(duration) * time.Microsecond
	if length < time.Second {
		return length.Round(time.Millisecond).String()
	}
	return length.Round(time.Second).String()
}
