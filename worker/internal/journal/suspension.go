package journal

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// parkPoll is how often a parked wait checks for work outside operations.
const parkPoll = 20 * time.Millisecond

// wait is a request to suspend until all of some entries are ready, or the first.
type wait struct {
	numbers  []uint32
	first    bool
	forked   bool // it is not from the scope's owner
	shielded bool // see Shield
}

// yield waits for an entry that does not exist, so the task resumes at once, with a new timeout.
var yield = wait{numbers: []uint32{math.MaxUint32}}

// suspend suspends the scope, which stops all its goroutines at their next operation. It first parks the caller until they are waiting too
// or seem to be done, so that a wait does not starve them or hide their errors. The caller has entered an operation.
func (s *scope) suspend(ctx context.Context, w wait) error {
	j, caller := s.journal, s.caller(ctx)
	g, ok := caller.(*goroutineCaller)
	owner := ok && g.owns()
	w.forked = !owner
	j.mu.Lock()
	s.parked = append(s.parked, &w)
	j.notify()
	j.mu.Unlock()
	s.park(ctx, caller, owner)

	j.mu.Lock()
	defer j.mu.Unlock()
	err := s.refusal()
	switch {
	case !slices.Contains(s.parked, &w): // another wait has suspended the scope
		return ErrSuspended
	case err == nil && ctx.Err() != nil && j.ctx.Err() == nil && !errors.Is(context.Cause(ctx), ErrSuspended):
		err = interruption(ctx)
	case err == nil, errors.Is(err, ErrSuspended):
		s.unpark()
		return ErrSuspended
	}
	s.parked = slices.DeleteFunc(s.parked, func(p *wait) bool { return p == &w })
	return err
}

// unpark suspends the scope with all its parked waits. The caller holds mu.
func (s *scope) unpark() {
	for _, w := range s.parked {
		s.waits, s.forked = append(s.waits, *w), s.forked || w.forked
	}
	s.parked = nil
	s.journal.notify()
}

// park blocks while other goroutines of the scope are working.
func (s *scope) park(ctx context.Context, caller Caller, owner bool) {
	j, begin := s.journal, time.Now()
	var least time.Duration // of the patience, once other goroutines are known to exist
	for idleSince, started := begin, -1; ctx.Err() == nil; {
		j.mu.Lock()
		busy, over, changes := s.active > len(s.parked), s.refusal() != nil, j.changes()
		if busy || started != s.started {
			idleSince, started = time.Now(), s.started
		}
		if owner && s.active > 1 {
			least = goroutineGrace
		}
		j.mu.Unlock()
		if over || owner && time.Since(begin) > j.patience(maxOwnerDelay) ||
			!busy && time.Since(idleSince) >= j.patience(max(least, caller.Patience())) {
			return
		}
		select {
		case <-changes:
		case <-ctx.Done():
		case <-time.After(parkPoll):
		}
	}
}

// Suspension returns what a suspended attempt waits for. With several waits, the task resumes when the first of them may be over.
func (j *Journal) Suspension() *pb.Suspension {
	j.mu.Lock()
	defer j.mu.Unlock()
	w := combine(j.root.waits)
	return &pb.Suspension{Entries: w.numbers, First: w.first, Shielded: (w.shielded || j.shields > 0) && j.level6()}
}

// combine returns a wait that ends no later than the first of several.
func combine(waits []wait) wait {
	if len(waits) == 1 {
		return waits[0]
	}
	var numbers []uint32
	shielded := false
	for _, w := range waits {
		shielded = shielded || w.shielded
		if w.first {
			numbers = append(numbers, w.numbers...)
		} else { // the wait lasts at least as long as any one entry, and naming all would resume the task for each
			numbers = append(numbers, w.numbers[len(w.numbers)-1])
		}
	}
	slices.Sort(numbers)
	return wait{numbers: slices.Compact(numbers), first: true, shielded: shielded}
}
