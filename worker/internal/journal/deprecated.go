package journal

// This file has the frozen rules of Step, whose handler sees every error. An operation starts only
// after all such failures are in the journal. They are provisional, and a retry decides by
// experiment whether later work depends on them. Run needs none of this.

import (
	"slices"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// undecided reports whether later work alone does not make the failure stand.
func (f *failure) undecided() bool { return f.ofStep() && !f.ofRun }

// blocksScope reports whether the caller is the scope's own goroutine, or the only job of a script.
// An experiment would then reach nothing.
func (c *stepCall) blocksScope() bool {
	patience := patienceOf(c.ctx)
	if patience == nil {
		return c.isOwner(c.ctx)
	}
	c.journal.mu.Lock()
	alone := c.activeOps == 1
	c.journal.mu.Unlock()
	return alone && patience() == 0
}

// settle writes the open failures of Step. owner is the scope whose own goroutine or script starts
// an operation, or nil. The failures that have blocked it stand.
func (j *Journal) settle(owner *scope, retried key) error {
	j.settleMu.Lock()
	defer j.settleMu.Unlock()
	j.mu.Lock()
	open := slices.DeleteFunc(slices.Clone(j.openFailures), func(f *failure) bool { return !f.undecided() || f.slot.key == retried })
	j.mu.Unlock()
	var confirmed []*slot
	for _, f := range open {
		switch follows := owner != nil && f.owner == owner; {
		case f.unwritten == nil && follows:
			confirmed = append(confirmed, f.slot)
		case f.unwritten == nil, f.unwritten.snoozed && !follows: // the snooze may still end the attempt
		default:
			if err := j.writeFailure(f, follows); err != nil {
				return err
			}
		}
	}
	return j.confirm(confirmed...)
}

// recordBeforeWaits writes a step's first failure at once if another goroutine waits. In a replay,
// a wait that ends before the write precedes the failure.
func (c *stepCall) recordBeforeWaits() error {
	j := c.journal
	j.mu.Lock()
	races := len(c.parked) > 0 && c.refusal() == nil
	j.mu.Unlock()
	if !races || !j.hasLevel6() || c.slot.entry() != nil {
		return nil
	}
	if err := j.settle(nil, key{}); err != nil {
		return err
	}
	c.takeTurn(c.ctx, c.slot)
	return nil
}

// writePossibleCompensations ends a failed attempt. Its last failures stay unwritten, so that the
// retry runs those steps, unless the journal has a provisional failure. They may then be its
// compensations, and the retry's experiment needs their entries.
func (j *Journal) writePossibleCompensations() error {
	j.settleMu.Lock()
	defer j.settleMu.Unlock()
	undecided := false
	j.mu.Lock()
	open := slices.Clone(j.openFailures)
	for _, s := range j.slots {
		undecided = undecided || (s.kind == pb.JournalEntry_step && s.entry().GetProvisional())
	}
	j.mu.Unlock()
	for _, f := range open {
		if undecided && f.unwritten != nil && !f.unwritten.snoozed && f.slot.entry() == nil {
			if err := j.writeFailure(f, false); err != nil {
				return err
			}
		}
	}
	return nil
}

// writeFailure writes an open failure, in place of any earlier one of the step. The caller holds
// settleMu.
func (j *Journal) writeFailure(f *failure, stands bool) error {
	j.mu.Lock()
	backoff := j.backoffOf(f.slot.name)
	old := f.slot.entry()
	j.mu.Unlock()
	reopen := pb.JournalWrite_by_retry
	if stands || (old != nil && backoff == nil && !old.GetProvisional()) {
		reopen = pb.JournalWrite_never
	}
	w, err := j.failureWrite(f.slot.key, f.unwritten, reopen)
	if err != nil {
		return err
	}
	if !f.unwritten.detail.Cancelled { // otherwise the step has no attempts of its own, and the sleep is the handler's
		backoff = nil
	}
	if _, err := j.write(w, f.slot, backoff); err != nil {
		return err
	}
	f.unwritten = nil
	if !f.slot.entry().GetProvisional() {
		j.stand(f.slot)
	}
	return nil
}

// confirmBefore makes the failures stand that the handler had received when a step began. That step
// has snoozed the task, so it may be a compensation that has started and has no entry.
func (j *Journal) confirmBefore(begin time.Time) error {
	return j.confirmWhere(func(f *failure) bool { return f.unwritten == nil && f.delivered.Before(begin) })
}

// supersede drops the failure of a step that the handler calls again.
func (j *Journal) supersede(s *slot) {
	if s.failures == 0 {
		return
	}
	j.settleMu.Lock()
	defer j.settleMu.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	own := func(f *failure) bool { return f.slot == s }
	j.openFailures = slices.DeleteFunc(j.openFailures, own)
	j.standingFailures = slices.DeleteFunc(j.standingFailures, own)
}

// replayStep returns the recorded error of a Step, or nil if the step has to run.
func (c *stepCall) replayStep(e *pb.JournalEntry, d detail) error {
	// A handler that calls a failed step again runs it again, but not those calls that an earlier
	// attempt has made.
	if c.slot.failures >= max(d.Calls, 1) {
		return nil
	}
	if e.GetReopened() {
		if runs, err := c.experiment(e, d); runs || err != nil {
			return err
		}
	}
	c.awaitFailure(e, d)
	if c.Run {
		return c.deliverRunFailure(e, d)
	}
	final := c.Policy != nil && !d.Cancelled
	err := d.rebuild(e)
	if final {
		err = finalFailure(e, err)
	} else if err == nil {
		err = &StepFailedError{Name: e.GetName(), Message: e.GetError()}
	}
	return c.deliver(&failure{err: err}, final)
}

func finalFailure(e *pb.JournalEntry, cause error) error {
	return &permanentError{&StepFailedError{Name: e.GetName(), Message: e.GetError(), cause: cause}}
}

// rebuild returns the original error, or nil if it was not recorded.
func (d detail) rebuild(e *pb.JournalEntry) error {
	if d.Type == "" && d.Message == "" {
		return nil
	}
	d.Message = e.GetError() // it may have been shortened in the detail
	return d.Rebuild()
}

// experiment decides whether a reopened step runs again. It holds the call, so the handler does not
// see the failure. If the handler reaches all later entries anyway, none of them depends on it.
// Otherwise the failure stands.
func (c *stepCall) experiment(e *pb.JournalEntry, d detail) (runs bool, err error) {
	j := c.journal
	j.hold(1)
	defer j.hold(-1)
	later, saved := j.unreached(e)
	reached := !saved && j.await(c.ctx, &replayWatch{failure: e, detail: d, later: later})
	switch err := c.mayContinue(); {
	case err != nil:
		return false, err
	case c.ctx.Err() != nil: // the handler has cancelled the branch, which says nothing about the failure
		return false, nil
	case !reached:
		return false, j.confirm(c.slot)
	}
	return true, c.reopen()
}

func (j *Journal) hold(calls int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.replay.held += calls
	j.replay.progress++
	j.notify()
}
