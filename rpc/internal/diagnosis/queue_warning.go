package diagnosis

import (
	"fmt"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// The thresholds of the warnings. RowlockQueueFailing and RowlockHandlersHung in deploy/prometheus repeat the durations.
const (
	minFailures  = 3
	failingAfter = task.Duration(15 * time.Minute / time.Microsecond)
	hungAfter    = task.Duration(30 * time.Minute / time.Microsecond)
)

// QueueSymptoms says since when a queue has had the conditions that lead to its warnings. A time is 0 if the condition does not hold.
type QueueSymptoms struct {
	// FailingSince is the first of minFailures or more failures since the last success. It is valid only if KnowsFailures is set.
	FailingSince  task.Time
	KnowsFailures bool
	// HungSince is when any running task last started or showed progress, if that is more than usualWait ago.
	HungSince task.Time
	// Warns is set if either has lasted long enough for a warning.
	Warns bool
}

// QueueSymptoms returns the times from which the metrics count the ages of a queue's warnings.
func (e *Examiner) QueueSymptoms(q *task.Queue) QueueSymptoms {
	streak, known := e.failing(q)
	quiet := e.hung(q, usualWait)
	return QueueSymptoms{
		FailingSince: streak.Since, KnowsFailures: known, HungSince: quiet.Since,
		Warns: e.warnsOf(streak) || quiet.ID != 0 && e.now-quiet.Since >= hungAfter,
	}
}

// addWarnings adds the warnings to a queue's health. They do not affect its verdict.
func (e *Examiner) addWarnings(q *task.Queue, h *pb.QueueHealth) {
	if streak, _ := e.failing(q); e.warnsOf(streak) {
		h.FailingWarning = fmt.Sprintf("%d attempts have failed in the last %s, and none has succeeded%s.",
			streak.Failures, spanText(e.now-streak.Since), e.lastFailure(streak.Last))
	}
	if quiet := e.hung(q, hungAfter); quiet.ID != 0 {
		h.HungWarning = fmt.Sprintf("Tasks are due, but no running task has a timeout, and none has shown progress for %s (such as task %s). "+
			"See 'rowlock stuck list'; if they are meant to run this long, give them a timeout or report their progress.",
			spanText(e.now-quiet.Since), quiet.ID)
	}
}

func (e *Examiner) warnsOf(streak task.FailureStreak) bool {
	return streak.Failures > 0 && e.now-streak.Since > failingAfter
}

// lastFailure returns a clause that names a task and its error, or "" if the task is gone.
func (e *Examiner) lastFailure(id task.ID) string {
	if id == 0 {
		return ""
	}
	return fmt.Sprintf(" (last: task %s, %s)", id, e.FailureCause(id))
}

// failing returns a queue's failure streak if it is long enough. It omits a streak whose last task is held, because like a pause, that
// prevents the success that would end it.
func (e *Examiner) failing(q *task.Queue) (streak task.FailureStreak, known bool) {
	streak, known = e.FailureStreak(q.Name)
	if _, held := e.HoldOn(streak.Last); held || streak.Failures < minFailures || e.isStopped(q) {
		return task.FailureStreak{}, known
	}
	return streak, known
}

// hung returns the running tasks of a queue if all of them have been quiet for at least d, and other tasks are due.
func (e *Examiner) hung(q *task.Queue, d task.Duration) task.QuietTasks {
	if q.Live[task.Pending] == q.Held || e.isStopped(q) {
		return task.QuietTasks{}
	}
	return e.QuietTasks(q.Name, e.now-d)
}

// isStopped reports whether an operator keeps all tasks of a queue from starting.
func (e *Examiner) isStopped(q *task.Queue) bool {
	_, suspended := e.Suspended()
	_, held := e.HoldOf(q.Name, task.HoldTarget{Scope: task.HoldQueue})
	return suspended || held || q.Mode == task.QueuePaused
}
