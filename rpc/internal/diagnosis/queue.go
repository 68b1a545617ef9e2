package diagnosis

import (
	"fmt"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// QueueHealth determines whether a queue is making progress. The API, the doctor and the metrics
// all report this verdict.
func (e *Examiner) QueueHealth(q *task.Queue) *pb.QueueHealth {
	h := e.JudgeQueue(q)
	s := e.Symptoms(q)
	h.FailingWarning = s.Failing.Warning
	h.HungWarning = s.Hung.Warning
	if s.Breaker.Warning != "" {
		h.BreakerWarning = &s.Breaker.Warning
	}
	return h
}

// JudgeQueue returns a queue's health without its warnings.
func (e *Examiner) JudgeQueue(q *task.Queue) *pb.QueueHealth {
	if _, suspended := e.View.Suspended(); suspended {
		return &pb.QueueHealth{Verdict: verdictPaused, Reason: "The cluster is suspended.", Code: "cluster_suspended"}
	}
	if q.Mode == task.QueuePaused {
		return &pb.QueueHealth{Verdict: verdictPaused, Reason: "The queue is paused.", Code: "queue_paused"}
	}
	h := e.pendingHealth(q)
	if h.GetVerdict() == verdictNoWorker || h.GetCode() == workersPaused { // these say more about the cause
		return h
	}
	if u := e.View.UnreachedTasks(q.Name, e.now); u.ID != 0 && e.now-u.Since >= task.UnreachedGrace {
		cause := "A task cannot reach its handler"
		if e.reads(q.Name) {
			cause += ", because " + e.liveTask(u.ID).Unreached.Reason
		}
		return &pb.QueueHealth{
			Verdict: verdictStuck, Unhealthy: true, TaskId: u.ID.String(), Code: "handler_unreached",
			Reason: fmt.Sprintf("%s (task %s has been postponed for %s).", cause, u.ID, spanText(e.now-u.Since)),
		}
	}
	if h.GetVerdict() == verdictOK && q.Held > 0 {
		return &pb.QueueHealth{Verdict: verdictLimited, Code: "held", Reason: "Holds keep " + CountOf(q.Held, "task") + " from starting."}
	}
	return h
}

// pendingHealth judges a queue by the explanation of its oldest pending task. A task that cannot
// start becomes the oldest once the tasks before it have started.
func (e *Examiner) pendingHealth(q *task.Queue) *pb.QueueHealth {
	if q.OpenBreakers > 0 {
		return e.breakerHealth(q)
	}
	id, since := e.View.OldestPending(q.Name)
	return e.waitHealth(q, id, since, since)
}

// waitHealth judges a queue by a task that has been pending since the given time, or by none if id
// is 0. To decide whether the wait is too long, it measures from eligible.
func (e *Examiner) waitHealth(q *task.Queue, id task.ID, since, eligible task.Time) *pb.QueueHealth {
	if id == 0 {
		return &pb.QueueHealth{Verdict: verdictOK}
	}
	why := e.why(e.liveTask(id))
	verdict := e.queueVerdict(q, why, e.now-eligible >= usualWait)
	if verdict == verdictOK {
		return &pb.QueueHealth{Verdict: verdictOK}
	}
	return &pb.QueueHealth{
		Verdict: verdict, Unhealthy: isUnhealthy(verdict), TaskId: id.String(), Code: why.GetCode(),
		Reason: fmt.Sprintf("%s (task %s has waited for %s).", causeOf(why), id, spanText(e.now-since)),
	}
}

// queueVerdict classifies why a queue's oldest pending task waits. long is set if it has waited for
// longer than usualWait.
func (e *Examiner) queueVerdict(q *task.Queue, why *pb.Reason, long bool) string {
	idle := q.Live[task.Running] == 0
	switch why.GetCode() {
	case "no_worker":
		return verdictNoWorker
	case "no_worker_for_kind", "no_capable_worker", workersPaused:
		return verdictStuck
	case "singleton":
		backoff := why.GetUntil() != nil
		if long && (idle || backoff) || backoff && why.GetUntil().AsTime().UnixMicro()-e.now >= usualWait {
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
