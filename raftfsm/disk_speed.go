package raftfsm

import (
	"log/slog"
	"sync"
	"time"
)

const (
	// slowWrite is the log write latency at which a disk is too slow for a leader. A healthy disk
	// takes less than 10 ms.
	slowWrite = 500 * time.Millisecond
	// slowWrites is the number of consecutive slow writes that mark a disk as slow, so that a
	// single pause does not.
	slowWrites = 5
	// slowFor is how long the measurements remain valid after the last write.
	slowFor = time.Minute
	// hangTimeout is how long a leader continues to send heartbeats while a write is stalled.
	hangTimeout = 3 * time.Second
	// A write that takes stalledWrite or longer is logged, at most once per stallWarningEvery.
	stalledWrite, stallWarningEvery = time.Second, 10 * time.Second
)

// diskSpeed tracks the latency of recent log writes, and detects a stalled write.
type diskSpeed struct {
	logger    *slog.Logger  // may be nil
	hangAfter time.Duration // replaces hangTimeout if it is longer

	mu   sync.Mutex // guards the fields below
	took [slowWrites]time.Duration
	next int
	at   time.Time

	began  time.Time // start of the write in progress, or zero
	warned time.Time // when a stall was last logged
}

// time runs write and records its latency if it succeeds.
func (s *diskSpeed) time(write func() error) error {
	start := time.Now()
	s.begin(start)
	err := write()
	s.begin(time.Time{})
	if err == nil {
		s.observe(time.Since(start), time.Now())
	}
	return err
}

func (s *diskSpeed) begin(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.began = at
}

// hangs reports whether the write in progress has been stalled for so long that another member
// should lead.
func (s *diskSpeed) hangs() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.began.IsZero() && time.Since(s.began) > max(s.hangAfter, hangTimeout)
}

// observe records the latency of a write.
func (s *diskSpeed) observe(took time.Duration, now time.Time) {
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

// slow returns the lowest latency of the last slowWrites writes, and reports whether even that
// latency is too high.
func (s *diskSpeed) slow(now time.Time) (lowest time.Duration, slow bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.at) > slowFor {
		return 0, false
	}
	lowest = s.took[0]
	for _, t := range s.took[1:] {
		lowest = min(lowest, t)
	}
	return lowest, lowest >= slowWrite
}
