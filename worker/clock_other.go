//go:build !linux && !darwin

package worker

import (
	"sync"
	"time"
)

// clock is a monotonic clock that keeps running while the machine is suspended. The servers' time
// also keeps running, so a lease that expired during the suspension must be treated as expired on
// wake-up. Its times are meaningful only relative to each other.
type clock struct {
	mu   sync.Mutex // guards what follows
	last time.Time
	at   time.Time
}

// now reads the clock. It advances with Go's monotonic clock or with the wall clock, whichever has
// advanced more, because the difference may be a suspension. If the wall clock was set forward
// instead, the worker abandons leases that it could have kept, which is safe.
func (c *clock) now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if c.last.IsZero() {
		c.last = now
		c.at = now.Round(0)
	}
	c.at = c.at.Add(max(now.Sub(c.last), now.Round(0).Sub(c.last.Round(0)), 0))
	c.last = now
	return c.at
}
