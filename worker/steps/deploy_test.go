package steps_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

func nothing(context.Context) error { return nil }

// task runs versions of a handler on one journal. A handler is a list of words:
//
//	NAME     a step           =VALUE   a save of the checkpoint "status"
//	!NAME    a failing step   <        a read of that checkpoint
//	?NAME    a wait           #        a read of the checkpoint "page"
//	%NAME    a patch          #+       a save of that checkpoint
//	.        a crash          ~PREFIX  likewise, and it forgets the prefix
type task struct {
	t       *testing.T
	journal workertest.Journal
	shown   []string // each value that "status" has had in the journal
	answers []string // of the patches, in the latest run
}

func (k *task) run(handler string, options ...workertest.Option) workertest.Result {
	k.answers = nil
	defer k.look()
	return run(k.t, func(ctx context.Context) (err error) {
		status, _ := steps.Checkpoint(ctx, "status", "")
		page, _ := steps.Checkpoint(ctx, "page", 0)
		for word := range strings.FieldsSeq(handler) {
			switch name := word[1:]; word[0] {
			case '=':
				err = status.Save(ctx, name)
			case '<':
				status.Value()
			case '#':
				if n := page.Value(); name != "" {
					err = page.Save(ctx, n+1)
				}
			case '~':
				err = page.Save(ctx, page.Value()+1, steps.Forget(name))
			case '?':
				_, err = steps.Wait[string](ctx, name, 0)
			case '%':
				var patched bool
				patched, err = steps.Patched(ctx, name)
				k.answers = append(k.answers, fmt.Sprint(patched))
			case '!':
				err = steps.Exec(ctx, name, func(context.Context) error { return errDeclined }, steps.Backoff(hourly))
			case '.':
				panic("crash")
			default:
				err = steps.Exec(ctx, word, nothing)
			}
			if k.look(); err != nil {
				return err
			}
		}
		return nil
	}, append(options, workertest.UseJournal(&k.journal), workertest.StopAtSuspension())...)
}

func (k *task) look() {
	for _, s := range k.journal.Steps() {
		if s.Name == "status" {
			k.shown = slices.Compact(append(k.shown, strings.Trim(string(s.Value), `"`)))
		}
	}
}

// deploy runs handlers that are separated by "|". The signal "go" arrives after the first.
func deploy(t *testing.T, handlers string) (k *task, last workertest.Result) {
	k = &task{t: t}
	for handler := range strings.SplitSeq(handlers, "|") {
		last = k.run(handler)
		_, _ = k.journal.Signal("go", "now")
	}
	return k, last
}

func TestReplayNeverTakesACheckpointBack(t *testing.T) {
	for _, c := range []struct{ name, handlers, want string }{
		{"added step", "=a pack =b ?go | =a pack label =b ?go =c ?end", "a b c"},
		{"added step that fails", "=a pack =b ?go | =a pack !label | =a pack !label", "a b"},
		{"added wait", "=a pack =b ?go | =a pack label ?more | =a pack label ?more", "a b"},
		{"crashes", "=a pack =b . | =a pack label . | =a pack label print . | =a pack label print =b =c .", "a b c"},
		{"added saves", "=a pack =b ?go | =x =y =z =a pack label =b ?go =c ?end", "a b c"},
		{"added patch", "=a pack =b ?go | =a %p pack =b ?go =c ?end", "a b c"},
		{"unchanged saves", "=a =a =a =b =c ?go | =a =a =a =b =c ?go ?end", "a b c"},
		{"recurring value", "=a one =b two =a ?go | =a one =b label two =a ?go =c ?end", "a b a c"},
		{"removed saves", "=a =b =c ?go | =c ?go =d ?end", "a b c d"},
		{"removed step after the save", "=a =b mail ?go | =a =b ?go =c ?end", "a b c"},
		{"changed values", "=a pack =b ?go | =x pack =y ?go =z ?end", "a b z"},
		{"loop with a cursor", "# =1 p1 #+ =2 p2 #+ . | # =3 p3 .", "1 2 3"},
		{"only value", "=a one . | =b two .", "a b"},
		{"read first", "=a =b ?go | < =c .", "a b c"},
		{"first save of each run", "=a one . | =b two . | =c three . | =d four .", "a b c d"},
		{"read first, then a replay", "=a =b ?go | < =b =c ?go ?end | =a label =b more =c ?go ?end =d", "a b c"},
		{"stored value under another number", "=a =b ?go | =x =y =b ?go . | =x =y label =b ?go =c ?end", "a b c"},
		{"suspension after fewer saves", "=a =b =mail ?go | ?go =pay ?end", "a b mail pay"},
		{"suspension after a removed step", "=a =mail draft ?go | ?go =pay ?end", "a mail pay"},
		{"suspension after an earlier save", "=a =b =mail ?go | =pay ?go ?end", "a b mail pay"},
		{"added wait before the newest step", "=a =b one two ?go | =a one ?more", "a b"},
		{"added wait before the newest wait", "=a pack =b ?go | ?more | =a ?more", "a b"},
		{"new work is no suspension", "=a =b =mail ?go | ?go =pay charge .", "a b mail"},
		{"completion", "=a =b =c ?go | =x", "a b c x"},
	} {
		if k, _ := deploy(t, c.handlers); strings.Join(k.shown, " ") != c.want {
			t.Errorf("%s: got the values %q, want %s", c.name, k.shown, c.want)
		}
	}
}

func TestEachAttemptShowsItsStatus(t *testing.T) {
	for _, saves := range [][]string{{"working"}, {"starting", "working"}} {
		var journal workertest.Journal
		for attempt := 1; attempt <= 6; attempt++ {
			var got string
			run(t, func(ctx context.Context) error {
				status, err := steps.Checkpoint(ctx, "status", "")
				for _, s := range saves {
					err = errors.Join(err, status.Save(ctx, fmt.Sprint(s, " ", attempt)))
				}
				if err != nil {
					return err
				}
				return steps.Exec(ctx, "work", func(context.Context) error {
					entries := journal.Steps()
					for i := range entries {
						if entries[i].Name == "status" {
							got = string(entries[i].Value)
						}
					}
					return errDeclined
				}, steps.Backoff(hourly))
			}, workertest.UseJournal(&journal), workertest.StopAtSuspension())
			journal.Retry()
			if want := fmt.Sprintf(`"working %d"`, attempt); got != want {
				t.Errorf("with the saves %q: got the status %s during the step, want %s", saves, got, want)
			}
		}
	}
}

func TestShutdownWritesNoRepeatedSave(t *testing.T) {
	k, _ := deploy(t, "=a pack =b ?go")
	ctx, cancel := context.WithCancelCause(t.Context())
	r := run(t, func(ctx context.Context) error {
		status, _ := steps.Checkpoint(ctx, "status", "")
		cancel(worker.ErrShutdown)
		return status.Save(ctx, "a")
	}, workertest.UseJournal(&k.journal), workertest.Context(ctx))
	if k.look(); r.Kind != worker.Released || len(k.shown) != 2 {
		t.Errorf("got %v and the values %q, want released and a b", r.Kind, k.shown)
	}
}

func TestForgottenCheckpointIsNotWrittenBack(t *testing.T) {
	_, r := deploy(t, "=a =b ?go | =a ~status")
	expect(t, r, worker.Completed, "go:done page:done")
}

func TestPatched(t *testing.T) {
	for _, c := range []struct{ name, handlers, want string }{
		{"new task", "%p one %p", "true true"},
		{"before a step", "one two . | one %p two %p", "false false"},
		{"before a wait", "one ?go | one %p ?go %q", "false true"},
		{"before a failing step", "!one | %p !one", "false"},
		{"before another patch", "%q . | %p %q", "false true"},
		{"early signal", "one . | one %p ?go", "true"},
		{"recorded answer", "%p one two . | %p one two", "true"},
		{"forgotten answer", "turn/one . | %turn/p turn/one ~turn/ %turn/p", "false true"},
	} {
		k, r := deploy(t, c.handlers)
		if got := strings.Join(k.answers, " "); got != c.want || r.MissedSteps != nil {
			t.Errorf("%s: got %s and the missed steps %q, want %s and none", c.name, got, r.MissedSteps, c.want)
		}
	}
}

func TestCancellationIsNotDeliveredAtAPatch(t *testing.T) {
	k, _ := deploy(t, "one .")
	k.journal.Cancel(time.Hour)
	if r := k.run("one %p two"); !r.Cancelled || summary(r.Steps) != "one:done go:done p (patch):done two:cancelled" {
		t.Errorf("got cancelled=%v with %s, want the cancellation at the step after the patch", r.Cancelled, summary(r.Steps))
	}
}

func TestInvalidPatchAndKeyNamesFailPermanently(t *testing.T) {
	patch := func(name string) handlerFunc {
		return func(ctx context.Context) error {
			_, _ = steps.Patched(ctx, name)
			return nil
		}
	}
	for want, handler := range map[string]handlerFunc{
		`patch name ""`:       patch(""),
		"want 1 to 248 bytes": patch(strings.Repeat("x", 249)),
		`key name ""`:         func(ctx context.Context) error { return steps.Exec(ctx, "pay", nothing, steps.KeyName("")) },
		"cannot be nested":    func(ctx context.Context) error { return steps.Exec(ctx, "pay", patch("p")) },
		"not the answer": func(ctx context.Context) error {
			return errors.Join(steps.Exec(ctx, "p (patch)", nothing), patch("p")(ctx))
		},
	} {
		if r := run(t, handler); r.Kind != worker.FailedForGood || !strings.Contains(r.Err.Error(), want) {
			t.Errorf("got %v (%v), want a permanent error with %q", r.Kind, r.Err, want)
		}
	}
}

func TestKeyNameFollowsTheIterationsOfTheOldName(t *testing.T) {
	var keys []string
	run(t, func(ctx context.Context) error {
		cursor, err := steps.Checkpoint(ctx, "turn", 0)
		for i := range 2 {
			err = errors.Join(err, steps.Exec(ctx, "turn/payment", func(context.Context) error {
				keys = append(keys, steps.IdempotencyKey(ctx, "turn/payment")) // the handler's context works too
				return nil
			}, steps.KeyName("turn/charge")), cursor.Save(ctx, i+1, steps.Forget("turn/")))
		}
		return err
	})
	if want := []string{"0000000000001/turn/charge", "0000000000001.1/turn/charge"}; !slices.Equal(keys, want) {
		t.Errorf("got the keys %q, want %q", keys, want)
	}
}

func TestMissedSteps(t *testing.T) {
	for _, c := range []struct{ name, handlers, want string }{
		{"completion", "charge ?go | payment ?go", "charge"},
		{"suspension", "charge ?go | payment ?go ?end", "charge"},
		{"failing step", "!charge | payment", "charge"},
		{"first ten", "a b c d e f g h i j k ?go | ?go", "a b c d e f g h i j"},
		{"failed attempt", "charge ?go | .", ""},
		{"removed wait and patch", "%p one ?go | one", ""},
		{"loop with a cursor", "# p1 #+ p2 . | # p2 #+", ""},
		{"step after the cursor", "# p1 #+ p2 . | # renamed #+", "p2"},
	} {
		if _, r := deploy(t, c.handlers); strings.Join(r.MissedSteps, " ") != c.want {
			t.Errorf("%s: got %q, want %q", c.name, r.MissedSteps, c.want)
		}
	}
}

func TestWorkerAndServerNameMissedSteps(t *testing.T) {
	r, warnings := newRig(t, client.Config{}), make(lines, 100)
	r.log = warnings
	r.work(1, func(ctx context.Context, t *worker.RawTask) error {
		if t.Attempt > 1 { // the new version uses no steps at all
			return nil
		}
		return errors.Join(steps.Exec(ctx, "charge", nothing), errDeclined)
	})
	id := r.add("job", client.MaxAttempts(2), client.Backoff(quick))
	task := r.until(id, "completed")
	explanation, err := r.Explain(t.Context(), id)
	if r.check(err); !slices.Equal(task.MissedSteps, []string{"charge"}) || !strings.Contains(fmt.Sprint(explanation.Reasons), `"charge"`) {
		t.Errorf("got the missed steps %q and the reasons %v, want charge in both", task.MissedSteps, explanation.Reasons)
	}
	var log string
	for len(warnings) > 0 {
		log += <-warnings
	}
	if strings.Count(log, "steps=[charge] total=1") != 1 {
		t.Errorf("got the warnings %q, want one that names charge", log)
	}
}
