package worker

import (
	"context"
	"sync"
	"time"
)

// sessionDeadline schedules heartbeats and tracks when the worker's session expires.
//
// A handler must be cancelled before the servers can lease its task to another worker. The deadline
// is therefore measured from when the last acknowledged heartbeat was sent. The leader measures
// from when it received that heartbeat, so the worker's deadline is the earlier one, however long
// the response took. All times come from now.
type sessionDeadline struct {
	now func() time.Time // Config.Clock

	mu         sync.Mutex // guards what follows
	ttl        time.Duration
	expiresAt  time.Time // zero if there is no session or it has expired
	sequence   uint64
	sent       []beat // heartbeats that have not been acknowledged
	last       time.Time
	receivedAt time.Time // when the last message arrived on the stream
	wantList   bool      // the servers have requested the list of leases
	sendNow    bool      // send the next heartbeat immediately
}

type beat struct {
	sequence uint64
	at       time.Time
	list     bool
	extra    bool
}

// welcome starts or resumes a session. sent is the time at which the Hello was sent.
func (h *sessionDeadline) welcome(sent time.Time, ttl time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ttl = ttl
	h.expiresAt = sent.Add(ttl)
	h.last = sent
	h.receivedAt = sent
	h.sent = h.sent[:0]
	h.wantList = false
	h.sendNow = false
}

// due reports whether a heartbeat must be sent now. If so, it records the heartbeat as sent.
func (h *sessionDeadline) due(now time.Time) (sequence uint64, list, due bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ttl == 0 || (now.Sub(h.last) < h.interval() && !h.sendNow) {
		return 0, false, false
	}
	h.sequence++
	list = h.wantList
	h.sent = append(h.sent, beat{sequence: h.sequence, at: now, list: list})
	h.last = now
	h.wantList = false
	h.sendNow = false
	return h.sequence, list, true
}

// extra records a heartbeat outside the schedule and returns its sequence number. Extra heartbeats
// can be frequent, so they never cause the list of leases to be sent.
func (h *sessionDeadline) extra(now time.Time) uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sequence++
	h.sent = append(h.sent, beat{sequence: h.sequence, at: now, extra: true})
	return h.sequence
}

// received records that a message of any kind has arrived.
func (h *sessionDeadline) received(now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.receivedAt = now
}

// overdue reports whether a heartbeat has been unacknowledged for so long that the worker should
// try another server. A server that still sends other messages is only busy, and gets twice as
// long.
func (h *sessionDeadline) overdue(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.sent) == 0 {
		return false
	}
	since := now.Sub(h.sent[0].at)
	limit := h.ttl / 3
	return since > 2*limit || (since > limit && now.Sub(h.receivedAt) > limit)
}

// interval returns the time between heartbeats. At least three must fit into the TTL. ttl is set
// once there is a session.
func (h *sessionDeadline) interval() time.Duration { return h.ttl / 4 }

// step returns how often to check whether a heartbeat is due.
func (h *sessionDeadline) step() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return max(h.interval()/4, time.Millisecond)
}

// acknowledge records the response to all heartbeats up to sequence, and extends the deadline.
func (h *sessionDeadline) acknowledge(sequence uint64, wantList bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := 0
	extras := 0
	listed := false
	for n < len(h.sent) && h.sent[n].sequence <= sequence {
		if d := h.sent[n].at.Add(h.ttl); d.After(h.expiresAt) {
			h.expiresAt = d
		}
		if h.sent[n].extra {
			extras++
		} else {
			listed = h.sent[n].list
		}
		n++
	}
	h.sent = append(h.sent[:0], h.sent[n:]...)
	if n > 0 && extras == n {
		return
	}
	h.wantList = h.wantList || wantList
	h.sendNow = h.sendNow || (wantList && !listed) // if this heartbeat had the list, wait for the next one
}

// end returns the time at which the session expires. It returns false if there is no live session.
func (h *sessionDeadline) end() (at time.Time, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.expiresAt, !h.expiresAt.IsZero()
}

// expired reports whether the session has expired. It returns true only once per expiry.
func (h *sessionDeadline) expired(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.expiresAt.IsZero() || now.Before(h.expiresAt) {
		return false
	}
	h.expiresAt = time.Time{}
	return true
}

// checkInterval is how often the lease table is checked for tasks that have waited too long and for
// outcomes to resend.
const checkInterval = 500 * time.Millisecond

// watch wakes the sender for heartbeats, and cancels the stream if they are not acknowledged. The
// sender cannot detect that itself, because it may be blocked in Send.
func (k *link) watch(ctx context.Context, cancel context.CancelCauseFunc) {
	ticker := time.NewTicker(k.deadline.step())
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			if k.deadline.overdue(k.deadline.now()) {
				cancel(errNoResponse)
				return
			}
			k.table.wakeSender()
		case <-ctx.Done():
			return
		}
	}
}

// checkLeases abandons the leases if the session has expired. It returns the clock's current time.
func (w *Worker) checkLeases() time.Time {
	now := w.deadline.now()
	if w.deadline.expired(now) {
		w.table.expire()
	}
	return now
}

// monitorSession enforces the session deadline, whether or not the worker is connected. It also
// releases prefetched tasks that have waited too long because all handlers are busy.
func (w *Worker) monitorSession(ctx context.Context) {
	timer := time.NewTimer(checkInterval)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-w.welcomed:
		case <-w.table.reviewTimer.C:
			w.table.returnOverdue(time.Now())
		case <-ctx.Done():
			return
		}
		now := w.checkLeases()
		w.table.wakeSender()
		pause := checkInterval
		if at, ok := w.deadline.end(); ok {
			pause = min(pause, max(at.Sub(now), 0))
		}
		timer.Reset(pause)
	}
}
