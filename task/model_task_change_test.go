package task_test

import (
	"cmp"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/task"
)

func (m *model) cancelOne(id task.ID) task.Item {
	t, live := m.live[id]
	if !live {
		return task.Item{ID: id, Code: task.NotLive}
	}
	if t.State == task.Running {
		m.revoke(t, task.RevokedCancelled)
	}
	m.toHistory(t, task.Cancelled, task.ReasonCancelled)
	return task.Item{ID: id, State: task.Cancelled}
}

func (m *model) replace(c *task.Replace) task.Result {
	old, live := m.live[c.ID]
	if !live {
		return task.Result{Items: []task.Item{{ID: c.ID, Code: task.NotLive}}}
	}
	if old.State == task.Running || old.State == task.Blocked {
		return task.Result{Items: []task.Item{{ID: c.ID, Code: task.WrongState, State: old.State}}}
	}
	if old.Workflow != 0 || old.Batch != 0 || old.joined {
		code := m.amend(old, c.Task)
		return task.Result{Items: []task.Item{{ID: c.ID, Code: code, State: old.State}}}
	}
	r := m.enqueue(&task.Enqueue{Tasks: []task.NewTask{c.Task}})
	if len(r.Items) > 0 && r.Items[0].Code == task.OK {
		m.cancelOne(c.ID)
	}
	return r
}

// amend changes a task in place for a Replace.
func (m *model) amend(t *modelTask, to task.NewTask) task.Code {
	q := m.ensureQueue(to.Queue)
	_, bytes := m.used(q)
	switch limit := q.Settings.MaxBytes; {
	case q.Mode == task.QueueDraining && q != m.queueOf(t):
		return task.Draining
	case len(to.Payload) > int(t.PayloadLen) && limit > 0 && bytes-uint64(t.PayloadLen)+uint64(len(to.Payload)) > limit:
		return task.QueueFull
	}
	if moved := m.moveOne(t.ID, q); moved.Code != task.OK {
		return moved.Code
	}
	t.Payload, t.PayloadLen, t.Priority = to.Payload, uint32(len(to.Payload)), to.Priority
	t.Timeout = milliseconds(cmp.Or(to.Timeout, q.Settings.Timeout))
	if t.State == task.Pending {
		m.toPending(t, false)
		return task.OK
	}
	return m.retryOne(t.ID).Code
}

func (m *model) retryOne(id task.ID) task.Item {
	t, live := m.live[id]
	if !live {
		return task.Item{ID: id, Code: task.NotLive}
	}
	switch t.State {
	case task.Pending:
	case task.Scheduled:
		m.toPending(t, false)
	case task.DeadLetter:
		m.revive(t)
	default:
		return task.Item{ID: id, Code: task.WrongState, State: t.State}
	}
	return task.Item{ID: id, State: t.State}
}

// revive retries a dead letter, resetting everything but its errors. If another task has taken its unique key, it runs without the key.
func (m *model) revive(t *modelTask) {
	if m.hasBuiltInLimit(t) {
		t.MaxAttempts = 25
	}
	t.Failures, t.WorkerDeaths, t.Attempt, t.LostLeases = 0, 0, 0, 0
	t.Reason, t.DependsOn = task.NoReason, nil
	t.AttemptBaseline = 0
	t.seriesFailures = 0
	if t.OriginQueue != "" {
		m.changeQueue(t, m.ensureQueue(t.OriginQueue))
		t.OriginQueue = ""
	}
	t.FinishedAt = 0
	key := modelKey{t.QueueNumber, t.UniqueKey}
	if t.UniqueKey != "" {
		h, taken := m.hold(key)
		t.keyless = taken && h.holder != t.ID
		if !t.keyless {
			m.keys[key] = modelHold{holder: t.ID, until: t.EnqueuedAt + t.window}
		}
	}
	if m.gaveUp(t) {
		m.startPeriod(t, t.GiveUpAfter, m.now)
	}
	if t.ExpiresAt <= m.now {
		t.ExpiresAt = 0
	}
	for _, e := range t.Parents { // wait for the parents that were also retried
		if p, live := m.live[e.Parent]; live && p.State != task.DeadLetter {
			t.DependsOn = append(t.DependsOn, e.Parent)
		}
	}
	if p, live := m.live[t.Predecessor]; !live || p.State == task.DeadLetter {
		t.Predecessor = 0
	}
	if len(t.DependsOn) > 0 || t.Predecessor != 0 {
		t.State = task.Blocked
		m.changed(t, task.DeadLetter)
		return
	}
	m.toPending(t, false)
}

func (m *model) deleteOne(id task.ID, only task.State) task.Item {
	t, live := m.live[id]
	if !live {
		return task.Item{ID: id, Code: task.NotLive}
	}
	if t.State == task.Running || (only != task.None && t.State != only) {
		return task.Item{ID: id, Code: task.WrongState, State: t.State}
	}
	m.remove(t)
	return task.Item{ID: id}
}

func (m *model) deleteFinishedOne(f task.FinishedRef) task.Item {
	if f.Queue == 0 || int(f.Queue) > len(m.queues) {
		return task.Item{ID: f.ID, Code: task.NotLive}
	}
	q := m.queues[f.Queue-1]
	if f.Sequence < q.History.First || f.Sequence >= q.History.Next || q.erased[f.Sequence] {
		return task.Item{ID: f.ID, Code: task.NotLive}
	}
	if m.level >= task.LevelCorrected {
		q.erased[f.Sequence] = true
	}
	delete(m.finished, f.ID)
	q.Deleted++
	return task.Item{ID: f.ID}
}

func (m *model) resetOne(id task.ID) task.Item {
	t, live := m.live[id]
	if !live {
		return task.Item{ID: id, Code: task.NotLive}
	}
	if t.State != task.Running {
		return task.Item{ID: id, Code: task.WrongState, State: t.State}
	}
	m.revoke(t, task.RevokedReset)
	if m.cancelIfStopping(t) {
		return task.Item{ID: id}
	}
	m.interrupt(t, "the task was reset after it had started")
	return task.Item{ID: id, State: t.State}
}

func (m *model) resetQuiet(c *task.ResetQuiet) task.Result {
	return items(c.IDs, func(id task.ID) task.Item {
		if t, live := m.live[id]; live && t.State == task.Running && (t.StartedAt >= c.Before || t.Progress.At >= c.Before) {
			return task.Item{ID: id, Code: task.WrongState, State: t.State}
		}
		return m.resetOne(id)
	})
}

func (m *model) reschedule(c *task.Reschedule) task.Item {
	t, live := m.live[c.ID]
	if !live {
		return task.Item{ID: c.ID, Code: task.NotLive}
	}
	if t.State != task.Scheduled && t.State != task.Pending {
		return task.Item{ID: c.ID, Code: task.WrongState, State: t.State}
	}
	if c.Priority != task.KeepPriority {
		t.Priority = c.Priority
	}
	runAt := c.RunAt
	switch {
	case c.KeepTime:
		runAt = t.RunAt // 0 for a pending task, which stays pending
	case c.Delay > 0:
		runAt = m.now + c.Delay
	}
	builtIn := t.builtInBackoff && c.KeepTime
	if left := t.GiveUpAt - max(m.now, t.RunAt); left > 0 && t.Token == 0 && t.Attempt == 0 {
		t.GiveUpAt = max(m.now, runAt) + left
	}
	m.delay(t, runAt)
	m.toWaiting(t, runAt)
	t.builtInBackoff = builtIn
	return task.Item{ID: c.ID, State: t.State}
}

func (m *model) move(c *task.Move) task.Result {
	q := m.ensureQueue(c.Queue)
	if q.Mode == task.QueueDraining {
		return task.Result{Code: task.Draining}
	}
	before := m.keysInUse()
	return items(c.IDs, func(id task.ID) task.Item { return m.moveAmong(id, q, before) })
}

func (m *model) moveOne(id task.ID, to *modelQueue) task.Item {
	return m.moveAmong(id, to, m.keysInUse())
}

func (m *model) moveAmong(id task.ID, to *modelQueue, before keysInUse) task.Item {
	t, live := m.live[id]
	if !live {
		return task.Item{ID: id, Code: task.NotLive}
	}
	if t.State == task.Running {
		return task.Item{ID: id, Code: task.WrongState, State: t.State}
	}
	if to == m.queueOf(t) {
		return task.Item{ID: id, State: t.State}
	}
	from, there := modelKey{t.QueueNumber, t.UniqueKey}, modelKey{to.Number, t.UniqueKey}
	if h := m.keys[from]; m.owns(h.holder, from) && h.holder == id {
		right := m.level >= task.LevelCorrected
		if h, taken := m.hold(there); taken && (h.holder != id || !right) {
			return task.Item{ID: id, Code: task.UniqueTaken, State: t.State}
		}
		if h.until <= m.now || !right {
			delete(m.keys, from)
		} else {
			m.rememberKind(from, t, false)
		}
		m.keys[there] = h
	}
	state, held := t.State, t.holds
	m.unready(t)
	m.releaseSingleton(t, state, task.None)
	t.State, t.OriginQueue = state, ""
	t.leaveStreak(to)
	m.changeQueue(t, to)
	t.holds = held && m.mayKeepHolding(t, before)
	m.rerank(t, task.None)
	if state == task.Pending {
		m.queueUp(t, t.holds)
	}
	return task.Item{ID: id, State: t.State}
}

// correct applies a Correct command. It changes only the task's own fields, and no record that refers to the task.
func (m *model) correct(c *task.Correct) task.Item {
	t, live := m.live[c.ID]
	switch {
	case live && t.State == task.Running:
		return task.Item{ID: c.ID, Code: task.WrongState, State: t.State}
	case !live || m.sweep(t):
		return task.Item{ID: c.ID, Code: task.NotLive}
	case c.KeepDependencies && m.guard(c.ID) != task.OK && m.guard(c.ID) != task.UniqueTaken: // it may move to a free key
		return task.Item{ID: c.ID, Code: m.guard(c.ID), State: t.State}
	}
	q := m.ensureQueue(cmp.Or(c.Queue, t.OriginQueue, t.Queue))
	payload := t.Payload
	if c.SetPayload {
		payload = c.Payload
	}
	if code := m.admitCorrection(t, q, len(payload), c.Retry); code != task.OK {
		return task.Item{ID: c.ID, Code: code, State: t.State}
	}
	if c.Queue != "" {
		if moved := m.moveOne(t.ID, q); moved.Code != task.OK {
			return moved
		}
		t.OriginQueue = ""
	}
	t.Payload, t.PayloadLen = payload, uint32(len(payload))
	if c.SetTimeout {
		t.Timeout = milliseconds(cmp.Or(c.Timeout, q.Settings.Timeout))
	}
	if c.Priority != task.KeepPriority && c.Priority != t.Priority {
		t.Priority = c.Priority
		if place, begun := t.ready, t.begun; t.State == task.Pending {
			if m.toPending(t, false); t.keys.singleton != "" {
				t.ready, t.begun = place, begun
			}
		}
	}
	if c.Retry && t.State != task.Blocked {
		return m.retryOne(t.ID)
	}
	return task.Item{ID: t.ID, State: t.State}
}

func (m *model) admitCorrection(t *modelTask, q *modelQueue, size int, retry bool) task.Code {
	moves := q.Name != cmp.Or(t.OriginQueue, t.Queue)
	_, used := m.used(q)
	growth, limit := size-int(t.PayloadLen), q.Settings.MaxBytes
	h, taken := m.hold(modelKey{q.Number, t.UniqueKey})
	switch {
	case moves && q.Mode == task.QueueDraining:
		return task.Draining
	case t.State == task.DeadLetter && !retry:
		return task.OK
	case moves && !m.fits(q, size, nil), !moves && growth > 0 && limit > 0 && used+uint64(growth) > limit:
		return task.QueueFull
	case t.State == task.DeadLetter && taken && h.holder != t.ID:
		return task.UniqueTaken
	}
	return task.OK
}

func (r random) correct() task.Command {
	return &task.Correct{
		ID:         r.id("correct", task.Pending, task.DeadLetter, task.Scheduled, task.Blocked),
		Queue:      rarely(r, 4, "queue", func() string { return some(r, "queue", queueNames...) }),
		Priority:   some(r, "priority", uint8(task.KeepPriority), 0, 5, 9),
		SetPayload: some(r, "set payload", true, false),
		Payload:    rapid.SliceOfN(rapid.Byte(), 0, 40).Draw(r.t, "payload"),
		SetTimeout: some(r, "set timeout", false, true),
		Timeout:    some(r, "timeout", 0, 1, 5*second),
		Retry:      some(r, "retry", true, false),

		KeepDependencies: r.keepDependencies(),
	}
}

// TestCorrectionsMatchTheModel mixes frequent corrections with every feature that refers to a task, and with checkpoints and restarts.
func TestCorrectionsMatchTheModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newGroup(2)
		r := random{t, g.model}
		worker := &task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}, {Queue: "r", Weight: 1}}}
		g.apply(t, 1, &task.RaiseFeatureLevel{Level: task.SupportedLevel}, worker)
		draws := []func() task.Command{
			r.enqueue, r.lease, r.finish, r.finish, r.enqueueGraph, r.createBatch, r.scheduleCommand, r.setQueue, r.setMode, r.purge, r.tick,
		}
		for range r.number("entries", 5, 25) {
			g.clock += second
			g.apply(t, 1, draws[r.number("command", 0, len(draws)-1)]())
			g.apply(t, 1, r.correct())
			err := g.replicas[1].checkpointStep(r.number("max", 1, 3), 0)
			if err == nil && r.number("restart", 0, 4) == 0 {
				err = g.replicas[1].restart()
			}
			if err != nil {
				t.Fatal(err)
			}
			g.check(t)
		}
	})
}

// TestCorrectionsKeepTheOrderOfAKey checks that no sequence of corrections reorders the tasks of an ordered key.
func TestCorrectionsKeepTheOrderOfAKey(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const tasks = 8
		g := newGroup(1)
		r := random{t, g.model}
		worker := &task.OpenSession{Worker: "w", Queues: []task.QueueWeight{{Queue: "q", Weight: 1}}}
		g.apply(t, 1, &task.RaiseFeatureLevel{Level: task.SupportedLevel}, worker)
		for range tasks {
			g.apply(t, 1, &task.Enqueue{Tasks: []task.NewTask{{Queue: "q", SingletonKey: "k", Ordered: true}}})
		}
		for next := task.ID(1); next <= tasks; next++ {
			for _, outcome := range []task.OutcomeKind{task.OutcomeFail, task.OutcomeComplete} {
				for _, id := range append(r.ids("correct", task.Pending), next) {
					g.apply(t, 1, &task.Correct{ID: id, Priority: some(r, "priority", uint8(0), 9), Retry: true})
				}
				leased := g.apply(t, 1, &task.Lease{Session: 1, Max: tasks})[0].Leased
				if len(leased) != 1 || leased[0].ID != next {
					t.Fatalf("leased %v, want task %v", leased, next)
				}
				g.apply(t, 1, &task.Finish{Outcomes: []task.Outcome{{ID: next, Token: leased[0].Token, Kind: outcome}}})
			}
		}
		g.check(t)
	})
}
