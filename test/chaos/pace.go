package chaos

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"
)

// maxScale is the factor that turns the short sessions of a run at full pace into the server's default of 30 s.
const maxScale = 10

// pace slows a simulated run down. Fake time is cheap only while little happens, so a run that spans real timeouts must be mostly
// quiet. The load still runs at full speed around the start of each fault, so that the fault interrupts requests.
type pace struct {
	factor time.Duration // 1 is full speed

	mu         sync.Mutex // guards the fields below
	hurryUntil time.Time
	hurried    chan struct{} // closed and replaced by hurry
}

func newPace(factor int) *pace {
	return &pace{factor: time.Duration(factor), hurried: make(chan struct{})}
}

// scaled stretches a timeout, a poll or a session.
func (p *pace) scaled(d time.Duration) time.Duration { return d * min(p.factor, maxScale) }

// rest waits between two actions of the load, for d at full speed. It returns false if ctx is done first.
func (p *pace) rest(ctx context.Context, d time.Duration) bool {
	if !pause(ctx, d) {
		return false
	}
	p.mu.Lock()
	until, hurried := p.hurryUntil, p.hurried
	p.mu.Unlock()
	if time.Now().After(until) {
		select {
		case <-time.After(d * (p.factor - 1)):
		case <-hurried:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

// hurry runs the load at full speed for d.
func (p *pace) hurry(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.hurried)
	p.hurryUntil, p.hurried = time.Now().Add(d), make(chan struct{})
}

// upTo returns a random duration less than most.
func upTo(random *rand.Rand, most time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(most)))
}

// lasting returns the random duration of a fault. It is less than most in a long run, and less than 2.5 s with -single. At a slow pace,
// some faults last up to 16 times as long, which exceeds a session.
func (r *run) lasting(random *rand.Rand, most time.Duration) time.Duration {
	if r.single {
		most = min(most, 2500*time.Millisecond)
	}
	return upTo(random, most) * min(r.factor, 1<<(2*random.IntN(3)))
}
