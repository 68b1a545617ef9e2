package journal

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// failure is a failed step, a failed child or a timeout that the handler has seen in this attempt. It is open while a retry could undo it.
//
// Invariant: an operation starts only after all failures of steps are in the journal, and those that it evidently follows stand.
type failure struct {
	slot      *slot
	err       error      // as the handler got it
	mark      any        // where the handler got it; see Caller
	unwritten *failedRun // nil once the journal has the failure; guarded by Journal.settling
}

func (f *failure) ofStep() bool { return f.slot.kind == pb.JournalEntry_step }

// settle writes the open failures of steps, and makes those stand that the caller follows. caller is nil if no operation starts.
func (j *Journal) settle(caller Caller, retried key) error {
	j.settling.Lock()
	defer j.settling.Unlock()
	j.mu.Lock()
	open := slices.DeleteFunc(slices.Clone(j.open), func(f *failure) bool { return !f.ofStep() || f.slot.key == retried })
	follows := make([]bool, len(open))
	for i, f := range open {
		follows[i] = caller != nil && caller.Follows(f.mark)
	}
	j.mu.Unlock()
	var confirmed []*slot
	for i, f := range open {
		switch {
		case f.unwritten == nil && follows[i]:
			confirmed = append(confirmed, f.slot)
		case f.unwritten == nil, f.unwritten.snoozed && !follows[i]: // the snooze may still end the attempt
		default:
			if err := j.writeFailure(f, follows[i]); err != nil {
				return err
			}
		}
	}
	return j.confirm(confirmed...)
}

// writePossibleCompensations ends a failed attempt. Its last failures stay unwritten, so that the retry runs those steps, unless the
// journal has a provisional failure. They may then be its compensations, and the retry's experiment needs their entries.
func (j *Journal) writePossibleCompensations() error {
	j.settling.Lock()
	defer j.settling.Unlock()
	undecided := false
	j.mu.Lock()
	open := slices.Clone(j.open)
	for _, s := range j.slots {
		undecided = undecided || s.kind == pb.JournalEntry_step && s.entry().GetProvisional()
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

// writeFailure writes an open failure, in place of any earlier one of the step. The caller holds settling.
func (j *Journal) writeFailure(f *failure, stands bool) error {
	backoff, old := j.lookup(retryKey(f.slot.name)), f.slot.entry()
	reopen := pb.JournalWrite_by_retry
	if stands || old != nil && backoff == nil && !old.GetProvisional() {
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
	if f.unwritten = nil; !f.slot.entry().GetProvisional() {
		j.stand(f.slot)
	}
	return nil
}

// confirm makes recorded failures stand.
func (j *Journal) confirm(slots ...*slot) error {
	if len(slots) == 0 {
		return nil
	}
	w := &pb.JournalWrite{}
	for _, s := range slots {
		w.Confirm = append(w.Confirm, s.entry().GetNumber())
	}
	if _, err := j.write(w); err != nil {
		return err
	}
	for _, s := range slots {
		e := proto.CloneOf(s.entry())
		e.Provisional, e.Reopened = false, false
		s.current.Store(e)
		j.stand(s)
	}
	return nil
}

func (j *Journal) stand(s *slot) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.open = slices.DeleteFunc(j.open, func(f *failure) bool {
		if f.slot == s {
			j.standing = append(j.standing, f)
		}
		return f.slot == s
	})
}

// supersede drops the failure of a step that the handler calls again.
func (j *Journal) supersede(s *slot) {
	if s.failures == 0 {
		return
	}
	j.settling.Lock()
	defer j.settling.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	own := func(f *failure) bool { return f.slot == s }
	j.open, j.standing = slices.DeleteFunc(j.open, own), slices.DeleteFunc(j.standing, own)
}

// deliverHandle notes that the handler learns of a child's failure or a timeout. The caller holds mu.
func (j *Journal) deliverHandle(h *slot, err error) {
	if h.entry().GetProvisional() && j.slots[h.key] == h && !slices.ContainsFunc(j.open, func(f *failure) bool { return f.slot == h }) {
		j.open = append(j.open, &failure{slot: h, err: err})
	}
}

// beforeRecord must precede each new entry and each effect. It confirms the failures of children and the timeouts that the handler has
// seen, which a repair could otherwise undo.
func (j *Journal) beforeRecord() error {
	j.settling.Lock()
	defer j.settling.Unlock()
	var seen []*slot
	j.mu.Lock()
	for _, f := range j.open {
		if !f.ofStep() {
			seen = append(seen, f.slot)
		}
	}
	j.mu.Unlock()
	return j.confirm(seen...)
}

// beforeEntry is beforeRecord for an entry that must not be created after ctx is done.
func (s *scope) beforeEntry(ctx context.Context) error {
	if ctx.Err() != nil {
		return s.journal.interrupted(interruption(ctx))
	}
	return s.journal.beforeRecord()
}

// beforeWork must precede a step's function and a spawn.
func (s *scope) beforeWork(ctx context.Context) error {
	if err := s.awaitBarrier(ctx); err != nil {
		return err
	}
	if err := s.awaitReaction(ctx); err != nil {
		return err
	}
	return s.beforeEntry(ctx)
}
