package store

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"
)

// Store is an open state file. It holds the lock of its data directory.
type Store struct {
	options Options
	dir     Dir
	lock    *dirLock
	metrics *stateMetrics

	// commit serializes commits and replacements of the file. It guards the next five fields.
	commit     sync.Mutex
	scratch    scratch
	trims      trims
	failed     error           // fatal write error, returned by all later writes
	changed    *changedKeys    // keys changed during a vacuum; nil if none is running
	boltLogger boltErrorLogger // logger of the bbolt file

	commitBegan atomic.Pointer[time.Time] // nil unless Commit is writing

	vacuum sync.Mutex // held by a running vacuum

	mu       sync.RWMutex // guards the fields below
	handle   *handle      // nil after Close
	position Position
}

// Open locks the data directory and opens its state file, creating the file if necessary.
//
// Open returns ErrLocked if another process is using the directory, ErrCorrupt if the state file is
// damaged, and ErrFormat if a newer version wrote it. It returns ErrNotEmpty if the directory is
// not a data directory yet, and contains a name that Rowlock uses.
func Open(o Options) (*Store, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	d := Dir(o.Dir)
	if err := d.create(); err != nil {
		return nil, err
	}
	lock, err := lockDir(d)
	if err != nil {
		return nil, err
	}
	s := &Store{options: o, dir: d, lock: lock}
	if err := s.open(); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	if s.metrics, err = newStateMetrics(o.Registerer, s); err != nil {
		s.handle.retire()
		return nil, errors.Join(err, lock.Close())
	}
	return s, nil
}

func (s *Store) open() error {
	if err := s.dir.cleanIncoming(); err != nil {
		return err
	}
	if err := createBolt(s.dir, s.dir.State(), s.build); err != nil {
		return err
	}
	h, pos, trims, err := s.openFile(s.dir.State())
	if err != nil {
		return err
	}
	if err := guard(func() error { return s.sweep(h.db, nil) }); err != nil {
		h.retire()
		return fmt.Errorf("%s: delete the remains of an interrupted checkpoint: %w", s.dir.State(), err)
	}
	s.handle = h
	s.position = pos
	s.trims = trims
	return nil
}

// build creates an empty state file at path.
func (s *Store) build(path string) error {
	options := unsyncedOptions()
	options.PageSize = statePage
	db, err := bbolt.Open(path, 0o600, options)
	if err != nil {
		return err
	}
	err = db.Update(func(tx *bbolt.Tx) error { return initialize(tx, &s.scratch.arena) })
	return errors.Join(err, db.Close())
}

// openFile verifies and opens a state file, and reads its position and watermarks.
func (s *Store) openFile(path string) (*handle, Position, trims, error) {
	db, pos, err := openState(path, s.boltLogger.options(s.options.reserve()))
	if err != nil {
		return nil, Position{}, nil, err
	}
	var t trims
	err = guard(func() error {
		// Nothing is written, but bbolt updates its count of free pages only at the end of a write
		// transaction.
		tx, err := db.Begin(true)
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }()
		t, err = readTrims(tx)
		return err
	})
	if err != nil {
		return nil, Position{}, nil, errors.Join(fmt.Errorf("%s: %w", path, err), db.Close())
	}
	return newHandle(db), pos, t, nil
}

// Position returns the position of the last commit.
func (s *Store) Position() Position {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.position
}

// Bytes returns the size of the state file, including free pages, or 0 if it cannot be determined.
func (s *Store) Bytes() uint64 { return uint64(fileSize(s.dir.State())) }

// current returns the handle of the state file without acquiring it.
func (s *Store) current() (*handle, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.handle == nil {
		return nil, ErrClosed
	}
	return s.handle, nil
}

// use acquires and returns the handle of the state file. The caller must release it.
func (s *Store) use() (*handle, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.handle == nil || !s.handle.acquire() {
		return nil, ErrClosed
	}
	return s.handle, nil
}

// Close closes the state file and unlocks the data directory. It first waits for a running commit
// to finish, for a running vacuum to stop, and for all views to be closed.
func (s *Store) Close() error {
	s.commit.Lock()
	s.mu.Lock()
	h := s.handle
	s.handle = nil
	s.mu.Unlock()
	s.commit.Unlock()
	if h == nil {
		return nil
	}
	s.vacuum.Lock()
	defer s.vacuum.Unlock()
	s.metrics.close()
	h.retire()
	<-h.closed
	return errors.Join(h.err, s.lock.Close())
}

// CheckPresent returns ErrCorrupt if the state file has been deleted. The store would keep working
// on the open file, but nothing that it writes would survive a restart.
func (s *Store) CheckPresent() error {
	if there, err := exists(s.dir.State()); err == nil && !there {
		return fmt.Errorf("%w: %s is missing", ErrCorrupt, s.dir.State())
	}
	return nil
}

// Vanished reports whether both the state file and the votes of a member have been deleted.
func Vanished(dir string) bool {
	hasState, stateErr := exists(Dir(dir).State())
	hasVotes, votesErr := exists(Dir(dir).Log())
	return !hasState && !hasVotes && stateErr == nil && votesErr == nil
}
