package steps_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

// TestReplayOrdersGoroutinesByTheirRecords replays two steps whose recorded times do not overlap, as when the write of the later one was
// slow. Their order must hold although the later one is asked for first.
func TestReplayOrdersGoroutinesByTheirRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tr trace
		j := workertest.UseJournal(&workertest.Journal{})
		run(t, func(ctx context.Context) error {
			cursor, _ := steps.Checkpoint(ctx, "cursor", 0)
			return errors.Join(failing("fast", nil)(ctx), steps.Sleep(ctx, "gap", 2*time.Second), failing("slow", nil)(ctx),
				cursor.Save(ctx, 1, steps.Forget("gap")))
		}, j)
		r := run(t, func(ctx context.Context) error {
			ended := make(chan error)
			for _, name := range []string{"slow", "fast"} {
				go func() {
					err := failing(name, nil)(ctx)
					if name == "fast" {
						time.Sleep(time.Millisecond) // fixed wait: the goroutine is preempted, in fake time
					}
					tr.note(name)
					ended <- err
				}()
				synctest.Wait()
			}
			return errors.Join(<-ended, <-ended)
		}, j)
		tr.expect(t, r, worker.Completed, "fast slow")
	})
}

func TestLosingStepIsAbandoned(t *testing.T) {
	started, cause, release := make(chan struct{}), make(chan error, 1), make(chan struct{})
	defer close(release)
	r := run(t, func(ctx context.Context) error {
		slow, _ := steps.Candidate(ctx, "slow", func(ctx context.Context) (int, error) {
			close(started)
			<-ctx.Done()
			cause <- context.Cause(ctx)
			<-release
			return 1, nil
		})
		fast, _ := steps.Candidate(ctx, "fast", func(context.Context) (int, error) { <-started; return 2, nil })
		if winner, err := steps.First(ctx, "race", []*steps.Future[int]{slow, fast}); err != nil || winner != fast {
			return fmt.Errorf("the winner is %v: %w", winner, err)
		}
		if _, err := slow.Result(ctx); !errors.Is(err, steps.ErrCancelled) {
			return fmt.Errorf("the loser's error is %w", err)
		}
		return steps.Sleep(ctx, "replay", time.Second)
	})
	expect(t, r, worker.Completed, "fast:done race:done replay:done")
	if err := <-cause; !errors.Is(err, steps.ErrCancelled) {
		t.Errorf("the loser was stopped with %v, want ErrCancelled", err)
	}
}

func TestRaceEndsTheRetriesOfItsLoser(t *testing.T) {
	var tr trace
	r := run(t, func(ctx context.Context) error {
		flaky, _ := steps.Candidate(ctx, "flaky", func(context.Context) (int, error) { return tr.note("call"), io.EOF },
			steps.MaxAttempts(9), steps.Backoff(hourly))
		late, _ := steps.Timer(ctx, "late", 90*time.Minute)
		winner, err := steps.First(ctx, "race", []steps.Handle{flaky, late})
		if err != nil {
			return err
		}
		tr.note(winner.Name())
		return steps.Sleep(ctx, "rest", 5*time.Hour)
	})
	tr.expect(t, r, worker.Completed, "call call late late")
	expect(t, r, worker.Completed, "late:done race:done race:done rest:done")
}

func TestCandidateThatSnoozesEndsItsRace(t *testing.T) {
	r := run(t, func(ctx context.Context) error {
		busy, _ := steps.Candidate(ctx, "busy", func(context.Context) (int, error) { return 0, worker.Snooze(time.Hour) })
		_, err := steps.First(ctx, "race", []steps.Handle{busy})
		return err
	})
	expect(t, r, worker.Snoozed, "")
}

func TestTimerBeatsARunningStep(t *testing.T) {
	r := newRig(t, client.Config{})
	r.work(1, func(ctx context.Context, t *worker.RawTask) error {
		work, _ := steps.Candidate(ctx, "work", func(ctx context.Context) (int, error) { <-ctx.Done(); return 0, ctx.Err() })
		late, _ := steps.Timer(ctx, "late", 200*time.Millisecond)
		winner, err := steps.First(ctx, "race", []steps.Handle{work, late})
		if err != nil {
			return err
		}
		return t.SetResult(winner.Name())
	})
	if got := string(r.until(r.add("job"), "completed").Result); got != `"late"` {
		t.Errorf("the winner is %s, want the timer", got)
	}
}

// lines passes the warnings of a log to a channel.
type lines chan string

func (l lines) Write(p []byte) (int, error) {
	if strings.Contains(string(p), "level="+slog.LevelWarn.String()) {
		l <- string(p)
	}
	return len(p), nil
}

func TestReceiveBehindAnOlderOneIsReported(t *testing.T) {
	r, warnings := newRig(t, client.Config{}), make(lines, 100)
	r.log = warnings
	r.work(1, func(ctx context.Context, t *worker.RawTask) error {
		old, _ := steps.Message[string](ctx, "old", "inbox", 0)
		if t.Kind == "raced" {
			work, _ := steps.Candidate(ctx, "work", func(context.Context) (int, error) { return 0, nil })
			_, _ = steps.First(ctx, "race", []steps.Handle{old, work})
		}
		_, err := steps.Receive[string](ctx, "new", "inbox", 0)
		return err
	})
	for kind, want := range map[string]int{"raced": 0, "abandoned": 1} {
		id := r.add(kind)
		r.until(id, "waiting_for_signal")
		explanation, err := r.Explain(t.Context(), id)
		r.check(err)
		explained := strings.Count(fmt.Sprint(explanation.Reasons), `receive "new" while "old" still waits on mailbox "inbox"`)
		if explained != want || len(warnings) != want {
			t.Fatalf("%s: got %d warnings and the reasons %v, want %d of each", kind, len(warnings), explanation.Reasons, want)
		}
		if want > 0 && !strings.Contains(<-warnings, "mailbox=inbox older=old receive=new") {
			t.Error("the warning does not name the receives")
		}
	}
}
