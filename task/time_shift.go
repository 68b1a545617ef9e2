package task

import "github.com/rowlock/rowlock/task/internal/wire"

// shift corrects the times that were recorded while the state time was ahead of the real time. A
// correction must never make a time earlier than it really was, or tasks would run early. The lead
// grows only at a jump, so times since the latest jump were ahead by at least shift.by, and move
// back by that much. Earlier times are only known to precede the jump, so they are capped at
// shift.floor.
type shift struct {
	to Time     // the real time when the rewind began
	by Duration // how far the state time was ahead
	// floor is the latest jump's corrected time. Without a recorded jump, it equals shift.to. Below
	// LevelJumps it is 0, and only times after shift.to are corrected.
	floor Time
}

// past corrects the time of an event. It keeps 0, which means not set.
func (s shift) past(t Time) Time {
	if s.floor != 0 {
		return correction{s.by, s.floor}.apply(t)
	}
	if t <= s.to {
		return t
	}
	return min(s.deadline(t), s.to)
}

// counted corrects a deadline that was counted from start, or from an unknown later time. It keeps
// the deadline if either is 0.
func (s shift) counted(deadline, start Time) Time {
	return shift{by: start - s.past(start)}.deadline(deadline)
}

// deadline moves a deadline so that its remaining duration is unchanged. It keeps 0, which means
// none.
func (s shift) deadline(t Time) Time {
	if t <= 0 {
		return t
	}
	return max(t-s.by, 1)
}

// ordered returns a correction that keeps the order of one record's events, and reports whether it
// must be applied. visit must call its argument with the time of each event.
func (s shift) ordered(visit func(func(Time) Time)) (c correction, needed bool) {
	if s.floor != 0 {
		return correction{s.by, s.floor}, true
	}
	c = correction{by: s.by, floor: 1}
	visit(func(t Time) Time {
		if t <= s.to {
			c.floor = max(c.floor, t)
		}
		needed = needed || t > s.to
		return t
	})
	return c, needed
}

// events corrects the times of one record's events, keeping their order.
func (s shift) events(times ...*Time) {
	visit := func(fn func(Time) Time) {
		for _, t := range times {
			*t = fn(*t)
		}
	}
	if c, needed := s.ordered(visit); needed {
		visit(c.apply)
	}
}

// correction moves times back, but not to before floor. It never reverses the order of two times.
type correction struct {
	by    Duration
	floor Time
}

func (c correction) apply(t Time) Time { return min(t, max(t-c.by, c.floor)) }

// historyCorrection applies to the finished tasks of a queue with sequences less than below. Their
// records are never rewritten, so readers apply it.
type historyCorrection struct {
	correction
	below uint64
}

// appendCorrections encodes the corrections as tagged fields of the queue's record.
func (h *history) appendCorrections(b []byte) []byte {
	for _, c := range h.corrections {
		b = append(b, tagHistoryCorrection)
		b = wire.AppendInt(b, c.by)
		b = wire.AppendInt(b, c.floor)
		b = wire.AppendUint(b, c.below)
	}
	return b
}

func (h *history) readCorrection(r *reader) {
	var c historyCorrection
	c.by = r.Int()
	c.floor = r.Int()
	c.below = r.Uint()
	h.corrections = append(h.corrections, c)
	if c.by <= 0 || c.below > h.next {
		r.Fail()
	}
}
