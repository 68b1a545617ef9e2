//go:build system

package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

// runaway is a kind of client that uses some resource without bounds.
type runaway struct {
	name    string
	call    func(context.Context, call) error // is repeated
	handle  worker.HandlerFunc                // runs the tasks of its queue
	calls   int64                             // the least number of calls
	callers int                               // that call concurrently; at least 4
	crowd   bool                              // the long variant has ten times the callers
	targets int                               // tasks that are enqueued first
	refusal string                            // part of the error that must stop it; empty if the server evicts or delays instead
	follows bool                              // each of its tasks adds follow-ups
	turns   bool                              // its tasks must also get to take turns
}

const (
	noMemory   = "(memory_bytes)"
	noPayloads = "(payload_bytes)"
)

var runaways = []runaway{
	{name: "plain enqueues", calls: 100, refusal: noMemory, call: enqueuing(500, nil)},
	{name: "large payloads", calls: 100, callers: 64, refusal: noPayloads, call: func(ctx context.Context, c call) error {
		_, err := c.client.Enqueue(ctx, client.Raw("", largestValue[c.IntN(1<<19):]), client.Queue(c.queue()))
		return err
	}},
	{name: "large requests", calls: 100, callers: 20, crowd: true, refusal: noMemory, call: func(ctx context.Context, c call) error {
		req := &pb.EnqueueRequest{}
		for range 500 + c.IntN(500) {
			req.Tasks = append(req.Tasks, &pb.NewTask{Queue: c.queue()})
		}
		out, err := pb.NewTaskServiceClient(c.client.Conn()).Enqueue(ctx, req)
		if n := len(out.GetResults()); n > 0 {
			return errors.New(out.GetResults()[n-1].String())
		}
		return err
	}},
	{name: "small requests", calls: 1200, callers: 1100, crowd: true, refusal: noMemory, call: func(ctx context.Context, c call) error {
		req := &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: c.queue(), FairKey: c.text(20)}}}
		out, err := pb.NewTaskServiceClient(c.client.Conn()).Enqueue(ctx, req)
		return errors.Join(err, errors.New(out.String()))
	}},
	{name: "large steps", calls: 40, refusal: noPayloads, turns: true, handle: stepping(256 << 10), call: enqueuing(20, nil)},
	{name: "labels and keys", calls: 50, refusal: noMemory, call: enqueuing(100, func(c call) []client.Option {
		return []client.Option{client.Label("a", c.text(200)), client.FairKey(c.text(100)), client.Singleton(c.text(100))}
	})},
	{name: "new queue names", calls: 50, refusal: "of at most 100 queues", call: enqueuing(20, func(c call) []client.Option {
		return []client.Option{client.Queue("run." + c.text(100))}
	})},
	{name: "expired tasks", calls: 100, refusal: noMemory, call: enqueuing(200, func(call) []client.Option {
		return []client.Option{client.TTL(time.Millisecond)}
	})},
	{name: "dead letters", calls: 200, refusal: noMemory, handle: failLoudly, call: enqueuing(50, func(call) []client.Option {
		return []client.Option{client.MaxAttempts(1)}
	})},
	{name: "journals", calls: 100, refusal: noMemory, turns: true, handle: stepping(180), call: enqueuing(50, nil)},
	{name: "checkpoints", calls: 100, refusal: noMemory, turns: true, handle: checkpointAndSleep, call: enqueuing(50, nil)},
	{name: "children", calls: 100, refusal: noMemory, turns: true, handle: spawnForever, call: enqueuing(20, nil)},
	{name: "follow-ups", calls: 300, refusal: noMemory, turns: true, follows: true, call: startBatch},
	{name: "messages", calls: 2000, callers: 32, targets: 50, refusal: noMemory, call: func(ctx context.Context, c call) error {
		_, err := c.client.Send(ctx, c.targets[c.IntN(len(c.targets))], c.text(100), c.text(250))
		return err
	}},
	{name: "unique keys", calls: 50, refusal: noMemory, call: leaveUniqueKeys},
	{name: "sessions", calls: 500, callers: 16, refusal: "worker sessions", call: func(ctx context.Context, c call) error {
		info := &pb.WorkerInfo{WorkerId: c.text(100), Queues: []*pb.QueueWeight{{Queue: c.queue()}}, Labels: map[string]string{"a": c.text(200)}}
		_, err := pb.NewWorkerServiceClient(c.client.Conn()).OpenSession(ctx, &pb.OpenSessionRequest{Worker: info})
		return err
	}},
	{name: "schedules", calls: 300, refusal: "of at most 100 schedules", call: func(ctx context.Context, c call) error {
		_, err := c.client.Schedules().Put(ctx, "run."+c.text(50), "@every 1s", client.Raw("", []byte(c.text(1000))),
			client.OnOverlap(client.OverlapAllow), client.TaskOptions(client.Queue(c.queue())))
		return err
	}},
	{name: "batches", calls: 1000, callers: 16, refusal: noMemory, call: func(ctx context.Context, c call) error {
		_, err := c.client.Batches().Create(ctx, client.NewBatch{Name: c.text(128)})
		return err
	}},
	{name: "workflows", calls: 300, refusal: noMemory, call: func(ctx context.Context, c call) error {
		_, err := c.workflow(ctx)
		return err
	}},
	{name: "finished workflows", calls: 500, callers: 16, call: func(ctx context.Context, c call) error {
		id, err := c.workflow(ctx)
		if err == nil {
			_, err = c.client.Workflows().Cancel(ctx, id)
		}
		return err
	}},
	{name: "request IDs", calls: 4000, callers: 64, targets: 1, call: func(ctx context.Context, c call) error {
		return c.client.Queues().Resume(client.WithRequestID(ctx, c.text(64)), c.queue())
	}},
	{name: "producers", calls: 2000, callers: 64, call: useNewProducer},
	{name: "task output", calls: 48, handle: writeOutput, call: func(ctx context.Context, c call) error {
		receipt, err := c.client.Enqueue(ctx, client.Raw("", nil), client.Queue(c.queue()))
		if err == nil {
			_, err = c.client.Wait(ctx, receipt.ID)
		}
		return err
	}},
	{name: "watches", calls: 500, targets: 1, refusal: "watch", call: leaveWatch},
	{name: "waiting requests", calls: 1, callers: 1100, crowd: true, targets: 1, refusal: "wait", call: awaitTarget},
	{name: "slow searches", calls: 8, callers: 16, targets: 20, call: searchSlowly},
	{name: "bulk operations", calls: 1, targets: 200, refusal: "operations", call: func(ctx context.Context, c call) error {
		all := client.Selection{Queue: c.queue(), States: []client.State{client.Pending}}
		_, err := c.client.Operations().Start(ctx, client.CancelAction, all, client.Rate(1))
		return err
	}},
}

// call is the state of one goroutine of a flood.
type call struct {
	*flood
	*rand.Rand
}

// text returns random letters, between half of most and most.
func (c call) text(most int) string {
	b := make([]byte, most-c.IntN(most/2))
	for i := range b {
		b[i] = 'a' + byte(c.IntN(26))
	}
	return string(b)
}

// enqueue enqueues up to most tasks. It returns the accepted ones, and an error if any was refused.
func (c call) enqueue(ctx context.Context, most int, options func(call) []client.Option) (ids []string, err error) {
	tasks := make([]client.NewTask, 1+c.IntN(most))
	for i := range tasks {
		tasks[i] = client.NewTask{Args: client.Raw("", nil), Options: []client.Option{client.Queue(c.queue())}}
		if options != nil {
			tasks[i].Options = append(tasks[i].Options, options(c)...)
		}
	}
	receipts, err := c.client.EnqueueMany(ctx, tasks)
	for _, r := range receipts {
		if r.Err != nil {
			err = r.Err
		} else {
			ids = append(ids, r.ID)
		}
	}
	return ids, err
}

func enqueuing(most int, options func(call) []client.Option) func(context.Context, call) error {
	return func(ctx context.Context, c call) error {
		_, err := c.enqueue(ctx, most, options)
		return err
	}
}

// leaveUniqueKeys ends its tasks at once, so that only their keys remain.
func leaveUniqueKeys(ctx context.Context, c call) error {
	ids, err := c.enqueue(ctx, 200, func(c call) []client.Option {
		return []client.Option{client.Unique(c.text(100)), client.UniqueFor(24 * time.Hour)}
	})
	if len(ids) > 0 {
		_, cancelErr := c.client.Cancel(ctx, ids...)
		err = errors.Join(err, cancelErr)
	}
	return err
}

func (c call) workflow(ctx context.Context) (id string, err error) {
	g := client.NewGraph(c.text(100)).Add("first", client.Raw("", nil), client.Queue(c.queue()))
	for range 1 + c.IntN(20) {
		g.Add(c.text(50), client.Raw("", nil), client.Queue(c.queue()), client.After("first"))
	}
	receipt, err := c.client.Workflows().Enqueue(ctx, g)
	return receipt.WorkflowID, err
}

// useNewProducer leaves a producer that remembers the results of a request.
func useNewProducer(ctx context.Context, c call) error {
	api := pb.NewTaskServiceClient(c.client.Conn())
	producer, err := api.OpenProducer(ctx, &pb.OpenProducerRequest{Name: c.text(100)})
	if err != nil {
		return err
	}
	req := &pb.EnqueueRequest{ProducerId: producer.GetProducerId(), Sequence: 1}
	for range 1 + c.IntN(100) {
		req.Tasks = append(req.Tasks, &pb.NewTask{Queue: c.queue()})
	}
	_, err = api.Enqueue(ctx, req)
	return err
}

// leaveWatch opens a watch and never closes it.
func leaveWatch(ctx context.Context, c call) error {
	stream, err := pb.NewWatchServiceClient(c.client.Conn()).Watch(ctx, &pb.WatchRequest{Queue: c.queue(), After: "oldest"})
	if err == nil {
		_, err = stream.Recv()
	}
	return err
}

// awaitTarget holds a request open. Calls of Wait would share theirs.
func awaitTarget(ctx context.Context, c call) error {
	_, err := c.client.WaitUntilLeft(ctx, c.targets[0], client.Pending)
	return err
}

func searchSlowly(ctx context.Context, c call) error {
	list := "[0" + strings.Repeat(",1", 100+c.IntN(20)) + "]"
	where := fmt.Sprintf("%[1]s.exists(a, %[1]s.exists(b, a + b + payload_bytes < 0))", list)
	_, err := pb.NewTaskServiceClient(c.client.Conn()).SearchTasks(ctx, &pb.SearchTasksRequest{Queue: c.queue(), Text: "ab", Where: where})
	return err
}

func failLoudly(_ context.Context, task *worker.RawTask) error {
	return errors.New(task.ID + strings.Repeat(" failed", 1000))
}

// stepping returns a handler that records steps of a size forever.
func stepping(size int) worker.HandlerFunc {
	value := func(context.Context) ([]byte, error) { return largestValue[:size], nil }
	return func(ctx context.Context, _ *worker.RawTask) error {
		for i := 0; ; i++ {
			if _, err := steps.Run(ctx, fmt.Sprintf("%0100d", i), value); err != nil {
				return err
			}
		}
	}
}

func checkpointAndSleep(ctx context.Context, _ *worker.RawTask) error {
	for i := range 10 {
		cursor, err := steps.Checkpoint(ctx, fmt.Sprintf("%0100d", i), []byte{})
		if err != nil {
			return err
		}
		if err := cursor.Save(ctx, largestValue[:180]); err != nil {
			return err
		}
	}
	return steps.Sleep(ctx, "sleep", time.Hour)
}

// spawnForever is also the handler of the children.
func spawnForever(ctx context.Context, _ *worker.RawTask) error {
	children := make([]steps.Child, 20)
	for i := range children {
		children[i] = steps.Child{Name: fmt.Sprint("child", i), Args: client.Raw("", nil)}
	}
	futures, err := steps.SpawnAll[any](ctx, children)
	if err == nil {
		_, err = steps.All(ctx, futures...)
	}
	return err
}

func writeOutput(_ context.Context, task *worker.RawTask) error {
	_, err := task.Output().Write(largestValue[:256<<10])
	return err
}

func startBatch(ctx context.Context, c call) error {
	batch, err := c.client.Batches().Create(ctx, client.NewBatch{})
	if err != nil {
		return err
	}
	return c.addTo(ctx, batch.ID)
}

// addTo adds tasks to a batch.
func (f *flood) addTo(ctx context.Context, batch string) error {
	next := client.NewTask{Args: client.Raw("", nil), Options: []client.Option{client.Queue(f.queue()), client.InBatch(batch)}}
	_, err := f.client.EnqueueMany(ctx, slices.Repeat([]client.NewTask{next}, 20))
	return err
}
