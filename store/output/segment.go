package output

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"time"

	"github.com/rowlock/rowlock/store/disk"
)

// A segment is a file of records, each with a piece of a task's output. While records are appended,
// the segment's index is in memory. Sealing ends the appends (see Store.sealIfFull): the index is
// sorted by key and written to the file, followed by a trailer that locates it.
//
//	file         magic | record ... | index entry ... | trailer
//	record       checksum (4) | data size (4) | key (24) | data
//	index entry  key (24) | offset of the record (4) | data size (4)
//	trailer      checksum (4) | record count (4) | offset of the index (8) |
//	             time of the last record (8) | sealMagic (8)
//	key          task (8) | token (8) | attempt (4) | sequence (4)
//
// Sizes are in bytes, and integers are big-endian. A checksum covers the rest of its record or
// trailer. An erased record has the task 0, and its index entry has the data size 0.

const (
	magic     = "RLOUTP1\n"
	sealMagic = "RLINDX1\n"

	checksumSize = 4
	headerSize   = 32 // the part of a record before its data
	entrySize    = 32
	trailerSize  = 32

	// entryDataSizeAt is the offset of the data size within an index entry.
	entryDataSizeAt = 28

	// indexPart is the number of index entries that are read at a time.
	indexPart = 512
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errDamaged means that a record differs from what was written.
var errDamaged = errors.New("output: a record is damaged")

// key identifies a record. Keys are ordered by task, lease token and sequence number.
type key struct {
	task     uint64 // the task's ID
	token    uint64 // the fencing token, which identifies the lease that wrote the record
	attempt  uint32 // the attempt number; compare ignores it
	sequence uint32 // the record's number within the lease
}

func (k key) compare(other key) int {
	return cmp.Or(
		cmp.Compare(k.task, other.task),
		cmp.Compare(k.token, other.token),
		cmp.Compare(k.sequence, other.sequence),
	)
}

func (k key) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, k.task)
	b = binary.BigEndian.AppendUint64(b, k.token)
	b = binary.BigEndian.AppendUint32(b, k.attempt)
	return binary.BigEndian.AppendUint32(b, k.sequence)
}

func readKey(b []byte) key {
	return key{
		task:     binary.BigEndian.Uint64(b),
		token:    binary.BigEndian.Uint64(b[8:]),
		attempt:  binary.BigEndian.Uint32(b[16:]),
		sequence: binary.BigEndian.Uint32(b[20:]),
	}
}

// entry is an index entry, which locates a record.
type entry struct {
	key
	offset uint32
	size   uint32 // size of the data, or 0 if the record was erased
}

// appendEntry encodes an index entry.
func appendEntry(b []byte, e entry) []byte {
	b = e.key.append(b)
	b = binary.BigEndian.AppendUint32(b, e.offset)
	return binary.BigEndian.AppendUint32(b, e.size)
}

func readEntry(b []byte) entry {
	return entry{
		key:    readKey(b),
		offset: binary.BigEndian.Uint32(b[24:]),
		size:   binary.BigEndian.Uint32(b[entryDataSizeAt:]),
	}
}

// segment is an open segment file. It is guarded by Store.mu.
type segment struct {
	file  *os.File
	team  uint32    // the team whose output the segment stores, as a teamNumber
	end   int64     // offset after the last record
	size  int64     // file size
	until time.Time // when the last record was written

	sealed  bool    // whether the index and the trailer are in the file
	entries []entry // the index of an unsealed segment, in file order
	count   int     // the number of index entries of a sealed segment
}

// createSegment creates a segment without records. The file must not exist.
func createSegment(path string) (*segment, error) {
	file, err := disk.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if _, err := file.WriteAt([]byte(magic), 0); err != nil {
		return nil, errors.Join(err, file.Close(), os.Remove(path))
	}
	size := int64(len(magic))
	return &segment{file: file, end: size, size: size, until: time.Now()}, nil
}

// openSegment opens a segment file. A file that is not a segment is treated as an empty one, and is
// removed when it expires.
func openSegment(path string) (*segment, error) {
	file, err := disk.OpenFile(path, os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}

	s := &segment{file: file, size: info.Size(), until: info.ModTime()}
	if sealed := s.readTrailer(); sealed {
		return s, nil
	}
	if err := s.scan(); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return s, nil
}

// readTrailer loads the trailer, if the file has an intact one, and reports whether the segment is
// sealed.
func (s *segment) readTrailer() bool {
	if s.size < int64(len(magic))+trailerSize {
		return false
	}
	b := make([]byte, trailerSize)
	if _, err := s.file.ReadAt(b, s.size-trailerSize); err != nil {
		return false
	}
	if string(b[24:]) != sealMagic || !checksumMatches(b) {
		return false
	}

	s.count = int(binary.BigEndian.Uint32(b[4:]))
	s.end = int64(binary.BigEndian.Uint64(b[8:]))
	s.until = time.Unix(0, int64(binary.BigEndian.Uint64(b[16:])))
	s.sealed = s.entryOffset(s.count)+trailerSize == s.size
	return s.sealed
}

// appendTrailer encodes the trailer that follows an index of count entries.
func (s *segment) appendTrailer(b []byte, count int) []byte {
	start := len(b)
	b = binary.BigEndian.AppendUint32(b, 0) // the checksum, set below
	b = binary.BigEndian.AppendUint32(b, uint32(count))
	b = binary.BigEndian.AppendUint64(b, uint64(s.end))
	b = binary.BigEndian.AppendUint64(b, uint64(s.until.UnixNano()))
	b = append(b, sealMagic...)
	setChecksum(b[start:])
	return b
}

// setChecksum sets the checksum at the start of b, which is a whole record or trailer.
func setChecksum(b []byte) {
	binary.BigEndian.PutUint32(b, crc32.Checksum(b[checksumSize:], castagnoli))
}

// checksumMatches reports whether b, which is a whole record or trailer, is intact.
func checksumMatches(b []byte) bool {
	return binary.BigEndian.Uint32(b) == crc32.Checksum(b[checksumSize:], castagnoli)
}

// parse decodes and verifies the record at the start of b. size is that of its data.
func parse(b []byte) (k key, size int, ok bool) {
	if len(b) < headerSize {
		return key{}, 0, false
	}
	size = int(binary.BigEndian.Uint32(b[4:]))
	if size < 0 || size > len(b)-headerSize { // it can be negative if int has 32 bits
		return key{}, 0, false
	}
	if !checksumMatches(b[:headerSize+size]) {
		return key{}, 0, false
	}
	return readKey(b[8:]), size, true
}

// record returns the encoding of a record.
func record(k key, data []byte) []byte {
	b := make([]byte, checksumSize, headerSize+len(data))
	b = binary.BigEndian.AppendUint32(b, uint32(len(data)))
	b = k.append(b)
	b = append(b, data...)
	setChecksum(b)
	return b
}

// append writes a record. After a failure, it removes any partial data.
func (s *segment) append(k key, data []byte, now time.Time) error {
	b := record(k, data)
	if _, err := s.file.WriteAt(b, s.end); err != nil {
		return errors.Join(err, s.file.Truncate(s.end))
	}

	s.entries = append(s.entries, entry{key: k, offset: uint32(s.end), size: uint32(len(data))})
	s.end += int64(len(b))
	s.size = max(s.size, s.end)
	s.until = now
	return nil
}

// seal writes the index and the trailer. If that fails, for example on a full disk, the index stays
// in memory.
func (s *segment) seal() error {
	sorted := slices.Clone(s.entries)
	slices.SortStableFunc(sorted, func(a, b entry) int { return a.compare(b.key) })
	b := make([]byte, 0, len(sorted)*entrySize+trailerSize)
	for _, e := range sorted {
		b = appendEntry(b, e)
	}
	b = s.appendTrailer(b, len(sorted))

	if _, err := s.file.WriteAt(b, s.end); err != nil {
		return errors.Join(err, s.file.Truncate(s.end))
	}
	s.size = s.end + int64(len(b))
	if err := s.file.Truncate(s.size); err != nil { // remove any remains of a failed append
		return err
	}

	s.count = len(sorted)
	s.sealed = true
	s.entries = nil
	return nil
}

// index reads up to most index entries of a sealed segment, starting at position from.
func (s *segment) index(from, most int) ([]entry, error) {
	count := min(most, s.count-from)
	b := make([]byte, count*entrySize)
	if _, err := s.file.ReadAt(b, s.entryOffset(from)); err != nil {
		return nil, fmt.Errorf("read the index of output: %w", err)
	}

	entries := make([]entry, count)
	for i := range entries {
		entries[i] = readEntry(b[i*entrySize:])
	}
	return entries, nil
}

// entryOffset returns the file offset of the index entry at a position of a sealed segment.
func (s *segment) entryOffset(position int) int64 { return s.end + int64(position)*entrySize }

// locatesRecord reports whether e points to a record that has not been erased. The index has no
// checksum, so a damaged entry can point outside the records.
func (s *segment) locatesRecord(e entry) bool {
	return e.size > 0 && int64(e.offset)+headerSize+int64(e.size) <= s.end
}

// read returns the data of a record.
func (s *segment) read(e entry) ([]byte, error) {
	b := make([]byte, headerSize+int(e.size))
	if _, err := s.file.ReadAt(b, int64(e.offset)); err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}

	k, size, intact := parse(b)
	if !intact || k != e.key || size != int(e.size) {
		return nil, errDamaged
	}
	return b[headerSize:], nil
}

// erase overwrites a record with one of the same size that has only zeros as its key and data. That
// is a valid record, so a scan continues past it.
func (s *segment) erase(e entry) error {
	blank := record(key{}, make([]byte, e.size))
	_, err := s.file.WriteAt(blank, int64(e.offset))
	return err
}
