package diagnosis

import (
	"github.com/rowlock/rowlock/task"
)

// overdueRetry returns a task whose failed attempts make an open run a problem, and when that
// began. It returns 0 if there is none.
func (x *scheduleExam) overdueRetry(run *period) (id task.ID, since task.Time) {
	for i := range run.tasks.Retries {
		r := &run.tasks.Retries[i]
		at := max(r.FailedAt, run.Created+x.schedule.Template.Delay+usualWait)
		if r.Failures == 1 {
			at = firstRetryDue(r, x.waits.wasPostponed(r))
		}
		if at != 0 && at <= x.now && at > since {
			id = r.ID
			since = at
		}
	}
	return id, since
}

// firstRetryDue returns when a task that has failed once has used up its minute, or 0 while it
// waits with time left. The minute counts the backoff and the running attempt. Once a retry has
// been postponed, for example by a 429, the task no longer shows how long its backoff was, and only
// the running attempt counts.
func firstRetryDue(r *task.RunRetry, postponed bool) task.Time {
	leasedSince := r.StartedAt > r.FailedAt
	if r.State != task.Pending && !leasedSince { // the backoff continues, or a step is retried in the same lease
		return r.FailedAt + usualWait
	}
	backoff := max(r.ReadyAt-r.FailedAt, 0)
	if postponed || isPostponed(r) {
		backoff = 0
	}
	switch {
	case backoff >= usualWait:
		return r.FailedAt + usualWait
	case r.State == task.Running:
		return r.StartedAt + usualWait - backoff
	}
	return 0
}

// isPostponed reports whether a task's last lease began after its failure, and ended without using
// an attempt.
func isPostponed(r *task.RunRetry) bool { return r.State != task.Running && r.StartedAt > r.FailedAt }
