package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/store/wal"
)

// bucketElsewhere is an empty bucket that marks a raft.db file whose entries are in segments. A
// version that does not support segments would otherwise see an empty log. Such versions reject
// unknown buckets and print their names, so the name is a message to the operator.
const bucketElsewhere = "its entries are in the directory raft-log: start a newer version of rowlock"

// openSegments opens the segments with open and loads the sizes of their entries.
func (l *LogStore) openSegments(open func(dir string) (*wal.Log, error)) error {
	segments, err := open(l.dir.Segments())
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w: the log's entries are missing: %w", ErrCorrupt, err)
	}
	if segments == nil {
		return err
	}
	l.segments = segments
	segments.Sizes(func(index uint64, size int) { l.sizes.set(index, uint64(size)-recordHead+logOverhead) })
	return err
}

// storeRecords writes entries to the segments.
func (l *LogStore) storeRecords(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	for i, log := range logs {
		if log.Index != logs[0].Index+uint64(i) {
			return fmt.Errorf("entry %d follows %d", log.Index, logs[0].Index+uint64(i)-1)
		}
	}
	return l.segments.Append(logs[0].Index, len(logs), func(i int, b []byte) []byte { return appendRecord(b, logs[i]) })
}

// deleteRecords deletes the entries in [from, to] from the segments. The range must be a prefix or
// suffix of the log.
func (l *LogStore) deleteRecords(from, to uint64) error {
	first := l.segments.First()
	last := l.segments.Last()
	switch {
	case last == 0 || to < first || from > last:
		return nil
	case to >= last:
		return l.segments.DeleteBack(max(from, first))
	case from <= first:
		return l.segments.DeleteFront(to)
	}
	return fmt.Errorf("cannot delete entries %d to %d from the middle of a log with entries %d to %d", from, to, first, last)
}

// getRecord gets an entry with read, which is Read of the segments or of their wal.Scrubber.
func getRecord(read func(uint64) ([]byte, error), index uint64, log *raft.Log) error {
	b, err := read(index)
	switch {
	case errors.Is(err, wal.ErrClosed):
		return ErrClosed
	case err != nil:
		return err
	case b == nil:
		return raft.ErrLogNotFound
	}
	return decodeRecord(index, b, log)
}

// recordHead is the size of the fields that precede an entry's extensions and data in a segment:
// the term, the type, AppendedAt in seconds and nanoseconds, and the size of the extensions.
// Integers are big-endian.
const recordHead = 8 + 1 + 8 + 4 + 4

func appendRecord(b []byte, log *raft.Log) []byte {
	b = binary.BigEndian.AppendUint64(b, log.Term)
	b = append(b, byte(log.Type))
	b = binary.BigEndian.AppendUint64(b, uint64(log.AppendedAt.Unix()))
	b = binary.BigEndian.AppendUint32(b, uint32(log.AppendedAt.Nanosecond()))
	b = binary.BigEndian.AppendUint32(b, uint32(len(log.Extensions)))
	b = append(b, log.Extensions...)
	return append(b, log.Data...)
}

// decodeRecord decodes b into log, which then references b.
func decodeRecord(index uint64, b []byte, log *raft.Log) error {
	if len(b) < recordHead || binary.BigEndian.Uint32(b[21:]) > uint32(len(b)-recordHead) {
		return fmt.Errorf("%w: the record is too short", ErrCorrupt)
	}
	*log = raft.Log{Index: index, Term: binary.BigEndian.Uint64(b), Type: raft.LogType(b[8])}
	if at := time.Unix(int64(binary.BigEndian.Uint64(b[9:])), int64(binary.BigEndian.Uint32(b[17:]))); !at.Equal(time.Time{}) {
		log.AppendedAt = at
	}
	n := recordHead + int(binary.BigEndian.Uint32(b[21:]))
	if n > recordHead {
		log.Extensions = b[recordHead:n:n]
	}
	log.Data = b[n:]
	return nil
}

// Seal separates the log's current entries from later ones. Once they are deleted, Vacuum leaves
// none of their bytes in any file.
func (l *LogStore) Seal() error {
	if l.segments == nil { // a vacuum of raft.db copies only the remaining entries
		return nil
	}
	return l.change("vacuum", l.segments.Seal)
}

// trimSegments implements Vacuum for LogWAL. Segments need no compaction, so it only removes the
// files that hold no entries.
func (l *LogStore) trimSegments() (VacuumResult, error) {
	start := l.options.Now()
	before := int64(l.FileBytes())
	err := l.change("vacuum", l.segments.Trim)
	return VacuumResult{Before: before, After: int64(l.FileBytes()), Held: l.options.Now().Sub(start)}, err
}
