package store

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/wal"
)

// LogStore stores the Raft log, terms and votes. It implements raft.LogStore and
// raft.StableStore, and is safe for concurrent use.
//
// Terms and votes are in raft.db, a raft-boltdb file (log_values.go). The entries are in one of
// two places, depending on the LogKind, and the methods in this file choose between them:
//
//   - With LogWAL, each entry is a record in an append-only segment file (log_segments.go).
//   - With LogBolt, each entry is split into pieces, which are values in raft.db (log_pieces.go).
//
// Either way, every entry and value has a checksum, and writes are timed by a disk.Watchdog, which
// detects a hung disk. Vacuum returns the space of deleted entries to the file system.
//
// Invariant: once failed is set, no further entry or value is written. After a failed fsync, a
// later one could succeed although the earlier data is lost.
type LogStore struct {
	options    Options
	dir        Dir
	metrics    *logMetrics
	boltLogger boltErrorLogger // stops the watchdog when bbolt logs an error; used under writeMu

	// writeMu serializes writes, so that the watchdog never counts the time spent waiting for
	// another write. It guards the next four fields.
	writeMu sync.Mutex
	pieces  []raft.Log          // buffer reused by storePieces
	failed  error               // fatal write error, returned by all later writes
	conf    map[string]struct{} // keys in bucketConf, which raft-boltdb cannot list
	// rewound is the lowest index that was written or truncated since a running vacuum last
	// checked. The vacuum's copy of raft.db is out of date from that index on.
	rewound uint64

	// fileMu guards bolt, which is replaced under both writeMu and fileMu, so either lock is
	// sufficient to read it. Writes use writeMu, and reads use fileMu.
	fileMu sync.RWMutex
	bolt   *raftboltdb.BoltStore

	segments  *wal.Log  // nil if the entries are in bolt
	sizes     logSizes  // the approximate size of each entry
	writeTime busyTimer // the total time spent in writes

	vacuumMu sync.Mutex // held by a running vacuum
}

var (
	_ raft.LogStore    = (*LogStore)(nil)
	_ raft.StableStore = (*LogStore)(nil)
)

// The buckets of raft-boltdb.
const (
	bucketLogs = "logs" // the pieces of entries
	bucketConf = "conf" // the values of raft.StableStore: terms and votes
)

// OpenLog opens the log in a data directory, creating it if necessary. The directory must be
// locked by an open Store. If o.LogKind is set and the log is of the other kind, it is converted.
//
// OpenLog returns ErrCorrupt if the files are damaged or the entries have a gap, and ErrFormat if
// a newer version wrote them.
func OpenLog(o Options) (*LogStore, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}

	l, err := openLog(o)
	if err != nil {
		return nil, err
	}
	if o.LogKind != "" && o.LogKind != l.Kind() {
		l, err = l.convert()
		if err != nil {
			return nil, err
		}
	}

	l.metrics, err = newLogMetrics(o.Registerer, l)
	if err != nil {
		return nil, errors.Join(err, l.closeFiles())
	}
	return l, nil
}

// openLog opens or creates the log's files, without converting them to another kind.
func openLog(o Options) (*LogStore, error) {
	l := &LogStore{options: o, dir: Dir(o.Dir), conf: map[string]struct{}{}}
	if err := createLog(l.dir, cmp.Or(o.LogKind, DefaultLogKind)); err != nil {
		return nil, err
	}

	// The check of raft.db also fills l.sizes and l.conf, and finds out where the entries are.
	walk := &logWalk{sizes: &l.sizes, keys: l.conf}
	boltOptions := l.boltLogger.options(o.reserve())
	bolt, err := openLogFile(l.dir.Log(), boltOptions, walk)
	if err != nil {
		return nil, err
	}
	l.bolt = bolt

	if walk.inSegments {
		err = l.openSegments(wal.Open)
	} else {
		err = wal.Remove(l.dir.Segments()) // left by a conversion, which may have crashed
	}
	if err != nil {
		return nil, errors.Join(err, l.bolt.Close())
	}
	return l, nil
}

// openLogFile verifies the pages of an existing raft.db file, passing their contents to walk, and
// opens it. The check comes first because raft-boltdb would silently recreate a missing bucket,
// and the member would forget its entries or its vote.
func openLogFile(
	path string, options *bbolt.Options, walk *logWalk,
) (bolt *raftboltdb.BoltStore, err error) {
	if err := walk.check(path); err != nil {
		return nil, err
	}

	err = guard(func() (err error) {
		bolt, err = raftboltdb.New(raftboltdb.Options{
			Path:        path,
			NoSync:      options.NoSync,
			BoltOptions: options,
		})
		return err
	})
	return bolt, openError(path, err)
}

// Close rejects further writes, waits for a running vacuum to stop, and closes the files.
func (l *LogStore) Close() error {
	l.writeMu.Lock()
	if l.failed == nil {
		l.failed = ErrClosed
	}
	l.writeMu.Unlock()

	l.vacuumMu.Lock()
	defer l.vacuumMu.Unlock()
	l.metrics.close()
	return l.closeFiles()
}

// closeFiles closes raft.db and any segments.
func (l *LogStore) closeFiles() (err error) {
	if l.segments != nil {
		err = l.segments.Close()
	}
	return errors.Join(err, l.bolt.Close())
}

// Written returns the total time spent writing the log up to now, including a write in progress.
func (l *LogStore) Written(now time.Time) time.Duration { return l.writeTime.until(now) }

// read calls fn with raft.db, and keeps a vacuum from replacing the file meanwhile. If a damaged
// page makes bbolt panic, read returns ErrCorrupt.
func (l *LogStore) read(fn func(*raftboltdb.BoltStore) error) error {
	l.fileMu.RLock()
	defer l.fileMu.RUnlock()
	return guard(func() error { return fn(l.bolt) })
}

// change calls fn, a write, under writeMu and the watchdog. op names the write in errors and
// metrics. Any error other than ErrNoSpace may leave the disk in an unknown state, so all later
// writes fail with the same error.
func (l *LogStore) change(op string, fn func() error) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if l.failed != nil {
		return l.failed
	}

	start := l.options.Now()
	stopWatchdog := l.options.Watchdog.Start(op)
	stop := l.boltLogger.stopOnError(stopWatchdog)

	l.writeTime.begin(time.Now())
	err := disk.NoSpace(guard(fn))
	l.writeTime.end(time.Now())

	stop()
	elapsed := l.options.Now().Sub(start)
	l.metrics.seconds.WithLabelValues(op).Observe(elapsed.Seconds())

	if err != nil {
		err = fmt.Errorf("raft log: %s: %w", op, err)
		if !errors.Is(err, ErrNoSpace) {
			l.failed = err
		}
	}
	return err
}

// StoreLog writes an entry durably.
func (l *LogStore) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// StoreLogs writes entries atomically and durably. After ErrNoSpace, the log is unchanged and the
// call can be retried. Any other error is permanent.
func (l *LogStore) StoreLogs(logs []*raft.Log) error {
	return l.change("store_logs", func() error {
		for _, log := range logs {
			if len(log.Data) > maxLogData || log.Index > maxLogIndex {
				return fmt.Errorf("entry %d of %d bytes is out of bounds", log.Index, len(log.Data))
			}
		}

		write := l.storePieces
		if l.segments != nil {
			write = l.storeRecords
		}
		if err := write(logs); err != nil {
			return err
		}

		for _, log := range logs {
			n := logSize(log)
			l.sizes.set(log.Index, n)
			l.metrics.bytes.Add(float64(n))
		}
		return nil
	})
}

// DeleteRange deletes the entries from first to last, inclusive. Deleting a suffix of the log
// is durable. A recently deleted prefix may reappear after a crash; see wal.Log.DeleteFront.
func (l *LogStore) DeleteRange(first, last uint64) error {
	return l.change("delete_range", func() error {
		isSuffix := last >= l.sizes.last()
		if isSuffix {
			l.rewound = min(l.rewound, first)
		}

		var err error
		if l.segments != nil {
			err = l.deleteRecords(first, last)
		} else {
			err = l.bolt.DeleteRange(pieceIndex(first), lastPieceIndex(last))
		}
		if err != nil {
			return err
		}

		l.sizes.delete(first, last)
		return nil
	})
}

// GetLog reads an entry. It returns raft.ErrLogNotFound if the entry does not exist, and
// ErrCorrupt if it is damaged.
func (l *LogStore) GetLog(index uint64, log *raft.Log) error {
	err := l.getLog(index, log)
	if errors.Is(err, ErrCorrupt) {
		// The pieces of an entry are read in separate transactions, so a concurrent deletion or
		// overwrite can look like corruption. Retry with writes blocked.
		l.writeMu.Lock()
		defer l.writeMu.Unlock()
		err = l.getLog(index, log)
	}

	if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
		return fmt.Errorf("raft log: entry %d: %w", index, err)
	}
	return err
}

// getLog makes one attempt to read and verify an entry.
func (l *LogStore) getLog(index uint64, log *raft.Log) error {
	if index > maxLogIndex {
		return raft.ErrLogNotFound
	}
	if l.segments != nil {
		return getRecord(l.segments.Read, index, log)
	}
	return l.getPieces(index, log)
}

// FirstIndex returns the index of the oldest entry, or 0 if the log is empty.
func (l *LogStore) FirstIndex() (uint64, error) {
	if l.segments != nil {
		return l.segments.First(), nil
	}

	var piece uint64
	err := l.read(func(b *raftboltdb.BoltStore) (err error) {
		piece, err = b.FirstIndex()
		return err
	})
	return entryOfPiece(piece), err
}

// LastIndex returns the index of the newest entry, or 0 if the log is empty.
func (l *LogStore) LastIndex() (uint64, error) {
	if l.segments != nil {
		return l.segments.Last(), nil
	}

	var piece uint64
	err := l.read(func(b *raftboltdb.BoltStore) (err error) {
		piece, err = b.LastIndex()
		return err
	})
	return entryOfPiece(piece), err
}

// entryOfPiece returns the index of the entry to which a piece belongs; see pieceIndex.
func entryOfPiece(piece uint64) uint64 { return piece >> pieceBits }

// maxLogData is the size limit of an entry's data in bytes, which follows from the maximum
// number of pieces.
const maxLogData = pieceSize << pieceBits

// logOverhead is the approximate size of an entry on disk in bytes, excluding its data and
// extensions.
const logOverhead = 128

// logSize returns the approximate size of an entry on disk in bytes.
func logSize(log *raft.Log) uint64 {
	return uint64(len(log.Data)+len(log.Extensions)) + logOverhead
}
