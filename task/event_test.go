package task_test

import (
	"errors"
	"testing"

	"github.com/rowlock/rowlock/task"
)

// TestEventRingIsBounded checks that the ring keeps the newest events, and reports older positions as lost, as does a member that keeps
// none. Kind names must be kept exactly as long as an event refers to them.
func TestEventRingIsBounded(t *testing.T) {
	g := newGroup(0)
	m, none := task.NewMachine(), task.NewMachine()
	m.KeepEvents(5, 0) // rounded up to 8
	for _, kind := range []string{"a", "b", "c", "d", "e"} {
		_, entry := g.encode([]task.Command{&task.Enqueue{Tasks: []task.NewTask{{Queue: "q", Kind: kind}, {Queue: "q", Kind: kind}}}})
		for _, m := range []*task.Machine{m, none} {
			m.BeginEntry(g.entries)
			if _, _, err := m.Apply(1, entry, false); err != nil {
				t.Fatal(err)
			}
			entry := task.AppendCommand(task.AppendHeader(nil, task.Header{}), &task.Delete{IDs: []task.ID{task.ID(2*g.entries - 1), task.ID(2 * g.entries)}})
			if _, _, err := m.Apply(1, entry, false); err != nil {
				t.Fatal(err)
			}
		}
	}
	all := &task.EventFilter{}
	if _, _, err := none.View().Events(all, task.EndOf(5), 10, 10); !errors.Is(err, task.ErrPositionLost) {
		t.Errorf("without a ring: %v", err)
	}
	if _, _, err := m.View().Events(all, task.EndOf(2), 10, 10); !errors.Is(err, task.ErrPositionLost) {
		t.Errorf("from a dropped position: %v", err)
	}
	events, next, err := m.View().Events(all, task.Position{Index: 4}, 10, 10)
	if err != nil || len(events) != 7 || next != task.EndOf(5) || events[0].TaskKind != "d" || events[6].TaskKind != "e" {
		t.Errorf("%d events, then %v, %v: %+v", len(events), next, err, events)
	}
	if page, next, err := m.View().Events(all, task.Position{Index: 4}, 2, 10); err != nil || len(page) != 2 || next != page[1].Position {
		t.Errorf("a page of %d events, then %v, %v", len(page), next, err)
	}
	if got, next, err := m.View().Events(all, task.EndOf(9), 10, 10); err != nil || len(got) != 0 || next != task.EndOf(9) {
		t.Errorf("from a future position: %d events, then %v, %v", len(got), next, err)
	}
	if got, _, err := m.View().Events(&task.EventFilter{TaskKind: "a"}, task.Position{Index: 4}, 10, 10); err != nil || len(got) != 0 {
		t.Errorf("events of a released kind: %+v, %v", got, err)
	}
}
