package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// endedByFailures is ScheduleInfo.Ended for a schedule that has reached MaxFailures.
const endedByFailures = "max_failures"

// withMiddleware returns the request with the changes that the middleware makes to its tasks, which
// were built from given.
func (s Schedules) withMiddleware(
	ctx context.Context, plain *rowlockv1.PutScheduleRequest, given []NewTask,
) (*rowlockv1.PutScheduleRequest, error) {
	if len(s.config.Middleware) == 0 {
		return plain, nil
	}
	changed, failures := outsideRequests(ctx, s.config.Middleware, given)
	if !plain.GetDryRun() {
		for _, failure := range failures {
			s.warn(ctx, plain.GetName(), "a middleware is left out, because it fails outside a request: "+failure.Error())
		}
	}

	req := proto.CloneOf(plain)
	for i, task := range templatesOf(req) {
		ref := task.GetRef()
		trace := task.GetTraceContext()
		task.Reset()
		if err := buildInto(task, changed[i].Args, changed[i].Options); err != nil {
			return nil, err
		}
		task.Ref = ref
		task.TraceContext = trace // a new trace would make every put an edit
	}

	if plain.GetMaxFailures() == 0 || proto.Equal(req, plain) {
		return req, nil
	}
	hasEnded, err := s.hasEndedAs(ctx, plain)
	if hasEnded {
		return plain, nil // an edit would restart it
	}
	return req, err
}

// hasEndedAs reports whether the stored schedule has the request's definition, and has reached
// MaxFailures.
func (s Schedules) hasEndedAs(ctx context.Context, req *rowlockv1.PutScheduleRequest) (bool, error) {
	preview := proto.CloneOf(req)
	preview.DryRun = true
	preview.RequestId = ""
	resp, err := s.service.PutSchedule(ctx, preview)
	if errors.Is(err, ErrInvalid) || errors.Is(err, ErrDenied) {
		return false, nil // the definition may be acceptable only after the middleware
	}
	return resp.GetSchedule().GetEnded() == endedByFailures, err
}

// templatesOf returns the tasks of a schedule, except for the callbacks of a batch.
func templatesOf(req *rowlockv1.PutScheduleRequest) []*rowlockv1.NewTask {
	switch {
	case req.GetWorkflow() != nil:
		return req.GetWorkflow().GetTasks()
	case req.GetBatch() != nil:
		return req.GetBatch().GetTasks()
	}
	return []*rowlockv1.NewTask{req.GetTask()}
}

// taskOptionsOf returns an option that has the effect of a put's TaskOptions.
func taskOptionsOf(options []ScheduleOption) Option {
	return func(t *rowlockv1.NewTask) {
		req := &rowlockv1.PutScheduleRequest{Task: t, Spec: &rowlockv1.ScheduleSpec{}, Misfire: &rowlockv1.Misfire{}}
		for _, option := range options {
			_ = option(req) // put reports the error
		}
	}
}

// outsideRequests passes tasks through the middleware, with a context that has none of the caller's
// values, and enqueues nothing. It leaves out each middleware that does not forward the tasks, and
// returns their errors.
func outsideRequests(caller context.Context, middleware []Middleware, tasks []NewTask) (changed []NewTask, failures []error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer context.AfterFunc(caller, cancel)()

	skippable := make([]Middleware, len(middleware))
	for i, m := range middleware {
		skippable[i] = orSkip(m, func(err error) { failures = append(failures, err) })
	}
	record := func(_ context.Context, tasks []NewTask) ([]Receipt, error) {
		changed = tasks
		return make([]Receipt, len(tasks)), nil
	}
	_, _ = around(skippable, record)(ctx, tasks) // it always reaches record
	return changed, failures
}

// errNotForwarded is the failure of a middleware that drops or adds tasks.
var errNotForwarded = errors.New("it did not forward the tasks")

// orSkip returns a middleware that is m, but forwards the tasks unchanged if m does not.
func orSkip(m Middleware, skipped func(error)) Middleware {
	return func(next EnqueueFunc) EnqueueFunc {
		return func(ctx context.Context, tasks []NewTask) ([]Receipt, error) {
			forwarded := false
			forward := func(ctx context.Context, changed []NewTask) ([]Receipt, error) {
				if len(changed) != len(tasks) {
					return nil, errNotForwarded
				}
				forwarded = true
				return next(ctx, changed)
			}

			err := try(ctx, m(forward), cloneTasks(tasks))
			if forwarded {
				return make([]Receipt, len(tasks)), nil
			}
			skipped(cmp.Or(err, errNotForwarded))
			return next(ctx, tasks)
		}
	}
}

// try calls enqueue, and returns a panic as an error. A type assertion on a missing value panics.
func try(ctx context.Context, enqueue EnqueueFunc, tasks []NewTask) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("panic: %v", v)
		}
	}()
	_, err = enqueue(ctx, tasks)
	return err
}
