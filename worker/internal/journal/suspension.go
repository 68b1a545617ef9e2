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

// A handler that waits for a pending entry, such as a sleep or a signal, does not block until it is
// ready. Its attempt ends as suspended, and the servers lease the task again when the wait is over.
//
// Other goroutines of the handler may still be working, so a wait has two stages. It is first
// parked: its goroutine blocks while the others continue, and the wait may end meanwhile. Once they
// are waiting too or seem to be done, the scope is suspended with all its parked waits. Suspension
// combines the waits of the root scope for the servers.

const (
	// parkPoll is how often a parked wait checks for work outside operations.
	parkPoll = 20 * time.Millisecond
	// refreshPause is the pause after a refresh that came before the deadline on the servers' clock.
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
func WithPatience(ctx context.Context, patience Patience) context.Context {
	return context.WithValue(ctx, patienceKey{}, patience)
}

// Stalls is called repeatedly while a wait is parked. It returns how many running steps cannot end
// before a wait does. They do not delay the suspension, so their functions must return ErrStalled
// after it.
type Stalls func() int

type stallsKey struct{}

// WithStalls returns a context for the operations of a branch on which running steps may depend.
func WithStalls(ctx context.Context, stalls Stalls) context.Context {
	return context.WithValue(ctx, stallsKey{}, stalls)
}

// countStalls calls the Stalls of ctx. It returns 0 if there is none.
func countStalls(ctx context.Context) int {
	if count, ok := ctx.Value(stallsKey{}).(Stalls); ok {
		return count()
	}
	return 0
}

// Goroutine identifies a goroutine.
type Goroutine uint64

// CurrentGoroutine returns the caller's goroutine. It takes several microseconds, so replays of
// successful entries do not use it.
func CurrentGoroutine() Goroutine {
	// A stack trace starts with "goroutine ID [".
	var buffer [40]byte
	size := runtime.Stack(buffer[:], false /* all */)
	text := bytes.TrimPrefix(buffer[:size], []byte("goroutine "))
	text, _, _ = bytes.Cut(text, []byte(" "))

	// If the format changes, all goroutines get the ID 0, and failures stand.
	id, _ := strconv.ParseUint(string(text), 10, 64)
	return Goroutine(id)
}

// patienceOf returns nil unless the caller is a command of a script.
func patienceOf(ctx context.Context) Patience {
	patience, _ := ctx.Value(patienceKey{}).(Patience)
	return patience
}

// isOwner reports whether the caller is the goroutine that runs the scope's handler or branch.
func (s *scope) isOwner(ctx context.Context) bool {
	return patienceOf(ctx) == nil && CurrentGoroutine() == s.owner
}

// wait is a request to suspend until all of some entries are ready, or the first.
type wait struct {
	numbers  []uint32 // the entries
	first    bool     // the wait ends with the first of them
	forked   bool     // it is not from the scope's owner
	shielded bool     // see Shield
	inShield bool     // a Shield has been in progress since it began

	// If due is set, the slots are ready at that time. The wait then ends if it is still parked.
	slots []*slot
	due   time.Time
}

// deadlineOf returns the deadline of a slot's entry, or the zero time.
func deadlineOf(slot *slot) time.Time {
	if deadline := slot.entry().GetDeadline(); deadline != nil {
		return deadline.AsTime()
	}
	return time.Time{}
}

// waitFor returns nil if all slots are ready, or become ready while other branches work. due is
// when they will be at the latest, or zero.
func (s *scope) waitFor(ctx context.Context, due time.Time, slots ...*slot) error {
	wait := wait{due: due}
	for _, slot := range slots {
		if entry := slot.entry(); pending(entry) {
			wait.numbers = append(wait.numbers, entry.GetNumber())
			wait.slots = append(wait.slots, slot)
		} else {
			s.journal.stopExpecting(slot.key)
		}
	}
	if len(wait.numbers) == 0 {
		return nil
	}

	// A Step may have failed while the entries were written.
	if err := s.journal.settle(nil, key{}); err != nil {
		return err
	}
	return s.suspend(ctx, wait)
}

// refresh fetches the current state of a due wait's pending entries by repeating their writes. It
// reports whether the wait is over.
func (j *Journal) refresh(wait *wait) (ready bool) {
	j.settling.Lock()
	defer j.settling.Unlock()

	var writes []*pb.JournalWrite
	j.mu.Lock()
	for _, slot := range wait.slots {
		entry := slot.entry()
		if wait.due.IsZero() || j.slots[slot.key] != slot || !pending(entry) {
			continue
		}
		writes = append(writes, &pb.JournalWrite{
			Kind:       slot.kind,
			Name:       slot.name,
			Candidates: entry.GetCandidates(),
			Backoff:    entry.Backoff,
		})
	}
	j.mu.Unlock()

	// An error is ignored, because the suspension does not depend on the refresh.
	results, _ := j.send(writes)
	for _, result := range results {
		j.updateCandidates(result)
	}

	if wait.first {
		return slices.ContainsFunc(wait.slots, func(s *slot) bool { return !pending(s.entry()) })
	}
	return !slices.ContainsFunc(wait.slots, func(s *slot) bool { return pending(s.entry()) })
}

// yield waits for an entry that does not exist, so the task resumes at once, with a new timeout.
var yield = wait{numbers: []uint32{math.MaxUint32}}

// suspend suspends the scope, which stops all its goroutines at their next operation. It first
// parks the caller until they are waiting too or seem to be done, so that a wait does not starve
// them or hide their errors. It returns nil if the wait ends meanwhile. The caller has entered an
// operation.
func (s *scope) suspend(ctx context.Context, w wait) error {
	j := s.journal
	owner := s.isOwner(ctx)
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

	// While it is parked, a branch of Parallel does not count as running.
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
	case err == nil && ctx.Err() != nil && j.ctx.Err() == nil &&
		!errors.Is(context.Cause(ctx), ErrSuspended):
		// The handler itself has cancelled the wait.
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
		s.waits = append(s.waits, *w)
		s.forked = s.forked || w.forked
	}
	s.parked = nil
	s.journal.notify()
}

// park blocks while other goroutines of the scope are working, or other branches of Parallel if the
// wait has a deadline. It reports whether the wait has ended, and the attempt may continue.
func (s *scope) park(ctx context.Context, wait *wait, owner bool) bool {
	j := s.journal
	begin := time.Now()
	patience := patienceOf(ctx)
	shared := !owner && patience == nil // other goroutines are known to exist
	if patience == nil {
		patience = func() time.Duration { return 0 }
	}

	idleSince := begin
	started := -1 // s.started when it was last read
	var refreshed time.Time
	for ctx.Err() == nil {
		stalled := countStalls(ctx)

		j.mu.Lock()
		busy := s.active > len(s.parked)+stalled
		refused := s.refusal() != nil
		changes := j.changes()
		hasDeadline := !wait.due.IsZero()
		besideSibling := hasDeadline && s.hasWorkingSibling()
		due := hasDeadline && j.needsRefresh(wait, refreshed)
		busy = busy || besideSibling && len(j.running) > 0
		if busy || started != s.started {
			idleSince = time.Now()
			started = s.started
		}
		shared = shared || owner && s.active > 1
		j.mu.Unlock()

		// The other goroutines may be waiting for the owner, so its delay is bounded.
		if refused || owner && !besideSibling && time.Since(begin) > j.patience(maxOwnerDelay) {
			return false
		}

		// Work outside operations cannot be seen, so it gets a grace period after the last operation.
		if !busy {
			var grace time.Duration
			if shared || besideSibling {
				grace = goroutineGrace
			}
			delay := j.patience(max(grace, patience()))
			if time.Since(idleSince) >= delay {
				return false
			}
			j.noteDelay(delay)
		}

		if due {
			refreshed = time.Now()
			ready := j.refresh(wait)
			if ready {
				return true
			}
			j.postpone(wait)
		}
		if !busy && time.Since(idleSince) >= maxPoll {
			signalled := s.pollSignals(wait)
			if signalled {
				return j.signalsContinue()
			}
		}

		select {
		case <-changes:
		case <-ctx.Done():
		case <-time.After(parkPoll):
		}
	}
	return false
}

// needsRefresh reports whether a wait with a deadline should be refreshed: a result that is no
// earlier than the deadline has been seen, or the deadline has passed on the worker's clock and
// refreshPause has passed since the last refresh. The caller holds mu.
func (j *Journal) needsRefresh(w *wait, refreshed time.Time) bool {
	if !w.due.After(j.turns.now) {
		return true
	}
	return time.Now().After(w.due) && time.Since(refreshed) > refreshPause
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
	// The caller counts as running in each enclosing group, but not in its innermost one.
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

	wait := combine(j.root.waits)
	return &pb.Suspension{
		Entries:  wait.numbers,
		First:    wait.first,
		Shielded: (wait.shielded || j.shields > 0) && j.level6(),
	}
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
		} else {
			// The wait lasts at least as long as any one of its entries, and naming all of them would
			// resume the task for each.
			numbers = append(numbers, w.numbers[len(w.numbers)-1])
		}
	}

	slices.Sort(numbers)
	return wait{numbers: slices.Compact(numbers), first: true, shielded: shielded}
}
