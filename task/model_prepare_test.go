package task_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/rowlock/rowlock/task"
	"pgregory.net/rapid"
)

// stored returns the disk's contents in the format of Machine.Stored.
func (d *disk) stored() []string {
	var all []string
	for kind, records := range d.records {
		for key, value := range records {
			all = append(all, fmt.Sprintf("record %d/%x: %x", kind, key, value))
		}
	}
	for id, t := range d.tasks {
		all = append(all, fmt.Sprintf("task %d: %x", id, t.record))
	}
	slices.Sort(all)
	return all
}

// saver is a replica whose checkpoints are compared with the state at Freeze.
type saver struct {
	tightGroup
	*replica
	want []string // expected contents of the disk after the current checkpoint
}

// applySome applies some entries, each of which may be a Tick.
func (s *saver) applySome(t *rapid.T) {
	for range rapid.IntRange(0, 3).Draw(t, "entries") {
		if rapid.IntRange(0, 4).Draw(t, "tick") == 0 {
			s.tick(t)
		} else {
			s.entry(t)
		}
	}
}

// freeze prepares some records, a few at a time with changes in between, and begins a checkpoint.
func (s *saver) freeze(t *rapid.T) {
	for range rapid.IntRange(0, 3).Draw(t, "preparations") {
		s.machine.Prepare(rapid.IntRange(0, 20).Draw(t, "most"))
		s.applySome(t)
	}
	s.phase = prepared
	s.step(t)
	s.want = s.machine.Stored()
}

func (s *saver) step(t *rapid.T) {
	t.Helper()
	if err := s.checkpointStep(rapid.IntRange(1, 10).Draw(t, "most"), 0); err != nil {
		t.Fatalf("checkpoint: %v", err)
	}
}

// write writes the checkpoint while the state keeps changing. It may first simulate a full disk.
func (s *saver) write(t *rapid.T) {
	for s.phase == capturing {
		s.step(t)
		s.applySome(t)
	}
	for rapid.IntRange(0, 3).Draw(t, "the disk is full") == 0 {
		s.machine.Frozen()
		s.applySome(t)
	}
	s.step(t)
	got := s.disk.stored()
	for _, x := range got {
		if !slices.Contains(s.want, x) {
			t.Fatalf("the disk has a record that the state lacked at Freeze: %s", x)
		}
	}
	for _, x := range s.want {
		if !slices.Contains(got, x) {
			t.Fatalf("the disk lacks a record that the state had at Freeze: %s", x)
		}
	}
}

// TestCheckpointSavesStateAtFreeze checks that the disk receives the state as of Freeze, regardless of prepared records, later changes,
// full disks and restarts.
func TestCheckpointSavesStateAtFreeze(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := newTightGroup(2)
		s := &saver{tightGroup: g, replica: g.replicas[1]}
		g.apply(t, terms[0], &task.RaiseFeatureLevel{Level: task.SupportedLevel})
		for range rapid.IntRange(1, 5).Draw(t, "checkpoints") {
			s.applySome(t)
			s.freeze(t)
			if rapid.IntRange(0, 9).Draw(t, "dies") > 0 {
				s.write(t)
			}
			if s.phase != written || rapid.IntRange(0, 3).Draw(t, "restarts") == 0 {
				if err := s.replica.restart(); err != nil {
					t.Fatalf("restart: %v", err)
				}
			}
			for s.phase != idle {
				s.applySome(t)
				s.step(t)
			}
			g.check(t)
		}
	})
}
