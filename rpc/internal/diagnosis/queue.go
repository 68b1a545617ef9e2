package diagnosis

import (
	"fmt"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// QueueHealth determines whether a queue is being worked off, from the explanation of its oldest pending task. A task that cannot start becomes
// the oldest once the tasks before it have started.
func (e *Examiner) QueueHealth(q *task.Queue) *pb.QueueHealth {
	if _, suspended := e.Suspended(); suspended {
		return &pb.QueueHealth{Verdict: verdictPaused, Reason: "The cluster is suspended.", Code: "cluster_suspended"}
	}
	if q.Mode == task.QueuePaused {
		return &pb.QueueHealth{Verdict: verdictPaused, Reason: "The queue is paused.", Code: "queue_paused"}
	}
	id, since := e.OldestPending(q.Name)
	if id == 0 {
		return &pb.QueueHealth{Verdict: verdictOK}
	}
	why := e.why(e.liveTask(id))
	verdict := e.queueVerdict(q, why, e.now-since >= usualWait)
	if verdict == verdictOK {
		return &pb.QueueHealth{Verdict: verdictOK}
	}
	return &pb.QueueHealth{
		Verdict: verdict, Unhealthy: isUnhealthy(verdict), TaskId: id.String(), Code: why.GetCode(),
		Reason: fmt.Sprintf("%s (task %s has waited for %s).", causeOf(why), id, spanText(e.now-since)),
	}
}

// queueVerdict classifies why a queue's oldest pending task waits. long is set if it has waited for longer than usualWait.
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
