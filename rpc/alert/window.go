package alert

import (
	"time"

	"github.com/rowlock/rowlock/task"
)

const (
	// window is the period over which a failure rate is measured. A sample is taken every windowStep.
	window, windowStep = 10 * time.Minute, time.Minute
	// minAttempts is the minimum number of attempts for which a failure rate is computed.
	minAttempts = 10
)

// attempts holds a queue's cumulative attempt counts.
type attempts struct{ completed, failed uint64 }

// samples holds periodic snapshots of all queues' attempt counts, oldest first. Every member keeps
// them, so that a new leader can compute rates immediately.
type samples []sample

type sample struct {
	at      time.Time
	byQueue map[uint32]attempts
}

// record takes a sample if one is due, and drops samples that are older than the window needs.
func (s *samples) record(now time.Time, queues []task.QueueMeter) {
	if n := len(*s); n > 0 && now.Sub((*s)[n-1].at) < windowStep && !now.Before((*s)[n-1].at) {
		return
	}
	of := make(map[uint32]attempts, len(queues))
	for i := range queues {
		of[queues[i].Number] = attempts{queues[i].Completed, queues[i].Failures}
	}
	*s = append(*s, sample{now, of})
	for len(*s) > 1 && (now.Sub((*s)[1].at) >= window || now.Before((*s)[0].at)) {
		*s = (*s)[1:]
	}
}

// failureRate returns the share of a queue's attempts in the window that failed. It returns false
// if there were too few attempts or the rate is unknown. Each of the tasks that wait for an open
// circuit breaker counts as one failed attempt, or else the breaker would resolve the alert in the
// middle of the outage.
func (s samples) failureRate(q *task.QueueMeter, breakerTasks uint64) (float64, bool) {
	if len(s) == 0 {
		return 0, false
	}
	before := s[0].byQueue[q.Number] // zero for a new queue
	if q.Completed < before.completed || q.Failures < before.failed {
		return 0, false
	}
	completed := q.Completed - before.completed
	failed := q.Failures - before.failed
	failed += breakerTasks
	if completed+failed < minAttempts {
		return 0, false
	}
	return float64(failed) / float64(completed+failed), true
}

// breakerTasks counts the tasks of a queue that wait for an open circuit breaker.
func (k *Keeper) breakerTasks(q *task.QueueMeter) (tasks uint64) {
	if q.OpenBreakers > 0 {
		k.node.Inspect(func(state task.View) { tasks = state.BreakerBacklog(q.Name).Tasks })
	}
	return tasks
}

// incomplete reports whether the samples cover less than the window. A queue may then be failing
// even though its rate does not show it.
func (s samples) incomplete(now time.Time) bool {
	return len(s) == 0 || now.Sub(s[0].at) < window-windowStep
}
