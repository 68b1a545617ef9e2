package wal

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"os"
	"path/filepath"
	"sync"

	"github.com/rowlock/rowlock/store/disk"
)

// This file has the reads and writes of an open log. Every change, including a deletion, is written
// as a batch of records at the end of the active segment, which is the newest file. Once the batch
// is synced, apply updates the index in memory, which says where each entry is. Open (open.go)
// rebuilds the index by passing the same records to apply.
//
// When the active segment is full, roll ends it with a seal record and switches to the next one,
// which maintenance.go has prepared in the background. The encodings are in format.go.
//
// One obsolete segment file can be kept for reuse as a later segment; that file is the spare. Each
// segment has its own salt, a number in its record headers, so that stale data in a reused file is
// not mistaken for records.

const (
	// segmentSize is the normal size of a segment in bytes. The first segments of a log are
	// smaller. A segment grows beyond this size if the next one is not ready in time, or if an
	// append needs more space.
	segmentSize = 16 << 20
	// maxOvergrowth is the multiple of segmentSize at which a segment stops growing and appends
	// wait for the next segment.
	maxOvergrowth = 4
	// growthStep is the number of bytes by which a segment grows at a time, and the size of the
	// first segment.
	growthStep = 1 << 20
	// maxBatch is the size limit of an append in bytes. It leaves a margin for the earlier contents
	// of the segment, because offsets have 32 bits.
	maxBatch = math.MaxUint32 - 2*maxOvergrowth*segmentSize
	// maxKeptBuffer is the capacity in bytes of the largest write buffer that is reused for the
	// next append.
	maxKeptBuffer = 1 << 20
	// recordAlignment is the number of bytes to which each record is padded.
	recordAlignment = 8
)

// ErrClosed is returned by calls after Close.
var ErrClosed = errors.New("log is closed")

// Log is an open write-ahead log. Only one goroutine at a time, the writer, may call the methods
// that modify it. Reads may run concurrently with the writer.
type Log struct {
	dir        string
	readOnly   bool
	targetSize int64 // segmentSize, except in tests
	growStep   int64 // growthStep, except in tests

	// Only the writer accesses these fields.
	ops           fileOps
	buffer        []byte                   // reused to encode each batch
	pendingFront  uint64                   // new first index that DeleteFront has yet to persist, or 0
	endsWithClose bool                     // whether the last record is kindClose
	obsolete      []*segment               // segments without live entries, waiting to be removed
	prepared      *segment                 // the next segment, or nil if it is not ready
	hasSpare      bool                     // whether the spare file exists
	maintenance   chan *segmentMaintenance // delivers the result; nil if no maintenance is pending
	backgroundOps fileOps                  // used by background maintenance

	mu        sync.RWMutex // guards the fields below; the writer reads them without locking
	segments  []*segment   // in ascending order, ending with the active segment; empty after Close
	first     uint64       // index of the entry at locations[0]
	locations []location   // one per entry, in index order
	dropped   int          // deleted elements that precede locations in its backing array
}

// segment is an open segment file.
type segment struct {
	segmentHeader
	path      string
	file      *os.File
	lastBatch int64 // offset of the last batch that replay found
	end       int64 // offset at which the acknowledged records end
	size      int64 // current file size in bytes
	prepareAt int64 // value of end at which to start preparing the next segment
	live      int   // number of entries in the segment that have not been deleted
	noReuse   bool  // whether the file must not be recycled; see Seal
}

// location is the position of an entry on disk. It contains no pointers, so the garbage collector
// need not scan the millions that a log can hold.
type location struct {
	segment uint32 // low 32 bits of the segment number
	offset  uint32
	size    uint32 // size of the entry's body in bytes
}

// segmentOf returns the segment that contains p.
func (l *Log) segmentOf(p location) *segment {
	return l.segments[p.segment-uint32(l.segments[0].number)]
}

func segmentName(number uint64) string { return fmt.Sprintf("%016x.wal", number) }

// Create creates an empty log in dir, which must be empty or not exist. It does not sync the parent
// of dir. The caller must do so, or a crash can lose the whole directory.
func Create(dir string) (*Log, error) { return create(dir, segmentSize, growthStep) }

func create(dir string, targetSize, growStep int64) (*Log, error) {
	if err := disk.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("create log: %w", disk.NoSpace(err))
	}

	l := &Log{dir: dir, targetSize: targetSize, growStep: growStep}
	work := &segmentMaintenance{ops: &l.ops, dir: dir, number: 1, size: growStep}
	work.run()
	if work.err != nil {
		return nil, work.err
	}
	l.activate(work.created)
	return l, nil
}

// Close records where the log ends, so that damage to the last appends is not mistaken for a torn
// write, and closes the files. On a full disk it succeeds without recording the end.
func (l *Log) Close() (err error) {
	if len(l.segments) == 0 {
		return nil
	}
	if !l.readOnly {
		err = l.recordEnd()
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	return errors.Join(err, l.closeFiles())
}

// recordEnd appends a close record, with any pending DeleteFront, and writes the end marker, a
// separate file that says where the synced records end. The log is valid without either, so a full
// disk is not an error.
func (l *Log) recordEnd() error {
	if !l.endsWithClose || l.pendingFront > 0 {
		err := l.append(func(w *batch) { w.record(kindClose, 0 /* index */, nil /* body */) })
		if err != nil && !errors.Is(err, disk.ErrNoSpace) {
			return err
		}
	}

	if err := l.markEnd(); !errors.Is(err, disk.ErrNoSpace) {
		return err
	}
	return nil
}

// First returns the index of the oldest entry, or 0 if the log is empty.
func (l *Log) First() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.locations) == 0 {
		return 0
	}
	return l.first
}

// Last returns the index of the newest entry, or 0 if the log is empty.
func (l *Log) Last() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if len(l.locations) == 0 {
		return 0
	}
	return l.next() - 1
}

// next returns the index after the last entry, or 0 if the log is empty.
func (l *Log) next() uint64 {
	if len(l.locations) == 0 {
		return 0
	}
	return l.first + uint64(len(l.locations))
}

// Read returns the entry at index, or nil if there is no such entry. It returns ErrCorrupt if the
// entry is damaged.
func (l *Log) Read(index uint64) ([]byte, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	s, at, err := l.locate(index)
	if s == nil {
		return nil, err
	}
	return s.read(s.file, at, index)
}

// locate returns where an entry is, or a nil segment if there is no such entry. The caller must hold
// l.mu.
func (l *Log) locate(index uint64) (*segment, location, error) {
	if len(l.segments) == 0 {
		return nil, location{}, ErrClosed
	}
	if len(l.locations) == 0 || index < l.first || index >= l.next() {
		return nil, location{}, nil
	}

	at := l.locations[index-l.first]
	return l.segmentOf(at), at, nil
}

// read reads and verifies the entry with the given index from the segment's file.
func (s *segment) read(file io.ReaderAt, at location, index uint64) ([]byte, error) {
	record := make([]byte, headerSize+int(at.size))
	_, err := file.ReadAt(record, int64(at.offset))
	if errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%w: %s is truncated within or before entry %d",
			ErrCorrupt, s.path, index)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", s.path, err)
	}

	header, ok := decodeRecordHeader(record, s.salt, at.offset)
	body := record[headerSize:]
	isEntry := ok && header.kind == kindEntry && header.index == index && header.size == at.size
	if !isEntry || crc32.Checksum(body, castagnoli) != header.sum {
		return nil, fmt.Errorf("%w: %s: the record at offset %d is not an intact copy of entry %d",
			ErrCorrupt, s.path, at.offset, index)
	}
	return body, nil
}

// Sizes calls fn with the index and size of each entry, in index order.
func (l *Log) Sizes(fn func(index uint64, size int)) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for i, p := range l.locations {
		fn(l.first+uint64(i), int(p.size))
	}
}

// Append atomically and durably writes n entries, starting at index. It calls body to append the
// contents of the i-th entry to b.
//
// Unless the log is empty, index must directly follow the last entry or be the index of an existing
// entry. Existing entries in the range are replaced. Entries after the range are preserved by
// writing them again in the same batch.
//
// If Append returns disk.ErrNoSpace, the log is unchanged. After any other write error, the state
// of the disk is unknown.
func (l *Log) Append(index uint64, n int, body func(i int, b []byte) []byte) error {
	next := l.next()
	isEmpty := len(l.locations) == 0
	if !isEmpty && (index < l.first || index > next) {
		return fmt.Errorf("cannot append entry %d to a log with entries %d to %d",
			index, l.first, next-1)
	}

	// A replacement deletes all entries from index on, so those after the range are read first.
	replaces := index < next
	var preserved [][]byte
	for i := index + uint64(n); i < next; i++ {
		entry, err := l.Read(i)
		if err != nil {
			return err
		}
		preserved = append(preserved, entry)
	}

	defer l.startMaintenance(false /* now */)
	return l.append(func(w *batch) {
		if replaces {
			w.record(kindCutBack, index, nil /* body */)
		}
		for i := range n {
			appendBody := func(b []byte) []byte { return body(i, b) }
			w.record(kindEntry, index+uint64(i), appendBody)
		}
		for i, entry := range preserved {
			appendBody := func(b []byte) []byte { return append(b, entry...) }
			w.record(kindEntry, index+uint64(n+i), appendBody)
		}
	})
}

// DeleteBack durably deletes all entries with an index of at least from.
func (l *Log) DeleteBack(from uint64) error {
	if len(l.locations) == 0 || from >= l.next() {
		return nil
	}
	defer l.startMaintenance(false /* now */)
	return l.append(func(w *batch) { w.record(kindCutBack, max(from, l.first), nil /* body */) })
}

// DeleteFront deletes all entries with an index of at most to. It returns an error if that would
// include the last entry. The deletion is written with the next batch, so the entries may reappear
// after a crash.
func (l *Log) DeleteFront(to uint64) error {
	if len(l.locations) == 0 || to < l.first {
		return nil
	}
	if last := l.next() - 1; to >= last {
		return fmt.Errorf("cannot delete the last entry, %d, from the front of the log", last)
	}

	l.pendingFront = to + 1
	l.mu.Lock()
	l.cutFront(to + 1)
	l.retire()
	l.mu.Unlock()

	l.startMaintenance(false /* now */)
	return nil
}

// batch holds the records of one atomic write.
type batch struct {
	bytes   []byte
	records []recordHeader
}

// record adds a record to the batch, leaving space for the header that finish encodes. appendBody
// may be nil.
func (w *batch) record(kind byte, index uint64, appendBody func([]byte) []byte) {
	start := len(w.bytes)
	w.bytes = append(w.bytes, make([]byte, headerSize)...)
	if appendBody != nil {
		w.bytes = appendBody(w.bytes)
	}

	body := w.bytes[start+headerSize:]
	w.records = append(w.records, recordHeader{
		kind:  kind,
		index: index,
		size:  uint32(len(body)),
		sum:   crc32.Checksum(body, castagnoli),
	})

	for len(w.bytes)%recordAlignment != 0 {
		w.bytes = append(w.bytes, 0)
	}
}

// finish marks the last record and encodes the headers for a write at the end of s. This cannot be
// done earlier, because the headers depend on the segment's salt and on their offsets.
func (w *batch) finish(s *segment) {
	w.records[len(w.records)-1].last = true
	at := 0
	for i := range w.records {
		h := &w.records[i]
		h.batch = uint32(s.end)
		h.encode(w.bytes[at:], s.salt, uint32(s.end)+uint32(at))
		at += h.length()
	}
}

// append durably writes and applies the batch that fill builds. The batch also persists any pending
// DeleteFront.
func (l *Log) append(fill func(*batch)) error {
	if len(l.segments) == 0 {
		return ErrClosed
	}
	if err := l.finishMaintenance(false /* wait */); err != nil {
		return err
	}

	w := &batch{bytes: l.buffer[:0]}
	if l.pendingFront > 0 {
		w.record(kindCutFront, l.pendingFront, nil /* body */)
	}
	fill(w)
	if len(w.records) == 0 {
		return nil
	}

	size := int64(len(w.bytes))
	if size > maxBatch {
		return fmt.Errorf("an append of %d bytes is out of bounds", size)
	}
	target, err := l.segmentFor(size)
	if err != nil {
		return err
	}
	if err := l.write(target, w); err != nil {
		return err
	}

	l.buffer = w.bytes
	if cap(l.buffer) > maxKeptBuffer {
		l.buffer = nil
	}
	l.pendingFront = 0
	return nil
}

// write writes w at the end of s, which must have space for it. It applies the records only after
// the sync, so readers never see an entry that a crash could lose.
func (l *Log) write(s *segment, w *batch) error {
	w.finish(s)
	if err := l.ops.write(s, w.bytes, s.end); err != nil {
		return err
	}
	if err := l.ops.sync(s); err != nil {
		return err
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	at := s.end
	for i := range w.records {
		if err := l.apply(s, uint32(at), &w.records[i]); err != nil {
			return err
		}
		at += int64(w.records[i].length())
	}
	s.end = at
	l.retire()
	return nil
}

// active returns the segment that receives appends.
func (l *Log) active() *segment { return l.segments[len(l.segments)-1] }

// segmentFor returns a segment with space for an append of n bytes, switching to the next segment
// if necessary. If the next segment is not ready, it grows the active one instead of waiting,
// unless the active one has reached maxOvergrowth or the disk is full.
func (l *Log) segmentFor(n int64) (*segment, error) {
	current := l.active()
	if current.fits(n) {
		return current, nil
	}

	if current.end >= maxOvergrowth*l.targetSize {
		if err := l.waitForNextSegment(); err != nil {
			return nil, err
		}
	}

	// If the append fits in neither segment, a small active one grows instead of being sealed.
	reachedTarget := current.end >= l.targetSize
	if l.prepared != nil && (l.prepared.fits(n) || reachedTarget) {
		if err := l.roll(); err != nil {
			return nil, err
		}
		current = l.active()
		if current.fits(n) {
			return current, nil
		}
	}

	growErr := current.growFor(&l.ops, n, l.growStep)
	if !errors.Is(growErr, disk.ErrNoSpace) {
		return current, growErr
	}

	// The disk is too full to grow this segment, but the next one may already have its space
	// allocated.
	if err := l.waitForNextSegment(); err != nil {
		return nil, err
	}
	if !l.prepared.fits(n) {
		return nil, growErr
	}
	err := l.roll()
	return l.active(), err
}

// roll seals the active segment and switches to the prepared one.
//
// The order of the writes matters. The seal makes the next segment part of the log, and Open
// rejects the log if that segment's header is torn or names the wrong next index. The header is
// therefore synced before the seal is written. After a crash between the two writes, Open finds no
// seal and discards the prepared segment.
func (l *Log) roll() error {
	successor := l.prepared
	if err := successor.writeHeader(&l.ops, l.next()); err != nil {
		return err
	}

	seal := &batch{}
	seal.record(kindSeal, successor.next, nil /* body */)
	if err := l.write(l.active(), seal); err != nil {
		return err
	}

	l.prepared = nil
	l.activate(successor)
	return nil
}

// activate makes s the segment that receives appends.
func (l *Log) activate(s *segment) {
	s.prepareAt = s.size / 2
	l.mu.Lock()
	defer l.mu.Unlock()
	l.segments = append(l.segments, s)
}

// zeros is the source buffer for extending segment files.
var zeros [64 << 10]byte

// fits reports whether the file has space for an append of n bytes followed by a seal. Reserving
// space for the seal allows the log to switch segments on a full disk.
func (s *segment) fits(n int64) bool { return s.end+n+headerSize <= s.size }

// growFor extends the file to fit an append of n bytes. It rounds the size up to a multiple of
// step. If that fails, as on a nearly full disk, it adds only the bytes that are needed.
func (s *segment) growFor(ops *fileOps, n, step int64) error {
	need := s.end + n + headerSize // includes the seal; see fits
	rounded := (need + step - 1) / step * step
	if err := s.grow(ops, rounded); err != nil {
		return s.grow(ops, need)
	}
	return nil
}

// grow extends the file with zeros to the given size. It does not sync; the zeros become durable
// with the next synced write.
func (s *segment) grow(ops *fileOps, to int64) error {
	const piece = int64(len(zeros))
	for at := s.size; at < to; at += piece {
		size := min(piece, to-at)
		if err := ops.write(s, zeros[:size], at); err != nil {
			return err
		}
	}
	s.size = max(s.size, to)
	return nil
}

// apply updates the in-memory index for the record at the given offset of s.
func (l *Log) apply(s *segment, offset uint32, h *recordHeader) error {
	l.endsWithClose = h.kind == kindClose
	switch h.kind {
	case kindEntry:
		return l.put(s, offset, h)
	case kindCutBack:
		l.cutBack(h.index)
	case kindCutFront:
		l.cutFront(h.index)
	}
	return nil
}

// put records the location of an entry, which must directly follow the last entry.
func (l *Log) put(s *segment, offset uint32, h *recordHeader) error {
	if len(l.locations) == 0 {
		l.first = h.index
	} else if next := l.next(); h.index != next {
		return fmt.Errorf("%w: entry %d does not directly follow entries %d to %d",
			ErrCorrupt, h.index, l.first, next-1)
	}

	l.locations = append(l.locations, location{
		segment: uint32(s.number),
		offset:  offset,
		size:    h.size,
	})
	s.live++
	return nil
}

// cutBack forgets the entries with an index of at least from.
func (l *Log) cutBack(from uint64) {
	if from >= l.next() {
		return
	}
	kept := max(from, l.first) - l.first
	l.release(l.locations[kept:])
	l.locations = l.locations[:kept]
}

// cutFront forgets the entries before first.
func (l *Log) cutFront(first uint64) {
	if first <= l.first || len(l.locations) == 0 {
		return
	}
	deleted := min(first-l.first, uint64(len(l.locations)))
	l.release(l.locations[:deleted])
	l.locations = l.locations[deleted:]
	l.first = first

	// Release the memory of deleted locations only when they outnumber the live ones. Entries are
	// deleted a few at a time, and copying millions of locations for each deletion would take
	// minutes.
	l.dropped += int(deleted)
	if l.dropped > len(l.locations) {
		const roomForAppends = 1024
		smaller := make([]location, 0, len(l.locations)+roomForAppends)
		l.locations = append(smaller, l.locations...)
		l.dropped = 0
	}
}

// release subtracts deleted entries from the live counts of their segments.
func (l *Log) release(deleted []location) {
	for _, at := range deleted {
		l.segmentOf(at).live--
	}
}

// retire moves the leading segments that have no live entries to l.obsolete. It never retires the
// active segment. The caller must hold l.mu if readers can access the log.
func (l *Log) retire() {
	for len(l.segments) > 1 && l.segments[0].live == 0 {
		l.obsolete = append(l.obsolete, l.segments[0])
		l.segments = l.segments[1:]
	}
}

// Trim frees disk space by removing obsolete segments, the prepared segment and the spare file.
func (l *Log) Trim() error {
	if err := l.finishMaintenance(true /* wait */); err != nil {
		return err
	}

	work := &segmentMaintenance{
		ops:      &l.ops,
		dir:      l.dir,
		hasSpare: true, // so that no file is recycled
		obsolete: l.obsolete,
	}
	if l.prepared != nil {
		work.obsolete = append(work.obsolete, l.prepared)
	}
	l.obsolete = nil
	l.prepared = nil
	l.hasSpare = false

	work.run()
	if work.err != nil {
		return work.err
	}
	return l.ops.remove(l.dir, filepath.Join(l.dir, spareName))
}

// Size returns the total size of the log's files in bytes, or 0 if the directory cannot be read.
func (l *Log) Size() (total int64) {
	files, err := os.ReadDir(l.dir)
	if err != nil {
		return 0
	}
	for _, file := range files {
		if info, err := file.Info(); err == nil {
			total += info.Size()
		}
	}
	return total
}
