package output

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
)

const (
	// maxRecord is more than the size in bytes of any record that a server accepts.
	maxRecord = 256 << 10
	// searchBytes limits the bytes that one scan checksums in search of records behind damage.
	// Only output that resembles many headers reaches it.
	searchBytes = 1 << 30
)

// scan finds the records of a segment without an index. It erases what lies between and after them,
// which is damaged or was torn by a crash, because no later erasure could tell whose output it is.
func (s *segment) scan() error {
	data, err := io.ReadAll(io.NewSectionReader(s.file, 0, s.size))
	if err != nil {
		return fmt.Errorf("read output: %w", err)
	}

	// Output is best effort, so the store opens even if the disk refuses these writes.
	search := searcher{budget: searchBytes}
	for at := len(magic); at < len(data); {
		k, size, ok := parse(data[at:])
		if !ok {
			length, found := search.skip(data[at:])
			if !found {
				break
			}
			size = length - headerSize
			_ = s.erase(entry{offset: uint32(at), size: uint32(size)})
		}
		if k.task != 0 {
			s.entries = append(s.entries, entry{k, uint32(at), uint32(size)})
		}
		at += headerSize + size
		s.end = int64(at)
	}

	if s.end == 0 && !bytes.HasPrefix(data, []byte(magic)) { // not a segment
		s.sealed = true
		return nil
	}
	s.end = max(s.end, int64(len(magic)))
	if s.end < s.size && s.file.Truncate(s.end) == nil {
		s.size = s.end
	}
	return nil
}

// searcher finds the end of a record that is not intact.
type searcher struct{ budget int }

// skip returns the offset of the first intact record after the one at the start of b.
//
// Output can itself contain what looks like records. skip therefore trusts the size in the header
// if a record follows there, or else the checksum, and takes any record only if both are wrong.
func (s *searcher) skip(b []byte) (offset int, found bool) {
	if len(b) < headerSize {
		return 0, false
	}
	declared := headerSize + int(binary.BigEndian.Uint32(b[4:]))
	if declared >= headerSize && declared <= len(b) && (declared == len(b) || s.startsRecord(b[declared:])) {
		return declared, true
	}

	first := 0
	for at := headerSize; at <= len(b) && s.budget > 0 && (first == 0 || at <= maxRecord); at++ {
		if at < len(b) && !s.startsRecord(b[at:]) {
			continue
		}
		if hasLength(b, at) {
			return at, true
		}
		if first == 0 && at < len(b) {
			first = at
		}
	}
	torn := declared > len(b) && declared <= maxRecord
	return first, first > 0 && !torn
}

func (s *searcher) startsRecord(b []byte) bool {
	if len(b) < headerSize {
		return false
	}
	size := int(binary.BigEndian.Uint32(b[4:]))
	if size < 0 || size > len(b)-headerSize {
		return false
	}
	s.budget -= size
	_, _, ok := parse(b)
	return ok
}

// hasLength reports whether the checksum at the start of b is that of a record of the given length.
func hasLength(b []byte, length int) bool {
	sum := crc32.Checksum(binary.BigEndian.AppendUint32(nil, uint32(length-headerSize)), castagnoli)
	return crc32.Update(sum, castagnoli, b[8:length]) == binary.BigEndian.Uint32(b)
}
