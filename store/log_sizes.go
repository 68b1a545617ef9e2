package store

import (
	"fmt"
	"sort"
	"sync"
)

// logSizes tracks the size of the log as a running total per entry. It uses 8 bytes of memory per
// entry.
//
// Invariant: the entries are consecutive. Entry first starts at offset base, and entry first+i ends
// at ends[i].
type logSizes struct {
	mu      sync.Mutex // guards the fields below
	first   uint64
	base    uint64
	ends    []uint64
	dropped int // deleted elements that precede ends in its backing array

	pieces uint64 // number of pieces of the last entry that load has seen
}

// load adds a piece found in raft.db. Pieces must arrive in index order. It returns ErrCorrupt for
// a gap, but missing pieces at the end of an entry are detected only when the entry is read.
func (s *logSizes) load(index, piece, size uint64) error {
	next := s.first + uint64(len(s.ends))
	switch {
	case len(s.ends) > 0 && index == next-1 && piece == s.pieces:
		s.ends[len(s.ends)-1] += size
		s.pieces++
		return nil
	case piece == 0 && (len(s.ends) == 0 || index == next):
		s.set(index, size)
		s.pieces = 1
		return nil
	}
	return fmt.Errorf("%w: raft log: data is missing before piece %d of entry %d", ErrCorrupt, piece, index)
}

// set records the size of a written entry, and discards the sizes previously recorded at or after
// its index.
func (s *logSizes) set(index, size uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.ends) == 0 || index < s.first || index > s.first+uint64(len(s.ends)) {
		s.first = index
		s.base = 0
		s.ends = s.ends[:0]
	}
	s.ends = s.ends[:index-s.first]
	s.ends = append(s.ends, s.end()+size)
}

// last returns the index of the newest entry, or 0 if the log is empty.
func (s *logSizes) last() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.ends) == 0 {
		return 0
	}
	return s.first + uint64(len(s.ends)) - 1
}

// end returns the offset at which the last entry ends. The caller must hold s.mu.
func (s *logSizes) end() uint64 {
	if len(s.ends) == 0 {
		return s.base
	}
	return s.ends[len(s.ends)-1]
}

// delete removes the entries in [from, to]. The range must be a prefix or suffix of the log, which
// is all that Raft deletes.
func (s *logSizes) delete(from, to uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := s.first + uint64(len(s.ends))
	switch {
	case len(s.ends) == 0 || to < s.first || from >= next:
	case from <= s.first && to >= next-1:
		s.ends = s.ends[:0]
	case from <= s.first:
		n := to + 1 - s.first
		s.base = s.ends[n-1]
		s.ends = s.ends[n:]
		s.first = to + 1
		// Copy only when most of the array is unused, because the log can have millions of entries
		// and each call deletes few.
		s.dropped += int(n)
		if s.dropped > len(s.ends) {
			s.ends = append(make([]uint64, 0, len(s.ends)+1024), s.ends...)
			s.dropped = 0
		}
	default:
		s.ends = s.ends[:from-s.first]
	}
}

// Bytes returns the approximate size of the log's entries in bytes.
func (l *LogStore) Bytes() uint64 {
	l.sizes.mu.Lock()
	defer l.sizes.mu.Unlock()
	return l.sizes.end() - l.sizes.base
}

// FileBytes returns the size of the log's files, including free space. Files that cannot be read
// count as 0.
func (l *LogStore) FileBytes() uint64 {
	n := uint64(fileSize(l.dir.Log()))
	if l.segments != nil {
		n += uint64(l.segments.Size())
	}
	return n
}

// FreeBytes returns the approximate number of unused bytes in the log's files.
func (l *LogStore) FreeBytes() uint64 {
	l.fileMu.RLock()
	free := uint64(l.bolt.Stats().FreeAlloc)
	l.fileMu.RUnlock()
	if l.segments != nil {
		if size, used := uint64(l.segments.Size()), l.Bytes(); size > used {
			free += size - used
		}
	}
	return free
}

// Entries returns the number of entries in the log.
func (l *LogStore) Entries() int {
	l.sizes.mu.Lock()
	defer l.sizes.mu.Unlock()
	return len(l.sizes.ends)
}

// KeepFrom returns the first index of the longest suffix of the log that fits in the given number
// of bytes. Deleting the earlier entries limits the log to that size. It returns the last index
// plus one if not even the last entry fits, and 0 if the log is empty.
func (l *LogStore) KeepFrom(bytes uint64) uint64 {
	s := &l.sizes
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.ends) == 0 {
		return 0
	}
	end := s.end()
	if end-s.base <= bytes {
		return s.first
	}
	return s.first + 1 + uint64(sort.Search(len(s.ends), func(i int) bool { return end-s.ends[i] <= bytes }))
}

// BytesBehind returns the approximate size in bytes of the entries after index.
func (l *LogStore) BytesBehind(index uint64) uint64 {
	s := &l.sizes
	s.mu.Lock()
	defer s.mu.Unlock()
	switch next := s.first + uint64(len(s.ends)); {
	case len(s.ends) == 0 || index >= next-1:
		return 0
	case index < s.first:
		return s.end() - s.base
	}
	return s.end() - s.ends[index-s.first]
}
