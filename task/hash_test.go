package task

import (
	"fmt"
	"testing"
)

// TestHashAheadBoundsHash checks that Hash has little left to do however much has changed since the last checkpoint, and that its result is
// correct.
func TestHashAheadBoundsHash(t *testing.T) {
	m, now := NewMachine(), Time(0)
	apply := func(c Command) {
		t.Helper()
		now++
		if _, _, err := m.Apply(1, AppendCommand(AppendHeader(nil, Header{Time: now}), c), false); err != nil {
			t.Fatal(err)
		}
	}
	stale := func() (tasks int) {
		m.index.after(0, func(s slot) bool {
			tasks += b2i(m.tasks.at(s).flags&flagRehash != 0)
			return true
		})
		return tasks
	}
	apply(&RaiseFeatureLevel{Level: SupportedLevel})
	m.Hash()
	const perEntry = 500
	for made := 0; made < 3*maxStale; made += perEntry {
		c, again := &Enqueue{Tasks: make([]NewTask, perEntry)}, &Cancel{}
		for i := range c.Tasks {
			c.Tasks[i] = NewTask{Queue: "q", Kind: "k", FairKey: fmt.Sprint(made + i)}
		}
		apply(c)
		for id := ID(1); id < ID(made/2); id += 100 {
			again.IDs = append(again.IDs, id)
		}
		apply(again)
		apply(&Reschedule{ID: ID(made/2 + 2), Delay: second}) // changes a task that was already hashed
		if tasks, keys := stale(), m.fairKeys.hashes.stale.len(); tasks > maxStale+m.dirty.changedAgain.len() || keys > maxStale {
			t.Fatalf("after %d tasks, %d of them and %d fair keys are left to hash at once", made, tasks, keys)
		}
	}
	if m.dirty.changedAgain.len() == 0 {
		t.Error("no task changed again")
	}
	m.Hash()
	if n := stale(); n > 0 {
		t.Errorf("Hash has left out %d tasks", n)
	}
	if found := m.Check(100); len(found) > 0 {
		t.Errorf("Check found problems: %v", found)
	}
}
