package journal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/internal/base/protocol"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Options configure a step.
type Options struct {
	Run     bool          // the handler sees only the final failure, as plain data; a function that can fail needs Policy
	Policy  Policy        // nil for a step without its own attempts
	Timeout time.Duration // for one run of the function; 0 is unlimited
	KeyName *string       // replaces the step's name in its idempotency key
	Invalid error         // what is wrong with the options; it matters only if the step has to run

	MaxAttempts int // the limit that Policy applies
}

// stepCall is one call of Step.
type stepCall struct {
	*scope
	Options
	ctx   context.Context
	slot  *slot
	stop  context.CancelCauseFunc // cancels the context of the function
	began time.Time               // when the function was called; zero unless it is running
}

// Step returns the recorded value of a step, or runs fn and records its value.
func Step(ctx context.Context, name string, o Options, fn Func) ([]byte, error) {
	k := key{pb.JournalEntry_step, name}
	s, err := enterLive(ctx, k)
	if err != nil {
		return nil, err
	}
	defer s.leave()
	j := s.journal
	slot, err := j.claim(k)
	if err != nil {
		return nil, err
	}
	if o.KeyName != nil {
		j.mu.Lock()
		slot.keyName = *o.KeyName
		j.mu.Unlock()
	}
	if e := slot.entry(); e.GetState() == pb.JournalEntry_done {
		s.takeTurn(ctx, slot)
		return j.value(e)
	}
	c := &stepCall{scope: s, Options: o, ctx: ctx, slot: slot}
	j.supersede(slot)
	j.setSnoozed(name, false)
	if err := c.replayFailure(); err != nil {
		return nil, err
	}
	for {
		if value, err := c.run(fn); err != errRetryDue { //nolint:errorlint // it is never wrapped
			return value, err
		}
	}
}

// replayFailure returns the recorded error of a step, or nil if the step has to run.
func (c *stepCall) replayFailure() error {
	j := c.journal
	e := c.slot.entry()
	backoff := c.backoff()
	switch {
	case e.GetInterrupted() || backoff.entry().GetInterrupted():
		c.takeTurn(c.ctx, c.slot)
		return j.deliverCancellation(c.slot.key)
	case e == nil:
		return nil
	case backoff != nil:
		return c.awaitRetry(backoff)
	case c.Run && e.GetRun() && e.GetReopened(): // it would stand if the handler had started anything after receiving it
		return c.reopen()
	}
	d, err := j.detailOf(e)
	switch {
	case err != nil:
		return err
	case !c.Run || !e.GetRun():
		return c.replayStep(e, d)
	}
	c.awaitFailure(e, d)
	return c.deliverRun(e, d)
}

// awaitFailure returns when a recorded failure is due.
func (c *stepCall) awaitFailure(e *pb.JournalEntry, d detail) {
	if d.Cancelled {
		c.awaitCancellation(e, d)
	}
	c.takeTurn(c.ctx, c.slot)
}

// reopen removes the recorded failure, so that the step runs again.
func (c *stepCall) reopen() error {
	_, err := c.journal.write(&pb.JournalWrite{Forget: []uint32{c.slot.entry().GetNumber()}})
	if err == nil {
		c.slot.current.Store(nil)
	}
	return err
}

// admit returns nil if the step's function may start with the given context.
func (c *stepCall) admit(inner context.Context) error {
	j, k := c.journal, c.slot.key
	switch limit := maxNameBytes - len(protocol.RetrySuffix); {
	case c.Invalid != nil:
		return j.fail(permanentf("%s: %w", k, c.Invalid))
	case c.KeyName != nil && !validName(*c.KeyName):
		return j.fail(invalidName("key", *c.KeyName))
	case c.Policy != nil && len(k.name) > limit:
		return j.fail(permanentf("%s has retries, so its name is limited to %d bytes", k, limit))
	}
	if err := c.beforeWork(c.ctx, c.backoff() == nil); err != nil {
		return err
	}
	j.mu.Lock()
	pause := j.pause
	cancelled := j.cancelRequested && j.shields == 0
	recorded := j.recorded
	j.mu.Unlock()
	if stopped := isStopped(inner); cancelled || stopped {
		if err := c.interrupt(stopped); err != nil {
			return err
		}
	}
	switch {
	case pause > 0:
		return j.fail(&pauseError{pause, fmt.Errorf("the servers have no memory to record %s", k)})
	case recorded && j.limitOf(c.Options).ofTask && time.Until(j.deadline) < j.timeout()/2:
		return c.suspend(c.ctx, yield)
	}
	return nil
}

// run makes one attempt of a step, and records its value.
func (c *stepCall) run(fn Func) ([]byte, error) {
	j, k := c.journal, c.slot.key
	own := &scope{journal: j, step: k.name, try: c.try()}
	defer own.endStream()
	detached, release := j.detach(context.WithValue(c.ctx, scopeKey{}, own))
	defer release()
	inner := c.startRunning(detached)
	defer c.endRunning()
	if err := c.admit(inner); err != nil {
		j.release(c.slot)
		return nil, err
	}
	j.startedStep.Store(true)
	limit := j.limitOf(c.Options)
	begin := c.markBegun()
	value, timedOut, err := j.call(inner, limit, c.abandonable(intercepted(c.ctx, k.name, fn)))
	own.endStream()
	c.endRunning()
	if c.abandon != nil && wraps(err, errAbandoned) {
		return nil, err
	}
	if cause := unencodable(err); cause != nil {
		return nil, c.unstored(&permanentError{cause}, begin)
	}
	if wraps(err, ErrStalled) {
		return nil, err
	}
	if err != nil && isStopped(inner) && j.ctx.Err() == nil {
		return nil, cmp.Or(c.interrupt(true), err)
	}
	if err != nil {
		return nil, c.failed(err, begin, errors.Is(inner.Err(), context.Canceled), timedOut && limit.ofTask)
	}
	if err := c.record(value, begin); err != nil {
		return nil, err
	}
	c.takeTurn(c.ctx, c.slot)
	return value, nil
}

// failed returns the handler's error for the error of the step's function. cancelled means that its
// context was cancelled, and late that it has used up the task's timeout.
func (c *stepCall) failed(err error, begin time.Time, cancelled, late bool) error {
	j := c.journal
	j.mu.Lock()
	broken := j.broken
	j.mu.Unlock()
	switch {
	case j.ctx.Err() != nil: // a shutdown or a lost lease is not a failure of the step
		j.release(c.slot)
		return j.interrupted(err)
	case broken != nil && wraps(err, broken): // for example, the function has called a step
		return err
	}
	run := newRun(err, begin)
	run.detail.Cancelled, run.detail.Calls = cancelled, c.slot.failures+1
	if run.snoozed {
		j.setSnoozed(c.slot.name, true)
		if err := j.confirmBefore(begin); err != nil {
			return err
		}
	}
	switch {
	case c.Run && cancelled:
		return c.giveUp(err, run, false)
	case c.Policy == nil || cancelled:
		err = c.deliver(&failure{err: err, unwritten: run}, false)
		if cancelled || run.snoozed {
			return err
		}
		return cmp.Or(c.recordBeforeWaits(), err)
	case run.snoozed: // it is not an attempt of the step
		j.release(c.slot)
		return err
	}
	return c.failAttempt(err, run, late)
}

// deliver notes a failure that the handler is about to see, and returns its error. Unless it is
// final, the step can be called again.
func (c *stepCall) deliver(f *failure, final bool) error {
	j := c.journal
	f.slot, f.delivered = c.slot, time.Now()
	if !f.ofRun && c.blocksScope() {
		f.owner = c.scope
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.sawStepFailure = j.sawStepFailure || !f.ofRun
	c.slot.used, c.slot.failures = final, c.slot.failures+1
	if f.unwritten != nil || c.slot.entry().GetProvisional() || c.slot.entry().GetReopened() {
		j.open = append(j.open, f)
	} else {
		j.standing = append(j.standing, f)
	}
	return f.err
}

// Now records a step without a value, and returns when it finished on the servers' clock. All SDKs
// round that down to a millisecond.
func Now(ctx context.Context, name string) (time.Time, error) {
	j := From(ctx)
	if j == nil {
		return time.Time{}, errNoTask
	}
	j.loading.Do(j.load)
	j.mu.Lock()
	slot := j.slotOf(key{pb.JournalEntry_step, name}) // it keeps its entry even if another branch forgets the name
	j.mu.Unlock()
	_, err := Step(ctx, name, Options{Run: true}, func(context.Context) ([]byte, error) { return nil, nil })
	if err != nil {
		return time.Time{}, err
	}
	return slot.entry().GetFinishedAt().AsTime().Truncate(time.Millisecond), nil
}

// Took returns for how long the recorded run of a step lasted, or 0. j may be nil.
func (j *Journal) Took(name string) time.Duration {
	if j == nil {
		return 0
	}
	s := j.lookup(key{pb.JournalEntry_step, name})
	return s.entry().GetFinishedAt().AsTime().Sub(s.started())
}
