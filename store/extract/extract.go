package extract

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/scratch"
	"github.com/rowlock/rowlock/task"
)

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
	at      time.Time
	dir     string
	remove  func() error // removes dir
	store   *store.Store
	view    *store.View
	catalog *store.Catalog
}

// Open unpacks the state from an archive, and verifies the manifest's digests and every checksum of
// the state file. The caller must close the Source to remove the copy.
func Open(ctx context.Context, r *archive.Reader, o Options) (_ *Source, err error) {
	if r.Manifest().Kind != archive.Full {
		return nil, ErrKind
	}
	temp, err := scratch.New(o.Dir, "extract")
	if err != nil {
		return nil, err
	}
	s := &Source{dir: temp.Path(), remove: temp.Remove, at: r.Manifest().StateTime}
	if err := r.Unpack(ctx, store.Dir(s.dir).State(), o.Progress); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s.open()
}

// OpenState verifies and opens a state file that was built from a backup. at is its state time. The
// caller still owns the file and is responsible for removing it, but must not use it until the
// Source is closed.
func OpenState(path string, at time.Time) (*Source, error) {
	dir, err := os.MkdirTemp(filepath.Dir(path), "extract-*")
	if err != nil {
		return nil, fmt.Errorf("create a temporary directory: %w", err)
	}
	s := &Source{dir: dir, remove: func() error { return os.RemoveAll(dir) }, at: at}
	if err := os.Link(path, store.Dir(dir).State()); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s.open()
}

// open verifies the file and opens it.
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
	s.store, err = store.Open(store.Options{Dir: s.dir, Logger: slog.New(slog.DiscardHandler), Now: time.Now})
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

// StateTime returns the time of the state.
func (s *Source) StateTime() time.Time { return s.at }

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
// visits live tasks by ID, and then each queue's finished tasks in the order in which they
// finished. If sel.IDs is set, it uses that order instead, and returns the IDs that were not found.
func (s *Source) Tasks(ctx context.Context, sel Selection, fn func(t *task.Task) error) (missing []task.ID, err error) {
	take := func(t *task.Task) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		yes, err := s.selects(&sel, t)
		if !yes || err != nil {
			return err
		}
		if err := s.catalog.Hydrate(t); err != nil {
			return err
		}
		return fn(t)
	}
	if sel.IDs != nil {
		for _, id := range sel.IDs {
			t, ok, err := s.catalog.Task(id)
			if err != nil {
				return missing, err
			}
			if !ok {
				missing = append(missing, id)
			} else if err := take(&t); err != nil {
				return missing, err
			}
		}
		return missing, nil
	}
	if len(sel.States) == 0 {
		return nil, s.catalog.Live(take)
	}
	if sel.wants(func(st task.State) bool { return !st.Finished() }) {
		if err := s.catalog.Live(take); err != nil {
			return nil, err
		}
	}
	if sel.wants(task.State.Finished) {
		return nil, s.catalog.Finished(take)
	}
	return nil, nil
}

// wants reports whether sort is true for any of the selected states.
func (sel *Selection) wants(sort func(task.State) bool) bool {
	for _, st := range sel.States {
		if sort(st) {
			return true
		}
	}
	return false
}

func (s *Source) selects(sel *Selection, t *task.Task) (bool, error) {
	state := len(sel.States) == 0
	for _, st := range sel.States {
		state = state || st == t.State
	}
	if !state || (sel.Queue != "" && sel.Queue != t.Queue) || (sel.Kind != "" && sel.Kind != t.Kind) {
		return false, nil
	}
	if sel.Match == nil {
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
