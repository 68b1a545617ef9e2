package worker

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rowlock/rowlock/worker/internal/journal"
)

// lane separates the callers of a combined function, so that a bad item cannot use up the attempts
// of others. sdk/conformance/combine.json tests the rule in all SDKs.
type lane uint8

const (
	laneFirst lane = iota // first attempts
	laneRetry             // retries other than the last
	laneLast              // last retries, which share a call only when they are late
	laneAlone             // callers that share with nobody
)

// combiner gathers the callers of one combined function into groups.
type combiner[Item, Value any] struct {
	config CombineConfig[Item]
	fn     func(context.Context, []Item) ([]ItemResult[Value], error)

	concurrencyWarning sync.Once

	mu      sync.Mutex                       // guards what follows, all groups, and each member's group
	open    map[groupKey]*group[Item, Value] // the groups that accept more members
	due     []*group[Item, Value]            // those that are full or have waited long enough, the oldest first
	running map[*group[Item, Value]]bool     // those whose calls are running and still have a member
}

type groupKey struct {
	lane lane
	key  string
}

// group is the callers that share one call. The call ends before its last member returns.
type group[Item, Value any] struct {
	key     groupKey
	members []*member[Item, Value] // those that have not left
	lateAt  time.Time              // zero unless the member is a last retry with a timeout
	timer   *time.Timer            // ends the wait for more members
	cancel  context.CancelFunc     // set when the call starts
}

type member[Item, Value any] struct {
	item    Item
	journal *journal.Journal // has no host only for a caller that shares with nobody
	group   *group[Item, Value]
	result  ItemResult[Value] // valid once ended is closed
	ended   chan struct{}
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
	var lateAt time.Time
	if key.lane == laneLast {
		lateAt = lateTime(ctx)
	}

	m := &member[Item, Value]{item: item, journal: journal.From(ctx), ended: make(chan struct{})}
	c.join(m, key, lateAt)
	select {
	case <-m.ended:
		return m.result.Value, m.result.Err
	case <-ctx.Done():
	}
	if mustStay := c.leave(m); mustStay {
		<-m.ended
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
		return laneLast
	}
	return laneRetry
}

// lateTime returns when 80% of a caller's timeout will have passed, or zero if it has none.
func lateTime(ctx context.Context) time.Time {
	try := journal.TryOf(ctx)
	if try.Timeout == 0 {
		return time.Time{}
	}
	return try.Deadline.Add(-try.Timeout / 5)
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

// join adds a member to the open group for the key, or to a new one.
func (c *combiner[Item, Value]) join(m *member[Item, Value], key groupKey, lateAt time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.open[key]
	if g == nil {
		g = &group[Item, Value]{key: key, lateAt: lateAt}
		g.timer = time.AfterFunc(c.config.Wait, func() { c.endWait(g) })
		c.open[key] = g
	}
	m.group = g
	g.members = append(g.members, m)
	if key.lane == laneLast || key.lane == laneAlone || len(g.members) == c.config.Size {
		c.closeGroup(g)
		c.markDue(g)
	}
}

// leave removes a member, and reports whether it must stay until the call has ended. The last one
// stays, so that the worker sees a hung call as a stuck handler.
func (c *combiner[Item, Value]) leave(m *member[Item, Value]) (mustStay bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := m.group
	i := slices.Index(g.members, m)
	g.members = slices.Delete(g.members, i, i+1)
	if len(g.members) > 0 {
		return false
	}
	c.remove(g) // or a few hung calls would block all later ones
	return g.cancel != nil
}

func (c *combiner[Item, Value]) endWait(g *group[Item, Value]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open[g.key] == g { // a timer can fire while it is stopped
		c.markDue(g)
	}
}

// finish releases the members of a call that has ended.
func (c *combiner[Item, Value]) finish(g *group[Item, Value], members []*member[Item, Value]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remove(g)
	for _, m := range members {
		close(m.ended)
	}
}

// The caller of each remaining method holds mu.

// closeGroup keeps further members out of a group.
func (c *combiner[Item, Value]) closeGroup(g *group[Item, Value]) {
	g.timer.Stop()
	if c.open[g.key] == g {
		delete(c.open, g.key)
	}
}

func (c *combiner[Item, Value]) markDue(g *group[Item, Value]) {
	if !slices.Contains(c.due, g) {
		c.due = append(c.due, g)
	}
	c.startDue()
}

// remove cancels a group's call, and gives its place to the next.
func (c *combiner[Item, Value]) remove(g *group[Item, Value]) {
	if g.cancel != nil {
		g.cancel()
	}
	c.dequeue(g)
	delete(c.running, g)
	c.startDue()
}

func (c *combiner[Item, Value]) dequeue(g *group[Item, Value]) {
	c.closeGroup(g)
	if i := slices.Index(c.due, g); i >= 0 {
		c.due = slices.Delete(c.due, i, i+1)
	}
}

func (c *combiner[Item, Value]) startDue() {
	for len(c.due) > 0 && len(c.running) < c.config.Calls {
		g := c.mergeLate()
		if g == nil {
			g = c.due[0]
		}
		c.dequeue(g)
		c.running[g] = true
		var ctx context.Context
		ctx, g.cancel = context.WithCancel(context.Background())
		members := slices.Clone(g.members)
		go func() {
			defer c.finish(g, members)
			c.call(ctx, members)
		}()
	}
}

// mergeLate returns the group of the first last retry that is late, or nil. It adds the other late
// ones with the same key, which would time out if each waited for its own call.
func (c *combiner[Item, Value]) mergeLate() (late *group[Item, Value]) {
	now := time.Now()
	c.due = slices.DeleteFunc(c.due, func(g *group[Item, Value]) (merged bool) {
		if g.lateAt.IsZero() || now.Before(g.lateAt) {
			return false
		}
		late = cmp.Or(late, g)
		if g == late || g.key != late.key || len(late.members) == c.config.Size {
			return false
		}
		g.members[0].group = late
		late.members = append(late.members, g.members[0])
		return true
	})
	return late
}
