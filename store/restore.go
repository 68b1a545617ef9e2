package store

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/task"
)

// This file edits the state file of a backup, so that it can become the state of a cluster. The
// edits are made to a temporary copy (an image; see image.go), before any member uses it:
//
//   - PrepareRestore verifies the backup, and applies the changes that every restore needs.
//   - MoveImage and MergeImage fit it into a running cluster. They give it the position of the log
//     entry that installs it, and the records that the cluster keeps, such as its tokens.
//
// An offline restore, into new data directories, continues in claim.go.
//
// A position identifies the last log entry that a state file includes. A timeline is a cluster's
// history between two restores, so each restore starts a new one.

// RestoreOptions configures PrepareRestore.
type RestoreOptions struct {
	// Logger is required.
	Logger *slog.Logger
	// Now is the clock that times the write. It is required.
	Now func() time.Time
	// SupportedLevel is the highest feature level to accept. Zero means task.SupportedLevel.
	SupportedLevel uint32
	// Hash is the state hash from the backup's manifest. If it is nil, the hash is not checked.
	Hash *uint64
	// Restoration returns the changes to apply to the backup's state, or an error to reject the
	// backup. It must not modify m. It is required.
	Restoration func(m *task.Machine, p Position) (task.Restoration, error)
	// Place returns the log position of the restored state, given the backup's. If it is nil, the
	// position is unchanged.
	Place func(p Position) Position
}

// Restored describes a state file that PrepareRestore has prepared.
type Restored struct {
	Was       Position  // position of the backup
	Position  Position  // position of the prepared file; see RestoreOptions.Place
	Hash      uint64    // state hash of the backup, before any changes
	StateTime task.Time // the cluster's time in the backup
	LiveTasks uint64
	Queues    int
	Tokens    int           // named tokens and OIDC grants in the backup
	Timeline  task.Timeline // the new timeline
	Level     uint32        // feature level of the prepared state
}

// ErrHash means that the hash of a backup's state differs from the hash in its manifest.
var ErrHash = errors.New("the state does not match the backup's manifest")

// PrepareRestore verifies and loads the state file at path, compares its hash with o.Hash, and
// starts a new timeline in it in one transaction (see task.Machine.PrepareRestore). The file must
// not be in use by a Store, and must be discarded after an error.
//
// PrepareRestore returns ErrCorrupt if the file is damaged, ErrHash if the hash differs,
// task.ErrNewerLevel if the feature level is unsupported, and ErrNoSpace if the disk is full.
func PrepareRestore(path string, o RestoreOptions) (Restored, error) {
	if o.Logger == nil || o.Now == nil || o.Restoration == nil {
		return Restored{}, errors.New("store: restore without logger, clock or restoration")
	}
	if _, err := PrepareImage(path); err != nil {
		return Restored{}, err
	}

	// A Store without a data directory is enough to load the file and to write one checkpoint.
	s := &Store{options: Options{Logger: o.Logger, Now: o.Now, SupportedLevel: o.SupportedLevel}}
	var err error
	s.handle, s.position, s.trims, err = s.openFile(path)
	if err != nil {
		return Restored{}, err
	}

	restored, err := s.restore(o)
	s.handle.retire() // no view is open, so this closes the file and sets handle.err
	if err = errors.Join(err, s.handle.err); err != nil {
		return Restored{}, fmt.Errorf("prepare %s: %w", path, err)
	}
	return restored, disk.Sync(path)
}

// restore implements PrepareRestore on the open file.
func (s *Store) restore(o RestoreOptions) (Restored, error) {
	m, position, err := s.Load()
	if err != nil {
		return Restored{}, err
	}
	restored := Restored{
		Was:       position,
		Position:  position,
		Hash:      m.Hash(),
		StateTime: m.View().Now(),
		LiveTasks: m.View().LiveTasks(),
		Queues:    m.View().QueueCount(),
	}
	if o.Hash != nil && *o.Hash != restored.Hash {
		return Restored{}, fmt.Errorf("%w: its hash is %016x, not %016x",
			ErrHash, restored.Hash, *o.Hash)
	}

	restoration, err := o.Restoration(m, position)
	if err != nil {
		return Restored{}, err
	}
	if err := m.PrepareRestore(restoration); err != nil {
		return Restored{}, err
	}
	if o.Place != nil {
		restored.Position = o.Place(position)
	}
	restored.Timeline = m.View().Timeline()
	restored.Level = m.View().FeatureLevel()
	restored.Tokens = m.View().TokenRecords()

	// The changes are written as an ordinary checkpoint: Freeze begins the checkpoint, Capture
	// copies the changed tasks into it, and Frozen returns it.
	m.Freeze()
	for done := false; !done; {
		done = m.Capture(captureAll)
	}
	s.trims, err = s.write(s.handle.db, m.Frozen(), restored.Position)
	return restored, err
}

// captureAll is the number of tasks to capture per call. It is large because nothing else is
// waiting for the state machine.
const captureAll = 1 << 16

// MoveImage sets the position of a prepared state file to p, the log entry at which a cluster
// installs it. kept holds the records that the cluster preserves across the restore (see
// task.Machine.Kept); they replace the file's corresponding records. MoveImage uses one transaction
// and is idempotent.
func MoveImage(path string, p Position, kept []task.Record) error {
	return moveImage(path, p, func(w *writer) error { return w.keep(kept) })
}

// MergeImage is like MoveImage, but for a cluster that adopts the file's tokens and audit log. kept
// holds the cluster's own records (see task.Machine.KeptAfter). They are added to the file's
// records, and overwrite only those with the same key.
func MergeImage(path string, p Position, kept []task.Record) error {
	return moveImage(path, p, func(w *writer) error { return w.writeRecords(kept) })
}

// moveImage changes a file's records with write, and sets its position in the same transaction.
func moveImage(path string, position Position, write func(*writer) error) error {
	db, _, err := openState(path, boltOptions(0 /* reserve */))
	if err != nil {
		return err
	}

	w := &writer{scratch: &scratch{}, cost: txCost{limit: DefaultTransactionBytes}}
	move := func() error {
		// Delete any keys that an interrupted checkpoint has left in the file.
		if err := w.sweep(); err != nil {
			return err
		}
		if err := write(w); err != nil {
			return err
		}
		if err := w.finish(position); err != nil {
			return err
		}
		return w.tx.Commit()
	}
	err = guard(func() error { return w.run(db, move) })

	if err = errors.Join(disk.NoSpace(err), db.Close()); err != nil {
		return fmt.Errorf("move %s: %w", path, err)
	}
	return nil
}

// keep deletes the file's records of the sorts that a cluster preserves across a restore
// (task.IsKept), and writes kept instead. A record without a value stands for a deletion.
func (w *writer) keep(kept []task.Record) error {
	var changes []task.Record
	for _, kind := range task.Kinds {
		bucket := w.tx.Bucket([]byte(bucketOf(kind)))
		if bucket == nil { // no record of this kind has been written
			continue
		}
		err := bucket.ForEach(func(key, _ []byte) error {
			// A stored key is the kind, followed by the machine's key.
			if len(key) > 0 && task.IsKept(kind, key[1:]) {
				deletion := task.Record{Kind: kind, Key: bytes.Clone(key[1:])}
				changes = append(changes, deletion)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}

	// The sort is stable, so a key that is in both lists is deleted first and then written.
	changes = append(changes, kept...)
	byKind := func(a, b task.Record) int { return cmp.Compare(a.Kind, b.Kind) }
	slices.SortStableFunc(changes, byKind)
	return w.writeRecords(changes)
}
