package clock

import (
	"sync"
	"time"

	"github.com/rowlock/rowlock/task"
)

// slewDivisor limits corrections of the clock to a tenth of the elapsed time.
const slewDivisor = 10

// Clock provides the timestamps for the entries that a leader proposes. It starts at the later of the state time and the wall clock,
// advances with the monotonic clock, and is slewed toward the wall clock.
//
// It never goes backward, and does not jump when NTP or an operator steps the wall clock. A wrong wall clock therefore cannot make timers
// fire or history expire all at once.
type Clock struct {
	wall func() time.Time
	mono func() time.Duration // monotonic time since an arbitrary origin

	mu   sync.Mutex // guards the fields below
	at   task.Time
	last time.Duration // value of mono when at was computed
}

// New returns a Clock that is slewed toward wall.
func New(wall func() time.Time) *Clock {
	start := time.Now()
	return &Clock{wall: wall, mono: func() time.Duration { return time.Since(start) }}
}

// Start advances the clock to at least the state time and the wall clock. It is called when this member becomes the leader.
func (c *Clock) Start(state task.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at = max(state, c.wall().UnixMicro(), c.at)
	c.last = c.mono()
}

// Now returns the current time.
func (c *Clock) Now() task.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	mono := c.mono()
	passed := (mono - c.last).Microseconds()
	if passed <= 0 {
		return c.at
	}
	c.last += time.Duration(passed) * time.Microsecond
	ahead := c.at + passed - c.wall().UnixMicro()
	limit := passed / slewDivisor
	c.at += passed - min(max(ahead, -limit), limit)
	return c.at
}

// Offset returns how far the clock is ahead of the wall clock.
func (c *Clock) Offset() time.Duration {
	return time.Duration(c.Now()-c.wall().UnixMicro()) * time.Microsecond
}

// Until returns the duration until t. Because of slewing, the clock may reach t slightly earlier or later.
func (c *Clock) Until(t task.Time) time.Duration {
	return time.Duration(t-c.Now()) * time.Microsecond
}
