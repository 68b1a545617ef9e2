//go:build sdks

package steprules

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

const (
	jobKind    = "job"
	retryDelay = 20 * time.Millisecond
)

var quickRetries = client.BackoffPolicy{Delays: []time.Duration{retryDelay}}

func (job) Kind() string { return jobKind }

// scriptedError is the failure of a step's function.
type scriptedError struct{ Code string }

func (e *scriptedError) Error() string { return "the provider says " + e.Code }

func (e *scriptedError) ErrorCode() string { return e.Code }

func isScripted(err error) bool {
	_, ok := errors.AsType[*scriptedError](err)
	return ok
}

// interpreter runs a handler in Go.
type interpreter struct {
	job
	actor   string
	handles *sync.Map
}

func interpret(ctx context.Context, t *worker.RawTask) error {
	in := interpreter{actor: rand.Text()[:6], handles: &sync.Map{}}
	if err := json.Unmarshal(t.Payload, &in.job); err != nil {
		return err
	}
	in.note("begin", in.Task)
	if err := in.block(ctx, in.Do); err != nil {
		return err
	}
	return t.SetResult("done")
}

func (in interpreter) note(words ...string) {
	if err := ledger(in.Ledger).add(append([]string{in.actor}, words...)...); err != nil {
		panic(err)
	}
}

func codeOf(err error) string {
	if errors.Is(err, steps.ErrTaskCancelled) {
		return cancelled
	}
	if e, ok := errors.AsType[*scriptedError](err); ok {
		return e.Code
	}
	if errors.Is(err, steps.ErrStepTimeout) || errors.Is(err, steps.ErrSignalTimeout) {
		return timedOut
	}
	if _, ok := errors.AsType[*steps.ChildFailedError](err); ok {
		return childDied
	}
	if e, ok := errors.AsType[*steps.StepFailedError](err); ok {
		return cmp.Or(e.Code, lost)
	}
	return other
}

func (in interpreter) block(ctx context.Context, ops []op) error {
	for _, o := range ops {
		if err := in.run(ctx, o); err != nil {
			return err
		}
	}
	return nil
}

func (in interpreter) run(ctx context.Context, o op) error {
	switch o.Op {
	case "pause":
		return in.pause(ctx, o)
	case "try":
		return in.try(ctx, o)
	case "parallel":
		return in.parallel(ctx, o)
	case "shield":
		return steps.Shield(ctx, func() error { return in.block(ctx, o.Do) })
	case "loop":
		return in.loop(ctx, o)
	case "any":
		return in.any(ctx, o)
	case "status":
		return in.status(ctx, o)
	case "version":
		if ledger(in.Ledger).count("note deploy") > 0 {
			return in.block(ctx, o.Then["new"])
		}
		return in.block(ctx, o.Then["old"])
	}
	label := cmp.Or(o.Name, strings.Join(o.Of, ",")) + in.Suffix
	value, err := in.durable(ctx, o, label)
	if err != nil {
		if ctx.Err() != nil { // the error may be the context's cause, which is another branch's
			in.note("threw", label, other)
		} else if !errors.Is(err, steps.ErrSuspended) {
			in.note("threw", label, codeOf(err))
		}
		return err
	}
	if !o.onlyStarts() {
		in.note("got", label, cmp.Or(strings.TrimRight(value, "."), "-"))
	}
	return in.block(ctx, o.Then[value])
}

func ms(n int) time.Duration { return time.Duration(n) * time.Millisecond }

// durable runs an op that uses the journal.
func (in interpreter) durable(ctx context.Context, o op, label string) (string, error) {
	keep := func(h steps.Handle, err error) (string, error) {
		in.handles.Store(o.Name, h)
		return "", err
	}
	effect := func(ctx context.Context) (string, error) { return in.effect(ctx, o, label) }
	switch o.Op {
	case "step":
		return steps.Run(ctx, o.Name, effect, optionsOf(o)...)
	case "candidate":
		return keep(steps.Candidate(ctx, o.Name, effect, optionsOf(o)...))
	case "patched":
		patched, err := steps.Patched(ctx, o.Name)
		return strconv.FormatBool(patched), err
	case "now":
		now, err := steps.Now(ctx, o.Name)
		return strconv.FormatInt(now.UnixMilli(), 10), err
	case "sleep":
		due := time.UnixMilli(in.Started + int64(o.MS))
		switch o.Until {
		case "date":
			return "", steps.SleepUntil(ctx, o.Name, due)
		case "difference":
			return "", steps.Sleep(ctx, o.Name, time.Until(due))
		}
		return "", steps.Sleep(ctx, o.Name, ms(o.MS))
	case "receive":
		return steps.Receive[string](ctx, o.Name, cmp.Or(o.Mailbox, o.Name), ms(o.Timeout))
	case "timer":
		return keep(steps.Timer(ctx, o.Name, ms(o.MS)))
	case "message":
		return keep(steps.Message[string](ctx, o.Name, cmp.Or(o.Mailbox, o.Name), ms(o.Timeout)))
	case "spawn":
		return keep(steps.Spawn[string](ctx, o.Name, job{in.Ledger, label, in.Suffix, in.Started, o.Do}, client.Backoff(quickRetries)))
	case "await":
		values, err := steps.All(ctx, handlesOf[*steps.Future[string]](in, o)...)
		return strings.Join(values, ","), err
	case "race":
		return in.race(ctx, o)
	}
	return "", worker.Permanent(fmt.Errorf("unknown op %q", o.Op))
}

func optionsOf(o op) []steps.StepOption {
	options := []steps.StepOption{steps.Timeout(ms(o.Timeout))}
	if o.Attempts > 0 {
		options = append(options, steps.MaxAttempts(o.Attempts))
	}
	if o.Final {
		options = append(options, steps.FinalIf(isScripted))
	}
	if o.Backoff > 0 {
		options = append(options, steps.Backoff(client.BackoffPolicy{Delays: []time.Duration{ms(o.Backoff)}}))
	}
	if o.KeyName != "" {
		options = append(options, steps.KeyName(o.KeyName))
	}
	return options
}

// any races goroutines through a channel.
func (in interpreter) any(ctx context.Context, o op) error {
	type ending struct {
		name string
		err  error
	}
	ended := make(chan ending, len(o.Branches))
	var losers errgroup.Group
	for _, branch := range o.Branches {
		run := func() error {
			err := in.block(ctx, branch)
			ended <- ending{branch[0].Name, err}
			return err
		}
		if branch[0].Op == "step" {
			losers.Go(run)
		} else {
			go run()
		}
	}
	first := <-ended
	if first.err != nil {
		return first.err
	}
	in.note("got", o.Name, first.name)
	if err := in.block(ctx, o.Then[first.name]); err != nil {
		return err
	}
	return losers.Wait()
}

func (in interpreter) status(ctx context.Context, o op) error {
	cursor, open := in.handles.Load(o.Name)
	if !open {
		var err error
		if cursor, err = steps.Checkpoint(ctx, o.Name, ""); err != nil {
			return err
		}
		in.handles.Store(o.Name, cursor)
	}
	return cursor.(*steps.Cursor[string]).Save(ctx, o.Value)
}

func handlesOf[H any](in interpreter, o op) (handles []H) {
	for _, name := range o.Of {
		h, _ := in.handles.Load(name)
		handles = append(handles, h.(H))
	}
	return handles
}

func (in interpreter) race(ctx context.Context, o op) (string, error) {
	var options []steps.FirstOption
	if o.Keep {
		options = append(options, steps.Keep())
	}
	winner, err := steps.First(ctx, o.Name, handlesOf[steps.Handle](in, o), options...)
	if err != nil {
		return "", err
	}
	return winner.Name(), nil
}

func (in interpreter) effect(ctx context.Context, o op, label string) (string, error) {
	n, outcome := ledger(in.Ledger).count("call "+label), "ok"
	in.note("call", label, steps.IdempotencyKey(ctx, o.Name))
	if n < len(o.Calls) {
		outcome = o.Calls[n]
	}
	if outcome == "hang" {
		o.MS = 60_000
	}
	if err := in.pause(ctx, o); err != nil {
		return "", err
	}
	if outcome == "ok" {
		in.note("ok", label)
		return strconv.Itoa(n+1) + strings.Repeat(".", o.Size), nil
	}
	if in.note("fail", label, outcome); outcome == fatal {
		return "", worker.Permanent(&scriptedError{outcome})
	}
	return "", fmt.Errorf("call the provider: %w", &scriptedError{outcome})
}

func (in interpreter) pause(ctx context.Context, o op) error {
	sleep := func(d time.Duration) error {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(d): // fixed wait: simulates slow work
			return nil
		}
	}
	for o.After != "" && ledger(in.Ledger).count(o.After) == 0 {
		if err := sleep(retryDelay); err != nil {
			return err
		}
	}
	if o.MS == 0 {
		return nil
	}
	return sleep(ms(o.MS))
}

func (in interpreter) try(ctx context.Context, o op) (err error) {
	defer func() { err = cmp.Or(in.block(context.WithoutCancel(ctx), o.Finally), err) }()
	if err = in.block(ctx, o.Do); err == nil || !slices.Contains(o.Catch, codeOf(err)) {
		return err
	}
	if failure := in.block(ctx, o.Handle); failure != nil || !o.Rethrow {
		return failure
	}
	return err
}

func (in interpreter) parallel(ctx context.Context, o op) error {
	if o.FailFast || o.Limit > 0 {
		group := &errgroup.Group{}
		if o.FailFast {
			group, ctx = errgroup.WithContext(ctx)
		}
		group.SetLimit(cmp.Or(o.Limit, -1))
		for _, branch := range o.Branches {
			group.Go(func() error { return in.block(ctx, branch) })
		}
		return group.Wait()
	}
	var branches []func(context.Context) error
	for _, branch := range o.Branches {
		branches = append(branches, func(ctx context.Context) error { return in.block(ctx, branch) })
	}
	return steps.Parallel(ctx, branches...)
}

func (in interpreter) loop(ctx context.Context, o op) error {
	n, err := steps.Checkpoint(ctx, o.Name, 0)
	for err == nil && n.Value() < o.Times {
		in.Suffix = "#" + strconv.Itoa(n.Value())
		if err = in.block(ctx, o.Do); err == nil {
			err = n.Save(ctx, n.Value()+1, steps.Forget(o.Name+"/"))
		}
	}
	return err
}
