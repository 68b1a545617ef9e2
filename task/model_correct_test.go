package task_test

import (
	"cmp"
	"testing"

	"github.com/rowlock/rowlock/task"
	"pgregory.net/rapid"
)

// correct changes a task's own fields and nothing that refers to the task.
func (m *model) correct(c *task.Correct) task.Item {
	t, live := m.live[c.ID]
	switch {
	case live && t.State == task.Running:
		return task.Item{ID: c.ID, Code: task.WrongState, State: t.State}
	case !live || m.sweep(t):
		return task.Item{ID: c.ID, Code: task.NotLive}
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
		if place := t.ready; t.State == task.Pending {
			if m.toPending(t, false); t.keys.singleton != "" {
				t.ready = place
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
