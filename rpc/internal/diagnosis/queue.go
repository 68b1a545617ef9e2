package diagnosis

import (
	"fmt"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// QueueHealth determines whether a queue is making progress. The API, the doctor and the metrics
// all report this verdict.
func (e *Examiner) QueueHealth(queue *task.Queue) *pb.QueueHealth {
	health := e.JudgeQueue(queue)
	symptoms := e.Symptoms(queue)
	health.FailingWarning = symptoms.Failing.Warning
	health.HungWarning = symptoms.Hung.Warning
	if symptoms.Breaker.Warning != "" {
		health.BreakerWarning = &symptoms.Breaker.Warning
	}
	return health
}

// JudgeQueue returns a queue's health without its warnings.
func (e *Examiner) JudgeQueue(queue *task.Queue) *pb.QueueHealth {
	if _, suspended := e.View.Suspended(); suspended {
		return &pb.QueueHealth{
			Verdict: verdictPaused,
			Reason:  "The cluster is suspended.",
			Code:    "cluster_suspended",
		}
	}
	if queue.Mode == task.QueuePaused {
		return &pb.QueueHealth{
			Verdict: verdictPaused,
			Reason:  "The queue is paused.",
			Code:    "queue_paused",
		}
	}

	health := e.pendingHealth(queue)
	// These verdicts say more about the cause than an unreached handler does.
	if health.GetVerdict() == verdictNoWorker || health.GetCode() == workersPaused {
		return health
	}

	unreached := e.View.UnreachedTasks(queue.Name, e.now)
	if unreached.ID != 0 && e.now-unreached.Since >= task.UnreachedGrace {
		cause := "A task cannot reach its handler"
		if e.reads(queue.Name) {
			cause += ", because " + e.liveTask(unreached.ID).Unreached.Reason
		}
		return &pb.QueueHealth{
			Verdict:   verdictStuck,
			Unhealthy: true,
			TaskId:    unreached.ID.String(),
			Code:      "handler_unreached",
			Reason: fmt.Sprintf("%s (task %s has been postponed for %s).",
				cause, unreached.ID, spanText(e.now-unreached.Since)),
		}
	}

	if health.GetVerdict() == verdictOK && queue.Held > 0 {
		return &pb.QueueHealth{
			Verdict: verdictLimited,
			Code:    "held",
			Reason:  "Holds keep " + CountOf(queue.Held, "task") + " from starting.",
		}
	}
	return health
}

// pendingHealth judges a queue by the explanation of its oldest pending task. A task that cannot
// start becomes the oldest once the tasks before it have started.
func (e *Examiner) pendingHealth(queue *task.Queue) *pb.QueueHealth {
	if queue.OpenBreakers > 0 {
		return e.breakerHealth(queue)
	}
	id, since := e.View.OldestPending(queue.Name)
	return e.waitHealth(queue, id, since, since)
}

// waitHealth judges a queue by a task that has been pending since the given time, or by none if id
// is 0. To decide whether the wait is too long, it measures from eligible.
func (e *Examiner) waitHealth(
	queue *task.Queue, id task.ID, since, eligible task.Time,
) *pb.QueueHealth {
	if id == 0 {
		return &pb.QueueHealth{Verdict: verdictOK}
	}

	why := e.why(e.liveTask(id))
	verdict := e.queueVerdict(queue, why, e.now-eligible >= usualWait)
	if verdict == verdictOK {
		return &pb.QueueHealth{Verdict: verdictOK}
	}

	return &pb.QueueHealth{
		Verdict:   verdict,
		Unhealthy: isUnhealthy(verdict),
		TaskId:    id.String(),
		Code:      why.GetCode(),
		Reason: fmt.Sprintf("%s (task %s has waited for %s).",
			causeOf(why), id, spanText(e.now-since)),
	}
}

// queueVerdict classifies why a queue's oldest pending task waits. long is set if it has waited for
// longer than usualWait.
func (e *Examiner) queueVerdict(queue *task.Queue, why *pb.Reason, long bool) string {
	idle := queue.Live[task.Running] == 0
	switch why.GetCode() {
	case "no_worker":
		return verdictNoWorker
	case "no_worker_for_kind", "no_capable_worker", workersPaused:
		return verdictStuck
	case "singleton":
		// The reason has an end only if the task that holds the key is scheduled for a later attempt.
		backoff := why.GetUntil() != nil
		longBackoff := backoff && why.GetUntil().AsTime().UnixMicro()-e.now >= usualWait
		if longBackoff || long && (idle || backoff) {
			return verdictStuck
		}
	case workersBusy, isolated:
		switch {
		case !long:
			return verdictOK
		case idle:
			return verdictStuck
		}
		return verdictBusy
	}
	return verdictLimited
}
