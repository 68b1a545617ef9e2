package task_test

import (
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/task"
)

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
	m.emit(t, task.Event{From: from, To: t.State, Reason: t.Reason})
}

// changeQueue moves a task to another queue.
func (m *model) changeQueue(t *modelTask, q *modelQueue) {
	from := t.Queue
	t.Queue, t.QueueNumber = q.Name, q.Number
	m.emit(t, task.Event{Kind: task.EventMoved, FromQueue: from, From: t.State, To: t.State, Reason: t.Reason})
}

// compareEvents compares a replica's events with the model's, from the start of an entry and from positions that may have been lost.
func compareEvents(t reporter, r *replica, m *model) {
	t.Helper()
	m.compareFrom(t, r, &task.EventFilter{Progress: true}, task.EndOf(m.index-1))
	m.compareFrom(t, r, &task.EventFilter{Progress: true}, task.Position{Index: m.index, Ordinal: 1})
	m.compareFrom(t, r, &task.EventFilter{Progress: true}, task.EndOf(r.machine.EventsSince()))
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
		page, next, err := r.machine.Events(f, at, 3, 5)
		if err != nil {
			newer := slices.IndexFunc(m.events, func(e task.Event) bool { return after.Before(e.Position) })
			if at == after && (after.Before(task.EndOf(r.machine.EventsSince())) || newer >= 0 && len(m.events)-newer >= modelEvents) {
				return // the replica may have lost them
			}
			t.Fatalf("events after %v are lost at %v, which begin at %v: %v", after, at, r.machine.EventsSince(), err)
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
