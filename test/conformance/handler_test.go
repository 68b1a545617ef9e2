//go:build system

package conformance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/rowlock/rowlock/worker"
)

// runOrder lists the kinds of the runs that have started.
type runOrder struct {
	mu    sync.Mutex // guards kinds
	kinds []string
}

func (o *runOrder) add(kind string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.kinds = append(o.kinds, kind)
}

func (o *runOrder) get() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.kinds
}

// kind is the handler for one task kind, with a record of its runs.
type kind struct {
	entries []entry
	free    chan struct{} // closed by the scenario step let_go
	letGo   sync.Once

	mu      sync.Mutex // guards the fields below
	started int
	stops   []string // the causes with which blocked runs were canceled
}

func newKind(entries []entry) *kind { return &kind{entries: entries, free: make(chan struct{})} }

func (k *kind) runs() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.started
}

func (k *kind) wasStopped(cause string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, s := range k.stops {
		if s == cause {
			return true
		}
	}
	return false
}

// next counts a new run and returns its behavior. The last entry repeats.
func (k *kind) next() entry {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.started++
	return k.entries[min(k.started, len(k.entries))-1]
}

var causes = map[error]string{
	worker.ErrCancelled: "cancelled", worker.ErrTimeout: "timeout", worker.ErrShutdown: "shutdown", worker.ErrLeaseLost: "lease_lost",
}

// stopped waits until the run is canceled, and records and returns the cause.
func (k *kind) stopped(ctx context.Context) error {
	<-ctx.Done()
	cause := context.Cause(ctx)
	k.mu.Lock()
	defer k.mu.Unlock()
	for known, word := range causes {
		if errors.Is(cause, known) {
			k.stops = append(k.stops, word)
		}
	}
	return cause
}

// handle performs the next entry.
func (k *kind) handle(ctx context.Context, t *worker.RawTask) error {
	e := k.next()
	if len(e.Progress) == 2 {
		percent, text := e.Progress[0].(float64), e.Progress[1].(string) // a malformed scenario panics, which fails the task
		t.Progress(int(percent), text)
	}
	if e.Hold {
		select {
		case <-k.free:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	switch {
	case e.Block:
		return k.stopped(ctx)
	case e.Crash != "":
		panic(e.Crash)
	case e.Fail != "":
		return errors.New(e.Fail)
	case e.Permanent != "":
		return worker.Permanent(errors.New(e.Permanent))
	case e.Snooze != 0:
		return worker.Snooze(seconds(e.Snooze))
	case e.Echo:
		return t.SetResult(json.RawMessage(t.Payload))
	case e.Unstorable != "":
		return t.SetResult(map[string]any{"large": strings.Repeat("x", 1<<20), "function": tell}[e.Unstorable])
	case e.Tell != nil:
		return tell(t, e.Tell)
	case e.Parents:
		return parents(t)
	case e.Complete == nil:
		return worker.Permanent(errors.New("the scenario says no outcome"))
	case string(e.Complete) == "null":
		return nil
	}
	return t.SetResult(e.Complete)
}

// tell sets the task's result to the named fields of the task.
func tell(t *worker.RawTask, fields []string) error {
	all := map[string]any{
		"id": t.ID, "queue": t.Queue, "kind": t.Kind, "attempt": t.Attempt, "max_attempts": t.MaxAttempts, "priority": t.Priority,
		"labels": t.Labels, "trace_context": t.TraceContext, "fair_key": t.FairKey, "schedule": t.Schedule,
	}
	told := map[string]any{}
	for _, f := range fields {
		value, known := all[f]
		if !known {
			return worker.Permanent(fmt.Errorf("unknown field %q of a task", f))
		}
		told[f] = value
	}
	return t.SetResult(told)
}

// parents sets the task's result to the states and results of its dependencies.
func parents(t *worker.RawTask) error {
	type parent struct {
		State  string          `json:"state"`
		Result json.RawMessage `json:"result,omitempty"`
	}
	var list []parent
	for _, p := range t.Parents {
		list = append(list, parent{string(p.State), p.Result})
	}
	return t.SetResult(list)
}
