package journal

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Options configure a step.
type Options struct {
	Policy  Policy        // nil for a step without its own attempts
	Timeout time.Duration // for one run of the function; 0 is unlimited
	Invalid error         // what is wrong with the options; it matters only if the step has to run
}

// stepCall is one call of Step.
type stepCall struct {
	*scope
	Options
	ctx  context.Context
	slot *slot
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
	if e := slot.entry(); e.GetState() == pb.JournalEntry_done {
		return j.value(e)
	}
	c := &stepCall{s, o, ctx, slot}
	j.supersede(slot)
	if err := c.replayFailure(); err != nil {
		return nil, err
	}
	if err := c.admit(); err != nil {
		j.release(slot)
		return nil, err
	}
	return c.run(fn)
}

// replayFailure returns the recorded error of a step, or nil if the step has to run.
func (c *stepCall) replayFailure() error {
	j, e, backoff := c.journal, c.slot.entry(), c.backoff()
	switch {
	case e.GetInterrupted() || backoff.entry().GetInterrupted():
		return j.deliverCancellation(c.slot.key)
	case e == nil:
		return nil
	case backoff != nil:
		return c.awaitRetry(backoff.entry())
	}
	d, err := j.detailOf(e)
	if err != nil {
		return err
	}
	// A handler that calls a failed step again runs it again, but not those calls that an earlier attempt has made.
	if c.slot.failures >= max(d.Calls, 1) {
		return nil
	}
	if e.GetReopened() {
		if runs, err := c.experiment(e, d); runs || err != nil {
			return err
		}
	}
	if d.Cancelled {
		c.awaitCancellation(e, d)
	}
	final := c.Policy != nil && !d.Cancelled
	if err = d.rebuild(e); final {
		err = finalFailure(e, err)
	} else if err == nil {
		err = &StepFailedError{Name: e.GetName(), Message: e.GetError()}
	}
	return c.deliver(&failure{err: err}, final)
}

// admit returns nil if the step's function may start.
func (c *stepCall) admit() error {
	j, k := c.journal, c.slot.key
	switch limit := maxNameBytes - len(RetrySuffix); {
	case c.Invalid != nil:
		return j.fail(permanentf("%s: %w", k, c.Invalid))
	case c.Policy != nil && len(k.name) > limit:
		return j.fail(permanentf("%s has retries, so its name is limited to %d bytes", k, limit))
	}
	if err := c.beforeWork(c.ctx); err != nil {
		return err
	}
	j.mu.Lock()
	pause, cancelled, recorded := j.pause, j.cancelRequested && j.shields == 0, j.recorded
	j.cancelRequested = j.cancelRequested && !cancelled
	j.mu.Unlock()
	if cancelled {
		result, err := j.write(&pb.JournalWrite{Kind: k.kind, Name: k.name, Interrupt: true}, c.slot, c.backoff())
		if err != nil {
			return err
		}
		if result.GetEntry().GetInterrupted() {
			return j.deliverCancellation(k)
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

// run runs the function of an admitted step, and records its value.
func (c *stepCall) run(fn Func) ([]byte, error) {
	j, k := c.journal, c.slot.key
	inner, stop := j.shield(context.WithValue(c.ctx, scopeKey{}, &scope{journal: j, step: k.name}))
	defer stop()
	limit, begin := j.limitOf(c.Options), time.Now()
	value, timedOut, err := j.call(inner, limit, intercepted(c.ctx, k.name, fn))
	if err != nil {
		return nil, c.failed(err, begin, errors.Is(inner.Err(), context.Canceled), timedOut && limit.ofTask)
	}
	w, err := j.valueWrite(k, value)
	if err != nil {
		return nil, err
	}
	w.Seconds = time.Since(begin).Seconds()
	if _, err := j.write(w, c.slot, c.backoff()); err != nil {
		return nil, err
	}
	return value, nil
}

// failed returns the handler's error for the error of the step's function. cancelled means that its context was cancelled, and late that it
// has used up the task's timeout.
func (c *stepCall) failed(err error, begin time.Time, cancelled, late bool) error {
	j := c.journal
	j.mu.Lock()
	broken := j.broken
	j.mu.Unlock()
	switch {
	case j.ctx.Err() != nil: // a shutdown or a lost lease is not a failure of the step
		j.release(c.slot)
		return j.interrupted(err)
	case broken != nil && wraps(err, broken): // for example, the step's value cannot be encoded
		return err
	}
	run := newRun(err, begin)
	run.detail.Cancelled, run.detail.Calls = cancelled, c.slot.failures+1
	if c.Policy == nil || cancelled {
		return c.deliver(&failure{err: err, unwritten: run}, false)
	}
	if run.snoozed { // it is not an attempt of the step
		j.release(c.slot)
		return err
	}
	return c.failAttempt(err, run, late)
}

// deliver notes a failure that the handler is about to see, and returns its error. Unless it is final, the step can be called again.
func (c *stepCall) deliver(f *failure, final bool) error {
	j := c.journal
	f.slot, f.mark = c.slot, c.caller(c.ctx).Mark()
	j.mu.Lock()
	defer j.mu.Unlock()
	c.slot.used, c.slot.failures = final, c.slot.failures+1
	if f.unwritten != nil || c.slot.entry().GetProvisional() || c.slot.entry().GetReopened() {
		j.open = append(j.open, f)
	} else {
		j.standing = append(j.standing, f)
	}
	return f.err
}

// deliverCancellation returns the error for an entry at which the handler receives a graceful cancellation.
func (j *Journal) deliverCancellation(k key) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.cancelDelivered = true
	return fmt.Errorf("%s: %w", k, ErrTaskCancelled)
}
