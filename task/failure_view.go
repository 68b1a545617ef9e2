package task

import "cmp"

// FailureStreak describes a queue's failed attempts since its last success. They include timeouts,
// the failures of steps and quarantines, but neither the runs of schedules nor failures for which
// the handler has asked for a delay. From feature level 11, they include backfills, a run does not
// count as a success either, and a single task that was failing before the last success does not
// count as a streak.
type FailureStreak struct {
	Failures uint64 // 0 if there is none, or if all their tasks are gone
	Tasks    uint64 // the live tasks that have had these failures
	Since    Time   // of the first failure
	Last     ID     // the task that failed last, or 0 if it is gone
}

// FailureStreak returns a queue's failures since its last success.
func (v View) FailureStreak(queue string) (found FailureStreak) {
	if q, ok := v.m.queueNames[queue]; ok && q.streak.tasks > 0 && !q.streak.isLoneStraggler() {
		found = FailureStreak{Failures: q.streak.failures, Tasks: q.streak.tasks, Since: q.streak.since}
		if s := v.m.index.Get(q.streak.last); s != 0 && v.m.streakOfTask(v.m.tasks.At(s)) == &q.streak {
			found.Last = q.streak.last
		}
	}
	return found
}

// HandlerQueue returns the queue that the failure handler of a live task names, or for which a
// blocked failure task waits, or "".
func (v View) HandlerQueue(id ID) string {
	s := v.m.index.Get(id)
	if s == 0 {
		return ""
	}
	c := v.m.coldOf(v.m.tasks.At(s))
	return cmp.Or(c.handler.Queue, c.awaitedQueue())
}
