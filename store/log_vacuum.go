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
	r, err := l.vacuumFile(ctx, o)
	if err != nil {
		return VacuumResult{}, fmt.Errorf("vacuum raft log: %w", err)
	}
	return r, nil
}

func (l *LogStore) vacuumFile(ctx context.Context, o VacuumOptions) (VacuumResult, error) {
	if l.segments != nil {
		return l.trimSegments()
	}
	before := int64(fileSize(l.dir.Log()))
	live := int64(l.Bytes())
	if err := checkSpaceForCopy(string(l.dir), 2*live, o.MinFree); err != nil { // pages may be half full
		return VacuumResult{}, err
	}
	dir, err := disk.MkdirTemp(l.dir.Incoming(), "vacuum")
	if err != nil {
		return VacuumResult{}, disk.NoSpace(err)
	}
	defer os.RemoveAll(dir)
	v := &logVacuum{log: l, path: filepath.Join(dir, "raft.db"), pace: newPace(o, live)}
	if err := v.run(ctx); err != nil {
		return VacuumResult{}, err
	}
	return VacuumResult{Before: before, After: int64(fileSize(l.dir.Log())), Held: v.held}, nil
}

// logVacuum holds the state of one vacuum of raft.db.
//
// Invariant: after discardStale, the copy's entries from first to last equal the log's, except for
// later changes. LogStore.rewound tracks the entries that have since been overwritten or truncated.
// Entries that have since been deleted from the front of the log may still be in the copy.
type logVacuum struct {
	log         *LogStore
	path        string // path of the copy
	fresh       *raftboltdb.BoltStore
	pace        *pace
	first, last uint64        // range of entries in the copy; last is 0 if it is empty
	held        time.Duration // how long the swap blocked writes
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

func (v *logVacuum) begin() error {
	v.log.writeMu.Lock()
	defer v.log.writeMu.Unlock()
	v.log.rewound = math.MaxUint64
	return v.log.failed
}

// copy creates the new file and copies entries until it has nearly caught up with the log.
func (v *logVacuum) copy(ctx context.Context) (err error) {
	err = guard(func() (err error) {
		v.fresh, err = raftboltdb.New(raftboltdb.Options{Path: v.path, NoSync: true, BoltOptions: boltOptions(0)})
		return err
	})
	if err != nil {
		return disk.NoSpace(err)
	}
	defer func() { err = errors.Join(err, disk.NoSpace(v.fresh.Close())) }()
	return v.catchUp(ctx, func() error { return disk.NoSpace(v.fresh.Sync()) })
}

// logTail is the step size in bytes below which the copy has nearly caught up, so that the rest can
// be copied with writes blocked.
const logTail = 256 << 10

// logBehind is the multiple of the log's initial size that a vacuum copies before it gives up. Once
// it has copied more than the initial size, it ignores the rate limit.
const logBehind = 16

// catchUp copies entries in steps, calling durably after each, until two steps have been smaller
// than logTail. It returns ErrVacuumBehind when it reaches the logBehind limit.
func (v *logVacuum) catchUp(ctx context.Context, durably func() error) error {
	for small := 0; small < 2; {
		if v.pace.copied > logBehind*(v.pace.total+vacuumStep) {
			return ErrVacuumBehind
		}
		if err := v.discardStale(); err != nil {
			return err
		}
		start := v.pace.now()
		n, err := v.step(v.log.GetLog)
		if err == nil {
			err = durably()
		}
		if err != nil {
			return err
		}
		if n < logTail {
			small++
		}
		if v.pace.copied > v.pace.total {
			v.pace.rate = math.MaxInt64
		}
		if err := v.pace.pause(ctx, n, v.pace.now().Sub(start)); err != nil {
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
	v.log.rewound = math.MaxUint64
	v.log.writeMu.Unlock()
	if failed != nil {
		return failed
	}
	return v.rewind(rewound)
}

func (v *logVacuum) rewind(to uint64) error {
	first, err := v.log.FirstIndex()
	if err != nil {
		return err
	}
	if v.last == 0 {
		return nil
	}
	last := min(v.last, to-1) // last entry that is unchanged
	if first == 0 || last < max(first, v.first) {
		err := v.remove(v.first, v.last)
		v.first = 0
		v.last = 0
		return err
	}
	if last < v.last {
		if err := v.remove(last+1, v.last); err != nil {
			return err
		}
		v.last = last
	}
	if first > v.first {
		if err := v.remove(v.first, first-1); err != nil {
			return err
		}
		v.first = first
	}
	return nil
}

func (v *logVacuum) remove(from, to uint64) error {
	return disk.NoSpace(guard(func() error { return v.fresh.DeleteRange(pieceIndex(from), lastPieceIndex(to)) }))
}

// step copies about vacuumStep bytes of entries after v.last, and returns their size.
func (v *logVacuum) step(get func(uint64, *raft.Log) error) (n int64, err error) {
	next := v.last + 1
	if v.last == 0 {
		if next, err = v.log.FirstIndex(); err != nil || next == 0 {
			return 0, err
		}
	}
	var pieces []raft.Log
	from := next
	for ; n < vacuumStep; next++ {
		var entry raft.Log
		err := get(next, &entry)
		if errors.Is(err, raft.ErrLogNotFound) { // end of the log, or concurrently deleted
			break
		}
		if err != nil {
			return 0, err
		}
		pieces = appendPieces(pieces, sealLog(&entry))
		n += int64(logSize(&entry))
	}
	if len(pieces) == 0 {
		return 0, nil
	}
	pointers := make([]*raft.Log, len(pieces))
	for i := range pieces {
		pointers[i] = &pieces[i]
	}
	if err := guard(func() error { return v.fresh.StoreLogs(pointers) }); err != nil {
		return 0, disk.NoSpace(err)
	}
	if v.last == 0 {
		v.first = from
	}
	v.last = next - 1
	return n, nil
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
		if n, err := v.step(v.log.getLog); err != nil || n == 0 {
			return errors.Join(err, fmt.Errorf("%w: entry %d can't be copied", ErrCorrupt, v.last+1))
		}
	}
	if first, err := v.log.FirstIndex(); err != nil || first != v.first || last != v.last {
		return errors.Join(err, fmt.Errorf("%w: the copy holds entries %d to %d, and the log %d to %d", ErrCorrupt, v.first, v.last, first, last))
	}
	return disk.NoSpace(guard(func() error { return v.log.copyConf(v.fresh) }))
}

// swap verifies the copy, completes it with writes blocked, and renames it over raft.db. It reopens
// the copy with syncing enabled, so everything is durable before the rename.
func (v *logVacuum) swap(ctx context.Context) (err error) {
	l := v.log
	if v.fresh, err = reopenLogFile(v.path, l.boltLogger.options(l.options.reserve())); err != nil {
		return err
	}
	unused := v.fresh
	defer func() { err = errors.Join(err, unused.Close()) }()
	if err := v.catchUp(ctx, func() error { return nil }); err != nil {
		return err
	}
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if l.failed != nil {
		return l.failed
	}
	defer l.options.Watchdog.Start("vacuum raft log")()
	start := l.options.Now()
	if err := v.finishCopy(); err != nil {
		return err
	}
	if err := os.Rename(v.path, l.dir.Log()); err != nil {
		return err
	}
	l.fileMu.Lock()
	unused = l.bolt
	l.bolt = v.fresh
	l.fileMu.Unlock()
	if err := disk.Sync(filepath.Dir(l.dir.Log())); err != nil {
		l.failed = err
		return err
	}
	v.held = l.options.Now().Sub(start)
	return nil
}
