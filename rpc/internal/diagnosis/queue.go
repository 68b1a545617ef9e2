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
	if symptoms.Batch.Warning != "" {
		health.BatchWarning = &symptoms.Batch.Warning
	}
	return health
}

// JudgeQueue returns a queue's verdict and its reason, without the warnings that QueueHealth adds.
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
	// Missing or paused workers are reported first, because they say more about the cause than the
	// check for unreached handlers below.
	if health.GetVerdict() == verdictNoWorker || health.GetCode() == workersPaused {
		return health
	}

	// A task's handler is "unreached" if a worker leased the task, could not deliver it to the
	// handler, and postponed it without using an attempt. The queue is stuck once that has lasted
	// for task.UnreachedGrace.
	unreached := e.View.UnreachedTasks(queue.Name, e.now)
	if unreached.ID != 0 && e.now-unreached.Since >= task.UnreachedGrace {
		cause := "A task cannot reach its handler"
		if e.mayQuoteErrors(queue.Name) {
			cause += ", because " + e.liveTask(unreached.ID).Unreached.Reason
		}
		return &pb.QueueHealth{
			Verdict:   verdictStuck,
			Unhealthy: true,
			TaskId:    unreached.ID.String(),
			Code:      "handler_unreached",
			Reason: fmt.Sprintf("%s (task %s has been postponed for %s).",
				cause, unreached.ID, durationText(e.now-unreached.Since)),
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

// pendingHealth judges a queue by the reason why its oldest pending task waits. One task is enough:
// any task that cannot start becomes the oldest once the tasks before it have started.
func (e *Examiner) pendingHealth(queue *task.Queue) *pb.QueueHealth {
	if queue.OpenBreakers > 0 {
		return e.breakerHealth(queue)
	}
	id, since := e.View.OldestPending(queue.Name)
	return e.waitHealth(queue, id, since, since)
}

// waitHealth judges a queue by the reason why the task id waits. If id is 0, no task waits and the
// queue is healthy.
//
// since is when the task became pending, and gives the wait that the reason reports. eligible is
// when the task was first allowed to start, and decides whether the wait is too long. The two
// differ for a task that an open circuit breaker has kept waiting.
func (e *Examiner) waitHealth(
	queue *task.Queue, id task.ID, since, eligible task.Time,
) *pb.QueueHealth {
	if id == 0 {
		return &pb.QueueHealth{Verdict: verdictOK}
	}

	reason := e.mainReason(e.liveTask(id))
	waitedLong := e.now-eligible >= usualWait
	verdict := e.queueVerdict(queue, reason, waitedLong)
	if verdict == verdictOK {
		return &pb.QueueHealth{Verdict: verdictOK}
	}

	return &pb.QueueHealth{
		Verdict:   verdict,
		Unhealthy: isUnhealthy(verdict),
		TaskId:    id.String(),
		Code:      reason.Code,
		Reason: fmt.Sprintf("%s (task %s has waited for %s).",
			reason.sentence(), id, durationText(e.now-since)),
	}
}

// queueVerdict classifies why a queue's oldest pending task waits. waitedLong is set if the task
// has waited for at least usualWait.
func (e *Examiner) queueVerdict(queue *task.Queue, reason *Reason, waitedLong bool) string {
	idle := queue.Live[task.Running] == 0
	switch reason.Code {
	case "no_worker":
		return verdictNoWorker
	case "no_worker_for_kind", "no_capable_worker", workersPaused:
		return verdictStuck
	case "singleton":
		// Another task holds this task's singleton key. The reason has an Until only if that holder
		// is scheduled to run later, as during a backoff. The queue is stuck if the holder runs at
		// least usualWait from now, or if the wait has been long and either the holder is scheduled
		// or no task is running.
		holderScheduled := reason.Until != nil
		holderRunsMuchLater := holderScheduled &&
			reason.Until.AsTime().UnixMicro()-e.now >= usualWait
		if holderRunsMuchLater || (waitedLong && (idle || holderScheduled)) {
			return verdictStuck
		}
	case workersBusy, isolated:
		switch {
		// Waiting briefly for a worker is normal. After a long wait, the queue is busy if any of
		// its tasks is running, and stuck if none is.
		case !waitedLong:
			return verdictOK
		case idle:
			return verdictStuck
		}
		return verdictBusy
	}
	return verdictLimited
}
