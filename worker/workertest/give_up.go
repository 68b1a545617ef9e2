package workertest

import (
	"cmp"
	"errors"
	"time"

	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/worker"
)

// The machine keeps its task leased, so it never expires it. This file applies client.GiveUpAfter
// instead. Each execution has its own period.

// startPeriod makes the task give up after a number of seconds, unless that is 0.
func (e *execution) startPeriod(seconds float64) {
	if seconds > 0 {
		e.periodEnd = e.journal.Elapsed() + time.Duration(seconds*float64(time.Second))
	}
}

// giveUpAt returns when the task gives up, or never. A graceful cancellation replaces the limit.
func (e *execution) giveUpAt() time.Duration {
	if e.periodEnd == 0 || e.journal.storedTask().Cancellation.At != 0 {
		return never
	}
	return e.periodEnd
}

func (e *execution) hasGivenUp() bool { return e.journal.Elapsed() >= e.giveUpAt() }

// expiry returns the outcome of a task that has given up, with the error that its parent would see.
func (e *execution) expiry() worker.Outcome {
	var last string
	if all := e.journal.storedTask().Errors; len(all) > 0 {
		last = all[len(all)-1].Message
	}
	text := cmp.Or(last, "the task is a dead letter: expired")
	return worker.Outcome{Kind: worker.FailedForGood, Err: errors.New(text)}
}

func (j *Journal) storedTask() task.Task {
	m := j.lock()
	defer j.mu.Unlock()
	t, _ := m.View().Task(m.id)
	return t
}
