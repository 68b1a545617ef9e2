package journal

import (
	"bytes"
	"context"
	"runtime"
	"strconv"
	"time"
)

const (
	// goroutineGrace is how long a wait lets other goroutines work outside operations.
	goroutineGrace = 500 * time.Millisecond
	// maxOwnerDelay bounds the time for which the goroutine of the handler waits for steps in other goroutines, which may be waiting for it.
	maxOwnerDelay = 5 * time.Second
)

// Caller is the branch of a handler that starts an operation. The default is a goroutine.
type Caller interface {
	// Mark returns the point at which the caller gets a failure.
	Mark() any
	// Follows reports whether the caller evidently runs after a Mark. A wrong yes is safe: it only makes the failure stand.
	Follows(mark any) bool
	// Patience returns how long the caller's wait should let other branches work outside operations. It is 0 if there are none.
	Patience() time.Duration
}

type callerKey struct{}

// WithCaller returns a context for the operations of c.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

func (s *scope) caller(ctx context.Context) Caller {
	if c, ok := ctx.Value(callerKey{}).(Caller); ok {
		return c
	}
	return &goroutineCaller{CurrentGoroutine(), s, ctx}
}

// Goroutine identifies a goroutine.
type Goroutine uint64

// CurrentGoroutine takes several microseconds, so replays of successful entries do not use it.
func CurrentGoroutine() Goroutine {
	var buffer [40]byte
	text := bytes.TrimPrefix(buffer[:runtime.Stack(buffer[:], false)], []byte("goroutine "))
	text, _, _ = bytes.Cut(text, []byte(" "))
	id, _ := strconv.ParseUint(string(text), 10, 64) // if the format changes, all are 0, and failures stand
	return Goroutine(id)
}

// goroutineCaller is also its own mark. When a branch of Parallel returns, its marks are replaced by the caller of Parallel.
type goroutineCaller struct {
	id    Goroutine
	scope *scope
	ctx   context.Context
}

func (c *goroutineCaller) owns() bool { return c.id == c.scope.owner }

func (c *goroutineCaller) Mark() any { return c }

// Follows also recognizes the join of an errgroup, which cancels the context of its goroutines but not that of the handler.
func (c *goroutineCaller) Follows(mark any) bool {
	m, ok := mark.(*goroutineCaller)
	return ok && (m.id == c.id || m.scope == c.scope && c.owns() && m.ctx.Err() != nil && c.ctx.Err() == nil)
}

func (c *goroutineCaller) Patience() time.Duration {
	if c.owns() {
		return 0
	}
	return goroutineGrace
}
