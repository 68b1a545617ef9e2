package raftfsm

import (
	"log/slog"
	"sync"
	"time"
)

const (
	// slowWrite is what a write to the log takes on a disk that is too slow for a leader: a healthy one takes under 10 ms.
	slowWrite = 500 * time.Millisecond
	// slowWrites is how many in a row must take that long. A single pause is no reason.
	slowWrites = 5
	// slowFor is how long that counts while nothing more is written.
	slowFor = time.Minute
	// hangTimeout is the default of RaftConfig.hang.
	hangTimeout = 3 * time.Second
	// stalledWrite is how long a single write must take to be logged, and stallWarningEvery how often that happens at most.
	stalledWrite, stallWarningEvery = time.Second, 10 * time.Second
)

// diskSpeed knows how long the last writes to the log took, and whether one hangs.
type diskSpeed struct {
	patience time.Duration // with a write, before it hangs
	logger   *slog.Logger  // nil: stalls are not logged

	mu   sync.Mutex // guards the rest
	took [slowWrites]time.Duration
	next int
	at   time.Time

	began  time.Time // the write that runs; zero: none does
	warned time.Time // when a stall was last logged
}

// time runs a write and takes how long it took, if it went well.
func (s *diskSpeed) time(write func() error) error {
	start := time.Now()
	s.begin(start)
	err := write()
	s.begin(time.Time{})
	if err == nil {
		s.note(time.Since(start), time.Now())
	}
	return err
}

func (s *diskSpeed) begin(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.began = at
}

// hangs reports whether a write has run for so long that another member should lead.
func (s *diskSpeed) hangs() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.began.IsZero() && time.Since(s.began) > s.patience
}

// note takes how long a write took.
func (s *diskSpeed) note(took time.Duration, now time.Time) {
	s.mu.Lock()
	s.took[s.next%slowWrites] = took
	s.next++
	s.at = now
	warn := s.logger != nil && took >= stalledWrite && now.Sub(s.warned) >= stallWarningEvery
	if warn {
		s.warned = now
	}
	s.mu.Unlock()
	if warn {
		s.logger.Warn("a write to the raft log stalled: the disk is overloaded, or the process was paused", "took", took)
	}
}

// slow returns the shortest of the last writes, and whether it was too long all the same.
func (s *diskSpeed) slow(now time.Time) (least time.Duration, slow bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.at) > slowFor {
		return 0, false
	}
	least = s.took[0]
	for _, t := range s.took[1:] {
		least = min(least, t)
	}
	return least, least >= slowWrite
}
