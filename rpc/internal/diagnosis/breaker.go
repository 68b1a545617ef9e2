package diagnosis

import (
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/internal/base/advice"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// This file reports open circuit breakers. Unlike a hold, a breaker opens automatically, so it
// must hide no other problem. Health also must not depend on whether a probe happens to be running.

// breakerOpen is the reason code for a task whose circuit breaker is open.
const breakerOpen = "breaker_open"

// withBreaker adds a waiting task's open breaker to the reasons for its state.
func (e explainer) withBreaker(t *task.Task, reasons []*Reason) []*Reason {
	breaker, open := e.View.BreakerOn(t.ID)
	if !open {
		return reasons
	}
	probe := "a probe may start now"
	if breaker.NextProbe != 0 {
		probe = "the next probe may start at " + timeText(breaker.NextProbe)
	}
	reason := waiting(breakerOpen, "%s; %s%s", e.breakerText(t.Queue, breaker), probe, wayOut(t.Queue, breaker))

	// Probes do not follow the queue's order, and the workers may be idle between them.
	reasons = slices.DeleteFunc(reasons, func(r *Reason) bool {
		return r.Code == waitsForTurn || (r.Code == workersBusy && breaker.NextProbe != 0)
	})
	if t.State == task.Pending {
		for i, r := range reasons {
			if r.Code == workersBusy || r.Code == "step_failing" { // less specific reasons
				return slices.Insert(reasons, i, reason)
			}
		}
	}
	return append(reasons, reason)
}

// breakerText describes an open breaker, with its last error if that may be quoted.
func (e explainer) breakerText(queue string, breaker task.OpenBreaker) string {
	last := "task " + breaker.LastTask.String()
	if e.mayQuoteErrors(queue) && breaker.LastError != "" {
		last += ", " + filter.ErrorSummary(e.View.BreakerError(breaker))
	}
	return fmt.Sprintf("the circuit breaker of %s has been open since %s (last failure: %s)",
		targetText(breaker.Target, queue), timeText(breaker.OpenedAt), last)
}

// wayOut returns a clause that says what closes a breaker. Words follow the command, so that the
// sentence's period is not copied with it.
func wayOut(queue string, breaker task.OpenBreaker) string {
	command := advice.LiftKind(queue, breaker.Target.Name)
	if breaker.Target.Scope == task.HoldKey {
		command = advice.LiftKey(queue, breaker.Target.Name)
	}
	return "; a success closes the breaker, or run `" + command + "` to close it now"
}

// breakerHealth is pendingHealth for a queue with an open breaker. The breaker is the verdict only
// if there is nothing else to report.
func (e *Examiner) breakerHealth(q *task.Queue) *pb.QueueHealth {
	backlog := e.View.BreakerBacklog(q.Name)
	other := e.waitHealth(q, backlog.Other.ID, backlog.Other.Since, backlog.Other.Since)

	// These tasks wait for a worker only once a probe is due.
	eligible := max(backlog.Covered.Since, backlog.ProbeDue)
	covered := e.waitHealth(q, backlog.Covered.ID, backlog.Covered.Since, eligible)

	// The task ahead of these would be in a backoff, if it did not wait for a probe.
	behind := e.waitHealth(q, backlog.Behind.ID, backlog.Behind.Since, backlog.Behind.Since)
	if behind.GetCode() == "singleton" && e.now-backlog.Behind.Since >= usualWait {
		behind.Verdict = verdictStuck
		behind.Unhealthy = true
	}

	for _, health := range []*pb.QueueHealth{other, covered, behind} {
		if health.GetUnhealthy() {
			return health
		}
	}
	if other.GetVerdict() != verdictOK {
		return other
	}

	breaker := e.View.OpenBreakers(q.Name, "", 1)[0]
	text := e.breakerText(q.Name, breaker) + wayOut(q.Name, breaker)
	return &pb.QueueHealth{
		Verdict: verdictLimited,
		Code:    breakerOpen,
		TaskId:  breaker.LastTask.String(),
		Reason:  capitalized(text) + ".",
	}
}

// kindBreaker describes the breaker of a queue's kinds that has been open for longest. Those of
// fair keys cause no warning, because among many customers, one is always down.
func (e *Examiner) kindBreaker(q *task.Queue) Symptom {
	breaker, open := e.View.OldestKindBreaker(q.Name)
	symptom := Symptom{Since: breaker.OpenedAt, Task: breaker.LastTask}
	if open && e.now-symptom.Since >= breakerAfter {
		symptom.Warning = capitalized(e.breakerText(q.Name, breaker)) + wayOut(q.Name, breaker) + "."
	}
	return symptom
}

// breakerObstacle returns an obstacle if a run waits for an open breaker, without which it would be
// failing. The obstacle lasts through the run's own probes and backoffs.
func (e *Examiner) breakerObstacle(run *task.RunTasks) *obstacle {
	for _, id := range append([]task.ID{run.Retrying, run.Running}, run.Pending...) {
		if len(e.View.OpenBreakers(e.View.LiveQueue(id), "", 1)) == 0 {
			continue // the usual case, which needs no copy of the task
		}
		t := e.liveTask(id)
		breaker, open := e.breakerOf(t)
		if _, held := e.View.HoldOn(id); !open || held {
			continue
		}
		waited := t.StartedAt - max(run.Created, breaker.OpenedAt)
		if t.State != task.Running || waited >= usualWait {
			return &obstacle{verdictFailing, id, capitalized(e.breakerText(t.Queue, breaker))}
		}
	}
	return nil
}

// breakerOf is like BreakerOn, but also accepts a running task.
func (e *Examiner) breakerOf(t *task.Task) (task.OpenBreaker, bool) {
	for _, target := range []task.HoldTarget{
		{Scope: task.HoldKind, Name: t.Kind},
		{Scope: task.HoldKey, Name: t.FairKey},
	} {
		found := e.View.OpenBreakers(t.Queue, target.Name, 1)
		if len(found) > 0 && found[0].Target == target {
			return found[0], true
		}
	}
	return task.OpenBreaker{}, false
}
