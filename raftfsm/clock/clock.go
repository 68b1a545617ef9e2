package clock

import (
	"sync"
	"time"

	"github.com/rowlock/rowlock/task"
)

const (
	// slewDivisor limits gradual corrections to a tenth of the elapsed time.
	slewDivisor = 10
	// stepAbove is the lag above which a Clock steps forward instead of slewing.
	stepAbove = task.Duration(time.Second / time.Microsecond)
)

// Clock provides the timestamps for the entries that a leader proposes. It starts at the later of the state time and the agreed time (see
// Agreement), and advances with the monotonic clock. It follows the agreed time forward at once, but never goes backward: while it is
// ahead, it runs slower.
type Clock struct {
	agreed func() time.Time
	mono   func() time.Duration // monotonic time since an arbitrary origin

	mu   sync.Mutex // guards the fields below
	at   task.Time
	last time.Duration // value of mono when at was computed
}

// New returns a Clock that follows agreed.
func New(agreed func() time.Time) *Clock {
	start := time.Now()
	return &Clock{agreed: agreed, mono: func() time.Duration { return time.Since(start) }}
}

// Start sets the clock to the later of the state time and the agreed time. It is called when this member becomes the leader, and when the
// state time is set back.
func (c *Clock) Start(state task.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at = max(state, c.agreed().UnixMicro())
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
	ahead := c.at + passed - c.agreed().UnixMicro()
	limit := passed / slewDivisor
	if ahead < -stepAbove {
		limit = -ahead
	}
	c.at += passed - min(max(ahead, -limit), limit)
	return c.at
}

// Offset returns how far the clock is ahead of the agreed time.
func (c *Clock) Offset() time.Duration {
	return time.Duration(c.Now()-c.agreed().UnixMicro()) * time.Microsecond
}

// Until returns the duration until t. Because of slewing, the clock may reach t slightly earlier or later.
func (c *Clock) Until(t task.Time) time.Duration {
	return time.Duration(t-c.Now()) * time.Microsecond
}
