package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

const inheritanceIntroduction = `
## Inheritance

The table shows which options a [failure task](../guides/failure-handlers.md) inherits from its dead letter, a
[child](../guides/steps-children.md) from its parent, and a [batch's callback](../guides/batches.md) from the batch's tasks. An option that you
pass for the new task takes precedence. The others have their defaults, except that a failure task ignores its queue's time to live.

| Option | Failure task | Child | Callback |
|---|---|---|---|
`

const inheritanceNotes = `
- The fair key is inherited only within a queue. A failure task inherits the required labels only if its handler names no queue.
- The SDKs give a child its queue and trace context. If you [write your own worker](../api/steps.md), set them yourself.
- In Python and TypeScript, a callback gets the [trace context](../guides/tracing.md) of the code that creates the batch.
- The failure task of an expired task gets priority 0 if a rate of its queue or fair key still applies to it.
- The guide lists how [a give-up period](../guides/unreliable-services.md#give-up) and
  [a cost](../guides/unreliable-services.md#stay-within-a-budget) combine with other features.
`

// optionSample gives a task an option, and recognizes that option in a stored task.
type optionSample struct {
	options []client.Option
	isIn    func(*pb.Task) bool
}

// optionSamples returns a sample of each option by its name in the API. dependency is the ID of a task that will complete.
func optionSamples(dependency string) map[string]optionSample {
	const trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	with := func(options ...client.Option) []client.Option { return options }
	delayed := func(t *pb.Task) bool { return t.State == pb.Task_scheduled }
	unique := func(t *pb.Task) bool { return t.UniqueKey != "" } // a mode is not stored, and requires a key
	return map[string]optionSample{
		"queue":                 {with(client.Queue("other")), func(t *pb.Task) bool { return t.Queue == "other" }},
		"priority":              {with(client.Priority(7)), func(t *pb.Task) bool { return t.Priority == 7 }},
		"delay_seconds":         {with(client.Delay(time.Hour)), delayed},
		"run_at":                {with(client.RunAt(time.Now().Add(time.Hour))), delayed},
		"max_attempts":          {with(client.MaxAttempts(7)), func(t *pb.Task) bool { return t.MaxAttempts == 7 }},
		"max_worker_deaths":     {with(client.MaxWorkerDeaths(7)), func(t *pb.Task) bool { return t.MaxWorkerDeaths == 7 }},
		"timeout_seconds":       {with(client.Timeout(time.Hour)), func(t *pb.Task) bool { return t.TimeoutSeconds != 0 }},
		"ttl_seconds":           {with(client.TTL(time.Hour)), func(t *pb.Task) bool { return t.ExpiresAt != nil }},
		"give_up_after_seconds": {with(client.GiveUpAfter(time.Hour)), func(t *pb.Task) bool { return t.GiveUpAt != nil }},
		"cost":                  {with(client.Cost(7)), func(t *pb.Task) bool { return t.GetCost() == 7 }},
		"unique_key":            {with(client.Unique("a")), unique},
		"unique_mode":           {with(client.Unique("b"), client.UniqueMode(client.Replace)), unique},
		"unique_window_seconds": {with(client.Unique("c"), client.UniqueFor(time.Hour)), unique},
		"debounce_max_seconds":  {with(client.Debounce("d", time.Hour, time.Hour)), unique},
		"fair_key":              {with(client.FairKey("a")), func(t *pb.Task) bool { return t.FairKey != "" }},
		"labels":                {with(client.Label("a", "b")), func(t *pb.Task) bool { return t.Labels["a"] == "b" }},
		"trace_context":         {with(client.TraceContext(trace)), func(t *pb.Task) bool { return t.TraceContext == trace }},
		"singleton_key":         {with(client.Singleton("a")), func(t *pb.Task) bool { return t.SingletonKey != "" }},
		"ordered":               {with(client.Ordered("b")), (*pb.Task).GetOrdered},
		"require":               {with(client.Require("gpu", "yes")), func(t *pb.Task) bool { return t.Require["gpu"] != "" }},
		"sticky_key":            {with(client.Sticky("a")), func(t *pb.Task) bool { return t.StickyKey != "" }},
		"depends_on":            {with(client.DependsOn(dependency)), func(t *pb.Task) bool { return len(t.DependsOn) > 0 }},
		"dependencies":          {with(client.DependsOnEnd(dependency)), func(t *pb.Task) bool { return len(t.Dependencies) > 0 }},
		"on_parent_failure": {
			with(client.DependsOn(dependency), client.CancelOnParentFailure()),
			func(t *pb.Task) bool { return t.OnParentFailure != 0 },
		},
		"backoff": {
			with(client.Backoff(client.BackoffPolicy{Initial: time.Minute})),
			func(t *pb.Task) bool { return t.Backoff.GetInitialSeconds() == 60 },
		},
		// enqueueSource gives every task these two.
		"batch_id":   {nil, func(t *pb.Task) bool { return t.BatchId != "" }},
		"on_failure": {nil, func(t *pb.Task) bool { return t.OnFailure != nil }},
	}
}

// inheritanceSection runs a task with each option on a server, and reports which of the tasks that result from it have the option too.
func inheritanceSection(t *testing.T, options []string) string {
	server := started(t, "dev")
	defer server.stop()
	c, err := client.New(client.Config{Addrs: []string{server.API}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	dependency, err := c.Enqueue(t.Context(), client.Raw("dependency", nil))
	if err != nil {
		t.Fatal(err)
	}
	samples := optionSamples(dependency.ID)
	sources := map[string]*pb.Task{}
	for _, name := range options {
		sample, ok := samples[name]
		if !ok {
			t.Fatalf("optionSamples lacks the option %s", name)
		}
		sources[name] = enqueueSource(t, c, sample.options)
		if !sample.isIn(sources[name]) {
			t.Fatalf("the sample of %s does not recognize its own task: %v", name, sources[name])
		}
	}
	failSources(t, c, len(sources))

	section := inheritanceIntroduction
	for _, name := range options {
		section += fmt.Sprintf("| `%s` |", name)
		for _, derived := range derivedTasks(t, c, sources[name]) {
			if samples[name].isIn(derived) {
				section += " **Yes** |"
			} else {
				section += " No |"
			}
		}
		section += "\n"
	}
	return section + inheritanceNotes
}

// enqueueSource enqueues a task with a failure handler in a batch of its own. It returns the task as it was stored, and ends any delay.
func enqueueSource(t *testing.T, c *client.Client, options []client.Option) *pb.Task {
	batch, err := c.Batches().Create(t.Context(), client.NewBatch{OnDeath: &client.NewTask{Args: client.Raw("callback", nil)}})
	if err != nil {
		t.Fatal(err)
	}
	options = append(options, client.InBatch(batch.ID), client.OnFinalFailure("failure", ""))
	receipt, err := c.Enqueue(t.Context(), client.Raw("source", nil), options...)
	if err != nil {
		t.Fatal(err)
	}
	source := storedTask(t, c, receipt.ID)
	if source.State == pb.Task_scheduled {
		if _, err := c.Retry(t.Context(), source.Id); err != nil {
			t.Fatal(err)
		}
	}
	return source
}

// failSources completes the dependency, and makes each of n sources spawn a child and become a dead letter.
func failSources(t *testing.T, c *client.Client, n int) {
	w, err := worker.New(c, worker.Config{
		Queues:   map[string]int{client.DefaultQueue: 1, "other": 1},
		Labels:   map[string]string{"gpu": "yes"},
		MaxTasks: n + 1,
		Logger:   slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	w.HandleFunc("dependency", func(context.Context, *worker.RawTask) error { return nil })
	w.HandleFunc("source", func(ctx context.Context, _ *worker.RawTask) error {
		if _, err := steps.Spawn[any](ctx, "child", client.Raw("child", nil)); err != nil {
			t.Error(err)
		}
		return worker.Permanent(errors.New("failed"))
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := w.Run(ctx); err != nil {
		t.Fatal(err)
	}
}

// derivedTasks returns the failure task, the child and the callback of a source.
func derivedTasks(t *testing.T, c *client.Client, source *pb.Task) []*pb.Task {
	derived := make([]*pb.Task, 3)
	for info, err := range c.List(t.Context(), client.Query{}) {
		switch {
		case err != nil:
			t.Fatal(err)
		case info.Failure != nil && info.Failure.TaskID == source.Id:
			derived[0] = storedTask(t, c, info.ID)
		case info.SpawnedBy == source.Id:
			derived[1] = storedTask(t, c, info.ID)
		case info.CallbackOf == source.BatchId:
			derived[2] = storedTask(t, c, info.ID)
		}
	}
	if slices.Contains(derived, nil) {
		t.Fatalf("got %v, want the failure task, child and callback of %v", derived, source)
	}
	return derived
}

func storedTask(t *testing.T, c *client.Client, id string) *pb.Task {
	resp, err := pb.NewTaskServiceClient(c.Conn()).GetTask(t.Context(), &pb.GetTaskRequest{Id: id})
	if err != nil {
		t.Fatal(err)
	}
	return resp.GetTask()
}
