package journal

import (
	"context"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// A replay that makes no progress for this long, plus twice what the first run took, is not going
// to reach the remaining entries.
const (
	minReplayWait = time.Second
	maxReplayWait = 30 * time.Second
)

// replay tracks how far the handler has replayed the journal, for the calls that must not overtake
// it.
type replay struct {
	progress int       // increases when an entry is reached or a held call continues
	held     int       // calls in an experiment
	barrier  *slot     // the first failure that new work waits for; nil once the barrier has been passed
	passed   time.Time // when that was
}

// reach notes that the handler has reached a name. The caller holds mu.
func (j *Journal) reach(s *slot) {
	if !s.reached && s.entry() != nil {
		j.replay.progress++
		j.notify()
	}
	s.reached = true
}

// firstFailure returns the first failure that the handler may have acted on, or nil. A later
// checkpoint takes its place, because the handler may skip the entries before that. The caller
// holds mu.
func (j *Journal) firstFailure() (first *slot) {
	for i := range j.loaded {
		s := &j.loaded[i]
		e := s.entry()
		failed := e.GetState() == pb.JournalEntry_failed || e.GetState() == pb.JournalEntry_timed_out
		switch {
		case s.kind == pb.JournalEntry_checkpoint && first != nil:
			first = s
		case first != nil, !failed && !e.GetInterrupted():
		case s.kind == pb.JournalEntry_step && j.backoffOf(s.name) == nil, s.kind != pb.JournalEntry_step && !e.GetProvisional():
			first = s
		}
	}
	return first
}

// unreached returns the entries from a failure on that the handler has not reached. saved reports
// whether a checkpoint was saved after the failure.
func (j *Journal) unreached(failure *pb.JournalEntry) (later []*slot, saved bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for i := range j.loaded {
		s := &j.loaded[i]
		if e := s.entry(); !s.isMarker() && e.GetPosition() != 0 && (e.GetNumber() >= failure.GetNumber() || e.GetPosition() > failure.GetNumber()) {
			saved = saved || s.kind == pb.JournalEntry_checkpoint
			if !s.reached {
				later = append(later, s)
			}
		}
	}
	return later, saved
}

// replayWait returns how long the replay may take to get from a failure to an entry. next may be nil.
func (j *Journal) replayWait(failure *pb.JournalEntry, d detail, next *slot) time.Duration {
	gap := min(durationOf(d.Elapsed), maxReplayWait) // a failed step is replayed at once, but the other branches are not faster
	if next != nil {
		gap += min(max(next.entry().GetStartedAt().AsTime().Sub(failure.GetFinishedAt().AsTime()), -gap), maxReplayWait)
	}
	return j.limitPatience(min(minReplayWait+2*gap, maxReplayWait))
}

// replayWatch is a wait for the handler to reach entries.
type replayWatch struct {
	failure *pb.JournalEntry
	detail  detail
	later   []*slot // the entries that remain
	// These are called with mu held, and may be nil. stop ends the wait early, and extend continues
	// it beyond its bound.
	stop, extend func() bool
}

// await reports whether the handler has reached all entries. It gives up when the replay stops
// making progress, or ctx is done.
func (j *Journal) await(ctx context.Context, w *replayWatch) bool {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for progress, expired := -1, false; ; {
		j.mu.Lock()
		for len(w.later) > 0 && w.later[0].reached {
			w.later = w.later[1:]
		}
		progressed := progress != j.replay.progress || (expired && w.extend != nil && w.extend())
		over := len(w.later) == 0 || j.fatalErr != nil || j.finished || (expired && !progressed) || (w.stop != nil && w.stop())
		changes := j.changes()
		progress = j.replay.progress
		expired = false
		j.mu.Unlock()
		if over || ctx.Err() != nil {
			return len(w.later) == 0
		}
		if progressed {
			timer.Reset(j.replayWait(w.failure, w.detail, w.later[0]))
		}
		select {
		case <-changes:
		case <-ctx.Done():
		case <-timer.C:
			expired = true
		}
	}
}

// mayContinue returns an error if the attempt has ended while an operation waited.
func (s *scope) mayContinue() error {
	j := s.journal
	if j.ctx.Err() != nil {
		return j.noteInterruption(interruption(j.ctx))
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return s.refusal()
}

// awaitCancellation delays the replay of a step that the handler cancelled until it does so again,
// so that errors arrive in the same order.
func (c *stepCall) awaitCancellation(e *pb.JournalEntry, d detail) {
	j := c.journal
	// The wait lasts for its whole bound, and outlasts an experiment with the failure that
	// cancelled the step.
	never := &slot{}
	never.current.Store(&pb.JournalEntry{StartedAt: e.GetFinishedAt()})
	j.await(c.ctx, &replayWatch{failure: e, detail: d, later: []*slot{never}, extend: func() bool { return j.replay.held > 0 }})
}

// awaitBarrier holds new work until the handler has replayed what it did about earlier failures. A
// branch that such a failure stopped is then stopped again, instead of continuing after its
// compensation.
func (s *scope) awaitBarrier(ctx context.Context) error {
	j := s.journal
	j.mu.Lock()
	first := j.replay.barrier
	j.mu.Unlock()
	if first == nil {
		return nil
	}
	w := &replayWatch{failure: first.entry(), extend: func() bool { return j.replay.held > 0 }}
	if w.failure == nil { // an experiment has removed it, so the handler has reached all later entries
		return nil
	}
	w.stop = func() bool {
		abandoned, _ := s.abandoned()
		return j.replay.barrier == nil || abandoned
	}
	var err error
	if w.detail, err = j.detailOf(w.failure); err != nil {
		return err
	}
	w.later, _ = j.unreached(w.failure)
	s.atBarrier(1)
	j.await(ctx, w)
	s.atBarrier(-1)
	if err := s.mayContinue(); err != nil || ctx.Err() != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if abandoned, _ := s.abandoned(); abandoned {
		return nil // the barrier stays for the other branches
	}
	if j.replay.barrier != nil {
		j.replay.barrier = nil
		j.replay.passed = time.Now()
	}
	j.notify()
	return nil
}

// awaitReaction delays new work shortly after the barrier, if the handler may still stop the
// branch: the last entry may be the failure itself, whose error is on its way to an errgroup or
// Parallel. It returns ErrSuspended if Parallel has abandoned the branch.
func (s *scope) awaitReaction(ctx context.Context) error {
	j := s.journal
	j.mu.Lock()
	passed := j.replay.passed
	hasFailures := j.replay.barrier != nil || !j.replay.passed.IsZero()
	j.mu.Unlock()
	left := j.limitPatience(goroutineGrace) - time.Since(passed)
	cancellable := left > 0 && ctx.Done() != nil && ctx.Done() != j.ctx.Done() && CurrentGoroutine() != j.root.owner
	if hasFailures && (cancellable || s.group != nil) && s.isStopped(ctx, left, cancellable) {
		return ErrSuspended
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for branch := s; branch.group != nil && ctx.Err() == nil; branch = branch.parent {
		branch.startedNewWork = true
	}
	return nil
}

// isStopped waits up to d while the branch could be cancelled or abandoned, and suspends it if it
// is abandoned.
func (s *scope) isStopped(ctx context.Context, d time.Duration, cancellable bool) bool {
	j := s.journal
	s.atBarrier(1)
	defer s.atBarrier(-1)
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	for {
		j.mu.Lock()
		abandoned, undecided := s.abandoned()
		if abandoned {
			s.waits = append(s.waits, yield) // Parallel drops it, and returns the other branch's error again
		}
		changes := j.changes()
		j.mu.Unlock()
		if abandoned || (!undecided && !cancellable) || ctx.Err() != nil {
			return abandoned
		}
		select {
		case <-changes:
		case <-ctx.Done():
		}
	}
}
