package task

import (
	"fmt"
	"reflect"
	"testing"
)

// TestShedEvictsNewestFirst checks that Shed evicts durable payloads in steps, starting with the newest.
func TestShedEvictsNewestFirst(t *testing.T) {
	m := NewMachine()
	e := &Enqueue{Tasks: make([]NewTask, 5)}
	for i := range e.Tasks {
		e.Tasks[i] = NewTask{Queue: "q", Kind: "k", Payload: make([]byte, 10)}
	}
	if _, _, err := m.Apply(1, AppendCommand(AppendHeader(nil, Header{Time: 1}), e), false); err != nil {
		t.Fatal(err)
	}
	m.Freeze()
	m.Capture(5)
	m.Frozen()
	for i, want := range []struct {
		done     bool
		resident int
	}{{false, 30}, {true, 20}, {true, 20}} {
		if done := m.Shed(20, 2); done != want.done || m.resident != want.resident {
			t.Errorf("after step %d %d bytes are in memory, the last step: %t", i+1, m.resident, done)
		}
	}
	m.Committed(0)
	if m.resident != 0 {
		t.Errorf("%d bytes remain cached, want 0", m.resident)
	}
}

// TestPrepareBoundsFreeze checks that Prepare leaves few records for Freeze to encode, even under concurrent changes, and that it does not
// change the resulting checkpoint.
func TestPrepareBoundsFreeze(t *testing.T) {
	const step = 10
	prepared, other := NewMachine(), NewMachine()
	now := Time(0)
	apply := func(c Command) {
		now++
		entry := AppendCommand(AppendHeader(nil, Header{Time: now}), c)
		for _, m := range []*Machine{prepared, other} {
			if _, _, err := m.Apply(1, entry, false); err != nil {
				t.Fatal(err)
			}
		}
	}
	made := 0
	enqueue := func(tasks int) Command {
		c := &Enqueue{Tasks: make([]NewTask, tasks)}
		for i := range c.Tasks {
			c.Tasks[i] = NewTask{Queue: "q", Kind: "k", FairKey: fmt.Sprint("fair", made%500), UniqueKey: fmt.Sprint("unique", made)}
			made++
		}
		return c
	}
	apply(&RaiseFeatureLevel{Level: SupportedLevel})
	for round := range 3 {
		apply(enqueue(400))
		for i := range 50 {
			apply(&Request{ID: fmt.Sprint(round, "/", i), Command: enqueue(1)})
		}
		steps, left := 0, prepared.unprepared()
		for done := false; !done; steps++ {
			done = prepared.Prepare(step)
			if now := prepared.unprepared(); now > max(left-step, 0) {
				t.Fatalf("a step leaves %d records of %d", now, left)
			} else {
				left = now
			}
			apply(enqueue(7)) // some of their fair keys are already prepared
		}
		if steps < 20 {
			t.Errorf("Prepare finished in %d steps", steps)
		}
		if n := prepared.unprepared(); n > 3*step {
			t.Errorf("%d records are left to encode at once", n)
		}
		var checkpoints []*Checkpoint
		for _, m := range []*Machine{prepared, other} {
			m.Freeze()
			m.Capture(10_000)
			checkpoints = append(checkpoints, m.Frozen())
		}
		if a, b := checkpoints[0].Records, checkpoints[1].Records; len(b) < 800 || !reflect.DeepEqual(a, b) {
			t.Errorf("the checkpoint has %d records, and without preparation %d, or they differ", len(a), len(b))
		}
		prepared.Committed(0)
		other.Committed(0)
	}
}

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
		m.index.After(0, func(s slot) bool {
			tasks += b2i(m.tasks.At(s).flags&flagNeedsRehash != 0)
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
		if tasks, keys := stale(), m.fairKeys.hashes.Stale(); tasks > maxStale+m.dirty.changedAgain.Len() || keys > maxStale {
			t.Fatalf("after %d tasks, %d of them and %d fair keys are left to hash at once", made, tasks, keys)
		}
	}
	if m.dirty.changedAgain.Len() == 0 {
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
