package store

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/rowlock/rowlock/store/disk"
)

// bbolt reuses the pages of deleted entries, but never shrinks its file. A vacuum of raft.db
// therefore copies the log to a new file while Raft keeps writing to the old one:
//
//  1. copy appends entries to the new file in small steps, until it has nearly caught up.
//  2. swap verifies the new file and catches up again. It then blocks writes, copies the last
//     entries and the votes, and renames the new file over raft.db.
//
// Raft may delete or overwrite entries that have already been copied. Before each step, rewind
// removes those from the copy. The vacuum of the state file, and the pacing that both use, are in
// vacuum.go.

// Vacuum returns the log's unused space to the file system. With LogWAL, it removes the files that
// hold no entries. With LogBolt, it replaces raft.db with a copy that has no free pages. Writes
// continue during the copy, and are blocked only while the last few entries are copied.
//
// A crash leaves either the complete old file or the complete new one. After ErrNoSpace,
// ErrVacuumRuns, ErrVacuumBehind, ErrCorrupt, ErrClosed or the context's error, the log is
// unchanged. Any other error may have left the disk in an unknown state. In that case all later
// writes fail, and the process must exit.
func (l *LogStore) Vacuum(ctx context.Context, o VacuumOptions) (VacuumResult, error) {
	if !l.vacuumMu.TryLock() {
		return VacuumResult{}, ErrVacuumRuns
	}
	defer l.vacuumMu.Unlock()

	result, err := l.vacuumFile(ctx, o)
	if err != nil {
		return VacuumResult{}, fmt.Errorf("vacuum raft log: %w", err)
	}
	return result, nil
}

func (l *LogStore) vacuumFile(ctx context.Context, o VacuumOptions) (VacuumResult, error) {
	if l.segments != nil {
		return l.trimSegments()
	}

	before := int64(fileSize(l.dir.Log()))
	live := int64(l.Bytes())
	copySize := 2 * live // pages may be half full
	if err := checkSpaceForCopy(string(l.dir), copySize, o.MinFree); err != nil {
		return VacuumResult{}, err
	}

	tmp, err := disk.MkdirTemp(l.dir.Incoming(), "vacuum")
	if err != nil {
		return VacuumResult{}, disk.NoSpace(err)
	}
	defer os.RemoveAll(tmp)

	v := &logVacuum{log: l, path: filepath.Join(tmp, "raft.db"), pace: newPace(o, live)}
	if err := v.run(ctx); err != nil {
		return VacuumResult{}, err
	}
	after := int64(fileSize(l.dir.Log()))
	return VacuumResult{Before: before, After: after, Held: v.held}, nil
}

// logVacuum holds the state of one vacuum of raft.db.
//
// Invariant: after discardStale, the copy's entries from first to last equal the log's, except for
// later changes. LogStore.rewound is the lowest index that has since been written or truncated.
// Entries that have since been deleted from the front of the log may still be in the copy.
type logVacuum struct {
	log         *LogStore
	path        string                // path of the copy
	fresh       *raftboltdb.BoltStore // the open copy
	pace        *pace                 // counts the copied bytes and limits their rate
	first, last uint64                // range of entries in the copy; last is 0 if it is empty
	held        time.Duration         // how long the swap blocked writes
}

func (v *logVacuum) run(ctx context.Context) error {
	if err := v.begin(); err != nil {
		return err
	}
	if err := v.copy(ctx); err != nil {
		return err
	}
	return v.swap(ctx)
}

// notRewound is the value to which a vacuum resets LogStore.rewound. It means that no entry has
// been written or truncated since the reset.
const notRewound = math.MaxUint64

// begin starts the tracking of the entries that the log changes.
func (v *logVacuum) begin() error {
	v.log.writeMu.Lock()
	defer v.log.writeMu.Unlock()
	v.log.rewound = notRewound
	return v.log.failed
}

// copy creates the new file and copies entries until it has nearly caught up with the log.
func (v *logVacuum) copy(ctx context.Context) (err error) {
	err = guard(func() (err error) {
		v.fresh, err = raftboltdb.New(raftboltdb.Options{
			Path:        v.path,
			NoSync:      true,
			BoltOptions: boltOptions(0 /* reserve */),
		})
		return err
	})
	if err != nil {
		return disk.NoSpace(err)
	}
	defer func() { err = errors.Join(err, disk.NoSpace(v.fresh.Close())) }()

	sync := func() error { return disk.NoSpace(v.fresh.Sync()) }
	return v.catchUp(ctx, sync)
}

// logTail is the step size in bytes below which the copy has nearly caught up, so that the rest can
// be copied with writes blocked.
const logTail = 256 << 10

// logBehind is the multiple of the log's initial size that a vacuum copies before it gives up. Once
// it has copied more than the initial size, it ignores the rate limit.
const logBehind = 16

// catchUp copies entries in steps, calling sync after each, until two steps have been smaller than
// logTail. It returns ErrVacuumBehind when it reaches the logBehind limit.
func (v *logVacuum) catchUp(ctx context.Context, sync func() error) error {
	for smallSteps := 0; smallSteps < 2; {
		if v.pace.copied > logBehind*(v.pace.total+vacuumStep) {
			return ErrVacuumBehind
		}
		if err := v.discardStale(); err != nil {
			return err
		}

		start := v.pace.now()
		copied, err := v.step(v.log.GetLog)
		if err != nil {
			return err
		}
		if err := sync(); err != nil {
			return err
		}
		if copied < logTail {
			smallSteps++
		}

		if v.pace.copied > v.pace.total {
			v.pace.rate = math.MaxInt64 // the log is outrunning the copy, so lift the rate limit
		}
		if err := v.pace.pause(ctx, copied, v.pace.since(start)); err != nil {
			return err
		}
	}
	return nil
}

// discardStale removes the entries from the copy that the log has overwritten or deleted since the
// previous call.
func (v *logVacuum) discardStale() error {
	v.log.writeMu.Lock()
	rewound := v.log.rewound
	failed := v.log.failed
	v.log.rewound = notRewound
	v.log.writeMu.Unlock()

	if failed != nil {
		return failed
	}
	return v.rewind(rewound)
}

// rewind removes the entries from the copy that the log no longer has: those from firstChanged on,
// and those before the log's first entry.
func (v *logVacuum) rewind(firstChanged uint64) error {
	logFirst, err := v.log.FirstIndex()
	if err != nil {
		return err
	}
	if v.last == 0 {
		return nil
	}

	keepFirst := max(v.first, logFirst)
	keepLast := min(v.last, firstChanged-1)
	logIsEmpty := logFirst == 0
	if logIsEmpty || keepLast < keepFirst {
		err := v.remove(v.first, v.last)
		v.first = 0
		v.last = 0
		return err
	}

	if keepLast < v.last {
		if err := v.remove(keepLast+1, v.last); err != nil {
			return err
		}
		v.last = keepLast
	}
	if keepFirst > v.first {
		if err := v.remove(v.first, keepFirst-1); err != nil {
			return err
		}
		v.first = keepFirst
	}
	return nil
}

// remove deletes the entries from first to last from the copy.
func (v *logVacuum) remove(first, last uint64) error {
	err := guard(func() error {
		return v.fresh.DeleteRange(pieceIndex(first), lastPieceIndex(last))
	})
	return disk.NoSpace(err)
}

// step copies about vacuumStep bytes of entries after v.last, and returns their size.
func (v *logVacuum) step(get func(uint64, *raft.Log) error) (size int64, err error) {
	from := v.last + 1
	if v.last == 0 {
		from, err = v.log.FirstIndex()
		if err != nil || from == 0 {
			return 0, err
		}
	}

	var pieces []raft.Log
	next := from
	for ; size < vacuumStep; next++ {
		var entry raft.Log
		err := get(next, &entry)
		if errors.Is(err, raft.ErrLogNotFound) {
			break // the end of the log, or an entry that was deleted meanwhile
		}
		if err != nil {
			return 0, err
		}
		pieces = appendPieces(pieces, sealLog(&entry))
		size += int64(logSize(&entry))
	}
	if len(pieces) == 0 {
		return 0, nil
	}

	if err := v.store(pieces); err != nil {
		return 0, err
	}
	if v.last == 0 {
		v.first = from
	}
	v.last = next - 1
	return size, nil
}

// store writes pieces to the copy. raft.db stores each entry as one or more records, called pieces
// (log_pieces.go).
func (v *logVacuum) store(pieces []raft.Log) error {
	pointers := make([]*raft.Log, len(pieces))
	for i := range pieces {
		pointers[i] = &pieces[i]
	}
	err := guard(func() error { return v.fresh.StoreLogs(pointers) })
	return disk.NoSpace(err)
}

// finishCopy copies the remaining entries, terms and votes, and checks that the copy has the same
// range as the log. The caller must hold the log's write lock.
func (v *logVacuum) finishCopy() error {
	if err := v.rewind(v.log.rewound); err != nil {
		return err
	}
	last, err := v.log.LastIndex()
	if err != nil {
		return err
	}

	for v.last < last {
		copied, err := v.step(v.log.getLog)
		if err != nil || copied == 0 {
			stuck := fmt.Errorf("%w: entry %d can't be copied", ErrCorrupt, v.last+1)
			return errors.Join(err, stuck)
		}
	}

	first, err := v.log.FirstIndex()
	if err != nil || first != v.first || last != v.last {
		mismatch := fmt.Errorf("%w: the copy holds entries %d to %d, and the log %d to %d",
			ErrCorrupt, v.first, v.last, first, last)
		return errors.Join(err, mismatch)
	}

	err = guard(func() error { return v.log.copyConf(v.fresh) })
	return disk.NoSpace(err)
}

// swap verifies the copy, completes it with writes blocked, and renames it over raft.db. It reopens
// the copy with syncing enabled, so everything is durable before the rename.
func (v *logVacuum) swap(ctx context.Context) (err error) {
	log := v.log
	v.fresh, err = reopenLogFile(v.path, log.boltLogger.options(log.options.reserve()))
	if err != nil {
		return err
	}
	unused := v.fresh // the copy until it is installed, and then the old file
	defer func() { err = errors.Join(err, unused.Close()) }()

	alreadySynced := func() error { return nil }
	if err := v.catchUp(ctx, alreadySynced); err != nil {
		return err
	}

	log.writeMu.Lock()
	defer log.writeMu.Unlock()
	if log.failed != nil {
		return log.failed
	}
	stopWatchdog := log.options.Watchdog.Start("vacuum raft log")
	defer stopWatchdog()
	start := log.options.Now()

	if err := v.finishCopy(); err != nil {
		return err
	}
	if err := os.Rename(v.path, log.dir.Log()); err != nil {
		return err
	}

	log.fileMu.Lock()
	unused = log.bolt
	log.bolt = v.fresh
	log.fileMu.Unlock()

	// If this sync fails, it is unknown which of the two files would survive a crash.
	if err := disk.Sync(filepath.Dir(log.dir.Log())); err != nil {
		log.failed = err
		return err
	}
	v.held = log.options.Now().Sub(start)
	return nil
}
