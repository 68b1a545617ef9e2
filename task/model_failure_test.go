package task_test

import (
	"cmp"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

// yieldingReportsLevel is the feature level from which the failure tasks of expired tasks leave a rate to the other tasks.
const yieldingReportsLevel = 11

// inheritedKeysLevel is the feature level from which children and failure tasks inherit the fair key.
const inheritedKeysLevel = 14

// namedKind is the implicit requirement of a failure task, which a session meets by listing its kinds.
var namedKind = task.Label{}

// createFailureTask reports a task that has just become a dead letter in the queue from.
func (m *model) createFailureTask(dead *modelTask, from *modelQueue) {
	if dead.OnFailure.Kind == "" || dead.Reason == task.ReasonDependency && dead.OnParentFailure == task.ParentFailureCancel {
		return
	}
	n := task.NewTask{
		Kind:         dead.OnFailure.Kind,
		Payload:      dead.Payload,
		Priority:     dead.Priority,
		Labels:       dead.Labels,
		TraceContext: dead.TraceContext,
		Failure:      &task.FailedTask{ID: dead.ID, Kind: dead.Kind, Queue: from.Name, Reason: dead.Reason},
	}
	if len(dead.Errors) > 0 && (dead.Reason != task.ReasonExpired || m.gaveUp(dead)) && dead.Reason != task.ReasonDependency {
		n.Failure.Error = dead.Errors[len(dead.Errors)-1].Message
	}
	to := cmp.Or(dead.OnFailure.Queue, from.Name)
	if m.level >= inheritedKeysLevel && to == from.Name {
		n.FairKey = dead.FairKey
	}
	if m.level >= inheritedKeysLevel && dead.OnFailure.Queue == "" {
		n.Require = dead.Require
	}
	hasRate := from.Settings.Rate.Tasks > 0 || n.FairKey != "" && from.Settings.KeyRate.Tasks+from.limits[n.FairKey].Rate.Tasks > 0
	if m.level >= yieldingReportsLevel && dead.Reason == task.ReasonExpired && to == from.Name && hasRate {
		n.Priority = 0
	}
	blocked := to != from.Name && (len(m.roomWaiters(to)) > 0 || !m.hasRoom(to, dead))
	q := from
	if !blocked {
		q = m.ensureQueue(to)
	}
	t := m.newTask(q, n)
	t.ExpiresAt = 0
	m.live[t.ID] = t
	q.Enqueued++
	if !blocked {
		m.toPending(t, false)
		return
	}
	t.State = task.Blocked
	t.Failure.WaitingForQueue = to
	m.changed(t, task.None)
}

// hasRoom reports whether a queue accepts the payload of t. A blocked task that is already there needs no more room.
func (m *model) hasRoom(queue string, t *modelTask) bool {
	q := m.queue(queue)
	if q == nil || t.Queue == queue && t.State == task.Blocked {
		return true
	}
	return q.Mode != task.QueueDraining && m.fits(q, len(t.Payload), nil)
}

// roomWaiters returns the failure tasks that wait for room in a queue, oldest first.
func (m *model) roomWaiters(queue string) []*modelTask {
	return m.liveWhere(func(t *modelTask) bool { return t.Failure != nil && t.Failure.WaitingForQueue == queue })
}

// awaitedQueues returns the sorted names of the queues that failure tasks wait for.
func (m *model) awaitedQueues() (names []string) {
	for _, t := range m.live {
		if t.Failure != nil && t.Failure.WaitingForQueue != "" {
			names = append(names, t.Failure.WaitingForQueue)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// hasUnusedRoom reports whether a failure task or a callback waits for a queue that has room. The next Tick admits it.
func (m *model) hasUnusedRoom() bool {
	if batch, _ := m.nextWaiter(); batch != nil {
		return true
	}
	return slices.ContainsFunc(m.awaitedQueues(), func(queue string) bool { return m.hasRoom(queue, m.roomWaiters(queue)[0]) })
}

// admitFailureTasks moves blocked failure tasks to the queues that have room.
func (m *model) admitFailureTasks() {
	if m.suspended() {
		return
	}
	for _, queue := range m.awaitedQueues() {
		for _, t := range m.roomWaiters(queue) {
			if !m.hasRoom(queue, t) {
				break
			}
			if m.sweep(t) {
				continue
			}
			q := m.ensureQueue(queue)
			m.moveOne(t.ID, q)
			t.Failure.WaitingForQueue = ""
			t.MaxAttempts = cmp.Or(q.Settings.MaxAttempts, defaultMaxAttempts)
			t.MaxWorkerDeaths = cmp.Or(q.Settings.MaxWorkerDeaths, defaultMaxWorkerDeaths)
			t.Timeout = milliseconds(q.Settings.Timeout)
			m.toPending(t, false)
		}
	}
}

func (r random) failureHandler() task.FailureHandler {
	return task.FailureHandler{
		Kind:  some(r, "handler", kindNames...),
		Queue: some(r, "handler's queue", "", "r", "q", "s", "dead"),
	}
}

// failedTask draws the report of a failure task that is repeated or imported.
func (r random) failedTask() *task.FailedTask {
	return &task.FailedTask{
		ID:              r.id("failed task", task.DeadLetter),
		Kind:            "a",
		Queue:           some(r, "failed in", queueNames...),
		Reason:          some(r, "failed because", task.ReasonFailed, task.ReasonExpired),
		Error:           some(r, "failed with", "boom", ""),
		WaitingForQueue: some(r, "waited for", "r", ""),
	}
}

// doomed draws tasks that have failure handlers, and soon expire or run out of attempts.
func (r random) doomed() task.Command {
	c := r.enqueue().(*task.Enqueue)
	for i := range c.Tasks {
		n := &c.Tasks[i]
		n.OnFailure = r.failureHandler()
		n.Payload = []byte(some(r, "payload", "short", "a longer payload"))
		n.MaxAttempts = 1
		n.TTL = some(r, "ttl", second, 0)
		if r.number("stands alone", 0, 3) < 3 {
			n.Batch = 0
			n.DependsOn = nil
			n.Edges = nil
		}
	}
	return c
}

// TestFailuresMatchTheModel makes many dead letters, and mixes them with full queues, retention, operators' commands and restarts.
func TestFailuresMatchTheModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(2)
		r := random{t, g.model}
		queues := []task.QueueWeight{{Queue: "*", Weight: 1}}
		g.apply(t, 1,
			&task.RaiseFeatureLevel{Level: some(r, "level", task.SupportedLevel, task.LevelFailureHandlers)},
			&task.OpenSession{Worker: "names its kinds", Queues: queues, Kinds: kindNames},
			&task.OpenSession{Worker: "takes all kinds", Queues: queues},
			&task.SetQueue{Queue: "q", Fields: task.FieldRate, Settings: task.QueueSettings{Rate: r.rate()}},
			&task.SetQueue{Queue: "r", Fields: task.FieldMaxTasks, Settings: task.QueueSettings{MaxTasks: 1}})
		g.apply(t, 1, r.setRetention(), r.doomed())
		draws := []func() task.Command{
			r.doomed, r.die, r.move, r.setRetention, r.cancel, r.tighten, r.correct, r.retry, r.delete, r.purge, r.setMode, r.setQueue,
			r.deadLetters, r.deleteQueue, r.importTasks, r.replace, r.enqueueGraph, r.createBatch, r.closeOpen, r.scheduleCommand,
		}
		saving := g.replicas[1]
		step := func() error { return saving.checkpointStep(3, 0) }
		for range r.number("entries", 6, 15) {
			g.clock += second
			g.apply(t, 1, some(r, "work", r.tick, r.lease, r.finish, r.doomed)())
			g.apply(t, 1, some(r, "command", draws...)())
			compareQueues(t, saving, g.model)
			compareTimer(t, saving, g.model)
			for _, l := range g.model.liveWhere(func(l *modelTask) bool { return l.Failure != nil }) {
				compareTask(t, saving, l.Task)
			}
			if err := some(r, "then", saving.checkpoint, step, saving.restart)(); err != nil {
				t.Fatal(err)
			}
		}
		g.check(t)
	})
}
