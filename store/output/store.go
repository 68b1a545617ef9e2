package output

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/rowlock/rowlock/store/disk"
)

// Config configures a Store.
type Config struct {
	// Dir is a directory that contains only the segments. It is created if necessary.
	Dir string
	// Bytes limits the total size of the segments. Age is how long a segment is kept after its last
	// record.
	Bytes int64
	Age   time.Duration
	// Space returns the disk's free and total bytes, and the reserve for the log and the state; see
	// disk.Room. It returns zeros if they are unknown.
	Space  func() (free, total, reserve uint64)
	Logger *slog.Logger
	Now    func() time.Time
}

const (
	// segments is the number of segments into which Config.Bytes is divided. Output is removed one
	// segment at a time.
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
	segments  []*segment   // oldest first; records are appended to the last of their team
	next      uint64       // number of the next segment
	checkedAt time.Time    // when the free space was last measured
	full      bool         // whether the disk was too full at checkedAt
}

// Open opens the segments in c.Dir.
func Open(c Config) (*Store, error) {
	if err := disk.MkdirAll(c.Dir); err != nil {
		return nil, fmt.Errorf("create the output directory: %w", err)
	}
	files, err := os.ReadDir(c.Dir) // sorted by name
	if err != nil {
		return nil, fmt.Errorf("list output: %w", err)
	}
	s := &Store{config: c}
	for _, f := range files {
		number, team, ok := parseSegmentName(f.Name())
		if !ok {
			continue
		}
		segment, err := openSegment(filepath.Join(c.Dir, f.Name()))
		if err != nil {
			return nil, errors.Join(err, s.Close())
		}
		segment.team = team
		s.segments = append(s.segments, segment)
		s.next = number + 1
	}
	newer := map[uint32]bool{}
	for _, segment := range slices.Backward(s.segments) {
		if newer[segment.team] && !segment.sealed {
			s.seal(segment)
		}
		newer[segment.team] = true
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
	// Task and Token identify the lease. Attempt is the attempt number, and Sequence numbers the
	// records of the lease.
	Task, Token       uint64
	Attempt, Sequence uint32
	Data              []byte
	// Team is charged for the record. Read does not return it.
	Team string
}

func (r *Record) key() key { return key{r.Task, r.Token, r.Attempt, r.Sequence} }

// Append stores a record. It returns disk.ErrNoSpace if the disk is too full for any output.
func (s *Store) Append(r *Record) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.config.Now()
	s.freeSpace(now)
	if s.full {
		return disk.ErrNoSpace
	}
	for s.size()+headerSize+int64(len(r.Data)) > s.config.Bytes && len(s.segments) > 1 {
		s.drop(s.victim())
	}
	last, err := s.last(teamNumber(r.Team))
	if err != nil {
		return disk.NoSpace(err)
	}
	if err := last.append(r.key(), r.Data, now); err != nil {
		return disk.NoSpace(err)
	}
	s.sealIfFull()
	return nil
}

// last returns the segment to which a team appends, creating it if necessary. The caller must hold
// s.mu.
func (s *Store) last(team uint32) (*segment, error) {
	segment, team := s.activeOf(team)
	if segment != nil {
		return segment, nil
	}
	segment, err := createSegment(filepath.Join(s.config.Dir, segmentName(s.next, team)))
	if err != nil {
		return nil, err
	}
	segment.team = team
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

// drop removes a segment. The caller holds mu.
func (s *Store) drop(i int) {
	oldest := s.segments[i]
	s.segments = slices.Delete(s.segments, i, i+1)
	if err := errors.Join(os.Remove(oldest.file.Name()), oldest.file.Close()); err != nil {
		s.config.Logger.Warn("cannot remove old output", "error", err)
	}
}

// Tend removes expired output, and more if the disk is low on space. It should be called
// periodically.
func (s *Store) Tend() {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.config.Now()
	for i := len(s.segments) - 1; i >= 0; i-- {
		if now.Sub(s.segments[i].until) > s.config.Age {
			s.drop(i)
		}
	}
	s.freeSpace(now)
}

// freeSpace removes segments while the free space is less than twice the reserve for the log and
// the state. Output is therefore given up before the member rejects tasks or transfers leadership.
// If that is not enough, freeSpace sets s.full, and Append rejects records. The caller must hold
// s.mu.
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
		i := s.victim()
		free += uint64(s.segments[i].size)
		s.drop(i)
	}
	s.full = free < 2*reserve
}
