package output

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rowlock/rowlock/store/disk"
)

// Config configures a Store.
type Config struct {
	// Dir is a directory that contains only the segments. It is created if necessary.
	Dir string
	// Bytes limits the total size of the segments. Age is how long a segment is kept after its last record.
	Bytes int64
	Age   time.Duration
	// Space returns the disk's free and total bytes, and the reserve for the log and the state; see disk.Room. It returns zeros if they are
	// unknown.
	Space  func() (free, total, reserve uint64)
	Logger *slog.Logger
	Now    func() time.Time
}

const (
	// segments is the number of segments into which Config.Bytes is divided. Output is removed one segment at a time.
	segments                 = 16
	minSegment, largeSegment = 64 << 10, 16 << 20
	// spaceAge is how long a measurement of the free space is cached.
	spaceAge = time.Second
	suffix   = ".output"
)

// Store holds the task output of one member.
type Store struct {
	config Config

	mu        sync.RWMutex // guards the fields below and the contents of the segments
	segments  []*segment   // oldest first; records are appended to the last
	next      uint64       // number of the next segment
	checkedAt time.Time    // when the free space was last measured
	full      bool         // whether the disk was too full at checkedAt
}

// Open opens the segments in c.Dir.
func Open(c Config) (*Store, error) {
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("create the output directory: %w", err)
	}
	files, err := os.ReadDir(c.Dir) // sorted by name
	if err != nil {
		return nil, fmt.Errorf("list output: %w", err)
	}
	s := &Store{config: c}
	for _, f := range files {
		number, err := strconv.ParseUint(strings.TrimSuffix(f.Name(), suffix), 16, 64)
		if err != nil || !strings.HasSuffix(f.Name(), suffix) {
			continue
		}
		segment, err := openSegment(filepath.Join(c.Dir, f.Name()))
		if err != nil {
			return nil, errors.Join(err, s.Close())
		}
		s.segments, s.next = append(s.segments, segment), number+1
	}
	for i, segment := range s.segments {
		if i < len(s.segments)-1 && !segment.sealed {
			s.seal(segment)
		}
	}
	return s, nil
}

// Close closes the files.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var errs []error
	for _, segment := range s.segments {
		errs = append(errs, segment.file.Close())
	}
	s.segments = nil
	return errors.Join(errs...)
}

// Record is a piece of an attempt's output.
type Record struct {
	// Task and Token identify the lease. Attempt is the attempt number, and Sequence numbers the records of the lease.
	Task, Token       uint64
	Attempt, Sequence uint32
	Data              []byte
}

func (r *Record) key() key { return key{r.Task, r.Token, r.Attempt, r.Sequence} }

// Append stores a record. It returns disk.ErrNoSpace if the disk is too full for any output.
func (s *Store) Append(r *Record) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.config.Now()
	if s.freeSpace(now); s.full {
		return disk.ErrNoSpace
	}
	for s.size()+headerSize+int64(len(r.Data)) > s.config.Bytes && len(s.segments) > 1 {
		s.dropOldest()
	}
	last, err := s.last()
	if err != nil {
		return disk.NoSpace(err)
	}
	if err := last.append(r.key(), r.Data, now); err != nil {
		return disk.NoSpace(err)
	}
	if last.end >= min(max(s.config.Bytes/segments, minSegment), largeSegment) {
		s.seal(last)
	}
	return nil
}

// last returns the segment to append to, creating it if necessary. The caller must hold s.mu.
func (s *Store) last() (*segment, error) {
	if n := len(s.segments); n > 0 && !s.segments[n-1].sealed && s.segments[n-1].end < largeSegment {
		return s.segments[n-1], nil
	}
	segment, err := createSegment(filepath.Join(s.config.Dir, fmt.Sprintf("%016x%s", s.next, suffix)))
	if err != nil {
		return nil, err
	}
	s.segments = append(s.segments, segment)
	s.next++
	return segment, nil
}

func (s *Store) seal(segment *segment) {
	if err := segment.seal(); err != nil {
		s.config.Logger.Debug("cannot write the output index; keeping it in memory", "error", err)
	}
}

// size returns the total size of the segments. The caller must hold s.mu.
func (s *Store) size() (bytes int64) {
	for _, segment := range s.segments {
		bytes += segment.size
	}
	return bytes
}

// Bytes returns the total size of the segment files.
func (s *Store) Bytes() int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.size()
}

// dropOldest removes the oldest segment. The caller holds mu.
func (s *Store) dropOldest() {
	oldest := s.segments[0]
	s.segments = s.segments[1:]
	if err := errors.Join(os.Remove(oldest.file.Name()), oldest.file.Close()); err != nil {
		s.config.Logger.Warn("cannot remove old output", "error", err)
	}
}

// Tend removes expired output, and more if the disk is low on space. It should be called periodically.
func (s *Store) Tend() {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.config.Now()
	for len(s.segments) > 0 && now.Sub(s.segments[0].until) > s.config.Age {
		s.dropOldest()
	}
	s.freeSpace(now)
}

// freeSpace removes segments, oldest first, while the free space is less than twice the reserve for the log and the state. Output is
// therefore given up before the member rejects tasks or transfers leadership. If that is not enough, freeSpace sets s.full, and Append
// rejects records. The caller must hold s.mu.
func (s *Store) freeSpace(now time.Time) {
	if age := now.Sub(s.checkedAt); age >= 0 && age < spaceAge {
		return
	}
	s.checkedAt = now
	free, total, reserve := s.config.Space()
	if total == 0 {
		return
	}
	for free < 2*reserve && len(s.segments) > 0 {
		free += uint64(s.segments[0].size)
		s.dropOldest()
	}
	s.full = free < 2*reserve
}
