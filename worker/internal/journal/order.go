package journal

import (
	"cmp"
	"context"
	"slices"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// maxTurn is the longest time for which a result waits for the handler to react to the previous
// one. It shrinks while the handler does not react, so that the results of a large fan-out are not
// delayed for long.
const maxTurn = 50 * time.Millisecond

// turns returns results to concurrent goroutines in their recorded order, and lets the handler
// react to each. It cannot see the goroutines themselves, so it waits for them only briefly. First
// does not depend on it.
type turns struct {
	now     time.Time // the servers' time, as far as results have shown it
	waiting []*turn   // latest first
	timer   *time.Timer

	ended, given time.Time // when the last result was recorded, and when the handler received it
	count        int       // the results so far
	returned     bool      // a call has returned since the last of them
	reacted      bool      // the handler has since made a call that follows that result
	ignored      int       // the consecutive results to which the handler has not reacted in time
	missed       int       // the results that the handler has not asked for in time
}

// turn is a result that waits to be returned.
type turn struct {
	*slot
	ended, asked time.Time
	ready        chan struct{}
}

// orderResults sets the order of the recorded results. A worker learns of a signal or a child only
// between attempts, so one that ended while a step ran follows that step.
func orderResults(loaded []slot) {
	var results []*slot
	for i := range loaded {
		if s := &loaded[i]; s.kind != pb.JournalEntry_checkpoint && !s.isMarker() && !pending(s.entry()) {
			s.ended = s.entry().GetFinishedAt().AsTime()
			results = append(results, s)
		}
	}
	byEnd := func(a, b *slot) int { return a.ended.Compare(b.ended) }
	slices.SortStableFunc(results, byEnd)
	var step *slot
	for _, s := range slices.Backward(results) {
		switch {
		case s.kind == pb.JournalEntry_step:
			step = s
		case s.kind != pb.JournalEntry_sleep && s.entry().GetState() != pb.JournalEntry_timed_out && step != nil && step.started().Before(s.ended):
			s.ended = step.ended.Add(time.Nanosecond)
		}
	}
	slices.SortStableFunc(results, byEnd)
	for i := 1; i < len(results); i++ {
		results[i].after = results[i-1]
	}
}

func (s *slot) started() time.Time { return s.entry().GetStartedAt().AsTime() }

// follows reports whether the call of a slot can be a reaction to the last result: it was made
// after that result had been returned. A recorded start is late by the time that its write took, so
// it can prove that two calls overlapped, but never that they did not.
func (t *turns) follows(s *slot) bool {
	return s.calledAfter == t.count && !s.started().Before(t.ended)
}

// noteCall ends the turn of the last result if the handler's call follows from it. The caller holds
// mu.
func (j *Journal) noteCall(s *slot) {
	t := &j.turns
	if t.returned {
		s.calledAfter = t.count
	}
	if !t.reacted && (s.entry() == nil || t.follows(s)) {
		t.reacted = true
		t.ignored = 0
		j.giveTurns()
	}
}

// takeTurn returns when the handler may receive the results of slots. The handler's own goroutine
// does not race, so it never waits.
func (s *scope) takeTurn(ctx context.Context, slots ...*slot) {
	j := s.journal
	next := turn{asked: time.Now()}
	t := &j.turns
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, slot := range slots {
		if ended := cmp.Or(slot.ended, slot.entry().GetFinishedAt().AsTime()); !ended.Before(next.ended) {
			next.slot = slot
			next.ended = ended
		}
	}
	if next.slot == nil {
		return
	}
	for _, slot := range slots {
		slot.taken = slot != next.slot
	}
	j.awaitTimers(ctx, next.ended)
	if (len(t.waiting) == 0 && t.delay(&next) == 0) || (s == &j.root && s.isOwner(ctx)) {
		t.give(&next)
		j.giveTurns()
		return
	}
	waiting := next
	waiting.ready = make(chan struct{})
	i, _ := slices.BinarySearchFunc(t.waiting, &waiting, func(a, b *turn) int {
		return cmp.Or(b.ended.Compare(a.ended), cmp.Compare(b.entry().GetNumber(), a.entry().GetNumber()))
	})
	t.waiting = slices.Insert(t.waiting, i, &waiting)
	j.giveTurns()
	j.mu.Unlock()
	<-waiting.ready
	j.mu.Lock()
}

// awaitTimers waits for the parked waits whose deadlines precede a result, because a replay returns
// them first. The caller holds mu.
func (j *Journal) awaitTimers(ctx context.Context, ended time.Time) {
	if ended.After(j.turns.now) {
		j.turns.now = ended
	}
	for notified := false; ctx.Err() == nil; notified = true {
		due := false
		for w := range j.waits {
			due = due || (!w.due.IsZero() && w.due.Before(ended))
		}
		if !due {
			return
		}
		if !notified {
			j.notify()
		}
		changes := j.changes()
		j.mu.Unlock()
		select {
		case <-changes:
		case <-ctx.Done():
		}
		j.mu.Lock()
	}
}

func (t *turn) followsUntaken() bool { return t.after != nil && !t.after.taken }

// delay returns how much longer a result waits: for the handler to ask for the previous result, or
// to react to it.
func (t *turns) delay(next *turn) (limit time.Duration) {
	switch {
	case next.followsUntaken():
		limit = maxTurn/time.Duration(1+t.missed) - min(time.Since(next.asked), time.Since(t.given))
	case !t.reacted && !t.follows(next.slot):
		limit = min(maxTurn/time.Duration(1+t.ignored), next.ended.Sub(t.ended)) - time.Since(t.given)
	}
	if limit < time.Millisecond { // timers are not that precise
		return 0
	}
	return limit
}

func (t *turns) give(next *turn) {
	next.taken = true
	t.ended = next.ended
	t.given = time.Now()
	t.reacted = false
	t.count++
	t.returned = false
}

// giveTurns returns the waiting results that are due. The caller holds mu.
func (j *Journal) giveTurns() {
	t := &j.turns
	if t.timer != nil {
		t.timer.Stop()
		t.timer = nil
	}
	for len(t.waiting) > 0 {
		next := t.waiting[len(t.waiting)-1]
		if d := t.delay(next); d > 0 {
			t.timer = time.AfterFunc(d, func() { j.expireTurn(next) })
			return
		}
		t.waiting = t.waiting[:len(t.waiting)-1]
		t.give(next)
		close(next.ready)
	}
}

func (j *Journal) expireTurn(next *turn) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if next.followsUntaken() {
		j.turns.missed++
	} else {
		j.turns.ignored++
	}
	j.giveTurns()
}
