package worker_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/internal/journal"
)

// combineRule is a case of the fixture, which sdk/conformance/README.md describes.
type combineRule struct {
	Name                           string
	Size, Wait, Calls, Concurrency int
	Key, Nothing                   bool
	Steps                          []combineStep
}

type combineStep struct {
	Add, Stop, Return, Throw, Error string
	Pass, Timeout                   int
	With, Then                      []string
	Attempt                         uint32
	MaxAttempts                     uint32 `json:"max_attempts"`
	WorkerDeaths                    uint32 `json:"worker_deaths"`
	FairKey                         string `json:"fair_key"`
}

func TestCombineRule(t *testing.T) {
	data, err := os.ReadFile("../sdk/conformance/combine.json")
	if err != nil {
		t.Fatal(err)
	}
	var fixture struct{ Rules []combineRule }
	if err := json.Unmarshal(data, &fixture); err != nil || len(fixture.Rules) == 0 {
		t.Fatalf("got %d rules and the error %v", len(fixture.Rules), err)
	}
	for _, rule := range fixture.Rules {
		t.Run(rule.Name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				play := newCombinePlay(t, rule)
				for i, step := range rule.Steps {
					got := play.perform(step)
					if want := slices.Sorted(slices.Values(step.Then)); !slices.Equal(got, want) {
						t.Fatalf("step %d: got %q, want %q", i+1, got, want)
					}
				}
			})
		})
	}
}

// combinePlay performs the steps of one rule.
type combinePlay struct {
	t      *testing.T
	host   journal.Host
	submit func(context.Context, string) (string, error)
	stops  map[string]context.CancelCauseFunc

	mu     sync.Mutex // guards what follows
	events []string
	calls  map[string]chan combineStep // each running call waits for the step that ends it
}

func newCombinePlay(t *testing.T, rule combineRule) *combinePlay {
	p := &combinePlay{t: t, stops: map[string]context.CancelCauseFunc{}, calls: map[string]chan combineStep{}}
	p.host = journal.Host{Concurrency: cmp.Or(rule.Concurrency, 16), Logger: slog.New(slog.NewTextHandler(p, nil))}
	config := worker.CombineConfig[string]{Size: rule.Size, Wait: time.Duration(rule.Wait) * time.Millisecond, Calls: rule.Calls}
	if rule.Key {
		config.Key = func(item string) string { return item[:1] }
	}
	p.submit = worker.Combine(config, p.call)
	if rule.Nothing {
		exec := worker.CombineExec(config, func(ctx context.Context, items []string) error {
			_, err := p.call(ctx, items)
			return err
		})
		p.submit = func(ctx context.Context, item string) (string, error) { return "nothing", exec(ctx, item) }
	}
	return p
}

// Write receives the worker's log.
func (p *combinePlay) Write(line []byte) (int, error) {
	if !strings.Contains(string(line), "a combined call failed") {
		p.note("warning")
	}
	return len(line), nil
}

func (p *combinePlay) note(event string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.events = append(p.events, event)
}

// perform returns the events that follow a step, sorted.
func (p *combinePlay) perform(step combineStep) []string {
	for item := range strings.FieldsSeq(step.Add) {
		p.add(item, step)
		synctest.Wait()
	}
	for item := range strings.FieldsSeq(step.Stop) {
		p.stops[item](worker.ErrCancelled)
		synctest.Wait()
	}
	p.mu.Lock()
	if end := p.calls[step.Return+step.Throw]; end != nil {
		end <- step
	}
	p.mu.Unlock()
	synctest.Sleep(time.Duration(step.Pass) * time.Millisecond)

	p.mu.Lock()
	defer p.mu.Unlock()
	events := slices.Sorted(slices.Values(p.events))
	p.events = nil
	return events
}

func (p *combinePlay) add(item string, step combineStep) {
	ctx, stop := context.WithCancelCause(p.t.Context())
	p.stops[item] = stop
	lease := &rowlockv1.LeasedTask{
		Attempt: cmp.Or(step.Attempt, 1), MaxAttempts: cmp.Or(step.MaxAttempts, 25), WorkerDeaths: step.WorkerDeaths, FairKey: step.FairKey,
		TimeoutSeconds: float64(step.Timeout) / 1000,
	}
	failures := lease.GetAttempt() - 1 - lease.GetWorkerDeaths()
	lease.AttemptsLeft = new(lease.GetMaxAttempts() - failures)
	ctx = new(journal.Journal).Start(ctx, journal.Attempt{Host: &p.host, Task: lease})
	go func() {
		value, err := p.submit(ctx, item)
		if err != nil {
			value = describeCombineError(err)
		}
		p.note(item + ": " + value)
	}()
}

func (p *combinePlay) call(ctx context.Context, items []string) (results []worker.ItemResult[string], _ error) {
	name := strings.Join(items, " ")
	end := make(chan combineStep, 1)
	p.mu.Lock()
	p.calls[name] = end
	p.mu.Unlock()
	p.note("call " + name)
	defer context.AfterFunc(ctx, func() { p.note("abort " + name) })()

	select {
	case step := <-end:
		for _, value := range step.With {
			results = append(results, worker.ItemResult[string]{Value: value, Err: combineErrors[value]})
		}
		return results, combineErrors[step.Error]
	case <-p.t.Context().Done():
		return nil, p.t.Context().Err()
	}
}

var combineErrors = map[string]error{
	"error":       errors.New("bad"),
	"permanent":   worker.Permanent(errors.New("bad")),
	"snooze":      worker.Snooze(7 * time.Second),
	"retry_after": worker.RetryAfter(errors.New("bad"), 7*time.Second),
}

func describeCombineError(err error) string {
	switch outcome := worker.OutcomeOf(context.Background(), &worker.RawTask{}, err); {
	case errors.Is(err, worker.ErrCancelled):
		return "stopped"
	case outcome.Kind == worker.FailedForGood:
		return "permanent"
	case outcome.Kind == worker.Snoozed:
		return fmt.Sprint("snoozed ", outcome.Delay.Seconds())
	case outcome.Delay > 0:
		return fmt.Sprint("retry after ", outcome.Delay.Seconds())
	}
	return "failed"
}
