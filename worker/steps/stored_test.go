package steps_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

// The tasks in testdata were stored by 0.11.0. It ran the handlers of this file with steps.Do in
// place of steps.Exec, so their failures lack the mark Run.

// importStored imports a task from testdata into the rig's queue, and returns its ID.
func (r *rig) importStored(name string) string {
	r.t.Helper()
	text, err := os.ReadFile("testdata/" + name + ".json")
	r.check(err)
	task := &pb.Task{}
	r.check(protojson.Unmarshal(text, task))
	task.Queue = r.queue
	resp, err := pb.NewTaskServiceClient(r.Conn()).ImportTasks(r.t.Context(), &pb.ImportTasksRequest{Tasks: []*pb.Task{task}})
	r.check(err)
	result := resp.GetResults()[0]
	if result.GetError() != nil {
		r.t.Fatalf("import of %s: %v", name, result.GetError())
	}
	return cmp.Or(result.GetNewId(), result.GetId())
}

// catchAll catches failures of several kinds, waits for a signal, and returns what it has caught.
func catchAll(tr *trace) worker.HandlerFunc {
	failures := []struct {
		step string
		err  error
	}{
		{"succeeds", nil},
		{"sentinel", io.EOF},
		{"wrapped", fmt.Errorf("load: %w", &fs.PathError{Op: "open", Path: "a", Err: fs.ErrNotExist})},
		{"permanent", worker.Permanent(&url.Error{Op: "Get", URL: "a", Err: io.EOF})},
		{"value", url.EscapeError("%")},
		{"versioned", &yaml.TypeError{Errors: []string{"a"}}},
		{"joined", errors.Join(io.EOF, url.EscapeError("%"))},
	}
	return func(ctx context.Context, t *worker.RawTask) error {
		var caught []error
		for _, f := range failures {
			fail := func(context.Context) error { tr.note(f.step); return f.err }
			caught = append(caught, steps.Exec(ctx, f.step, fail, steps.FinalIf(func(error) bool { return true })))
		}
		hang := func(ctx context.Context) error { tr.note("hangs"); <-ctx.Done(); return ctx.Err() }
		caught = append(caught, steps.Exec(ctx, "hangs", hang, steps.Timeout(time.Millisecond), steps.MaxAttempts(1)))
		if _, err := steps.Wait[bool](ctx, "go", 0); err != nil {
			return err
		}

		var lines []string
		for _, err := range caught {
			if failed, ok := errors.AsType[*steps.StepFailedError](err); ok {
				timedOut := errors.Is(err, steps.ErrStepTimeout)
				lines = append(lines, fmt.Sprintf("%s %q %q %t", failed.Name, failed.Type, failed.Code, timedOut))
			}
		}
		return t.SetResult(lines)
	}
}

func TestStoredFailuresReplayAsRunRecordsThem(t *testing.T) {
	want := []string{
		`sentinel "" "" false`,
		`wrapped "fs.PathError" "" false`,
		`permanent "url.Error" "" false`,
		`value "url.EscapeError" "" false`,
		`versioned "yaml.TypeError" "" false`,
		`joined "" "" false`,
		`hangs "StepTimeout" "timeout" true`,
	}
	r := newRig(t, client.Config{})
	var tr trace
	r.work(1, catchAll(&tr))
	finish := func(what, id string) {
		_, err := r.Signal(t.Context(), id, "go", true)
		r.check(err)
		var got []string
		if r.check(r.until(id, "completed").DecodeResult(&got)); !slices.Equal(got, want) {
			t.Errorf("the %s task caught\n%s\nwant\n%s", what, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}

	if finish("stored", r.importStored("caught")); len(tr.words) > 0 {
		t.Errorf("the stored task ran the steps %q again", tr.words)
	}
	finish("new", r.add("job"))
}

// uploadBesideIndex has a step that fails while another branch continues. With undo, it
// compensates for that failure.
func uploadBesideIndex(tr *trace, undo bool) worker.HandlerFunc {
	step := func(ctx context.Context, name string) error {
		return steps.Exec(ctx, name, func(context.Context) error { tr.note(name); return nil })
	}
	return func(ctx context.Context, _ *worker.RawTask) error {
		err := inPlainGroup(ctx,
			func(ctx context.Context) error { return step(ctx, "upload") },
			func(ctx context.Context) error { return step(ctx, "index") },
		)
		if err != nil && undo {
			return errors.Join(err, step(ctx, "undo"))
		}
		return err
	}
}

// In both tasks, "upload" has failed, "index" has followed, and the task waits for its retry.
func TestStoredFailureIsRetriedUnlessWorkDependsOnIt(t *testing.T) {
	for name, c := range map[string]struct {
		undo       bool
		state, ran string
	}{
		"independent": {undo: false, state: "completed", ran: "upload"},
		"compensated": {undo: true, state: "dead_letter", ran: ""},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, client.Config{})
			id := r.importStored(name)
			_, err := r.Retry(t.Context(), id)
			r.check(err)
			var tr trace
			r.work(1, uploadBesideIndex(&tr, c.undo))
			if r.until(id, c.state); strings.Join(tr.words, " ") != c.ran {
				t.Errorf("ran %q, want %q", tr.words, c.ran)
			}
		})
	}
}
