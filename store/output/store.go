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

// A Store is a directory of segments, which are files of records (segment.go). Each team, meaning
// the clients whose tokens can change the same queues, appends to its own active segment
// (share.go). A full segment is sealed: its index is written to the file, and it receives no more
// records. Output is removed one whole segment at a time, for one of three reasons:
//
//   - The segments together would exceed Config.Bytes (Append).
//   - A segment's last record is older than Config.Age (Tend).
//   - The disk is low on space (freeSpace).

// Config configures a Store.
type Config struct {
	// Dir is a directory that contains only the segments. It is created if necessary.
	Dir string
	// Bytes limits the total size of the segments.
	Bytes int64
	// Age is how long a segment is kept after its last record.
	Age time.Duration
	// Space returns the disk's free and total bytes, and the reserve for the log and the state; see
	// disk.Room. It returns zeros if they are unknown.
	Space  func() (free, total, reserve uint64)
	Logger *slog.Logger
	Now    func() time.Time
}

const (
	// segments is the number of segments into which Config.Bytes is divided. Output is removed one
	// segment at a time.
	segments = 16
	// minSegment and largeSegment are the lower and upper bounds of the target size of a segment,
	// which is Config.Bytes / segments. When the active segments together reach the target size,
	// sealIfFull seals the largest one.
	minSegment   = 64 << 10
	largeSegment = 16 << 20

	// spaceAge is how long a measurement of the free space is cached.
	spaceAge = time.Second

	// suffix ends the file name of a segment.
	suffix = ".output"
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

// Open opens the segments in config.Dir.
func Open(config Config) (*Store, error) {
	if err := disk.MkdirAll(config.Dir); err != nil {
		return nil, fmt.Errorf("create the output directory: %w", err)
	}
	files, err := os.ReadDir(config.Dir) // sorted by name, and so oldest first
	if err != nil {
		return nil, fmt.Errorf("list output: %w", err)
	}

	s := &Store{config: config}
	for _, file := range files {
		number, team, ok := parseSegmentName(file.Name())
		if !ok {
			continue
		}
		segment, err := openSegment(filepath.Join(config.Dir, file.Name()))
		if err != nil {
			return nil, errors.Join(err, s.Close())
		}
		segment.team = team
		s.segments = append(s.segments, segment)
		s.next = number + 1
	}
	s.sealOlderSegments()
	return s, nil
}

// sealOlderSegments seals every segment except the newest of each team, which is the only one that
// the team appends to.
func (s *Store) sealOlderSegments() {
	hasNewer := map[uint32]bool{} // by team
	for _, segment := range slices.Backward(s.segments) {
		if hasNewer[segment.team] && !segment.sealed {
			s.seal(segment)
		}
		hasNewer[segment.team] = true
	}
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
	// Task and Token identify the lease.
	Task  uint64
	Token uint64
	// Attempt is the attempt number.
	Attempt uint32
	// Sequence numbers the records of the lease.
	Sequence uint32
	Data     []byte
	// Team is charged for the record. Read does not return it.
	Team string
}

func (r *Record) key() key {
	return key{task: r.Task, token: r.Token, attempt: r.Attempt, sequence: r.Sequence}
}

// Append stores a record. It returns disk.ErrNoSpace if the disk is too full for any output.
func (s *Store) Append(r *Record) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	now := s.config.Now()
	s.freeSpace(now)
	if s.full {
		return disk.ErrNoSpace
	}
	recordSize := headerSize + int64(len(r.Data))
	for s.size()+recordSize > s.config.Bytes && len(s.segments) > 1 {
		s.drop(s.victim())
	}

	segment, err := s.activeOrCreate(teamNumber(r.Team))
	if err != nil {
		return disk.NoSpace(err)
	}
	if err := segment.append(r.key(), r.Data, now); err != nil {
		return disk.NoSpace(err)
	}
	s.sealIfFull()
	return nil
}

// activeOrCreate returns the segment to which a team appends, creating it if necessary. The caller
// must hold s.mu.
func (s *Store) activeOrCreate(team uint32) (*segment, error) {
	segment, team := s.activeOf(team)
	if segment != nil {
		return segment, nil
	}

	path := filepath.Join(s.config.Dir, segmentName(s.next, team))
	segment, err := createSegment(path)
	if err != nil {
		return nil, err
	}
	segment.team = team
	s.segments = append(s.segments, segment)
	s.next++
	return segment, nil
}

// seal seals a segment. A failure is only logged, because the segment remains readable.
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

// drop removes the segment at index i, and deletes its file. The caller must hold s.mu.
func (s *Store) drop(i int) {
	file := s.segments[i].file
	s.segments = slices.Delete(s.segments, i, i+1)
	if err := errors.Join(os.Remove(file.Name()), file.Close()); err != nil {
		s.config.Logger.Warn("cannot remove old output", "error", err)
	}
}

// Tend removes expired output, and more if the disk is low on space. It should be called
// periodically.
func (s *Store) Tend() {
	s.mu.Lock()
	defer s.mu.Unlock()

	now := s.config.Now()
	for i := len(s.segments) - 1; i >= 0; i-- { // backward, because drop moves the later segments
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
		return // the free space is unknown
	}

	wantFree := 2 * reserve
	for free < wantFree && len(s.segments) > 0 {
		i := s.victim()
		free += uint64(s.segments[i].size)
		s.drop(i)
	}
	s.full = free < wantFree
}
