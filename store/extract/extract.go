package extract

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/scratch"
	"github.com/rowlock/rowlock/task"
)

// A full backup contains a state file. A Source puts that file into a temporary data directory, and
// opens it with package store as a member would. Source.Tasks then reads the tasks from the file
// one at a time, without building the state machine in memory.

// ErrKind means that the archive is a log archive, which contains no state.
var ErrKind = errors.New("it is a log archive: tasks can only be extracted from a full backup")

// Options configures Open. All fields are optional.
type Options struct {
	// Dir is the parent of the temporary directory, which needs space for the unpacked body. Empty
	// means the system's default.
	Dir string
	// Progress is called with the number of bytes unpacked so far.
	Progress func(done, total int64)
}

// Source is a temporary copy of the state in a backup.
type Source struct {
	stateTime time.Time
	dir       string       // the temporary data directory
	remove    func() error // removes dir

	// These fields are nil until open has set them.
	store   *store.Store
	view    *store.View
	catalog *store.Catalog
}

// Open unpacks the state from an archive, and verifies the manifest's digests and every checksum of
// the state file. The caller must close the Source to remove the copy.
func Open(ctx context.Context, backup *archive.Reader, options Options) (*Source, error) {
	manifest := backup.Manifest()
	if manifest.Kind != archive.Full {
		return nil, ErrKind
	}
	temp, err := scratch.New(options.Dir, "extract")
	if err != nil {
		return nil, err
	}

	s := &Source{stateTime: manifest.StateTime, dir: temp.Path(), remove: temp.Remove}
	if err := backup.Unpack(ctx, store.Dir(s.dir).State(), options.Progress); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s.open()
}

// OpenState verifies and opens a state file that was built from a backup. at is its state time. The
// caller still owns the file and is responsible for removing it, but must not use it until the
// Source is closed.
func OpenState(path string, at time.Time) (*Source, error) {
	// The directory is next to the file, because a hard link cannot cross file systems.
	dir, err := os.MkdirTemp(filepath.Dir(path), "extract-*")
	if err != nil {
		return nil, fmt.Errorf("create a temporary directory: %w", err)
	}

	s := &Source{stateTime: at, dir: dir, remove: func() error { return os.RemoveAll(dir) }}
	if err := os.Link(path, store.Dir(dir).State()); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s.open()
}

// open verifies the state file in s.dir and opens it. After an error, s is closed.
func (s *Source) open() (_ *Source, err error) {
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()

	if _, err := store.PrepareImage(store.Dir(s.dir).State()); err != nil {
		return nil, fmt.Errorf("the state in the backup: %w", err)
	}
	if err := store.MarkOwned(s.dir); err != nil {
		return nil, err
	}

	s.store, err = store.Open(store.Options{
		Dir:    s.dir,
		Logger: slog.New(slog.DiscardHandler),
		Now:    time.Now,
	})
	if err != nil {
		return nil, err
	}
	if s.view, err = s.store.View(); err != nil {
		return nil, err
	}
	s.catalog, err = s.view.Catalog()
	return s, err
}

// Close removes the copy.
func (s *Source) Close() error {
	var err error
	if s.view != nil {
		s.view.Close()
	}
	if s.store != nil {
		err = s.store.Close()
	}
	return errors.Join(err, s.remove())
}

// StateTime returns the time of the replicated state in the backup, which the log entries set.
func (s *Source) StateTime() time.Time { return s.stateTime }

// Index returns the index of the last log entry that the state includes.
func (s *Source) Index() uint64 { return s.view.Position().Index }

// Queues returns the state's queues.
func (s *Source) Queues() []task.Queue { return s.catalog.Queues() }

// Selection selects tasks. A task must satisfy every field that is set.
type Selection struct {
	// IDs lists the tasks to look up. If it is nil, all tasks are scanned.
	IDs    []task.ID
	Queue  string
	Kind   string
	States []task.State // if empty, all live states, or any state if IDs is set
	// Match filters the tasks that the other fields select. It may be nil. NeedsPayload must be set
	// if Match reads payloads.
	Match        func(t *task.Task) (bool, error)
	NeedsPayload bool
}

// Tasks calls fn for each selected task, including its payload, and stops at the first error. It
// visits live (unfinished) tasks by ID, and then each queue's finished tasks in the order in which
// they finished. If sel.IDs is set, it follows the order of sel.IDs instead, and returns the IDs
// that were not found.
func (s *Source) Tasks(
	ctx context.Context, sel Selection, fn func(t *task.Task) error,
) (missing []task.ID, err error) {
	visit := func(t *task.Task) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		selected, err := s.selects(&sel, t)
		if err != nil || !selected {
			return err
		}
		if err := s.catalog.Hydrate(t); err != nil {
			return err
		}
		return fn(t)
	}

	if sel.IDs != nil {
		return s.lookUp(sel.IDs, visit)
	}
	return nil, s.scan(sel.States, visit)
}

// lookUp visits the tasks with the given IDs, and returns the IDs that were not found.
func (s *Source) lookUp(
	ids []task.ID, visit func(*task.Task) error,
) (missing []task.ID, err error) {
	for _, id := range ids {
		t, found, err := s.catalog.Task(id)
		if err != nil {
			return missing, err
		}
		if !found {
			missing = append(missing, id)
			continue
		}
		if err := visit(&t); err != nil {
			return missing, err
		}
	}
	return missing, nil
}

// scan visits all live tasks, all finished tasks, or both, depending on where tasks in the given
// states can be. Without states, it visits the live tasks.
func (s *Source) scan(states []task.State, visit func(*task.Task) error) error {
	live := func(state task.State) bool { return !state.Finished() }
	if len(states) == 0 || slices.ContainsFunc(states, live) {
		if err := s.catalog.Live(visit); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(states, task.State.Finished) {
		return s.catalog.Finished(visit)
	}
	return nil
}

// selects reports whether sel selects a task. It reads the payload only if sel.Match needs it.
func (s *Source) selects(sel *Selection, t *task.Task) (bool, error) {
	switch {
	case len(sel.States) > 0 && !slices.Contains(sel.States, t.State):
		return false, nil
	case sel.Queue != "" && sel.Queue != t.Queue:
		return false, nil
	case sel.Kind != "" && sel.Kind != t.Kind:
		return false, nil
	case sel.Match == nil:
		return true, nil
	}

	if sel.NeedsPayload {
		if err := s.catalog.Hydrate(t); err != nil {
			return false, err
		}
	}
	return sel.Match(t)
}

// Machine builds the state machine, which gives access to data other than tasks, such as queues and
// schedules.
func (s *Source) Machine() (*task.Machine, error) { return s.view.Machine(task.SupportedLevel) }
