package store

import (
	"errors"
	"testing"

	"github.com/rowlock/rowlock/internal/test/suite"
	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/disk/disktest"
	"github.com/rowlock/rowlock/task"
)

// TestReclaimWorksOnFullDisk checks that Reclaim frees space on a full disk, but not while a view can read the pages.
func TestReclaimWorksOnFullDisk(t *testing.T) {
	suite.System(t)
	dir, _ := disktest.Small(t, 64<<20)
	s := openTest(t, dir)
	const size = 16 << 20
	cp := bigCheckpoint(1, size)
	must(t, s.Commit(cp, Position{Index: 1}))
	view, err := s.View()
	must(t, err)
	gone := &task.Checkpoint{}
	for i := range cp.Tasks[1:] { // keep the first task
		gone.Tasks = append(gone.Tasks, task.TaskChange{ID: cp.Tasks[i+1].ID})
	}
	must(t, s.Commit(gone, Position{Index: 2}))
	fillDisk(t, dir)
	if _, err := s.Vacuum(t.Context(), VacuumOptions{}); !errors.Is(err, ErrNoSpace) {
		t.Errorf("a vacuum on a full disk: got %v, want ErrNoSpace", err)
	}
	if _, err := s.Reclaim(t.Context()); !errors.Is(err, ErrPinned) {
		t.Errorf("while a view reads them: got %v, want ErrPinned", err)
	}
	view.Close()
	if n, err := s.Reclaim(t.Context()); err != nil || n < size {
		t.Errorf("Reclaim = %d, %v, want at least %d", n, err, size)
	}
	free, _, err := disk.Space(dir)
	must(t, err)
	if free < size {
		t.Errorf("%d bytes are free", free)
	}
}

// TestFreePagesAreCountedAtOpen checks that the count of free pages is available before the first commit. A member on a full disk may be
// unable to commit until it has reclaimed them.
func TestFreePagesAreCountedAtOpen(t *testing.T) {
	dir := t.TempDir()
	s := openTest(t, dir)
	const size = 1 << 20
	cp := bigCheckpoint(1, size)
	must(t, s.Commit(cp, Position{Index: 1}))
	for i := range cp.Tasks {
		cp.Tasks[i] = task.TaskChange{ID: cp.Tasks[i].ID}
	}
	must(t, s.Commit(cp, Position{Index: 2}))
	must(t, s.Close())
	if free := openTest(t, dir).Stats().FreeAlloc; free < size {
		t.Errorf("%d bytes of the state file are free, want %d or more", free, size)
	}
}
