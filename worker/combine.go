package worker

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/worker/internal/disclose"
	"github.com/rowlock/rowlock/worker/internal/journal"
)

const (
	defaultCombineWait  = 50 * time.Millisecond
	defaultCombineCalls = 4
)

// CombineConfig decides when the function of Combine is called, and with which items.
type CombineConfig[Item any] struct {
	// Size is the most items in one call, at least 1. A call starts as soon as it has that many.
	// Each waiting handler occupies a slot, so Config.Concurrency should be at least as high.
	Size int
	// Wait is how long the first item of a call waits for others. The default is 50 ms.
	Wait time.Duration
	// Calls is the most calls that run at once in this process. The default is 4.
	Calls int
	// Key is optional. Items with different keys never share a call.
	Key func(Item) string
}

// ItemResult is the value or the error for one item of a combined call. The error reaches only the
// caller that passed the item, unchanged, so it can be Permanent.
type ItemResult[Value any] struct {
	Value Value
	Err   error
}

// Combine turns a function of a list into a function of one item. Handlers and steps that call the
// result at about the same time share one call of fn, and each task keeps its own attempts and
// outcome. Call Combine once, not in the handler. It panics if the configuration is invalid.
//
// fn returns one result for each item, in the same order. Its context has no values. If it returns
// an error or the wrong number of results, or panics, every caller gets an error. When the call had
// several items, that error wraps nothing and is never permanent, but Snooze and the delay of
// RetryAfter still apply. It names only the type of fn's error, whose text goes to the worker's log.
//
// Retries never share a call with first attempts. A last retry or a run after a second worker death
// gets a call of its own, and so does a caller that no Worker runs. A last retry that still waits
// at 80% of its timeout shares the next free call with others like it. Inside a step, the step's
// attempts and timeout count.
//
// A caller whose context is done gets that context's cause, although a call that has started may
// still process its item. The last caller to leave cancels fn's context, and waits for fn to return.
func Combine[Item, Value any](
	config CombineConfig[Item], fn func(context.Context, []Item) ([]ItemResult[Value], error),
) func(context.Context, Item) (Value, error) {
	if config.Size < 1 || config.Wait < 0 || config.Calls < 0 {
		panic("worker: Combine requires a Size of at least 1, and a Wait and Calls that are not negative")
	}
	config.Wait = cmp.Or(config.Wait, defaultCombineWait)
	config.Calls = cmp.Or(config.Calls, defaultCombineCalls)
	c := &combiner[Item, Value]{
		config:  config,
		fn:      fn,
		open:    make(map[groupKey]*group[Item, Value]),
		running: make(map[*group[Item, Value]]bool),
	}
	return c.submit
}

// CombineExec is Combine for a function without results, such as a bulk insert.
func CombineExec[Item any](
	config CombineConfig[Item], fn func(context.Context, []Item) error,
) func(context.Context, Item) error {
	submit := Combine(config, func(ctx context.Context, items []Item) ([]ItemResult[struct{}], error) {
		return make([]ItemResult[struct{}], len(items)), fn(ctx, items)
	})
	return func(ctx context.Context, item Item) error {
		_, err := submit(ctx, item)
		return err
	}
}

// call runs the function for the members, and sets their results.
func (c *combiner[Item, Value]) call(ctx context.Context, members []*member[Item, Value]) {
	items := make([]Item, len(members))
	for i, m := range members {
		items[i] = m.item
		m.result.Err = errExited // the result if the function does not return
	}

	var results []ItemResult[Value]
	err := protect(ctx, func(ctx context.Context, _ *RawTask) (err error) {
		results, err = c.fn(ctx, items)
		return err
	}, &RawTask{})
	if err == nil && len(results) != len(items) {
		err = fmt.Errorf("the combined function returned %d results for %d items", len(results), len(items))
	}
	if err != nil && len(items) > 1 {
		err = sharedError(err, len(items), members[0].journal)
	}

	for i, m := range members {
		if err != nil {
			m.result.Err = err
		} else {
			m.result = results[i]
		}
	}
}

// sharedError returns the error for the members of a shared call that failed. Any one item may be
// the cause, so it wraps nothing that could end the attempts of the others, such as a Permanent
// error or one that a step lists as final. The text can quote any item, so only the log gets it.
func sharedError(err error, members int, j *journal.Journal) error {
	err = readable(err)
	outcome := classify(context.Background(), &RawTask{}, err)
	if outcome.Kind == Snoozed {
		return err
	}
	text := textOf(err)
	if j.HasKeys() {
		text = disclose.Type(err)
	}
	j.Host().Logger.Warn("a combined call failed", "items", members, "error", text)
	shared := disclose.Whole(fmt.Errorf("a call shared by %d items failed: %s", members, disclose.Type(err)))
	if outcome.Delay > 0 {
		return RetryAfter(shared, outcome.Delay)
	}
	return shared
}
