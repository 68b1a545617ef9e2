package workertest_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/taskoption"
	"github.com/rowlock/rowlock/internal/base/view"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
	"github.com/rowlock/rowlock/worker/workertest"
)

// TestChildrenFollowTheParentsClock checks which steps a child takes that sleeps for an hour, while its parent waits for half an hour.
func TestChildrenFollowTheParentsClock(t *testing.T) {
	for name, c := range map[string]struct {
		race    []steps.FirstOption
		options []workertest.Option
		want    []string
	}{
		"it loses a race":         {want: []string{"before", "parent"}},
		"it outlives its parent":  {race: []steps.FirstOption{steps.Keep()}, want: []string{"before", "parent", "after"}},
		"its parent is cancelled": {options: []workertest.Option{workertest.CancelAfter(time.Minute, 0)}, want: []string{"before"}},
		"it gets a grace period": {
			options: []workertest.Option{workertest.CancelAfter(time.Minute, time.Minute)}, want: []string{"before", "compensate"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			note := func(ctx context.Context, name string) error {
				return steps.Exec(ctx, name, func(context.Context) error { got = append(got, name); return nil })
			}
			child := func(ctx context.Context, _ *worker.RawTask) error {
				err := errors.Join(note(ctx, "before"), steps.Sleep(ctx, "sleep", time.Hour))
				if errors.Is(err, steps.ErrTaskCancelled) {
					return note(ctx, "compensate")
				} else if err != nil {
					return err
				}
				return note(ctx, "after")
			}
			parent := func(ctx context.Context, _ *worker.RawTask) error {
				spawned, spawnErr := steps.Spawn[struct{}](ctx, "child", client.Raw("child", nil))
				timer, timerErr := steps.Timer(ctx, "timer", 30*time.Minute)
				if err := errors.Join(spawnErr, timerErr); err != nil {
					return err
				}
				if _, err := steps.First(ctx, "race", []steps.Handle{spawned, timer}, c.race...); err != nil {
					return err
				}
				return note(ctx, "parent")
			}
			workertest.RunRaw(t, parent, "parent", nil, append(c.options, workertest.ChildFunc("child", child))...)
			if !slices.Equal(got, c.want) {
				t.Errorf("the steps were %v, want %v", got, c.want)
			}
		})
	}
}

func TestChildrenRespectTheirKeys(t *testing.T) {
	child := workertest.ChildFunc("child", func(ctx context.Context, _ *worker.RawTask) error { return steps.Sleep(ctx, "sleep", time.Hour) })
	run := func(option client.Option) workertest.Result {
		return workertest.RunRaw(t, func(ctx context.Context, _ *worker.RawTask) error {
			var children []*steps.Future[struct{}]
			for _, name := range []string{"first", "second"} {
				spawned, err := steps.Spawn[struct{}](ctx, name, client.Raw("child", nil), option)
				if err != nil {
					return err
				}
				children = append(children, spawned)
			}
			_, err := steps.All(ctx, children...)
			return err
		}, "parent", nil, child)
	}
	if r := run(client.Ordered("k")); r.Kind != worker.Completed || r.Elapsed != 2*time.Hour {
		t.Errorf("ordered children: got %v after %v, want them to complete one after the other", r.Kind, r.Elapsed)
	}
	for name, option := range map[string]client.Option{"the same unique key": client.Unique("k"), "a dependency": client.DependsOn("0000000000002")} {
		if r := run(option); r.Kind != worker.FailedForGood {
			t.Errorf("children with %s: got %v (%v), want a permanent failure", name, r.Kind, r.Err)
		}
	}
}

// TestEveryFieldIsKnown fails when a journal write or a child gains a field. Convert it in convert.go, or add it to those without an effect.
// A task option that a lease does not carry needs neither, because no handler can see it.
func TestEveryFieldIsKnown(t *testing.T) {
	const (
		converted = `kind name value error error_detail reopen seconds until revision child mailbox candidates keep cancel confirm
			confirms_failures forget forget_prefix interrupt queue payload priority delay_seconds max_attempts timeout_seconds unique_key
			unique_mode unique_window_seconds fair_key labels trace_context singleton_key ordered depends_on dependencies run_at run stopped attempt
			save_number delay_requested`
		neverSent = "value_json value_types payload_json ref added_by former_kinds"
		// A child gets one attempt as soon as it is ready, on a worker that has every label and never dies.
		noEffect = "task_id token backoff ttl_seconds batch_id on_parent_failure debounce_max_seconds max_worker_deaths"
	)
	known := strings.Fields(converted + " " + neverSent + " " + noEffect)
	for _, option := range taskoption.All() {
		if view.Field(option, &pb.LeasedTask{}) == nil {
			known = append(known, option)
		}
	}
	for _, message := range []proto.Message{&pb.JournalWrite{}, &pb.NewTask{}} {
		for fields, i := message.ProtoReflect().Descriptor().Fields(), 0; i < fields.Len(); i++ {
			if !slices.Contains(known, string(fields.Get(i).Name())) {
				t.Errorf("workertest ignores %s", fields.Get(i).FullName())
			}
		}
	}
}
