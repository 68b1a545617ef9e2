package clock

import (
	"sync"
	"time"

	"github.com/rowlock/rowlock/task"
)

const (
	// slowDivisor makes a Clock that is ahead lose a tenth of the elapsed time.
	slowDivisor = 10
	// minJump is the size above which a forward step is recorded as a jump.
	minJump = task.Duration(time.Second / time.Microsecond)
)

// Clock provides the timestamps for the entries that a leader proposes. It starts at the later of
// the state time and the agreed time (see Agreement), and advances with the monotonic clock. It
// follows the agreed time forward at once, but never goes backward: while it is ahead, it runs
// slower.
type Clock struct {
	agreed func() time.Time
	mono   func() time.Duration // monotonic time since an arbitrary origin

	mu   sync.Mutex // guards the fields below
	at   task.Time
	jump task.Time     // value of at after the latest jump since Start, or 0
	last time.Duration // value of mono when at was computed
}

// New returns a Clock that follows agreed.
func New(agreed func() time.Time) *Clock {
	start := time.Now()
	return &Clock{agreed: agreed, mono: func() time.Duration { return time.Since(start) }}
}

// Start sets the clock to the later of the state time and the agreed time. It is called when this
// member becomes the leader, and when the state time is set back. Time that no entry accounts for
// is a jump, because a wrong clock cannot be told from downtime.
func (c *Clock) Start(state task.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at = state
	c.jump = 0
	c.advance(c.agreed().UnixMicro())
	c.last = c.mono()
}

// Now returns the current time.
func (c *Clock) Now() task.Time {
	now, _ := c.Stamp()
	return now
}

// Stamp returns the values for task.Header.Time and Jump.
func (c *Clock) Stamp() (now, jump task.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	agreed := c.agreed().UnixMicro() // read first, so that a pause between the two readings is not counted twice
	passed := (c.mono() - c.last).Microseconds()
	c.last += time.Duration(passed) * time.Microsecond
	c.at += passed
	c.advance(agreed)
	c.at = max(agreed, c.at-passed/slowDivisor)
	return c.at, c.jump
}

func (c *Clock) advance(to task.Time) {
	if to > c.at+minJump {
		c.jump = to
	}
	c.at = max(c.at, to)
}

// Offset returns how far the clock is ahead of the agreed time.
func (c *Clock) Offset() time.Duration {
	return time.Duration(c.Now()-c.agreed().UnixMicro()) * time.Microsecond
}

// Until returns the duration until t. The clock reaches t earlier if it jumps, and later if it is
// ahead. Like time.Until, it saturates at 292 years.
func (c *Clock) Until(t task.Time) time.Duration {
	return time.UnixMicro(t).Sub(time.UnixMicro(c.Now()))
}
