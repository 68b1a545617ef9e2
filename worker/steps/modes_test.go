package steps_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

const scenarioAttempts = 2

var (
	quick  = client.BackoffPolicy{Delays: []time.Duration{time.Millisecond}}
	hourly = client.BackoffPolicy{Delays: []time.Duration{time.Hour}}
)

// trace lists the side effects of a scenario, and how its task ended each time.
type trace struct {
	mu    sync.Mutex
	words []string
}

// note adds a word, and returns how often it has occurred.
func (tr *trace) note(word string) (count int) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.words = append(tr.words, word)
	for _, w := range tr.words {
		if w == word {
			count++
		}
	}
	return count
}

// withOneAttempt gives a step a single attempt, unless its options say otherwise.
func withOneAttempt(options []steps.StepOption) []steps.StepOption {
	return append([]steps.StepOption{steps.MaxAttempts(1)}, options...)
}

// step runs a step that fails the first few times.
func (tr *trace) step(ctx context.Context, name string, failures int, options ...steps.StepOption) error {
	return steps.Exec(ctx, name, func(context.Context) error {
		if tr.note(name) <= failures {
			return io.EOF
		}
		return nil
	}, withOneAttempt(options)...)
}

// loop counts to 2, and fails in its first attempts. If next does not advance the cursor, it also fails after each save.
func loop(next func(int) int, failures int) func(context.Context, *worker.RawTask, *trace) error {
	return func(ctx context.Context, t *worker.RawTask, tr *trace) error {
		cursor, err := steps.Checkpoint(ctx, "cursor", 0)
		for err == nil && cursor.Value() < 2 {
			// Unlike a sleep, a timeout is not progress.
			if _, err = steps.Wait[int](ctx, "it/nap", time.Millisecond); !errors.Is(err, steps.ErrSignalTimeout) {
				break
			}
			if tr.note(fmt.Sprintf("%d@%d", cursor.Value(), t.Attempt)) > 5 {
				return worker.Permanent(errors.New("the loop does not end"))
			}
			if t.Attempt <= failures {
				return io.EOF
			}
			if err = cursor.Save(ctx, next(cursor.Value()), steps.Forget("it/")); err == nil && next(1) == 1 {
				return io.EOF
			}
		}
		return err
	}
}

// scenarios must have the same results in test mode and on a server.
var scenarios = map[string]struct {
	handler func(context.Context, *worker.RawTask, *trace) error
	signal  string   // sent before the task starts
	retries []string // the retries of the dead letter: a step to retry from, or "" for a plain retry
	trace   string
	journal string
}{
	"an iteration restarts the attempts": {
		handler: loop(func(n int) int { return n + 1 }, 1),
		trace:   "0@1 0@2 1@1 1@2 completed", journal: "cursor:done",
	},
	"an unchanged checkpoint does not restart the attempts": {
		handler: loop(func(n int) int { return n }, 0),
		trace:   "0@1 0@2 dead_letter", journal: "cursor:done",
	},
	"a retry waits again after an unhandled timeout": {
		handler: func(ctx context.Context, _ *worker.RawTask, tr *trace) error {
			if _, err := steps.Wait[int](ctx, "handled", time.Millisecond); !errors.Is(err, steps.ErrSignalTimeout) {
				return err
			}
			_, err := steps.Wait[int](ctx, "unhandled", time.Millisecond)
			tr.note(fmt.Sprint(errors.Is(err, steps.ErrSuspended)))
			return err
		},
		retries: []string{""},
		trace:   "true false dead_letter true false dead_letter", journal: "handled:timed_out unhandled:timed_out",
	},
	"a retry resumes an unhandled child": {
		handler: func(ctx context.Context, t *worker.RawTask, tr *trace) error {
			if t.Kind == "child" {
				return worker.Permanent(errors.Join(tr.step(ctx, "a", 0), tr.step(ctx, "b", 1)))
			}
			child, err := steps.Spawn[[]byte](ctx, "child", client.Raw("child", nil))
			if err == nil {
				_, err = child.Result(ctx)
			}
			return err
		},
		retries: []string{""},
		trace:   "a b dead_letter b completed", journal: "child:done",
	},
	"a rewind restarts the losers of a race": {
		handler: func(ctx context.Context, _ *worker.RawTask, tr *trace) error {
			_ = tr.step(ctx, "kept", 0)
			late, _ := steps.Timer(ctx, "late", time.Hour)
			early, _ := steps.Timer(ctx, "early", time.Millisecond)
			winner, err := steps.First(ctx, "race", []steps.Handle{late, early})
			if err != nil {
				return err
			}
			tr.note(winner.Name())
			return worker.Permanent(tr.step(ctx, "last", 1))
		},
		retries: []string{"race"},
		trace:   "kept early last dead_letter early last completed", journal: "kept:done early:done late:cancelled race:done last:done",
	},
	"a step's retries use no attempts of the task": {
		handler: func(ctx context.Context, _ *worker.RawTask, tr *trace) error {
			return tr.step(ctx, "ship", 3, steps.MaxAttempts(4), steps.Backoff(quick))
		},
		trace: "ship ship ship ship completed", journal: "ship:done",
	},
	"a compensated step runs again only after a rewind": {
		handler: func(ctx context.Context, _ *worker.RawTask, tr *trace) error {
			err := tr.step(ctx, "ship", 3, steps.MaxAttempts(2), steps.Backoff(quick))
			if failed, ok := errors.AsType[*steps.StepFailedError](err); ok {
				tr.note(failed.Message)
				if err := tr.step(ctx, "refund", 1, steps.MaxAttempts(2), steps.Backoff(quick)); err != nil {
					return err
				}
			}
			return err
		},
		retries: []string{"", "ship"},
		trace:   "ship ship EOF refund EOF refund dead_letter EOF dead_letter ship ship completed", journal: "ship:done",
	},
	"a retry runs a step again whose failure ended the task": {
		handler: func(ctx context.Context, _ *worker.RawTask, tr *trace) error {
			return errors.Join(tr.step(ctx, "zip", 0), tr.step(ctx, "upload", 3, steps.MaxAttempts(2), steps.Backoff(quick)))
		},
		retries: []string{""},
		trace:   "zip upload upload dead_letter upload upload completed", journal: "zip:done upload:done",
	},
	"a rewind from an early signal keeps the steps before its wait": {
		handler: func(ctx context.Context, _ *worker.RawTask, tr *trace) error {
			if err := tr.step(ctx, "charge", 1, steps.MaxAttempts(2), steps.Backoff(quick)); err != nil {
				return err
			}
			_, err := steps.Wait[[]byte](ctx, "approval", time.Millisecond)
			if errors.Is(err, steps.ErrSuspended) {
				return err
			}
			_ = tr.step(ctx, "ship", 0)
			return worker.Permanent(tr.step(ctx, "last", 1))
		},
		signal: "approval", retries: []string{"approval"},
		trace: "charge charge ship last dead_letter ship last completed", journal: "charge:done approval:timed_out ship:done last:done",
	},
	"timers and waits end with their task": {
		handler: func(ctx context.Context, _ *worker.RawTask, _ *trace) error {
			_, _ = steps.Timer(ctx, "timer", time.Hour)
			_, err := steps.Signal[int](ctx, "signal", 0)
			return err
		},
		trace: "completed", journal: "timer:cancelled signal:cancelled",
	},
	"a permanent error ends a step's retries": {
		handler: func(ctx context.Context, _ *worker.RawTask, tr *trace) error {
			fail := func(context.Context) error { tr.note("ship"); return worker.Permanent(io.EOF) }
			return steps.Exec(ctx, "ship", fail, steps.MaxAttempts(9))
		},
		trace: "ship dead_letter", journal: "ship:failed",
	},
}

// mode runs one task.
type mode interface {
	// finish runs the task to its end, and returns its state and journal.
	finish() (string, []client.Step)
	retry(fromStep string) error
}

type testMode struct {
	t       *testing.T
	handler worker.HandlerFunc
	journal workertest.Journal
}

func (m *testMode) finish() (string, []client.Step) {
	for attempt := 1; ; {
		r := workertest.RunRaw(m.t, m.handler, "job", nil,
			workertest.UseJournal(&m.journal), workertest.Attempt(attempt), workertest.ChildFunc("child", m.handler))
		if r.Kind == worker.Completed {
			return "completed", r.Steps
		}
		if attempt = r.Attempt + 1; r.Kind != worker.Failed || attempt > scenarioAttempts {
			return "dead_letter", r.Steps
		}
	}
}

func (m *testMode) retry(fromStep string) error {
	if fromStep != "" {
		return m.journal.RetryFromStep(fromStep, client.KeepSignals())
	}
	m.journal.Retry()
	return nil
}

type serverMode struct {
	*rig
	id string
}

func (m serverMode) finish() (string, []client.Step) {
	task, err := m.Wait(m.t.Context(), m.id)
	m.check(err)
	journal, err := m.Steps(m.t.Context(), m.id)
	m.check(err)
	return string(task.State), journal
}

func (m serverMode) retry(fromStep string) (err error) {
	if fromStep != "" {
		_, err = m.RetryFromStep(m.t.Context(), m.id, fromStep, client.KeepSignals())
	} else {
		_, err = m.Retry(m.t.Context(), m.id)
	}
	return err
}

func newKeys(t *testing.T) *keyring.Keyring {
	keys, err := keyring.Parse(keyring.Format([]*keyring.Key{keyring.NewKey(time.Now())}))
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func TestScenarios(t *testing.T) {
	modes := map[string]func(*testing.T, worker.HandlerFunc, string) mode{
		"test mode": func(t *testing.T, handler worker.HandlerFunc, signal string) mode {
			m := &testMode{t: t, handler: handler}
			if signal != "" {
				_, _ = m.journal.Signal(signal, nil)
			}
			return m
		},
		"server with encryption": func(t *testing.T, handler worker.HandlerFunc, signal string) mode {
			r := newRig(t, client.Config{Codec: newKeys(t)})
			id := r.add("job", client.MaxAttempts(scenarioAttempts), client.Backoff(quick))
			if signal != "" {
				_, err := r.Signal(t.Context(), id, signal, nil)
				r.check(err)
			}
			r.work(1, handler)
			return serverMode{r, id}
		},
	}
	for name, s := range scenarios {
		for where, start := range modes {
			t.Run(name+"/"+where, func(t *testing.T) {
				var tr trace
				m := start(t, func(ctx context.Context, t *worker.RawTask) error { return s.handler(ctx, t, &tr) }, s.signal)
				state, journal := m.finish()
				tr.note(state)
				for _, from := range s.retries {
					if err := m.retry(from); err != nil {
						t.Fatal(err)
					}
					state, journal = m.finish()
					tr.note(state)
				}
				if got := strings.Join(tr.words, " "); got != s.trace || summary(journal) != s.journal {
					t.Errorf("ran %q with journal %q, want %q with %q", got, summary(journal), s.trace, s.journal)
				}
			})
		}
	}
}
