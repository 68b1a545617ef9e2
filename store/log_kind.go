package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/wal"
)

// A member's Raft log keeps its entries in one of two ways (LogKind): in the bbolt file raft.db, or
// in append-only files called segments. This file creates a log of either kind, and converts a log
// when it is opened with the other kind in its options.
//
// Invariant: raft.db decides what the log is. The segments are part of the log only if raft.db has
// the bucket bucketElsewhere, which marks the entries as stored elsewhere. Creation and conversion
// therefore build all files in a temporary directory, and move raft.db into place last.

// LogKind selects where a log stores its entries. raft.db always holds the terms and votes, and
// records which kind the log is.
type LogKind string

const (
	// LogBolt stores entries in raft.db. Each write takes two fsyncs and rewrites pages.
	LogBolt LogKind = "bolt"
	// LogWAL stores entries in append-only segments in the raft-log directory. Each write takes one
	// fsync. See package wal.
	LogWAL LogKind = "wal"

	// DefaultLogKind is the kind of a new log if Options.LogKind is empty.
	DefaultLogKind = LogWAL
)

// LogKinds returns all valid log kinds.
func LogKinds() []LogKind { return []LogKind{LogWAL, LogBolt} }

// Kind returns the kind of the log.
func (l *LogStore) Kind() LogKind {
	if l.segments != nil {
		return LogWAL
	}
	return LogBolt
}

// HasLog reports whether a data directory has a log. It returns ErrCorrupt if segments contain
// entries but raft.db, which holds the votes, is missing.
func HasLog(dir string) (bool, error) {
	d := Dir(dir)
	present, err := exists(d.Log())
	if err != nil || present {
		return present, err
	}

	// Without raft.db, only empty segments may exist, which a crash in createLog can leave.
	segments, err := wal.OpenReadOnly(d.Segments())
	if segments == nil {
		if errors.Is(err, fs.ErrNotExist) {
			return false, nil
		}
		return false, err
	}

	err = errors.Join(err, segments.Close())
	if err == nil && segments.Last() == 0 {
		return false, nil
	}
	lostVotes := fmt.Errorf("%w: %s has log entries, but %s, which holds the votes, is missing",
		ErrCorrupt, d.Segments(), d.Log())
	return false, errors.Join(err, lostVotes)
}

// createLog creates an empty log unless one exists. It creates raft.db last, because that file
// makes the segments part of a log. Empty segments left by a crash are replaced by the next call.
func createLog(dir Dir, kind LogKind) error {
	present, err := HasLog(string(dir))
	if err != nil || present {
		return err
	}

	return createBolt(dir, dir.Log(), func(path string) error {
		if kind == LogWAL {
			if err := placeSegments(dir, filepath.Dir(path), nil /* fill */); err != nil {
				return err
			}
		}
		return buildLog(path, kind, nil /* fill */)
	})
}

// buildLog creates a raft.db file of the given kind at path, without syncing it. If fill is not
// nil, it writes the contents.
func buildLog(path string, kind LogKind, fill func(*raftboltdb.BoltStore) error) error {
	file, err := raftboltdb.New(raftboltdb.Options{
		Path:        path,
		NoSync:      true,
		BoltOptions: unsyncedOptions(),
	})
	if err != nil {
		return err
	}
	if fill != nil {
		err = fill(file)
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}

	if kind == LogBolt {
		return nil
	}
	return markEntriesElsewhere(path)
}

// markEntriesElsewhere records in the raft.db file at path that the entries are in segments. It
// does not sync the file.
func markEntriesElsewhere(path string) error {
	db, err := bbolt.Open(path, 0o600, unsyncedOptions())
	if err != nil {
		return err
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		_, err := tx.CreateBucket([]byte(bucketElsewhere))
		return err
	})
	return errors.Join(err, db.Close())
}

// placeSegments builds segments in tmp and moves them into the data directory once they are
// complete and durable. It replaces any existing segments, so raft.db must not refer to them. fill
// may be nil.
func placeSegments(dir Dir, tmp string, fill func(*wal.Log) error) error {
	path := filepath.Join(tmp, filepath.Base(dir.Segments()))
	segments, err := wal.Create(path)
	if err != nil {
		return err
	}
	if fill != nil {
		err = fill(segments)
	}
	if err = errors.Join(err, segments.Close()); err != nil {
		return err
	}

	if err := wal.Remove(dir.Segments()); err != nil {
		return fmt.Errorf("remove the files of an unfinished conversion: %w", err)
	}
	return wal.Move(path, dir.Segments())
}

// convert closes l, converts the log to the kind in its options, and returns the reopened log. If
// the disk has no space for the copy, the log keeps its current kind.
//
// A crash leaves either the old log or the converted one. The rename of raft.db is the commit
// point: new segments are durable before it, and old segments are removed only after it, by
// openLog.
func (l *LogStore) convert() (*LogStore, error) {
	options := l.options
	logger := options.Logger
	from := l.Kind()
	to := options.LogKind
	entries := l.Entries()

	logger.Info("converting the raft log", "from", from, "to", to, "entries", entries)
	err := l.copyTo(to)
	err = errors.Join(err, l.closeFiles())
	switch {
	case err == nil:
		logger.Info("converted the raft log", "from", from, "to", to, "entries", entries)
	case errors.Is(err, ErrNoSpace):
		logger.Warn("cannot convert the raft log: the disk is full",
			"from", from, "to", to, "error", err)
	default:
		return nil, fmt.Errorf("convert the raft log from %s to %s: %w", from, to, err)
	}

	options.LogKind = "" // accept the kind that the log has now
	return openLog(options)
}

// copyTo copies the log to the given kind and installs the copy in the data directory.
func (l *LogStore) copyTo(kind LogKind) error {
	tmp, err := disk.MkdirTemp(l.dir.Incoming(), "convert")
	if err != nil {
		return disk.NoSpace(err)
	}
	defer os.RemoveAll(tmp)

	if kind == LogWAL {
		if err := placeSegments(l.dir, tmp, l.copyEntriesToSegments); err != nil {
			return err
		}
	}

	path := filepath.Join(tmp, filepath.Base(l.dir.Log()))
	fill := func(file *raftboltdb.BoltStore) error {
		if kind == LogBolt {
			if err := l.copyEntriesToBolt(file); err != nil {
				return err
			}
		}
		return l.copyConf(file)
	}
	if err := guard(func() error { return buildLog(path, kind, fill) }); err != nil {
		return disk.NoSpace(err)
	}

	if err := disk.Sync(path); err != nil {
		return err
	}
	return disk.MoveDurably(path, l.dir.Log())
}

func (l *LogStore) copyEntriesToSegments(segments *wal.Log) error {
	target := &LogStore{segments: segments}
	return l.eachStep(target.storeRecords)
}

func (l *LogStore) copyEntriesToBolt(file *raftboltdb.BoltStore) error {
	target := &LogStore{bolt: file}
	return l.eachStep(target.storePieces)
}

// convertStep is the approximate number of bytes of entries that are converted at a time.
const convertStep = 4 << 20

// eachStep passes all entries to take, in order and in batches of about convertStep bytes.
func (l *LogStore) eachStep(take func([]*raft.Log) error) error {
	first, err := l.FirstIndex()
	if err != nil || first == 0 {
		return err
	}
	last, err := l.LastIndex()
	if err != nil {
		return err
	}

	var batch []*raft.Log
	var size uint64
	for i := first; i <= last; i++ {
		entry := &raft.Log{}
		if err := l.GetLog(i, entry); err != nil {
			return err
		}
		batch = append(batch, entry)
		size += logSize(entry)
		if size < convertStep && i < last {
			continue
		}

		if err := take(batch); err != nil {
			return err
		}
		batch = nil
		size = 0
	}
	return nil
}

// copyConf copies the terms and votes, whose keys are in l.conf. Each value is written with its
// checksum in front.
func (l *LogStore) copyConf(to *raftboltdb.BoltStore) error {
	for key := range l.conf {
		value, err := l.Get([]byte(key))
		if err != nil {
			return err
		}

		framed := make([]byte, crcSize+len(value))
		copy(framed[crcSize:], value)
		seal([]byte(key), framed)
		if err := to.Set([]byte(key), framed); err != nil {
			return err
		}
	}
	return nil
}
