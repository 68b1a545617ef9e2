package output

import (
	"bytes"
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

// A segment file consists of magic and the records, followed by an index and a trailer once it is
// sealed. Integers are big-endian.
//
//	record:  checksum of the rest (4) | data size (4) | key (24) | data
//	index:   for each record, sorted by key: key (24) | offset (4) | data size (4), which is 0 if the record was erased
//	trailer: checksum of the rest (4) | record count (4) | offset of the index (8) | time of the last record (8) | sealMagic (8)
//
// The key is task (8), token (8), attempt (4) and sequence (4). Task 0 marks an erased record.
const (
	magic       = "RLOUTP1\n"
	sealMagic   = "RLINDX1\n"
	headerSize  = 32
	entrySize   = 32
	trailerSize = 32
	// indexPart is the number of index entries that are read at a time.
	indexPart = 512
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errDamaged means that a record differs from what was written.
var errDamaged = errors.New("output: a record is damaged")

// key identifies a record. Keys are ordered by task, lease token and sequence number.
type key struct {
	task, token       uint64
	attempt, sequence uint32
}

func (k key) compare(o key) int {
	return cmp.Or(cmp.Compare(k.task, o.task), cmp.Compare(k.token, o.token), cmp.Compare(k.sequence, o.sequence))
}

func (k key) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, k.task)
	b = binary.BigEndian.AppendUint64(b, k.token)
	b = binary.BigEndian.AppendUint32(b, k.attempt)
	return binary.BigEndian.AppendUint32(b, k.sequence)
}

func readKey(b []byte) key {
	return key{
		task: binary.BigEndian.Uint64(b), token: binary.BigEndian.Uint64(b[8:]),
		attempt: binary.BigEndian.Uint32(b[16:]), sequence: binary.BigEndian.Uint32(b[20:]),
	}
}

// entry is an index entry, which locates a record.
type entry struct {
	key
	offset uint32
	size   uint32 // size of the data, or 0 if the record was erased
}

// segment is an open segment file.
type segment struct {
	file  *os.File
	team  uint32    // see teamNumber
	end   int64     // offset after the last record
	size  int64     // file size
	until time.Time // when the last record was written
	// entries is the index of an unsealed segment, in file order. count is the number of index
	// entries of a sealed segment.
	entries []entry
	count   int
	sealed  bool
}

func createSegment(path string) (*segment, error) {
	file, err := disk.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if _, err := file.WriteAt([]byte(magic), 0); err != nil {
		return nil, errors.Join(err, file.Close(), os.Remove(path))
	}
	return &segment{file: file, end: int64(len(magic)), size: int64(len(magic)), until: time.Now()}, nil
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
	if s.readTrailer() {
		return s, nil
	}
	if err := s.scan(); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return s, nil
}

// readTrailer reports whether the segment is sealed.
func (s *segment) readTrailer() bool {
	b := make([]byte, trailerSize)
	if s.size < int64(len(magic))+trailerSize {
		return false
	}
	if _, err := s.file.ReadAt(b, s.size-trailerSize); err != nil || string(b[24:]) != sealMagic || binary.BigEndian.Uint32(b) != crc32.Checksum(b[4:], castagnoli) {
		return false
	}
	s.count = int(binary.BigEndian.Uint32(b[4:]))
	s.end = int64(binary.BigEndian.Uint64(b[8:]))
	s.until = time.Unix(0, int64(binary.BigEndian.Uint64(b[16:])))
	s.sealed = s.end+int64(s.count)*entrySize+trailerSize == s.size
	return s.sealed
}

// parse decodes and verifies the record at the start of b.
func parse(b []byte) (k key, size int, ok bool) {
	if len(b) < headerSize {
		return k, 0, false
	}
	size = int(binary.BigEndian.Uint32(b[4:]))
	if size < 0 || size > len(b)-headerSize || binary.BigEndian.Uint32(b) != crc32.Checksum(b[4:headerSize+size], castagnoli) {
		return k, 0, false
	}
	return readKey(b[8:]), size, true
}

// record returns the encoding of a record.
func record(k key, data []byte) []byte {
	b := make([]byte, 4, headerSize+len(data))
	b = binary.BigEndian.AppendUint32(b, uint32(len(data)))
	b = append(k.append(b), data...)
	binary.BigEndian.PutUint32(b, crc32.Checksum(b[4:], castagnoli))
	return b
}

// append writes a record. After a failure, it removes any partial data.
func (s *segment) append(k key, data []byte, now time.Time) error {
	b := record(k, data)
	if _, err := s.file.WriteAt(b, s.end); err != nil {
		return errors.Join(err, s.file.Truncate(s.end))
	}
	s.entries = append(s.entries, entry{k, uint32(s.end), uint32(len(data))})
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
		b = e.key.append(b)
		b = binary.BigEndian.AppendUint32(b, e.offset)
		b = binary.BigEndian.AppendUint32(b, e.size)
	}
	trailer := len(b)
	b = append(b, 0, 0, 0, 0)
	b = binary.BigEndian.AppendUint32(b, uint32(len(sorted)))
	b = binary.BigEndian.AppendUint64(b, uint64(s.end))
	b = binary.BigEndian.AppendUint64(b, uint64(s.until.UnixNano()))
	b = append(b, sealMagic...)
	binary.BigEndian.PutUint32(b[trailer:], crc32.Checksum(b[trailer+4:], castagnoli))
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
	b := make([]byte, min(most, s.count-from)*entrySize)
	if _, err := s.file.ReadAt(b, s.end+int64(from)*entrySize); err != nil {
		return nil, fmt.Errorf("read the index of output: %w", err)
	}
	entries := make([]entry, 0, len(b)/entrySize)
	for ; len(b) > 0; b = b[entrySize:] {
		entries = append(entries, entry{readKey(b), binary.BigEndian.Uint32(b[24:]), binary.BigEndian.Uint32(b[28:])})
	}
	return entries, nil
}

// holds reports whether e locates a record that has not been erased. The index has no checksum, so
// a damaged entry can point outside the records.
func (s *segment) holds(e entry) bool {
	return e.size > 0 && int64(e.offset)+headerSize+int64(e.size) <= s.end
}

// read returns the data of a record.
func (s *segment) read(e entry) ([]byte, error) {
	b := make([]byte, headerSize+int(e.size))
	if _, err := s.file.ReadAt(b, int64(e.offset)); err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	if k, size, ok := parse(b); !ok || k != e.key || size != int(e.size) {
		return nil, errDamaged
	}
	return b[headerSize:], nil
}

// erase overwrites a record.
func (s *segment) erase(e entry) error {
	_, err := s.file.WriteAt(record(key{}, bytes.Repeat([]byte{0}, int(e.size))), int64(e.offset))
	return err
}
