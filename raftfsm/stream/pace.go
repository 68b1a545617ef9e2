package stream

import "time"

// TCP fills the buffer of the slowest link on its path. If that is the leader's own link, a large request delays the heartbeats to all
// followers, and a deep buffer delays them beyond the leader lease. Large writes therefore keep only about as much data unacknowledged as
// the link carries in two round trips plus queueDelay.

const (
	queueDelay = 50 * time.Millisecond
	// minWindow and maxWindow bound the unacknowledged data. Writes of up to minWindow are not paced.
	minWindow, maxWindow = 16 << 10, 64 << 20
	// minSegments raises the smallest window to a number of segments that the peer acknowledges without delay.
	minSegments = 3
	// pacePoll is how often a paced write checks for acknowledgments.
	pacePoll = time.Millisecond
)

// link is the kernel's view of a connection. It is zero if that is unknown.
type link struct {
	queued    int           // bytes in the socket that the peer has not acknowledged
	segment   int           // maximum segment size
	roundTrip time.Duration // the shortest one
}

// window limits the unacknowledged data of a connection. It doubles when the peer acknowledges a whole window within one period, and
// shrinks to what was acknowledged otherwise. An idle connection keeps its window.
type window struct {
	size  int
	began time.Time // start of the current period
	acked int64     // total bytes acknowledged at that time
}

// room returns how many bytes may be written now. written is the total written so far.
func (w *window) room(l link, written int64, now time.Time) int {
	acked, period, elapsed := written-int64(l.queued), 2*l.roundTrip+queueDelay, now.Sub(w.began)
	switch delivered := acked - w.acked; {
	case elapsed > period:
		if l.queued > 0 {
			w.size = min(w.size, int(float64(delivered)*period.Seconds()/elapsed.Seconds()))
		}
		w.began, w.acked = now, acked
	case delivered >= int64(w.size):
		w.size, w.began, w.acked = min(2*w.size, maxWindow), now, acked
	}
	w.size = max(w.size, minWindow, minSegments*l.segment)
	return w.size - l.queued
}

// pace waits until part of a write of the given size may proceed, and returns the size of that part.
func (c *raftConn) pace(size int) int {
	if size <= minWindow {
		return size
	}
	for l := measure(c.socket); l != (link{}); l = measure(c.socket) { // closing the connection ends the loop
		if room := c.window.room(l, c.written.Load(), time.Now()); room >= minWindow/4 {
			return min(size, room, progressUnit)
		}
		time.Sleep(pacePoll)
	}
	return min(size, progressUnit)
}
