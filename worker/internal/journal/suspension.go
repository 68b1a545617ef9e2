package journal

import (
	"bytes"
	"context"
	"errors"
	"math"
	"runtime"
	"slices"
	"strconv"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	// parkPoll is how often a parked wait checks for work outside operations.
	parkPoll = 20 * time.Millisecond
	// refreshPause follows a refresh that came before the deadline on the servers' clock.
	refreshPause = 100 * time.Millisecond
	// goroutineGrace is how long a wait lets other goroutines work outside operations.
	goroutineGrace = 500 * time.Millisecond
	// maxOwnerDelay bounds the time for which the goroutine of the handler waits for steps in other
	// goroutines, which may be waiting for it.
	maxOwnerDelay = 5 * time.Second
)

// Patience returns how long a wait should let other branches work outside operations. It is 0 if
// there are none.
type Patience func() time.Duration

type patienceKey struct{}

// WithPatience returns a context for the operations of a branch that is not a goroutine.
func WithPatience(ctx context.Context, p Patience) context.Context {
	return context.WithValue(ctx, patienceKey{}, p)
}

// Stalls is called repeatedly while a wait is parked. It returns how many running steps cannot end
// before a wait does. They do not delay the suspension, so their functions must return ErrStalled
// after it.
type Stalls func() int

type stallsKey struct{}

// WithStalls returns a context for the operations of a branch on which running steps may depend.
func WithStalls(ctx context.Context, s Stalls) context.Context {
	return context.WithValue(ctx, stallsKey{}, s)
}

func countStalls(ctx context.Context) int {
	if count, ok := ctx.Value(stallsKey{}).(Stalls); ok {
		return count()
	}
	return 0
}

// Goroutine identifies a goroutine.
type Goroutine uint64

// CurrentGoroutine takes several microseconds, so replays of successful entries do not use it.
func CurrentGoroutine() Goroutine {
	var buffer [40]byte
	text := bytes.TrimPrefix(buffer[:runtime.Stack(buffer[:], false)], []byte("goroutine "))
	text, _, _ = bytes.Cut(text, []byte(" "))
	id, _ := strconv.ParseUint(string(text), 10, 64) // if the format changes, all are 0, and failures stand
	return Goroutine(id)
}

// patienceOf returns nil unless the caller is a command of a script.
func patienceOf(ctx context.Context) Patience {
	p, _ := ctx.Value(patienceKey{}).(Patience)
	return p
}

func (s *scope) isOwner(ctx context.Context) bool {
	return patienceOf(ctx) == nil && CurrentGoroutine() == s.owner
}

// wait is a request to suspend until all of some entries are ready, or the first.
type wait struct {
	numbers  []uint32
	first    bool
	forked   bool // it is not from the scope's owner
	shielded bool // see Shield
	inShield bool // a Shield has been in progress since it began

	// If due is set, the slots are ready at that time. The wait then ends if it is still parked.
	slots []*slot
	due   time.Time
}

func deadlineOf(s *slot) time.Time {
	if d := s.entry().GetDeadline(); d != nil {
		return d.AsTime()
	}
	return time.Time{}
}

// waitFor returns nil if all slots are ready, or become ready while other branches work. due is
// when they will be at the latest, or zero.
func (s *scope) waitFor(ctx context.Context, due time.Time, slots ...*slot) error {
	w := wait{due: due}
	for _, slot := range slots {
		if e := slot.entry(); pending(e) {
			w.numbers, w.slots = append(w.numbers, e.GetNumber()), append(w.slots, slot)
		} else {
			s.journal.stopExpecting(slot.key)
		}
	}
	if len(w.numbers) == 0 {
		return nil
	}
	if err := s.journal.settle(nil, key{}); err != nil { // a Step may have failed while the entries were written
		return err
	}
	return s.suspend(ctx, w)
}

// refresh fetches the current state of a due wait's pending entries by repeating their writes. It
// reports whether the wait is over.
func (j *Journal) refresh(w *wait) (ready bool) {
	j.settling.Lock()
	defer j.settling.Unlock()
	var writes []*pb.JournalWrite
	j.mu.Lock()
	for _, s := range w.slots {
		if e := s.entry(); !w.due.IsZero() && j.slots[s.key] == s && pending(e) {
			writes = append(writes, &pb.JournalWrite{Kind: s.kind, Name: s.name, Candidates: e.GetCandidates(), Backoff: e.Backoff})
		}
	}
	j.mu.Unlock()
	results, _ := j.send(writes) // the suspension does not depend on it
	for _, r := range results {
		j.updateCandidates(r)
	}
	if w.first {
		return slices.ContainsFunc(w.slots, func(s *slot) bool { return !pending(s.entry()) })
	}
	return !slices.ContainsFunc(w.slots, func(s *slot) bool { return pending(s.entry()) })
}

// yield waits for an entry that does not exist, so the task resumes at once, with a new timeout.
var yield = wait{numbers: []uint32{math.MaxUint32}}

// suspend suspends the scope, which stops all its goroutines at their next operation. It first
// parks the caller until they are waiting too or seem to be done, so that a wait does not starve
// them or hide their errors. It returns nil if the wait ends meanwhile. The caller has entered an
// operation.
func (s *scope) suspend(ctx context.Context, w wait) error {
	j, owner := s.journal, s.isOwner(ctx)
	w.forked = !owner
	j.mu.Lock()
	s.parked = append(s.parked, &w)
	j.waits[&w] = true
	w.inShield = j.shields > 0
	for _, slot := range w.slots {
		delete(j.expected, slot.key)
	}
	j.notify()
	j.mu.Unlock()
	s.atBarrier(1)
	ready := s.park(ctx, &w, owner)
	s.atBarrier(-1)

	j.mu.Lock()
	defer j.mu.Unlock()
	defer j.notify()
	w.due = time.Time{}
	err := s.refusal()
	switch {
	case !slices.Contains(s.parked, &w): // another wait has suspended the scope
		return ErrSuspended
	case err == nil && ctx.Err() != nil && j.ctx.Err() == nil && !errors.Is(context.Cause(ctx), ErrSuspended):
		err = interruption(ctx)
	case err == nil && !ready, errors.Is(err, ErrSuspended):
		s.unpark()
		return ErrSuspended
	}
	s.parked = slices.DeleteFunc(s.parked, func(p *wait) bool { return p == &w })
	delete(j.waits, &w)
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

// park blocks while other goroutines of the scope are working, or other branches of Parallel if the
// wait has a deadline. It reports whether the wait has ended, and the attempt may continue.
func (s *scope) park(ctx context.Context, w *wait, owner bool) bool {
	j, begin := s.journal, time.Now()
	patience := patienceOf(ctx)
	shared := !owner && patience == nil // other goroutines are known to exist
	if patience == nil {
		patience = func() time.Duration { return 0 }
	}

	idleSince := begin
	started := -1
	var refreshed time.Time
	for ctx.Err() == nil {
		stalled := countStalls(ctx)
		j.mu.Lock()
		busy := s.active > len(s.parked)+stalled
		over := s.refusal() != nil
		changes := j.changes()
		beside := !w.due.IsZero() && s.hasWorkingSibling()
		due := !w.due.IsZero() && (!w.due.After(j.turns.now) || time.Now().After(w.due) && time.Since(refreshed) > refreshPause)
		busy = busy || beside && len(j.running) > 0
		if busy || started != s.started {
			idleSince, started = time.Now(), s.started
		}
		shared = shared || owner && s.active > 1
		j.mu.Unlock()
		var least time.Duration
		if shared || beside {
			least = goroutineGrace
		}
		if over || owner && !beside && time.Since(begin) > j.patience(maxOwnerDelay) {
			return false
		}
		if !busy {
			delay := j.patience(max(least, patience()))
			if time.Since(idleSince) >= delay {
				return false
			}
			j.noteDelay(delay)
		}
		if due {
			refreshed = time.Now()
			if j.refresh(w) {
				return true
			}
			j.postpone(w)
		}
		if !busy && time.Since(idleSince) >= maxPoll && s.pollSignals(w) {
			return j.signalsContinue()
		}
		select {
		case <-changes:
		case <-ctx.Done():
		case <-time.After(parkPoll):
		}
	}
	return false
}

// postpone keeps a wait whose refresh has failed from holding up the results that follow its deadline.
func (j *Journal) postpone(w *wait) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !w.due.IsZero() && !w.due.After(j.turns.now) {
		w.due = j.turns.now.Add(refreshPause)
		j.notify()
	}
}

// hasWorkingSibling reports whether another branch of Parallel has neither returned nor parked. The
// caller is parked, and holds mu.
func (s *scope) hasWorkingSibling() bool {
	for own := 0; s.group != nil; s, own = s.parent, 1 {
		if s.group.running > own {
			return true
		}
	}
	return false
}

// Suspension returns what a suspended attempt waits for. With several waits, the task resumes when
// the first of them may be over.
func (j *Journal) Suspension() *pb.Suspension {
	j.mu.Lock()
	defer j.mu.Unlock()
	w := combine(j.root.waits)
	return &pb.Suspension{Entries: w.numbers, First: w.first, Shielded: (w.shielded || j.shields > 0) && j.level6()}
}

// combine returns a wait that ends no later than the first of several.
func combine(waits []wait) wait {
	if len(waits) == 1 {
		return wait{numbers: waits[0].numbers, first: waits[0].first, shielded: waits[0].shielded}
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
