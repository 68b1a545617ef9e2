package sim_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

// lasting returns a function that takes the given time.
func lasting(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// runStep runs a step without a value.
func runStep(ctx context.Context, name string, fn func(context.Context) error) error {
	_, err := steps.Run(ctx, name, func(ctx context.Context) (bool, error) { return true, fn(ctx) })
	return err
}

// runningStepOf returns the running step of a task, or the zero value.
func runningStepOf(t *testing.T, p *sim.Program, id string) client.RunningStep {
	t.Helper()
	task, err := p.Get(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	if task.RunningStep == nil {
		return client.RunningStep{}
	}
	return *task.RunningStep
}

func TestTaskShowsItsOldestRunningStep(t *testing.T) {
	scenario(t, func(t *testing.T, c *sim.Cluster) {
		p := c.Program("worker")
		p.Work(worker.Config{}, "job", func(ctx context.Context, _ *worker.RawTask) error {
			err := steps.Parallel(ctx,
				func(ctx context.Context) error { return runStep(ctx, "ship", lasting(60*time.Second)) },
				func(ctx context.Context) error {
					time.Sleep(5 * time.Second)
					return runStep(ctx, "charge", lasting(65*time.Second))
				})
			return errors.Join(err, lasting(time.Minute)(ctx))
		})
		id := enqueue(t, p)
		began := time.Now()
		expectAt := func(seconds time.Duration, name string, age time.Duration) {
			t.Helper()
			time.Sleep(time.Until(began.Add(seconds * time.Second)))
			got := runningStepOf(t, p, id)
			if got.Name != name || got.Age.Round(time.Second) != age*time.Second {
				t.Errorf("after %d s: got %+v, want %q for %d s", seconds, got, name, age)
			}
		}

		expectAt(3, "ship", 3)
		expectAt(20, "ship", 20)
		c.Leader().Kill()
		expectAt(45, "ship", 45)
		expectAt(62, "charge", 57)
		expectAt(72, "", 0)
		if state := stateOf(t, p, id); state != client.Running {
			t.Errorf("the task is %s, want it to run outside its steps", state)
		}
	})
}

func TestRunningStepsOfAWorkerAreLimitedToTheOldest(t *testing.T) {
	t.Parallel()
	sim.Run(t, sim.Config{Members: 1}, func(t *testing.T, c *sim.Cluster) {
		const fitting = (128 << 10) / (80 + 240)
		p := c.Program("worker")
		p.Work(worker.Config{Concurrency: fitting + 1}, "job", func(ctx context.Context, _ *worker.RawTask) error {
			return runStep(ctx, strings.Repeat("x", 240), lasting(time.Minute))
		})
		var last string
		for range fitting {
			last = enqueue(t, p)
		}
		time.Sleep(time.Second)
		newest := enqueue(t, p)
		time.Sleep(5 * time.Second)
		if runningStepOf(t, p, last).Name == "" {
			t.Error("the last step that fits is not shown")
		}
		if stateOf(t, p, newest) != client.Running || runningStepOf(t, p, newest).Name != "" {
			t.Error("the newest task must run without showing its step")
		}
	})
}

// stepReports counts the messages of a stream that have a field for running steps.
type stepReports struct {
	grpc.ClientStream
	count *atomic.Int32
}

func (s stepReports) SendMsg(m any) error {
	req, _ := m.(*pb.WorkRequest)
	if req.GetBeat().GetHasRunningSteps() || len(req.GetBeat().GetRunningSteps()) > 0 {
		s.count.Add(1)
	}
	return s.ClientStream.SendMsg(m)
}

func (s stepReports) intercept(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, options...)
	return stepReports{stream, s.count}, err
}

func TestRunningStepsAreSentOnlyWhenNeeded(t *testing.T) {
	t.Parallel()
	slowStep := func(ctx context.Context, _ *worker.RawTask) error {
		return runStep(ctx, "charge", lasting(20*time.Second))
	}
	noStep := func(ctx context.Context, _ *worker.RawTask) error { return lasting(20 * time.Second)(ctx) }

	for name, test := range map[string]struct {
		handler worker.HandlerFunc
		want    int32
	}{
		"the start and the end of a step": {slowStep, 2},
		"without steps":                   {noStep, 0},
	} {
		reports := stepReports{count: new(atomic.Int32)}
		config := sim.Config{
			Members: 1,
			ConfigureClient: func(_ *sim.Program, c *client.Config) {
				c.DialOptions = append(c.DialOptions, grpc.WithStreamInterceptor(reports.intercept))
			},
		}
		sim.Run(t, config, func(t *testing.T, c *sim.Cluster) {
			p := c.Program("worker")
			p.Work(worker.Config{}, "job", test.handler)
			finished(t, p, enqueue(t, p))
			time.Sleep(10 * time.Second)
			if got := reports.count.Load(); got != test.want {
				t.Errorf("%s: got %d reports, want %d", name, got, test.want)
			}
		})
	}
}
