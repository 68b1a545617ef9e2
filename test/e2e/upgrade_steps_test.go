//go:build system

package e2e

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

const ordersQueue = "durable-orders"

// durableOrder runs a number of stages. Each stage is a step, a sleep, a child and a wait for a signal.
type durableOrder struct {
	Stages int `json:"stages"`
}

func (durableOrder) Kind() string { return "durable-order" }

// orderPart is the child of a stage.
type orderPart struct{}

func (orderPart) Kind() string { return "order-part" }

// durableOrders keeps tasks suspended in durable steps while a test replaces members.
type durableOrders struct {
	t      *testing.T
	api    *client.Client
	ids    []string
	stages int
	stage  int // the stage whose signal the tasks are waiting for

	mu       sync.Mutex      // guards recorded
	recorded map[string]bool // the steps, by task and stage, whose results the cluster has acknowledged
}

// startDurableOrders starts a worker and some tasks, and returns when all of them wait for the signal of the first stage.
func startDurableOrders(t *testing.T, api *client.Client, stages int) *durableOrders {
	t.Helper()
	o := &durableOrders{t: t, api: api, stages: stages, recorded: map[string]bool{}}
	w, err := worker.New(api, worker.Config{Queues: map[string]int{ordersQueue: 1}, Concurrency: 4})
	if err != nil {
		t.Fatal(err)
	}
	worker.Handle(w, o.handle)
	worker.Handle(w, func(_ context.Context, task *worker.Task[orderPart]) error { return task.SetResult(1) })
	var running sync.WaitGroup
	running.Go(func() {
		if err := w.Run(t.Context()); err != nil {
			t.Errorf("worker of durable steps: %v", err)
		}
	})
	t.Cleanup(running.Wait)
	for range 3 {
		receipt, err := api.Enqueue(limited(t), durableOrder{stages}, client.Queue(ordersQueue), client.MaxWorkerDeaths(100))
		if err != nil {
			t.Fatal(err)
		}
		o.ids = append(o.ids, receipt.ID)
	}
	o.awaitStage()
	return o
}

func (o *durableOrders) handle(ctx context.Context, task *worker.Task[durableOrder]) error {
	total := 0
	for stage := range task.Args.Stages {
		key := fmt.Sprint(task.ID, "/", stage)
		value, err := steps.Run(ctx, fmt.Sprint("step-", stage), func(context.Context) (int, error) {
			if o.isRecorded(key) {
				o.t.Errorf("step %s ran again after it was recorded", key)
			}
			return 100, nil
		})
		if err != nil {
			return err
		}
		if err := steps.Sleep(ctx, fmt.Sprint("sleep-", stage), 10*time.Millisecond); err != nil {
			return err
		}
		child, err := steps.Spawn[int](ctx, fmt.Sprint("child-", stage), orderPart{}, client.Queue(ordersQueue))
		if err != nil {
			return err
		}
		parts, err := steps.All(ctx, child)
		if err != nil {
			return err
		}
		o.mu.Lock()
		o.recorded[key] = true
		o.mu.Unlock()
		signal, err := steps.Wait[int](ctx, fmt.Sprint("signal-", stage), time.Hour)
		if err != nil {
			return err
		}
		total += value + parts[0] + signal
	}
	return task.SetResult(total)
}

// awaitStage waits until every task is suspended in the wait for the current stage's signal.
func (o *durableOrders) awaitStage() {
	o.t.Helper()
	for _, id := range o.ids {
		until(o.t, o.api, id, "the task waits for a signal", func(task *client.TaskInfo) bool {
			return o.isRecorded(fmt.Sprint(id, "/", o.stage)) && task.State == client.Blocked
		})
	}
}

func (o *durableOrders) isRecorded(key string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.recorded[key]
}

// advance signals every task, and waits until they are suspended in the next stage, if there is one.
func (o *durableOrders) advance() {
	o.t.Helper()
	for _, id := range o.ids {
		if _, err := o.api.Signal(limited(o.t), id, fmt.Sprint("signal-", o.stage), 10); err != nil {
			o.t.Fatal(err)
		}
	}
	if o.stage++; o.stage < o.stages {
		o.awaitStage()
	}
}

// check waits until the tasks have completed. Their results must add up every step, child and signal.
func (o *durableOrders) check() {
	o.t.Helper()
	for _, id := range o.ids {
		done := until(o.t, o.api, id, "the task completes", func(task *client.TaskInfo) bool { return task.State == client.Completed })
		if got, want := string(done.Result), fmt.Sprint(111*o.stages); got != want {
			o.t.Errorf("result of task %s: got %s, want %s", id, got, want)
		}
	}
}
