package task

import (
	"cmp"
	"math"
)

// bucket is a token bucket stored as one number, the theoretical arrival time of the generic cell
// rate algorithm (ITU-T I.371). It is the time at which the bucket will be full again, or 0 if it
// is full.
type bucket Time

// take pays for the start of a task. The task needs only one token to start, so a higher cost can
// leave a debt that delays later tasks.
func (b *bucket) take(r Rate, cost uint32, now Time) {
	*b = bucket(after(max(Time(*b), now), r.timeFor(cost)))
}

// refund returns what take has taken. A bucket that it fills is reset by arm, so refunds never
// exceed the burst.
func (b *bucket) refund(r Rate, cost uint32) { *b -= bucket(r.timeFor(cost)) }

// timeFor returns how long the rate takes to allow the given number of starts, which must be
// positive. It multiplies first, because multiplying a rounded interval would also multiply its
// error.
func (r Rate) timeFor(starts uint32) Duration {
	period := min(r.Per, math.MaxInt64/Duration(starts))
	return max(Duration(starts)*period/Duration(max(r.Tasks, 1)), 1)
}

// costOf returns how many starts a task counts as.
func (m *Machine) costOf(rec *record) uint32 {
	_, cost := m.leadingCold(rec)
	return max(cost, 1)
}

// forgivesDebt reports whether a command that sets limits must clamp a bucket. Only a change of the
// bucket's own rate does, or setting any other limit would erase the debt of an expensive task.
func (m *Machine) forgivesDebt(before, now Rate) bool { return before != now || m.level < levelCost }

// clamp limits the bucket's debt to that of an empty bucket under the new rate r, and reports
// whether the bucket changed. Without the limit, a queue whose rate rises from one task per hour to
// one per second could still wait an hour.
func (b *bucket) clamp(r Rate, now Time) bool {
	if empty := after(now, r.burstAllowance()+r.interval()); !r.IsZero() && Time(*b) > empty {
		*b = bucket(empty)
		return true
	}
	return false
}

// allows reports whether another task may start.
func (b bucket) allows(r Rate, now Time) bool { return r.IsZero() || b.opensAt(r) <= now }

// opensAt returns when the next task may start.
func (b bucket) opensAt(r Rate) Time { return Time(b) - r.burstAllowance() }

// due returns when the bucket must next be checked. For a closed bucket, that is when it allows the
// next task. For an open bucket, it is when the bucket is full.
func (b bucket) due(r Rate, closed bool) Time {
	if closed && !r.IsZero() {
		return b.opensAt(r)
	}
	return Time(b)
}

// wake is a scheduled check of the bucket of a queue or fair key.
type wake struct {
	at      Time
	queue   uint32
	key     string // name of the fair key
	fairKey uint32 // its number, or 0 for the queue's own bucket
}

func (w *wake) Before(o *wake) bool {
	return cmp.Or(cmp.Compare(w.at, o.at), cmp.Compare(w.queue, o.queue), cmp.Compare(w.key, o.key)) < 0
}

// nextWake returns when the next bucket must be checked.
func nextWake(m *Machine) (Time, bool) {
	if len(m.wakes) == 0 {
		return 0, false
	}
	return m.wakes[0].at, true
}

// stepWakes checks the buckets that are due. It runs before an entry's commands, so that throttling
// depends only on the state and the time, and not on when a bucket was last checked.
func (m *Machine) stepWakes() {
	for len(m.wakes) > 0 && m.wakes[0].at <= m.now {
		w := m.wakes.Pop()
		q := m.queues[w.queue]
		if w.fairKey == 0 {
			m.wakeQueue(q, w)
		} else if t := m.fairKeys.Get(w.fairKey); t != nil && t.wakeAt == w.at && q != m.tombstone {
			m.wakeFairKey(q, t, w)
		}
	}
}

// wakeQueue checks a queue's bucket, unless the wake is outdated.
func (m *Machine) wakeQueue(q *queue, w wake) {
	if q.wakeAt == w.at && !q.postpone(m, w, q.settings.Rate, q.throttled) {
		m.limitQueue(q)
	}
}

func (m *Machine) wakeFairKey(q *queue, t *fairKey, w wake) {
	if !t.postpone(m, w, t.rate(q), t.closed) {
		m.limitFairKey(t)
		m.dropFairKeyIfUnused(t)
	}
}

// limiter is a bucket with a scheduled check.
type limiter struct {
	limit  bucket
	wakeAt Time // time of its valid entry in wakes, or 0
}

// postpone handles a wake that has fired. If the bucket is now due at a later time, it schedules a
// new wake and returns true.
func (l *limiter) postpone(m *Machine, w wake, r Rate, closed bool) bool {
	l.wakeAt = 0
	w.at = l.limit.due(r, closed)
	if w.at <= m.now {
		return false
	}
	l.wakeAt = w.at
	m.wakes.Push(w)
	return true
}

// arm resets a bucket that has become full, and reports whether it did. If the bucket is not full,
// arm ensures that a wake is scheduled no later than the bucket is due.
func (l *limiter) arm(m *Machine, w wake, r Rate) (full bool) {
	if l.limit == 0 {
		return false
	}
	if r.IsZero() || Time(l.limit) <= m.now {
		l.limit = 0
		return true
	}
	w.at = l.limit.due(r, !l.limit.allows(r, m.now))
	if l.wakeAt == 0 || w.at < l.wakeAt {
		l.wakeAt = w.at
		m.wakes.Push(w)
	}
	return false
}

// limitQueue throttles or unthrottles a queue according to its rate.
func (m *Machine) limitQueue(q *queue) {
	r := q.settings.Rate
	if q.arm(m, wake{queue: q.number}, r) {
		m.touchQueue(q)
	}
	limited := !q.limit.allows(r, m.now)
	if q.throttled && !limited && q.live[Pending] > 0 {
		m.announce(q)
	}
	q.throttled = limited
}

// applyQueueLimits applies a queue's changed limits and weights.
func (m *Machine) applyQueueLimits(q *queue, before *QueueSettings) {
	for t := range m.fairKeys.of(q) {
		t.weight = q.settings.weightOf(t.at.key)
		oldRate := cmp.Or(t.ownLimits().Rate, before.KeyRate)
		clamped := m.forgivesDebt(oldRate, t.rate(q)) && t.limit.clamp(t.rate(q), m.now)
		if clamped {
			m.touchFairKey(t)
		}
		m.limitFairKey(t)
		m.dropFairKeyIfUnused(t)
	}
	if m.forgivesDebt(before.Rate, q.settings.Rate) {
		q.limit.clamp(q.settings.Rate, m.now) // the caller has touched the queue
	}
	m.limitQueue(q)
	if q.live[Pending] > 0 {
		m.announce(q)
	}
}

// resumeLimits recomputes which queues and fair keys are throttled after loading.
func (m *Machine) resumeLimits() {
	for t := range m.fairKeys.each {
		m.limitFairKey(t)
		m.dropFairKeyIfUnused(t)
	}
	for q := range m.allQueues() {
		m.limitQueue(q)
	}
	m.endAnnouncements()
	m.effects = Effects{}
}
