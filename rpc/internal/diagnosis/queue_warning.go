package diagnosis

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/alert"
	"github.com/rowlock/rowlock/task"
)

// The thresholds of the warnings. The rules in deploy/prometheus repeat the durations.
const (
	minFailures  = 3
	failingAfter = task.Duration(15 * time.Minute / time.Microsecond)
	breakerAfter = task.Duration(15 * time.Minute / time.Microsecond)
	hungAfter    = task.Duration(30 * time.Minute / time.Microsecond)
)

// Symptom is a condition of a queue that becomes a warning if it lasts. It is the zero value if the
// condition does not hold.
type Symptom struct {
	Since   task.Time
	Task    task.ID // the task to look at, if any
	Warning string  // empty until the condition has lasted long enough
}

// Symptoms is the source of a queue's warnings in its health, the metrics and the webhooks. They do
// not affect its verdict.
type Symptoms struct {
	Failing, Hung  Symptom
	Breaker, Batch Symptom
	FailingTasks   uint64
	FailedBatches  uint64
}

// Warns reports whether the queue has a warning.
func (s *Symptoms) Warns() bool {
	return s.Failing.Warning != "" || s.Hung.Warning != "" || s.Breaker.Warning != "" || s.Batch.Warning != ""
}

// Symptoms examines a queue for the conditions of its warnings.
func (e *Examiner) Symptoms(q *task.Queue) Symptoms {
	var s Symptoms
	s.Batch, s.FailedBatches = e.batchSymptom(q) // a pause does not explain a failed batch
	if e.isStopped(q) {
		return s
	}
	streak := e.View.FailureStreak(q.Name)
	// Like a pause, a hold on the last task prevents the success that would end the streak.
	if _, held := e.View.HoldOn(streak.Last); !held && streak.Failures >= minFailures {
		s.Failing = e.failing(q, streak)
		s.FailingTasks = streak.Tasks
	}
	if q.Live[task.Pending] > q.Held {
		s.Hung = e.hung(q)
	}
	s.Breaker = e.kindBreaker(q)
	return s
}

// failing describes a queue's failures since its last success.
func (e *Examiner) failing(q *task.Queue, streak task.FailureStreak) Symptom {
	s := Symptom{Since: streak.Since, Task: streak.Last}
	if e.now-s.Since <= failingAfter {
		return s
	}
	tasks := "1 task"
	if streak.Tasks > 1 {
		tasks = fmt.Sprint(streak.Tasks, " tasks")
	}
	s.Warning = fmt.Sprintf("%d attempts of %s have failed in the last %s, and no task outside a schedule has succeeded%s.",
		streak.Failures, tasks, durationText(e.now-s.Since), e.lastFailure(q, s.Task))
	return s
}

// lastFailure returns a clause that names a task and its error, or "" if the task is gone.
func (e *Examiner) lastFailure(q *task.Queue, id task.ID) string {
	switch {
	case id == 0:
		return ""
	case !e.mayQuoteErrors(q.Name):
		return fmt.Sprintf(" (last: task %s)", id)
	}
	return fmt.Sprintf(" (last: task %s, %s)", id, e.FailureCause(id))
}

// hung describes the running tasks of a queue, if all of them have been quiet for usualWait.
func (e *Examiner) hung(q *task.Queue) Symptom {
	quiet := e.View.QuietTasks(q.Name, e.now-usualWait)
	s := Symptom{Since: quiet.Since, Task: quiet.ID}
	if s.Task != 0 && e.now-s.Since >= hungAfter {
		s.Warning = fmt.Sprintf("Tasks are due, but no running task has a timeout, and none has shown progress for %s (such as task %s). "+
			"See 'rowlock stuck list'; if they are meant to run this long, give them a timeout or report their progress.",
			durationText(e.now-s.Since), s.Task)
	}
	return s
}

// isStopped reports whether an operator keeps all tasks of a queue from starting.
func (e *Examiner) isStopped(q *task.Queue) bool {
	_, suspended := e.View.Suspended()
	_, held := e.View.HoldOf(q.Name, task.HoldTarget{Scope: task.HoldQueue})
	return suspended || held || q.Mode == task.QueuePaused
}

// QueueWarnings implements alert.QueueWarnings.
func (w *Watch) QueueWarnings(ctx context.Context, queues []string) (map[string][]alert.QueueWarning, error) {
	found := map[string][]alert.QueueWarning{}
	add := func(queue, condition string, s Symptom) {
		if s.Warning != "" {
			found[queue] = append(found[queue], alert.QueueWarning{Condition: condition, Reason: s.Warning, Since: s.Since, Task: s.Task})
		}
	}
	workers := NewWorkers(w.Node.Sessions())
	for batch := range slices.Chunk(queues, ExaminedAtOnce) {
		err := w.Node.Read(ctx, true, func(v *raftfsm.View) error {
			exam := NewExaminer(v, workers, w.Now(), quoteNoErrors)
			for _, name := range batch {
				if q, ok := v.Queue(name); ok {
					s := exam.Symptoms(&q)
					add(name, alert.Failing, s.Failing)
					add(name, alert.Hung, s.Hung)
					add(name, alert.BreakerOpen, s.Breaker)
					add(name, alert.FailedBatch, s.Batch)
				}
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}
