package worker

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rowlock/rowlock/worker/internal/journal"
)

// lane separates the callers of a combined function, so that a bad item cannot use up the attempts
// of others. sdk/conformance/combine.json tests the rule in all SDKs.
type lane uint8

const (
	laneFirst lane = iota // first attempts
	laneRetry             // retries other than the last
	laneAlone             // callers that share with nobody
)

// combiner gathers the callers of one combined function into groups.
type combiner[Item, Value any] struct {
	config  CombineConfig[Item]
	fn      func(context.Context, []Item) ([]ItemResult[Value], error)
	running chan struct{} // has an element for each running call that still has a member

	concurrencyWarning sync.Once
	timeoutWarning     sync.Once

	mu   sync.Mutex                       // guards open, and the members of all groups
	open map[groupKey]*group[Item, Value] // the groups that accept more members
}

type groupKey struct {
	lane lane
	key  string
}

// group is the callers that share one call. Its goroutine ends before its last member returns.
type group[Item, Value any] struct {
	key     groupKey
	members []*member[Item, Value] // those that have not left
	cancel  context.CancelFunc     // called when all have left, or the call has returned
	waited  atomic.Bool            // all calls were in use when it became due
	full    chan struct{}
	ended   chan struct{}
}

type member[Item, Value any] struct {
	item   Item
	result ItemResult[Value] // valid once the group has ended
}

// submit adds an item to a call, and returns its result.
func (c *combiner[Item, Value]) submit(ctx context.Context, item Item) (none Value, _ error) {
	if ctx.Err() != nil {
		return none, context.Cause(ctx)
	}
	c.checkConcurrency(journal.From(ctx).Host())
	key := groupKey{lane: laneOf(ctx)}
	if c.config.Key != nil {
		key.key = c.config.Key(item)
	}

	m := &member[Item, Value]{item: item}
	g := c.join(key, m)
	select {
	case <-g.ended:
		return m.result.Value, m.result.Err
	case <-ctx.Done():
	}
	if key.lane == laneAlone && g.waited.Load() {
		c.checkTimeout(journal.From(ctx).Host(), context.Cause(ctx))
	}
	if wasLast := c.leave(g, m); wasLast {
		<-g.ended // so that the worker sees a hung call as a stuck handler
	}
	return none, context.Cause(ctx)
}

func laneOf(ctx context.Context) lane {
	j := journal.From(ctx)
	// One death says little about an item, because it counts against every task of the worker.
	if j.Host() == nil || j.Task().GetWorkerDeaths() > 1 {
		return laneAlone
	}
	switch try := journal.TryOf(ctx); {
	case try.Number <= 1:
		return laneFirst
	case try.IsLast:
		return laneAlone
	}
	return laneRetry
}

func (c *combiner[Item, Value]) checkConcurrency(host *journal.Host) {
	if host == nil || host.Concurrency >= c.config.Size {
		return
	}
	c.concurrencyWarning.Do(func() {
		host.Logger.Warn("the worker's concurrency is below the size of a combined call; raise it to fill the calls",
			"concurrency", host.Concurrency, "size", c.config.Size)
	})
}

// checkTimeout warns once if a caller that had to wait for a call of its own has stopped because of
// its timeout.
func (c *combiner[Item, Value]) checkTimeout(host *journal.Host, cause error) {
	timedOut := errors.Is(cause, ErrTimeout) || errors.Is(cause, journal.ErrStepTimeout)
	if host == nil || !timedOut {
		return
	}
	c.timeoutWarning.Do(func() {
		host.Logger.Warn("a last retry timed out after waiting for a combined call of its own; "+
			"the timeout must exceed concurrency * call time / calls",
			"concurrency", host.Concurrency, "calls", cap(c.running))
	})
}

// join adds a member to the open group for the key, or to a new one.
func (c *combiner[Item, Value]) join(key groupKey, m *member[Item, Value]) *group[Item, Value] {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.open[key]
	if g == nil {
		ctx, cancel := context.WithCancel(context.Background())
		g = &group[Item, Value]{key: key, cancel: cancel, full: make(chan struct{}), ended: make(chan struct{})}
		c.open[key] = g
		go c.run(ctx, g)
	}
	g.members = append(g.members, m)
	if key.lane == laneAlone || len(g.members) == c.config.Size {
		c.closeGroup(g)
		close(g.full)
	}
	return g
}

// leave removes a member. If that was the last, it cancels the group.
func (c *combiner[Item, Value]) leave(g *group[Item, Value], m *member[Item, Value]) (wasLast bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.Index(g.members, m)
	g.members = slices.Delete(g.members, i, i+1)
	if len(g.members) > 0 {
		return false
	}
	c.closeGroup(g)
	g.cancel()
	return true
}

// closeGroup keeps further members out of a group. The caller holds mu.
func (c *combiner[Item, Value]) closeGroup(g *group[Item, Value]) {
	if c.open[g.key] == g {
		delete(c.open, g.key)
	}
}

// run waits until the group is due and another call may start, and then makes the call.
func (c *combiner[Item, Value]) run(ctx context.Context, g *group[Item, Value]) {
	defer close(g.ended)
	defer g.cancel()

	select {
	case <-g.full:
	case <-time.After(c.config.Wait):
	case <-ctx.Done():
		return
	}
	if !c.takePlace(ctx, g) {
		return
	}
	// A call without members gives up its place, or a few hung calls would block all later ones.
	context.AfterFunc(ctx, func() { <-c.running })

	c.mu.Lock()
	c.closeGroup(g)
	members := slices.Clone(g.members)
	c.mu.Unlock()
	if len(members) > 0 {
		c.call(ctx, members)
	}
}

// takePlace waits until another call may start. It returns false if ctx is done first.
func (c *combiner[Item, Value]) takePlace(ctx context.Context, g *group[Item, Value]) bool {
	select {
	case c.running <- struct{}{}:
		return true
	default:
		g.waited.Store(true)
	}

	select {
	case c.running <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}
