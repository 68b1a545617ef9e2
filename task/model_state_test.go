package task_test

import (
	"slices"

	"github.com/rowlock/rowlock/task"
)

// This file has the model's transitions. Every change of modelTask.State happens here.

// toPending makes a task ready, at the back of its priority or at its front.
func (m *model) toPending(t *modelTask, front bool) {
	from := t.State
	m.unready(t)
	front = front || t.holds
	if !front && from != task.None && from != task.Pending && m.level >= task.LevelCorrected {
		t.since = m.now
	}
	t.State, t.RunAt = task.Pending, 0
	m.changed(t, from)
	m.queueUp(t, front)
}

// queueUp assigns a pending task its ready order.
func (m *model) queueUp(t *modelTask, front bool) {
	if front {
		m.front--
		t.ready = m.front
	} else {
		m.back++
		t.ready = m.back
	}
	m.makeReady(t)
	m.announce(t.Queue)
}

// announce adds a queue to Effects.Ready, once per entry.
func (m *model) announce(queue string) {
	if q := m.queue(queue); !m.announced[q] { // a deleted queue may have had the same name
		m.announced[q] = true
		m.effects.Ready = append(m.effects.Ready, queue)
	}
}

// toWaiting makes a task scheduled, or pending at the back if its time has come.
func (m *model) toWaiting(t *modelTask, runAt task.Time) {
	if runAt <= m.now {
		m.toPending(t, false)
		return
	}
	from := t.State
	m.unready(t)
	m.releaseSingleton(t, from, task.Scheduled)
	t.State, t.RunAt = task.Scheduled, runAt
	m.changed(t, from)
}

// toRunning leases a task to a session.
func (m *model) toRunning(t *modelTask, s *modelSession) {
	m.serve(t, s)
	m.unready(t)
	m.lastToken++
	t.State, t.Token, t.Session, t.Worker = task.Running, m.lastToken, s.ID, s.Worker
	t.Attempt++
	t.holds = t.Ordered
	t.StartedAt, t.Deadline = m.now, 0
	if m.level >= task.LevelCorrected {
		t.ExpiresAt = 0 // it started before its TTL ended
	}
	if t.Timeout > 0 {
		t.Deadline = m.now + t.Timeout
	}
	m.changed(t, task.Pending)
}

// endLease takes a running task from its worker. The caller sets its next state. The worker's name remains only in the task's errors.
func (m *model) endLease(t *modelTask) {
	if t.State == task.Running {
		m.vacate(t)
	}
	t.Session, t.Deadline, t.Worker = 0, 0, ""
	if n := len(t.Errors); n > 0 {
		t.Worker = t.Errors[n-1].Worker
	}
}

// requeue ends a lease without counting the attempt.
func (m *model) requeue(t *modelTask) {
	if m.level >= 5 {
		run := task.Interruption{StartedAt: t.StartedAt, EndedAt: m.now, Attempt: t.Attempt, Worker: t.Worker}
		t.Interruptions = append(slices.Clone(t.Interruptions[max(0, len(t.Interruptions)-4):]), run)
	}
	m.endLease(t)
	t.Attempt--
	m.toPending(t, true)
}

// revoke adds the effect for a lease that ended without an outcome from its worker.
func (m *model) revoke(t *modelTask, why task.RevokeReason) {
	m.effects.Revoked = append(m.effects.Revoked, task.Revoked{Session: t.Session, ID: t.ID, Token: t.Token, Why: why})
}

// toDeadLetter makes a task a dead letter, and schedules the notification of its dependents.
func (m *model) toDeadLetter(t *modelTask, why task.Reason) {
	from, q := t.State, m.queueOf(t)
	m.unready(t)
	m.releaseSingleton(t, from, task.DeadLetter)
	t.State, t.Reason, t.FinishedAt, t.RunAt = task.DeadLetter, why, m.now, 0
	m.changed(t, from)
	q.DeadLettered++
	m.parentEnded(t.ID, false)
	m.countEnd(t, task.DeadLetter)
	if to := m.queue(q.Settings.DeadLetterQueue); to != nil && to != q {
		m.changeQueue(t, to)
		t.OriginQueue = q.Name
	}
}

// toHistory moves a task from memory to its queue's history, with the name of the worker that was running it.
func (m *model) toHistory(t *modelTask, s task.State, why task.Reason) {
	worker := ""
	if t.State == task.Running {
		worker = t.Worker
	}
	q, from := m.queueOf(t), t.State
	m.endLease(t)
	m.unready(t)
	m.releaseSingleton(t, from, s)
	t.Worker = worker
	t.State, t.Reason, t.FinishedAt, t.RunAt = s, why, m.now, 0
	m.changed(t, from)
	t.HistorySequence = q.History.Next
	q.History.Next++
	m.retainOutcome(t, s)
	delete(m.live, t.ID)
	m.memberEnded(t, s)
	m.forgetOutcomes()
	m.finished[t.ID] = t.Task
	if s == task.Completed {
		q.Completed++
	} else {
		q.Cancelled++
	}
	m.parentEnded(t.ID, s == task.Completed)
	m.countEnd(t, s)
}

// remove deletes a task without adding it to the history.
func (m *model) remove(t *modelTask) {
	from := t.State
	m.unready(t)
	m.releaseSingleton(t, from, task.None)
	m.retainOutcome(t, task.None)
	delete(m.live, t.ID)
	m.emit(t, task.Event{From: from, Reason: t.Reason})
	m.memberEnded(t, task.None)
	m.forgetOutcomes()
	m.queueOf(t).Deleted++
	m.parentEnded(t.ID, false)
	m.countEnd(t, task.None)
}

// modelCascade is an ended task whose children the next Tick notifies.
type modelCascade struct {
	parent    task.ID
	completed bool
	below     task.ID // children of this rank or higher wait for a retry of the parent
}

// fails reports whether a child's dependency can no longer be satisfied.
func (c modelCascade) fails(t *modelTask) bool {
	switch t.when(c.parent) {
	case task.OnAny:
		return false
	case task.OnFailure:
		return c.completed
	}
	return !c.completed
}

// waitsFor reports whether a task is blocked by another.
func (t *modelTask) waitsFor(id task.ID) bool {
	return t.State == task.Blocked && slices.Contains(t.DependsOn, id)
}

// parentEnded schedules the notification of an ended task's children.
func (m *model) parentEnded(id task.ID, completed bool) {
	children := m.liveWhere(func(c *modelTask) bool { return c.waitsFor(id) })
	if len(children) > 0 {
		m.cascades = append(m.cascades, modelCascade{id, completed, m.lastID + 1})
	}
}

// notifyChildren unblocks or ends the children of ended tasks, which may add further cascades.
func (m *model) notifyChildren() {
	for len(m.cascades) > 0 {
		c := m.cascades[0]
		m.cascades = m.cascades[1:]
		for _, t := range m.liveWhere(func(t *modelTask) bool { return max(t.ID, t.again) < c.below && t.waitsFor(c.parent) }) {
			switch {
			case m.sweep(t):
			case c.fails(t) && t.when(c.parent) == task.OnFailure:
				m.toHistory(t, task.Cancelled, task.ReasonNotNeeded)
			case c.fails(t) && t.OnParentFailure == task.ParentFailureCancel:
				m.toHistory(t, task.Cancelled, task.ReasonDependency)
			case c.fails(t):
				m.toDeadLetter(t, task.ReasonDependency)
			default:
				t.DependsOn = slices.DeleteFunc(t.DependsOn, func(id task.ID) bool { return id == c.parent })
				if len(t.DependsOn) == 0 {
					m.toWaiting(t, t.RunAt)
				}
			}
		}
	}
}

// owns reports whether a task is live and holds a unique key.
func (m *model) owns(id task.ID, k modelKey) bool {
	t, live := m.live[id]
	return live && t.State != task.DeadLetter && !t.keyless && t.UniqueKey == k.key && t.QueueNumber == k.queue
}

// hold returns the current holder of a unique key, or false if the key is free.
func (m *model) hold(k modelKey) (modelHold, bool) {
	h, ok := m.keys[k]
	return h, ok && (m.owns(h.holder, k) || m.now < h.until)
}
