package store

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"pgregory.net/rapid"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store/disk/disktest"
	"github.com/rowlock/rowlock/task"
)

// unthrottled returns vacuum options with no effective rate limit.
func unthrottled(progress func(VacuumProgress)) VacuumOptions {
	return VacuumOptions{BytesPerSecond: 1 << 40, MinFree: 1, Progress: progress}
}

// bloat fills a store with tasks and deletes most of them again.
func bloat(t *testing.T, s *Store, m *model, n int) {
	t.Helper()
	cp := bigCheckpoint(1_000_000, n)
	m.position.Index++
	must(t, s.Commit(cp, m.position))
	for i := range cp.Tasks {
		cp.Tasks[i].Record, cp.Tasks[i].Payload = nil, nil
	}
	m.position.Index++
	must(t, s.Commit(cp, m.position))
}

func TestVacuum(t *testing.T) {
	dir := t.TempDir()
	s := openTest(t, dir)
	want := fill(t, s, 5)
	bloat(t, s, want, 8<<20)
	reader, old := viewTest(t, s), want.clone()
	told := 0
	r, err := s.Vacuum(t.Context(), unthrottled(func(VacuumProgress) { told++ }))
	must(t, err)
	if r.Before < 8<<20 || r.After > r.Before/4 || int64(s.Bytes()) != r.After || told == 0 {
		t.Errorf("from %d to %d bytes, %d on disk, %d reports", r.Before, r.After, s.Bytes(), told)
	}
	must(t, want.compare(s))
	must(t, old.compareLive(reader)) // the open view still reads the replaced file
	reader.Close()
	cp, pos := want.sampleCheckpoint(5)
	must(t, s.Commit(cp, pos))
	must(t, want.compare(s))
	must(t, s.Close())
	must(t, want.compare(openTest(t, dir)))
	if left, err := os.ReadDir(Dir(dir).Incoming()); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// TestVacuumModel commits random checkpoints at every step of a vacuum. The result must include every change.
func TestVacuumModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		dir, err := os.MkdirTemp("", "rowlock-store") //nolint:usetesting // each check has one of its own
		if err != nil {
			t.Fatal(err)
		}
		defer os.RemoveAll(dir)
		m := newModel()
		s, err := Open(testOptions(dir))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = s.Close() }()
		commit := func() {
			cp, pos := m.checkpoint(t)
			if err := s.Commit(cp, pos); err != nil {
				t.Fatal(err)
			}
		}
		for range rapid.IntRange(0, 4).Draw(t, "before") {
			commit()
		}
		if err := s.blank(t.Context(), unthrottled(nil)); err != nil {
			t.Fatal(err)
		}
		v := &vacuum{store: s, path: filepath.Join(dir, "incoming", "copy"), pace: newPace(unthrottled(nil), 1)}
		v.pace.step = func() {
			if rapid.IntRange(0, 2).Draw(t, "commit meanwhile") == 0 {
				commit()
			}
		}
		if err := v.run(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := m.compare(s); err != nil {
			t.Fatal(err)
		}
		commit()
		if err := errors.Join(m.compare(s), checkIndex(s), s.Close()); err != nil {
			t.Fatal(err)
		}
		if _, err := PrepareImage(Dir(dir).State()); err != nil {
			t.Fatal(err)
		}
	})
}

// TestInterruptedVacuumChangesNothing interrupts a vacuum by cancelling it, replacing the file, closing the store and overflowing the set
// of changed keys. The store must remain usable.
func TestInterruptedVacuumChangesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		stop func(t *testing.T, s *Store, cancel func())
		want error
	}{
		"cancelled": {func(_ *testing.T, _ *Store, cancel func()) { cancel() }, context.Canceled},
		"closed":    {func(t *testing.T, s *Store, _ func()) { s.forgetHandle() }, ErrClosed},
		"behind":    {func(_ *testing.T, s *Store, _ func()) { s.changed.full = true }, ErrVacuumBehind},
		"replaced": {func(t *testing.T, s *Store, _ func()) {
			path := stream(t, viewTest(t, s), s)
			must(t, s.Replace(path))
		}, ErrVacuumReplaced},
	} {
		t.Run(name, func(t *testing.T) {
			s := openTest(t, t.TempDir())
			want := fill(t, s, 3)
			ctx, cancel := context.WithCancel(t.Context())
			h := s.handle
			v := &vacuum{store: s, path: filepath.Join(string(s.dir), "incoming", "copy"), pace: newPace(unthrottled(nil), 1)}
			stopped := false
			v.pace.step = func() {
				if !stopped {
					stopped = true
					c.stop(t, s, cancel)
				}
			}
			if err := v.run(ctx); !errors.Is(err, c.want) {
				t.Errorf("vacuum: %v, want %v", err, c.want)
			}
			if s.handle == nil {
				s.handle = h
			}
			if s.changed != nil {
				t.Error("commits still record changed keys")
			}
			must(t, want.compare(s))
			cp, pos := want.sampleCheckpoint(3)
			must(t, s.Commit(cp, pos))
			must(t, want.compare(s))
		})
	}
}

// forgetHandle makes the store look to a vacuum as if it were being closed.
func (s *Store) forgetHandle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handle = nil
}

func TestConcurrentVacuumIsRejected(t *testing.T) {
	s := openTest(t, t.TempDir())
	s.vacuum.Lock()
	if _, err := s.Vacuum(t.Context(), unthrottled(nil)); !errors.Is(err, ErrVacuumRuns) {
		t.Errorf("a second vacuum: got %v, want ErrVacuumRuns", err)
	}
	s.vacuum.Unlock()
}

// TestVacuumNoSpace checks a full disk that is detected before the copy, and one that is detected during it.
func TestVacuumNoSpace(t *testing.T) {
	suite.System(t)
	dir, _ := disktest.Small(t, 48<<20)
	s := openTest(t, dir)
	want := fill(t, s, 3)
	cp := bigCheckpoint(1_000_000, 8<<20)
	want.position.Index++
	must(t, s.Commit(cp, want.position))
	for _, c := range cp.Tasks {
		want.tasks[c.ID] = modelTask{c.ID, c.Record, c.Payload}
		want.nextID = c.ID
	}
	remove := fillDisk(t, dir)
	if _, err := s.Vacuum(t.Context(), unthrottled(nil)); !errors.Is(err, ErrNoSpace) {
		t.Errorf("vacuum on a full disk: got %v, want ErrNoSpace", err)
	}
	v := &vacuum{store: s, path: filepath.Join(dir, "incoming", "copy"), pace: newPace(unthrottled(nil), 1)}
	if err := v.run(t.Context()); !errors.Is(err, ErrNoSpace) || errors.Is(err, syscall.EIO) {
		t.Errorf("vacuum that fills the disk: %v", err)
	}
	must(t, os.Remove(v.path))
	must(t, want.compare(s))
	remove()
	_, err := s.Vacuum(t.Context(), unthrottled(nil))
	must(t, err)
	must(t, want.compare(s))
	must(t, s.Commit(&task.Checkpoint{}, want.position))
}
