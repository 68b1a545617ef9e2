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
	there, err := exists(d.Log())
	if err != nil || there {
		return there, err
	}
	left, err := wal.OpenReadOnly(d.Segments())
	switch {
	case left != nil:
		if err = errors.Join(err, left.Close()); err != nil || left.Last() > 0 {
			err = errors.Join(err, fmt.Errorf("%w: %s has log entries, but %s, which holds the votes, is missing",
				ErrCorrupt, d.Segments(), d.Log()))
		}
	case errors.Is(err, fs.ErrNotExist):
		err = nil
	}
	return false, err
}

// createLog creates an empty log unless one exists. It creates raft.db last, because that file
// makes the segments part of a log. Empty segments left by a crash are replaced by the next call.
func createLog(d Dir, kind LogKind) error {
	there, err := HasLog(string(d))
	if err != nil || there {
		return err
	}
	return createBolt(d, d.Log(), func(path string) error {
		if kind == LogWAL {
			if err := placeSegments(d, filepath.Dir(path), nil); err != nil {
				return err
			}
		}
		return buildLog(path, kind, nil)
	})
}

// buildLog creates a raft.db file of the given kind at path, without syncing it. If fill is not
// nil, it writes the contents.
func buildLog(path string, kind LogKind, fill func(*raftboltdb.BoltStore) error) error {
	b, err := raftboltdb.New(raftboltdb.Options{Path: path, NoSync: true, BoltOptions: unsyncedOptions()})
	if err != nil {
		return err
	}
	if fill != nil {
		err = fill(b)
	}
	if err = errors.Join(err, b.Close()); err != nil || kind == LogBolt {
		return err
	}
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
func placeSegments(d Dir, tmp string, fill func(*wal.Log) error) error {
	path := filepath.Join(tmp, filepath.Base(d.Segments()))
	w, err := wal.Create(path)
	if err != nil {
		return err
	}
	if fill != nil {
		err = fill(w)
	}
	if err = errors.Join(err, w.Close()); err != nil {
		return err
	}
	if err := wal.Remove(d.Segments()); err != nil {
		return fmt.Errorf("remove the files of an unfinished conversion: %w", err)
	}
	return wal.Move(path, d.Segments())
}

// convert closes l, converts the log to the kind in its options, and returns the reopened log. If
// the disk has no space for the copy, the log keeps its current kind.
//
// A crash leaves either the old log or the converted one. The rename of raft.db is the commit
// point: new segments are durable before it, and old segments are removed only after it, by
// openLog.
func (l *LogStore) convert() (*LogStore, error) {
	o := l.options
	from := l.Kind()
	to := o.LogKind
	entries := l.Entries()
	o.Logger.Info("converting the raft log", "from", from, "to", to, "entries", entries)
	err := errors.Join(l.copyTo(to), l.closeFiles())
	switch {
	case err == nil:
		o.Logger.Info("converted the raft log", "from", from, "to", to, "entries", entries)
	case errors.Is(err, ErrNoSpace):
		o.Logger.Warn("cannot convert the raft log: the disk is full", "from", from, "to", to, "error", err)
	default:
		return nil, fmt.Errorf("convert the raft log from %s to %s: %w", from, to, err)
	}
	o.LogKind = ""
	return openLog(o)
}

// copyTo copies the log to the given kind and installs the copy in the data directory.
func (l *LogStore) copyTo(kind LogKind) error {
	tmp, err := disk.MkdirTemp(l.dir.Incoming(), "convert")
	if err != nil {
		return disk.NoSpace(err)
	}
	defer os.RemoveAll(tmp)
	if kind == LogWAL {
		err := placeSegments(l.dir, tmp, func(w *wal.Log) error {
			return l.eachStep(func(logs []*raft.Log) error {
				return (&LogStore{segments: w}).storeRecords(logs)
			})
		})
		if err != nil {
			return err
		}
	}
	path := filepath.Join(tmp, filepath.Base(l.dir.Log()))
	err = guard(func() error {
		return buildLog(path, kind, func(b *raftboltdb.BoltStore) error {
			if kind == LogBolt {
				if err := l.eachStep((&LogStore{bolt: b}).storePieces); err != nil {
					return err
				}
			}
			return l.copyConf(b)
		})
	})
	if err != nil {
		return disk.NoSpace(err)
	}
	if err := disk.Sync(path); err != nil {
		return err
	}
	return disk.MoveDurably(path, l.dir.Log())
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
	var logs []*raft.Log
	size := uint64(0)
	for i := first; i <= last; i++ {
		entry := &raft.Log{}
		if err := l.GetLog(i, entry); err != nil {
			return err
		}
		logs = append(logs, entry)
		size += logSize(entry)
		if size < convertStep && i < last {
			continue
		}
		if err := take(logs); err != nil {
			return err
		}
		logs = nil
		size = 0
	}
	return nil
}

// copyConf copies terms and votes.
func (l *LogStore) copyConf(to *raftboltdb.BoltStore) error {
	for key := range l.conf {
		value, err := l.Get([]byte(key))
		if err != nil {
			return err
		}
		framed := append(make([]byte, crcSize, crcSize+len(value)), value...)
		seal([]byte(key), framed)
		if err := to.Set([]byte(key), framed); err != nil {
			return err
		}
	}
	return nil
}
