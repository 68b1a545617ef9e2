package task_test

import (
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// This file has the model's transitions. Every change of modelTask.State happens here.

// toPending makes a task ready, at the back of its priority or at its front.
func (m *model) toPending(t *modelTask, front bool) {
	from := t.State
	m.unready(t)
	if !front && from != task.None && from != task.Pending && m.level >= task.LevelCorrected && (!t.holds || m.level >= task.LevelJumps) {
		t.since = m.now
	}
	t.State, t.RunAt = task.Pending, 0
	m.changed(t, from)
	m.queueUp(t, front || t.holds)
}

// queueUp assigns a pending task its ready order.
func (m *model) queueUp(t *modelTask, front bool) {
	t.begun = false
	if front {
		m.front--
		t.ready = m.front
	} else {
		m.back++
		t.ready = m.back
	}
	m.makeReady(t)
	m.announced = append(m.announced, modelAnnouncement{m.queue(t.Queue), t.ID})
}

// quietLevel is the feature level from which a queue without a task to start is not reported.
const quietLevel = 13

type modelAnnouncement struct {
	queue   *modelQueue // not its name, which a deleted queue may have had too
	arrived task.ID     // the task that became pending, if that is the reason
}

func (m *model) announce(queue string) {
	m.announced = append(m.announced, modelAnnouncement{queue: m.queue(queue)})
}

// reportReady lists the announced queues in Effects.Ready, each once.
func (m *model) reportReady() {
	seen := map[*modelQueue]bool{}
	for _, a := range m.announced {
		q := a.queue
		stands := func(a modelAnnouncement) bool {
			t := m.live[a.arrived]
			return a.queue == q && (a.arrived == 0 || (t != nil && t.State == task.Pending))
		}
		mayStart := !q.gone && m.freeSlots(q) > 0 && m.inQueue(q, task.Pending, m.allowed) > 0
		if !seen[q] && (m.level < quietLevel || (mayStart && slices.ContainsFunc(m.announced, stands))) {
			m.effects.Ready = append(m.effects.Ready, q.Name)
		}
		seen[q] = true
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
	t.State, t.RunAt, t.builtInBackoff = task.Scheduled, runAt, false
	m.changed(t, from)
}

// toRunning leases a task to a session.
func (m *model) toRunning(t *modelTask, s *modelSession) {
	if m.level >= schedulingLevel {
		t.unleased = new(*t)
	}
	if m.level >= fairReturnLevel {
		t.keyBefore = *m.fairKey(m.queueOf(t), t.keys.fairKey)
		m.applyFloor(t)
	}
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
	m.putBack(t)
}

// revoke adds the effect for a lease that ended without an outcome from its worker.
func (m *model) revoke(t *modelTask, why task.RevokeReason) {
	m.effects.Revoked = append(m.effects.Revoked, task.Revoked{Session: t.Session, ID: t.ID, Token: t.Token, Why: why})
}

// toDeadLetter makes a task a dead letter, and schedules the notification of its dependents.
func (m *model) toDeadLetter(t *modelTask, why task.Reason) {
	from, q := t.State, m.queueOf(t)
	m.releaseKey(t, task.DeadLetter)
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
	m.createFailureTask(t, q)
}

// toHistory moves a task from memory to its queue's history, with the name of the worker that was running it.
func (m *model) toHistory(t *modelTask, s task.State, why task.Reason) {
	worker := ""
	if t.State == task.Running {
		worker = t.Worker
	}
	q, from := m.queueOf(t), t.State
	m.releaseKey(t, s)
	m.endLease(t)
	m.unready(t)
	m.releaseSingleton(t, from, s)
	t.Worker = worker
	t.State, t.Reason, t.FinishedAt, t.RunAt = s, why, m.now, 0
	m.changed(t, from)
	m.dropStepValues(t)
	t.HistorySequence = q.History.Next
	q.History.Next++
	m.retainOutcome(t, s)
	delete(m.live, t.ID)
	m.memberEnded(t, s)
	m.forgetOutcomes()
	m.finished[t.ID] = t.Task
	if s == task.Completed {
		q.Completed++
		m.noteSuccess(t)
	} else {
		q.Cancelled++
	}
	m.parentEnded(t.ID, s == task.Completed)
	m.countEnd(t, s)
}

// remove deletes a task without adding it to the history.
func (m *model) remove(t *modelTask) {
	from := t.State
	m.releaseKey(t, task.None)
	m.unready(t)
	m.releaseSingleton(t, from, task.None)
	m.retainOutcome(t, task.None)
	delete(m.live, t.ID)
	m.emit(t, task.Event{From: from, Reason: t.Reason})
	m.endTrials(t, task.None)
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
	return t.State == task.Blocked && (slices.Contains(t.DependsOn, id) || id == t.Predecessor && id != 0)
}

// parentEnded schedules the notification of an ended task's children.
func (m *model) parentEnded(id task.ID, completed bool) {
	children := m.liveWhere(func(c *modelTask) bool { return c.waitsFor(id) })
	if len(children) > 0 || m.mayEndDeadSteps(id) {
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
			case c.parent == t.Predecessor:
				m.predecessorEnded(t)
			case c.fails(t) && t.when(c.parent) == task.OnFailure:
				m.toHistory(t, task.Cancelled, task.ReasonNotNeeded)
			case c.fails(t) && t.OnParentFailure == task.ParentFailureCancel && !m.keepsStep(t, c.parent):
				m.toHistory(t, task.Cancelled, task.ReasonDependency)
			case c.fails(t):
				m.toDeadLetter(t, task.ReasonDependency)
			default:
				t.DependsOn = slices.DeleteFunc(t.DependsOn, func(id task.ID) bool { return id == c.parent })
				if len(t.DependsOn) == 0 && t.Predecessor == 0 {
					m.toWaiting(t, t.RunAt)
					m.markBegun(t)
				}
			}
		}
		m.endDeadSteps(c)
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

// modelEvents is the size of the test replicas' event buffers. It is small, so that events are lost.
const modelEvents = 64

// emit records an event with the task's current fields.
func (m *model) emit(t *modelTask, e task.Event) {
	e.Position = task.Position{Index: m.index, Ordinal: m.ordinal}
	e.At, e.ID, e.Queue, e.TaskKind, e.Attempt, e.Failures = m.now, t.ID, t.Queue, t.Kind, t.Attempt, t.Failures
	m.ordinal++
	m.events = append(m.events, e)
}

// changed records a task's transition to its current state.
func (m *model) changed(t *modelTask, from task.State) {
	m.rerank(t, from)
	m.watchRetention(t)
	m.emit(t, task.Event{From: from, To: t.State, Reason: t.Reason})
	if t.State == task.DeadLetter || t.State.Finished() {
		m.endTrials(t, t.State)
	}
}

// changeQueue moves a task to another queue.
func (m *model) changeQueue(t *modelTask, q *modelQueue) {
	from := t.Queue
	t.Queue, t.QueueNumber = q.Name, q.Number
	m.watchRetention(t)
	m.emit(t, task.Event{Kind: task.EventMoved, FromQueue: from, From: t.State, To: t.State, Reason: t.Reason})
}

// compareEvents compares a replica's events with the model's, from the start of an entry and from positions that may have been lost.
func compareEvents(t reporter, r *replica, m *model) {
	t.Helper()
	m.compareFrom(t, r, &task.EventFilter{Progress: true}, task.EndOf(m.index-1))
	m.compareFrom(t, r, &task.EventFilter{Progress: true}, task.Position{Index: m.index, Ordinal: 1})
	m.compareFrom(t, r, &task.EventFilter{Progress: true}, task.EndOf(r.machine.View().EventsSince()))
	for _, f := range []task.EventFilter{
		{Queue: "q"}, {TaskKind: "b", States: []task.State{task.Pending, task.DeadLetter}}, {Queue: "no such queue"},
		{IDs: map[task.ID]struct{}{m.lastID: {}, m.lastID / 2: {}}, Progress: true},
	} {
		m.compareFrom(t, r, &f, task.EndOf(m.index-min(m.index, 8)))
	}
}

func (m *model) compareFrom(t reporter, r *replica, f *task.EventFilter, after task.Position) {
	t.Helper()
	if slices.ContainsFunc(m.queues, func(q *modelQueue) bool { return q.gone && q.Name == f.Queue }) {
		return // a deleted queue's name is not kept indefinitely
	}
	var got []task.Event
	for at := after; ; {
		page, next, err := r.machine.View().Events(f, at, 3, 5)
		if err != nil {
			newer := slices.IndexFunc(m.events, func(e task.Event) bool { return after.Before(e.Position) })
			if at == after && (after.Before(task.EndOf(r.machine.View().EventsSince())) || newer >= 0 && len(m.events)-newer >= modelEvents) {
				return // the replica may have lost them
			}
			t.Fatalf("events after %v are lost at %v, which begin at %v: %v", after, at, r.machine.View().EventsSince(), err)
		}
		got = append(got, page...)
		if next == at || next == task.EndOf(m.index) {
			break
		}
		if !at.Before(next) {
			t.Fatalf("events after %v continue at %v", at, next)
		}
		at = next
	}
	var want []task.Event
	for _, e := range m.events {
		if after.Before(e.Position) && wanted(f, e) {
			want = append(want, e)
		}
	}
	same(t, fmt.Sprintf("events after %v of %+v", after, f), got, want)
}

// wanted is the reference implementation of an event filter.
func wanted(f *task.EventFilter, e task.Event) bool {
	_, named := f.IDs[e.ID]
	return (f.IDs == nil || named) &&
		(f.Queue == "" || e.Queue == f.Queue || e.FromQueue == f.Queue) &&
		(f.TaskKind == "" || e.TaskKind == f.TaskKind) &&
		(len(f.States) == 0 || slices.Contains(f.States, e.To)) &&
		(f.Progress || e.Kind != task.EventProgress)
}
