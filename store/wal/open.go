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

// Opening a log replays its files, the segments, in order, to rebuild the index of its entries.
// Each append wrote one batch of records to the newest segment, the active one. Every earlier
// segment ends with a seal record, which says that the log continues in the next segment. A
// prepared segment is a file that was created in advance to follow the active one. doc.go has the
// format.
//
// Unreadable data can mean two things. A crash can tear the last batch, which was never
// acknowledged and is dropped. Damage to an earlier batch must be reported, because dropping it
// would lose acknowledged entries. The writer syncs each batch before it starts the next, so any
// record of a later batch tells the two cases apart (hasBatchFrom).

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

// OpenReadOnly opens the log in dir without changing any file. The log must not be open for
// writing.
//
// If a segment is damaged, OpenReadOnly returns ErrCorrupt together with a Log that holds the
// entries before the damage. The caller must close any non-nil Log.
func OpenReadOnly(dir string) (*Log, error) { return load(dir, os.O_RDONLY) }

// closeFiles waits for background maintenance to finish and closes all segment files.
func (l *Log) closeFiles() error {
	err := l.finishMaintenance(true /* wait */)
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
	l := &Log{
		dir:        dir,
		readOnly:   mode == os.O_RDONLY,
		targetSize: segmentSize,
		growStep:   growthStep,
	}
	numbers, err := l.listSegments()
	if err != nil {
		return nil, err
	}
	if err := l.loadSegments(numbers, mode); err != nil {
		return l.failLoad(err)
	}
	return l, nil
}

// loadSegments loads consecutive segments up to the first one without a seal, which is the active
// segment.
func (l *Log) loadSegments(numbers []uint64, mode int) error {
	expected := numbers[0]
	for i, number := range numbers {
		if number != expected {
			return l.missingSegment(expected)
		}
		sealed, err := l.loadSegment(number, mode)
		if err != nil {
			return err
		}
		if !sealed {
			return l.finishLoad(numbers[i+1:], mode)
		}
		expected++
	}

	// The last segment is sealed, so the log had switched to another.
	return l.missingSegment(expected)
}

// finishLoad checks that the loaded segments are the whole log. unused lists the segments that
// follow the active one.
func (l *Log) finishLoad(unused []uint64, mode int) error {
	if err := cmp.Or(l.checkStart(), l.checkEnd()); err != nil {
		return err
	}
	if len(unused) == 0 {
		return nil
	}
	return l.removeUnused(unused, mode)
}

func (l *Log) missingSegment(number uint64) error {
	return fmt.Errorf("%w: %s: segment %d is missing", ErrCorrupt, l.dir, number)
}

// checkStart returns ErrCorrupt if the segment that was active is missing, and only the one that
// was prepared to follow it is left.
//
// A log can consist of one segment without records, but only if it was empty when it started that
// segment. Otherwise the last entry, or the record that deletes it, would be in some segment.
func (l *Log) checkStart() error {
	active := l.active()
	startedEmpty := active.next == 0 // the header has the log's next index, or 0 if it was empty
	if len(l.segments) == 1 && !active.hasRecords() && !startedEmpty {
		return l.missingSegment(active.number - 1)
	}
	return nil
}

func (s *segment) hasRecords() bool { return s.end != headerSize }

// failLoad returns the result of a load that failed with err. A corrupt read-only log is returned
// open, so that its intact entries can be read. In all other cases the files are closed.
func (l *Log) failLoad(err error) (*Log, error) {
	if l.readOnly && errors.Is(err, ErrCorrupt) {
		return l, err
	}
	return nil, errors.Join(err, l.closeFiles())
}

// listSegments returns the segment numbers in ascending order. It also records whether a spare file
// exists, which is an obsolete segment that is kept for reuse.
func (l *Log) listSegments() (numbers []uint64, err error) {
	files, err := os.ReadDir(l.dir) // sorted by name
	if err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}

	for _, file := range files {
		name := file.Name()
		if name == spareName {
			l.hasSpare = true
		}
		if !strings.HasSuffix(name, ".wal") {
			continue
		}

		var number uint64
		_, err := fmt.Sscanf(name, "%x.wal", &number)
		if err != nil || segmentName(number) != name {
			return nil, fmt.Errorf("%w: %s is not the name of a segment",
				ErrFormat, filepath.Join(l.dir, name))
		}
		numbers = append(numbers, number)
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
		return l.missingSeal(numbers[0] - 1)
	}
	path := filepath.Join(l.dir, segmentName(numbers[0]))
	contents, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("open log: %w", err)
	}
	if hasFirstRecord(contents) {
		return l.missingSeal(numbers[0] - 1)
	}
	if mode == os.O_RDONLY {
		return nil
	}

	work := &segmentMaintenance{ops: &l.ops, dir: l.dir, hasSpare: l.hasSpare}
	err = work.recycle(path, int64(len(contents)))
	l.hasSpare = work.hasSpare
	return err
}

func (l *Log) missingSeal(number uint64) error {
	return fmt.Errorf("%w: %s: segment %d is not sealed, but is not the last segment",
		ErrCorrupt, l.dir, number)
}

// hasFirstRecord reports whether a valid record header follows the header of a segment file.
func hasFirstRecord(contents []byte) bool {
	if len(contents) < headerSize {
		return false
	}
	_, ok := decodeRecordHeader(contents[headerSize:], saltOf(contents), headerSize)
	return ok
}

// loadSegment opens the segment with the given number, makes it the active segment and replays its
// records.
func (l *Log) loadSegment(number uint64, mode int) (sealed bool, err error) {
	path := filepath.Join(l.dir, segmentName(number))
	file, err := disk.OpenFile(path, mode, 0 /* perm */)
	if err != nil {
		return false, fmt.Errorf("open log: %w", err)
	}
	header, contents, err := l.readSegment(path, number)
	if err != nil {
		return false, errors.Join(err, file.Close())
	}

	s := &segment{
		segmentHeader: header,
		path:          path,
		file:          file,
		end:           headerSize,
		size:          int64(len(contents)),
	}
	l.activate(s)
	if sealed, err = l.replay(s, contents); err != nil {
		err = fmt.Errorf("%s: %w", path, err)
	}
	return sealed, err
}

// readSegment reads a whole segment file, and verifies its header.
func (l *Log) readSegment(path string, number uint64) (segmentHeader, []byte, error) {
	contents, err := os.ReadFile(path)
	if err != nil {
		return segmentHeader{}, nil, fmt.Errorf("open log: %w", err)
	}
	header, err := decodeSegmentHeader(contents, number)
	if err != nil {
		return segmentHeader{}, nil, fmt.Errorf("%s: %w", path, err)
	}

	// The segment must continue where the log ends. This cannot be checked while the log is empty,
	// because the preceding entries may have been in segments that were deleted.
	if next := l.next(); next > 0 && next != header.next {
		return segmentHeader{}, nil, fmt.Errorf("%w: %s: it continues with entry %d, not %d",
			ErrCorrupt, path, header.next, next)
	}
	return header, contents, nil
}

// replay applies the batches in the contents of s, until it reaches a seal or the last complete
// batch. It advances s.end past them.
func (l *Log) replay(s *segment, contents []byte) (sealed bool, err error) {
	for !sealed {
		records, ok := s.readBatch(contents)
		if !ok {
			return false, s.checkTornTail(contents)
		}

		at := uint32(s.end)
		for i := range records {
			record := &records[i]
			if err := l.apply(s, at, record); err != nil {
				return false, err
			}
			at += uint32(record.length())
			if record.kind == kindSeal {
				sealed = true
			}
		}
		s.lastBatch = s.end
		s.end = int64(at)
	}
	return true, nil
}

// readBatch decodes the record headers of the batch that starts at s.end. It reports false if there
// is no complete batch.
//
// A body with a wrong checksum indicates a torn write only if the batch is the last one. If another
// batch follows, this one was synced and acknowledged, so it must not be dropped. It is accepted,
// and Read reports the damaged entry as corrupt.
func (s *segment) readBatch(contents []byte) (records []recordHeader, ok bool) {
	size := int64(len(contents))
	at := s.end
	bodiesIntact := true
	for {
		if at+headerSize > size {
			return nil, false
		}
		header, ok := s.headerAt(contents, at)
		if !ok || int64(header.batch) != s.end {
			return nil, false
		}
		recordEnd := at + int64(header.length())
		if recordEnd > size {
			return nil, false
		}

		body := contents[at+headerSize:][:header.size]
		bodiesIntact = bodiesIntact && crc32.Checksum(body, castagnoli) == header.sum
		records = append(records, header)
		at = recordEnd
		if header.last {
			break
		}
	}
	return records, bodiesIntact || s.hasBatchFrom(contents, at)
}

// headerAt decodes the record header at an offset of s. It reports false if there is no valid one.
func (s *segment) headerAt(contents []byte, at int64) (recordHeader, bool) {
	return decodeRecordHeader(contents[at:], s.salt, uint32(at))
}

// hasBatchFrom reports whether s has a record of a batch that starts at or after offset from. A
// batch is written only after the previous one is synced, so such a record proves that all earlier
// batches were durable.
func (s *segment) hasBatchFrom(contents []byte, from int64) bool {
	for at := from; at+headerSize <= int64(len(contents)); at += recordAlignment {
		header, ok := s.headerAt(contents, at)
		if ok && int64(header.batch) >= from {
			return true
		}
	}
	return false
}

// checkTornTail decides whether the unreadable data at s.end can be a torn write, which is safe to
// drop. If a later batch exists, the data had been acknowledged, and checkTornTail returns
// ErrCorrupt.
func (s *segment) checkTornTail(contents []byte) error {
	if s.hasBatchFrom(contents, s.end+recordAlignment) {
		return fmt.Errorf("%w: the record at %d is unreadable, and more data follows",
			ErrCorrupt, s.end)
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
	if len(l.segments) > 1 && !l.active().hasRecords() {
		previous := l.segments[len(l.segments)-2]
		if err := previous.rewriteTail(&l.ops); err != nil {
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
func (s *segment) rewriteTail(ops *fileOps) error {
	contents, err := os.ReadFile(s.path)
	if err != nil {
		return fmt.Errorf("open log: %w", err)
	}

	from := s.lastBatch
	to := s.end
	for at := s.end; at+headerSize <= int64(len(contents)); at += recordAlignment {
		if _, ok := s.headerAt(contents, at); ok {
			to = at + headerSize
			clear(contents[at:to])
		}
	}

	if err := ops.write(s, contents[from:to], from); err != nil {
		return err
	}
	return ops.sync(s)
}
