package journal

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// maxPoll is the maximum interval between polls of a race's other handles while its steps run.
const maxPoll = time.Second

// errAbandoned ends an attempt of a candidate without a record.
var errAbandoned = errors.New("the step has lost its race")

// candidate is a step that runs when First or All needs it. Each of its attempts is a call of Step
// in a goroutine and scope of its own, so that its backoff suspends nothing else.
type candidate struct {
	ctx     context.Context
	journal *Journal
	slot    *slot
	call    Func

	// Journal.mu guards what follows.
	stop   func()  // abandons the running attempt; nil if there is none
	waits  []wait  // precede the next attempt
	result *ending // of the last attempt
	lost   bool
}

// Candidate returns the handle of a step, without running it. call must call Step with the same
// name and the rules of Run.
func Candidate(ctx context.Context, name string, call Func) (Handle, error) {
	s, err := enterLive(ctx, key{})
	if err != nil {
		return Handle{}, err
	}
	defer s.leave()
	j, k := s.journal, key{pb.JournalEntry_step, name}
	if j.lookup(k) != nil { // a replay reaches the entry even if it never asks for the result
		if _, err := j.claim(k); err != nil {
			return Handle{}, err
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	c := &candidate{ctx: ctx, journal: j, slot: j.slotOf(k), call: call}
	if backoff := c.backoff(); backoff != nil {
		j.reach(backoff)
	}
	return Handle{c.slot, c}, nil
}

// AwaitEnd returns when the function of a candidate will not be called again, or ctx is done.
func (h Handle) AwaitEnd(ctx context.Context) {
	for c := h.step; c != nil && ctx.Err() == nil; {
		c.journal.mu.Lock()
		over, changes := c.lost || c.hasEnded(), c.journal.changes()
		c.journal.mu.Unlock()
		if over {
			return
		}
		select {
		case <-changes:
		case <-ctx.Done():
		}
	}
}

// backoff returns the sleep before the next attempt, or nil. The caller holds mu.
func (c *candidate) backoff() *slot { return c.journal.backoffOf(c.slot.name) }

// hasEnded reports whether the journal has the step's value, final failure or interruption. The
// caller holds mu.
func (c *candidate) hasEnded() bool {
	e := c.slot.entry()
	return e != nil && !e.GetReopened() && c.backoff().entry() == nil
}

// isDue reports whether the next attempt may start. The caller holds mu.
func (c *candidate) isDue() bool {
	if c.stop != nil || c.result != nil {
		return false
	}
	return c.waits == nil || c.backoff() != nil && slices.Contains(c.waits[0].slots, c.backoff()) && !pending(c.backoff().entry())
}

// launch starts an attempt. The caller holds mu.
func (c *candidate) launch(parent *scope) {
	abandoned := make(chan struct{})
	c.stop = sync.OnceFunc(func() { close(abandoned) })
	c.waits = nil
	c.slot.used = false
	go func() {
		branch, e := &scope{journal: c.journal, parent: parent, owner: CurrentGoroutine(), abandon: abandoned}, ending{}
		defer func() {
			e.panicked = c.journal.notePanic(recover())
			c.end(branch, e)
		}()
		e.value, e.err = c.call(WithPatience(context.WithValue(c.ctx, scopeKey{}, branch), nil))
		e.returned = true
	}()
}

// abandonable returns fn or, for a candidate, a function that returns errAbandoned as soon as the
// step has lost. If fn ignores its context, it is left running.
func (c *stepCall) abandonable(fn Func) Func {
	if c.abandon == nil {
		return fn
	}
	return func(ctx context.Context) ([]byte, error) {
		select {
		case <-c.abandon:
			return nil, errAbandoned
		default:
		}
		select {
		case e := <-c.journal.callAside(ctx, fn):
			e.propagate()
			return e.value, e.err
		case <-c.abandon:
			c.stop(ErrLoser)
			return nil, errAbandoned
		}
	}
}

func (c *candidate) end(branch *scope, e ending) {
	j := c.journal
	j.mu.Lock()
	defer j.mu.Unlock()
	for w := range j.waits { // the backoff is not a wait of the handler unless drive suspends it
		if c.backoff() != nil && slices.Contains(w.slots, c.backoff()) {
			delete(j.waits, w)
		}
	}
	c.stop, c.waits = nil, branch.waits
	if c.waits == nil && !wraps(e.err, errAbandoned) {
		c.result = &e
	}
	j.notify()
}

// drive runs the attempts of candidates until done, which is called with mu held, returns true. It
// suspends the scope if all of them wait for a retry. race, which may be nil, is the servers' race
// of the other handles, and deadline is the first of their deadlines.
func (s *scope) drive(ctx context.Context, steps []*candidate, race *slot, deadline time.Time, done func() bool) error {
	j := s.journal
	for polled := time.Now(); ; {
		j.mu.Lock()
		if err := s.refusal(); err != nil || done() {
			j.mu.Unlock()
			return err
		}
		waits, running := s.launchDue(steps)
		changes := j.changes()
		j.mu.Unlock()
		if pending(race.entry()) {
			waits = append(waits, wait{numbers: []uint32{race.entry().GetNumber()}, slots: []*slot{race}, due: deadline})
		}
		next := firstOf(waits)
		if !running {
			if err := j.settle(nil, key{}); err != nil {
				return err
			}
			if err := s.suspend(ctx, next); err != nil {
				return err
			}
			continue
		}
		if latest := polled.Add(maxPoll); next.due.IsZero() || next.due.After(latest) {
			next.due = latest
		}
		select {
		case <-changes:
		case <-ctx.Done():
			return j.interrupted(interruption(ctx))
		case <-time.After(max(time.Until(next.due), refreshPause-time.Since(polled))):
			j.refresh(&next)
			polled = time.Now()
		}
	}
}

// launchDue starts the attempts that are due, and returns what the other candidates wait for. The
// caller holds mu.
func (s *scope) launchDue(steps []*candidate) (waits []wait, running bool) {
	for _, c := range steps {
		if c.isDue() {
			c.launch(s)
		}
		running = running || c.stop != nil
		for _, w := range c.waits {
			if len(w.slots) > 0 {
				w.due = deadlineOf(w.slots[0])
			}
			waits = append(waits, w)
		}
	}
	return waits, running
}

// firstOf is like combine, but the wait can also end during the attempt.
func firstOf(waits []wait) wait {
	first := combine(waits)
	first.first = true
	for _, w := range waits {
		first.slots = append(first.slots, w.slots...)
		if first.due.IsZero() || !w.due.IsZero() && w.due.Before(first.due) {
			first.due = w.due
		}
	}
	return first
}

// abandon stops the running attempts of candidates, and returns when none can write to the journal
// any more.
func (j *Journal) abandon(steps []*candidate) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, c := range steps {
		if c.stop != nil {
			c.stop()
		}
	}
	for slices.ContainsFunc(steps, func(c *candidate) bool { return c.stop != nil }) {
		changes := j.changes()
		j.mu.Unlock()
		<-changes
		j.mu.Lock()
	}
}

// split returns the steps among handles that have not lost a race, and the handles that are not steps.
func (j *Journal) split(handles []Handle) (steps []*candidate, others []Handle) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, h := range handles {
		if h.step == nil {
			others = append(others, h)
		} else if !h.step.lost {
			steps = append(steps, h.step)
		}
	}
	return steps, others
}

// complete runs candidates until each has a result.
func (s *scope) complete(ctx context.Context, steps []*candidate) error {
	if len(steps) == 0 {
		return nil
	}
	return s.drive(ctx, steps, nil, time.Time{}, func() bool {
		return !slices.ContainsFunc(steps, func(c *candidate) bool { return c.result == nil })
	})
}

// outcome returns the result of a candidate that is complete or has lost.
func (c *candidate) outcome() ([]byte, error) {
	c.journal.mu.Lock()
	lost, result := c.lost, c.result
	c.slot.given = !lost
	c.journal.mu.Unlock()
	if lost {
		return nil, permanentf("%s: %w", c.slot.key, ErrLoser)
	}
	result.propagate()
	return result.value, result.err
}
