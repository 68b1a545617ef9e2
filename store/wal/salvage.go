package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
)

// Salvage calls visit for the consecutive entries that follow the index after in a damaged log.
// Unlike OpenReadOnly, it continues past damage, so that only the loss of one of these entries ends
// them. It reports whether they are known to reach the end of the log. It changes no file.
//
// Salvage returns fs.ErrNotExist if dir contains no log, and ErrFormat if a newer version wrote it.
func Salvage(dir string, after uint64, visit func(index uint64, entry []byte) error) (whole bool, err error) {
	numbers, err := (&Log{dir: dir}).listSegments()
	if err != nil {
		return false, err
	}
	s := &salvage{dir: dir, after: after, hole: true}
	for _, number := range numbers {
		if err := s.scan(number); err != nil {
			return false, err
		}
	}

	closed, err := readEndMarker(dir)
	if err != nil {
		return false, err
	}
	lacksEnd := s.end.before(closed) || (s.sealed && !slices.Contains(numbers, s.end.segment+1))
	intact, err := s.read(visit)
	return intact && !lacksEnd && !s.hole && !s.lost, err
}

// salvage holds the state of one call of Salvage.
type salvage struct {
	dir   string
	after uint64
	found []salvaged // the entries from after+1 on

	end    endMarker // where the last readable record ends
	sealed bool      // whether that record is a seal
	hole   bool      // whether records may be missing since the last readable entry
	lost   bool      // whether an entry that follows after may be missing
}

// salvaged is the location and the header of an entry.
type salvaged struct {
	segment uint64
	offset  int
	header  recordHeader
}

// scan applies every record of a segment that has an intact header.
func (s *salvage) scan(number uint64) error {
	b, err := os.ReadFile(filepath.Join(s.dir, segmentName(number)))
	if err != nil {
		return fmt.Errorf("salvage log: %w", err)
	}
	header, damage := decodeSegmentHeader(b, number)
	if errors.Is(damage, ErrFormat) {
		return damage
	}

	// Without its header, a segment cannot be told from the earlier contents of a recycled file,
	// whose deletions must not be repeated.
	known := header.number == number
	if !known {
		header.salt = firstSalt(b)
		s.hole = true
	}
	for at := headerSize; at+headerSize <= len(b); {
		h, ok := decodeRecordHeader(b[at:], header.salt, uint32(at))
		if !ok || at+h.length() > len(b) {
			at += 8
			continue
		}
		follows := s.end == endMarker{number, int64(at)} || (s.sealed && s.end.segment+1 == number && at == headerSize)
		s.hole = s.hole || !follows
		if known || h.kind == kindEntry {
			s.apply(salvaged{number, at, h})
		}
		at += h.length()
		s.end = endMarker{number, int64(at)}
		s.sealed = h.kind == kindSeal
	}
	s.hole = s.hole || (known && damage != nil) // the file is truncated
	return nil
}

// firstSalt returns the salt of the first intact record header in b.
func firstSalt(b []byte) uint32 {
	for at := headerSize; at+headerSize <= len(b); at += 8 {
		salt := binary.BigEndian.Uint32(b[at:])
		if _, ok := decodeRecordHeader(b[at:], salt, uint32(at)); ok {
			return salt
		}
	}
	return 0
}

func (s *salvage) apply(r salvaged) {
	index := r.header.index
	first := s.after + 1
	next := first + uint64(len(s.found))
	switch r.header.kind {
	case kindEntry:
		s.lost = s.lost || index > next || (s.hole && index > first)
		s.hole = false
		if index >= first && index <= next { // the deletion of the entries that it replaces may be lost
			s.found = append(s.found[:index-first], r)
		}
	case kindCutBack:
		s.found = s.found[:min(max(index, first), next)-first]
	case kindCutFront:
		if index > first {
			s.found = nil
			s.lost = true
		}
	}
}

// read passes the entries that were found to visit, up to the first damaged one. It reports whether
// all were intact.
func (s *salvage) read(visit func(index uint64, entry []byte) error) (intact bool, err error) {
	var b []byte
	for i, r := range s.found {
		if i == 0 || r.segment != s.found[i-1].segment {
			if b, err = os.ReadFile(filepath.Join(s.dir, segmentName(r.segment))); err != nil {
				return false, fmt.Errorf("salvage log: %w", err)
			}
		}
		body := b[r.offset+headerSize:][:r.header.size]
		if crc32.Checksum(body, castagnoli) != r.header.sum {
			return false, nil
		}
		if err := visit(r.header.index, body); err != nil {
			return false, err
		}
	}
	return true, nil
}
