package wal

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"

	"github.com/rowlock/rowlock/store/disk"
)

// Open opens the log in dir for reading and writing, and recovers it from a crash if necessary. An
// append that was in progress during the crash is either dropped entirely, or kept and made durable
// before Open returns.
//
// Open returns ErrCorrupt if the files are damaged, ErrFormat if a newer version wrote them, and
// fs.ErrNotExist if dir contains no log.
func Open(dir string) (*Log, error) {
	l, err := load(dir, os.O_RDWR)
	if err != nil {
		return nil, err
	}
	if err := l.syncRecovered(); err != nil {
		return nil, errors.Join(err, l.closeFiles())
	}
	return l, nil
}

// OpenReadOnly opens the log in dir without changing any file. The log must not be open for writing.
//
// If a segment is damaged, OpenReadOnly returns ErrCorrupt together with a Log that holds the
// entries before the damage. The caller must close any non-nil Log.
func OpenReadOnly(dir string) (*Log, error) { return load(dir, os.O_RDONLY) }

// closeFiles waits for background maintenance to finish and closes all segment files.
func (l *Log) closeFiles() (err error) {
	err = l.finishMaintenance(true)
	if l.prepared != nil {
		l.segments = append(l.segments, l.prepared)
	}
	for _, s := range append(l.obsolete, l.segments...) {
		err = errors.Join(err, s.file.Close())
	}
	l.segments = nil
	l.obsolete = nil
	l.prepared = nil
	return err
}

// load opens the segments in dir and replays their records. A read-only load that finds a damaged
// segment returns the part of the log before the damage, together with ErrCorrupt.
func load(dir string, mode int) (*Log, error) {
	l := &Log{dir: dir, targetSize: segmentSize, growStep: growthStep, readOnly: mode == os.O_RDONLY}
	numbers, err := l.listSegments()
	if err != nil {
		return nil, err
	}
	for i, number := range numbers {
		if i > 0 && number != numbers[i-1]+1 {
			return l.failLoad(fmt.Errorf("%w: %s: segment %d is missing", ErrCorrupt, dir, numbers[i-1]+1))
		}
		sealed, err := l.loadSegment(number, mode)
		if err == nil && !sealed {
			err = cmp.Or(l.checkStart(), l.checkEnd())
		}
		switch last := i == len(numbers)-1; {
		case err != nil:
			return l.failLoad(err)
		case sealed && last:
			return l.failLoad(fmt.Errorf("%w: %s: segment %d is missing", ErrCorrupt, dir, number+1))
		case !sealed && !last: // The next segment was prepared, but the log never switched to it.
			if err := l.removeUnused(numbers[i+1:], mode); err != nil {
				return l.failLoad(err)
			}
			return l, nil
		}
	}
	return l, nil
}

// checkStart returns ErrCorrupt if the segment that was active is missing, and only the one that
// was prepared to follow it is left.
//
// A log can consist of one segment without records, but only if it was empty when it started that
// segment. Otherwise the last entry, or the record that deletes it, would be in some segment.
func (l *Log) checkStart() error {
	if s := l.active(); len(l.segments) == 1 && s.end == headerSize && s.next != 0 {
		return fmt.Errorf("%w: %s: segment %d is missing", ErrCorrupt, l.dir, s.number-1)
	}
	return nil
}

// failLoad returns the result of a load that failed with err. A corrupt read-only log is returned
// open, so that its intact entries can be read. In all other cases the files are closed.
func (l *Log) failLoad(err error) (*Log, error) {
	if l.readOnly && errors.Is(err, ErrCorrupt) {
		return l, err
	}
	return nil, errors.Join(err, l.closeFiles())
}

// listSegments returns the segment numbers in ascending order, and records whether a spare file
// exists.
func (l *Log) listSegments() (numbers []uint64, err error) {
	names, err := os.ReadDir(l.dir) // sorted by name
	if err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	for _, x := range names {
		if !strings.HasSuffix(x.Name(), ".wal") {
			l.hasSpare = l.hasSpare || x.Name() == spareName
			continue
		}
		var n uint64
		if _, err := fmt.Sscanf(x.Name(), "%x.wal", &n); err != nil || segmentName(n) != x.Name() {
			return nil, fmt.Errorf("%w: %s is not the name of a segment", ErrFormat, filepath.Join(l.dir, x.Name()))
		}
		numbers = append(numbers, n)
	}
	if len(numbers) == 0 {
		return nil, fmt.Errorf("open log: no segment in %s: %w", l.dir, os.ErrNotExist)
	}
	return numbers, nil
}

// removeUnused removes the segment that follows an unsealed segment. numbers lists all segments
// after the unsealed one. In read-only mode it only runs the checks.
//
// Such a file is normally a prepared segment that the log never switched to. However, the directory
// looks the same if damage destroyed the seal, and then removing the file would lose acknowledged
// entries. Only one segment is prepared at a time, and no record is written to it before the seal
// is durable. A second segment, or a valid first record, therefore means that the log is corrupt.
//
// The segment header is not verified. roll rewrites it just before it writes the seal, so a crash
// can leave it torn.
func (l *Log) removeUnused(numbers []uint64, mode int) error {
	if len(numbers) > 1 {
		return fmt.Errorf("%w: %s: segment %d is not sealed, but is not the last segment", ErrCorrupt, l.dir, numbers[0]-1)
	}
	path := filepath.Join(l.dir, segmentName(numbers[0]))
	b, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("open log: %w", err)
	}
	if len(b) >= headerSize {
		if _, ok := decodeRecordHeader(b[headerSize:], saltOf(b), headerSize); ok {
			return fmt.Errorf("%w: %s: segment %d is not sealed, but is not the last segment", ErrCorrupt, l.dir, numbers[0]-1)
		}
	}
	if mode == os.O_RDONLY {
		return nil
	}
	c := &segmentMaintenance{ops: &l.ops, dir: l.dir, hasSpare: l.hasSpare}
	err = c.recycle(path, int64(len(b)))
	l.hasSpare = c.hasSpare
	return err
}

// loadSegment opens the segment with the given number, makes it the active segment and replays its
// records.
func (l *Log) loadSegment(number uint64, mode int) (sealed bool, err error) {
	path := filepath.Join(l.dir, segmentName(number))
	f, err := disk.OpenFile(path, mode, 0)
	if err != nil {
		return false, fmt.Errorf("open log: %w", err)
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return false, errors.Join(fmt.Errorf("open log: %w", err), f.Close())
	}
	t, err := decodeSegmentHeader(b, number)
	if err != nil {
		return false, errors.Join(fmt.Errorf("%s: %w", path, err), f.Close())
	}
	s := &segment{segmentHeader: t, path: path, file: f, end: headerSize, size: int64(len(b))}
	// The segment must continue where the log ends. This cannot be checked while the log is empty,
	// because the preceding entries may have been in segments that were deleted.
	if next := l.next(); next > 0 && next != t.next {
		return false, errors.Join(fmt.Errorf("%w: %s: it continues with entry %d, not %d", ErrCorrupt, path, t.next, next), f.Close())
	}
	l.activate(s)
	if sealed, err = l.replay(s, b); err != nil {
		err = fmt.Errorf("%s: %w", path, err)
	}
	return sealed, err
}

// replay applies the batches in b, the contents of s, until it reaches a seal or the last complete
// batch. It advances s.end past them.
func (l *Log) replay(s *segment, b []byte) (sealed bool, err error) {
	for !sealed {
		records, ok := s.readBatch(b)
		if !ok {
			return false, s.checkTornTail(b)
		}
		at := uint32(s.end)
		for i := range records {
			if err := l.apply(s, at, &records[i]); err != nil {
				return false, err
			}
			at += uint32(records[i].length())
			sealed = sealed || records[i].kind == kindSeal
		}
		s.lastBatch = s.end
		s.end = int64(at)
	}
	return true, nil
}

// readBatch decodes the record headers of the batch that starts at s.end in b. It reports false if
// there is no complete batch.
//
// A body with a wrong checksum indicates a torn write only if the batch is the last one. If another
// batch follows, this one was synced and acknowledged, so it must not be dropped. It is accepted,
// and Read reports the damaged entry as corrupt.
func (s *segment) readBatch(b []byte) (records []recordHeader, ok bool) {
	at := s.end
	whole := true
	for {
		if at+headerSize > int64(len(b)) {
			return nil, false
		}
		h, ok := decodeRecordHeader(b[at:], s.salt, uint32(at))
		if !ok || int64(h.batch) != s.end || at+int64(h.length()) > int64(len(b)) {
			return nil, false
		}
		body := b[at+headerSize : at+headerSize+int64(h.size)]
		whole = whole && crc32.Checksum(body, castagnoli) == h.sum
		records = append(records, h)
		at += int64(h.length())
		if h.last {
			break
		}
	}
	if whole {
		return records, true
	}
	return records, s.hasBatchFrom(b, at)
}

// hasBatchFrom reports whether b contains a record of a batch that starts at or after offset from.
// A batch is written only after the previous one is synced, so such a record proves that all
// earlier batches were durable.
func (s *segment) hasBatchFrom(b []byte, from int64) bool {
	for at := from; at+headerSize <= int64(len(b)); at += 8 {
		if h, ok := decodeRecordHeader(b[at:], s.salt, uint32(at)); ok && int64(h.batch) >= from {
			return true
		}
	}
	return false
}

// checkTornTail decides whether the unreadable data at s.end can be a torn write, which is safe to
// drop. If a later batch exists, the data had been acknowledged, and checkTornTail returns
// ErrCorrupt.
func (s *segment) checkTornTail(b []byte) error {
	if s.hasBatchFrom(b, s.end+8) {
		return fmt.Errorf("%w: the record at %d is unreadable, and more data follows", ErrCorrupt, s.end)
	}
	return nil
}

// syncRecovered makes the records that load has read durable.
//
// If the process died between a write and its fsync, the last batch is readable but may exist only
// in the page cache. The caller will treat its entries as durable, so they must be synced before
// the log is used. If the active segment is empty, that last batch is the seal of the previous
// segment. It is synced too: if a power failure lost the seal, the entries appended after it would
// be in a segment that is not part of the log.
func (l *Log) syncRecovered() error {
	if n := len(l.segments); n > 1 && l.active().end == headerSize {
		if err := l.segments[n-2].rewriteTail(&l.ops); err != nil {
			return err
		}
	}
	if err := l.active().rewriteTail(&l.ops); err != nil {
		return err
	}
	l.retire()
	return nil
}

// rewriteTail writes the last complete batch of s again, erases the record headers after it, and
// syncs the file.
//
// Syncing alone is not enough. After a failed fsync, the kernel may mark pages as clean although
// they never reached the disk, and only a new write makes them dirty again.
//
// Headers after s.end are the remains of a torn batch. The next batch starts at the same offset, so
// its records have the same salt and batch offset. If it were torn as well, its first records and
// the last records of the old batch could together look like one complete batch.
func (s *segment) rewriteTail(d *fileOps) error {
	b, err := os.ReadFile(s.path)
	if err != nil {
		return fmt.Errorf("open log: %w", err)
	}
	from := s.lastBatch
	to := s.end
	for at := s.end; at+headerSize <= int64(len(b)); at += 8 {
		if _, ok := decodeRecordHeader(b[at:], s.salt, uint32(at)); ok {
			to = at + headerSize
			clear(b[at:to])
		}
	}
	if err := d.write(s, b[from:to], from); err != nil {
		return err
	}
	return d.sync(s)
}
