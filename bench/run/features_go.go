package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/client/outbox"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

// waitDelay keeps tasks from ending before their waits have begun.
const waitDelay = 100 * time.Millisecond

// The tasks of the features benchmark. The programs in bench/features have the same.
type (
	addend     int         // returns its number plus the results of its parents
	stepCount  int         // runs that many steps
	childCount int         // spawns that many children
	lineItems  []*lineItem // returns its payload
)

func (addend) Kind() string     { return "add" }
func (stepCount) Kind() string  { return "run_steps" }
func (childCount) Kind() string { return "spawn_children" }
func (lineItems) Kind() string  { return "echo" }

type lineItem struct {
	ID    int     `json:"id"`
	Name  string  `json:"name"`
	Price float64 `json:"price"`
}

// eachNumber returns a value for each number from 1 to size.
func eachNumber[T any](size int, value func(n int) T) []T {
	values := make([]T, size)
	for i := range values {
		values[i] = value(i + 1)
	}
	return values
}

func sumOf(numbers []int) (sum int) {
	for _, n := range numbers {
		sum += n
	}
	return sum
}

func addends(size int, options ...client.Option) []client.NewTask {
	return eachNumber(size, func(n int) client.NewTask { return client.NewTask{Args: addend(n), Options: options} })
}

func newRecords(size int) lineItems {
	return eachNumber(size, func(n int) *lineItem { return &lineItem{n, "an item of an order", 9.5} })
}

func (items lineItems) sum() (sum int) {
	for _, item := range items {
		sum += item.ID
	}
	return sum
}

// sumConcurrently calls result for all IDs at once.
func sumConcurrently(ctx context.Context, ids []string, result func(context.Context, string) (int, error)) (int, error) {
	results := make([]int, len(ids))
	group, ctx := errgroup.WithContext(ctx)
	for i, id := range ids {
		group.Go(func() (err error) {
			results[i], err = result(ctx, id)
			return err
		})
	}
	err := group.Wait()
	return sumOf(results), err
}

// goProgram uses the Go SDK, in this process.
type goProgram struct {
	client   *client.Client
	database *pgconn.PgConn
	stop     context.CancelFunc
	worker   errgroup.Group
}

func startGoProgram(ctx context.Context, r *featureRig) (_ featureProgram, err error) {
	config := client.Config{Addrs: []string{r.node.API}, Logger: slog.New(slog.DiscardHandler)}
	if r.keys != "" {
		if config.Codec, err = keyring.Open(r.keys); err != nil {
			return nil, err
		}
	}
	p := &goProgram{database: r.database}
	if p.client, err = client.New(config); err != nil {
		return nil, err
	}
	ctx, p.stop = context.WithCancel(ctx)
	p.worker.Go(func() error { return p.work(ctx, worker.Config{}) })
	return p, nil
}

func (p *goProgram) cpu() (time.Duration, error) { return preciseCPU(os.Getpid()) }

func (p *goProgram) close() error {
	p.stop()
	return errors.Join(p.worker.Wait(), p.client.Close())
}

func (p *goProgram) work(ctx context.Context, config worker.Config) error {
	config.Concurrency = 16
	config.Logger = slog.New(slog.DiscardHandler)
	w, err := worker.New(p.client, config)
	if err != nil {
		return err
	}
	worker.Handle(w, handleAddend)
	worker.Handle(w, handleSteps)
	worker.Handle(w, handleChildren)
	worker.Handle(w, func(_ context.Context, t *worker.Task[lineItems]) error { return t.SetResult(t.Args) })
	return w.Run(ctx)
}

func handleAddend(_ context.Context, t *worker.Task[addend]) error {
	sum := int(t.Args)
	for _, parent := range t.Parents {
		var n int
		if err := parent.Decode(&n); err != nil {
			return err
		}
		sum += n
	}
	return t.SetResult(sum)
}

func handleSteps(ctx context.Context, t *worker.Task[stepCount]) error {
	sum := 0
	for i := range int(t.Args) {
		n, err := steps.Run(ctx, strconv.Itoa(i+1), func(context.Context) (int, error) { return i + 1, nil })
		if err != nil {
			return err
		}
		sum += n
	}
	return t.SetResult(sum)
}

func handleChildren(ctx context.Context, t *worker.Task[childCount]) error {
	children, err := steps.SpawnAll[int](ctx, eachNumber(int(t.Args), func(n int) steps.Child {
		return steps.Child{Name: strconv.Itoa(n), Args: addend(n)}
	}))
	if err != nil {
		return err
	}
	results, err := steps.All(ctx, children...)
	if err != nil {
		return err
	}
	return t.SetResult(sumOf(results))
}

func (p *goProgram) do(ctx context.Context, run *featureRun) (int, error) {
	switch run.routine {
	case "workflows":
		return p.workflows(ctx, run.size)
	case "batches":
		return p.batches(ctx, run.size)
	case "steps":
		return resultOf[int](ctx, p.client, stepCount(run.size))
	case "children":
		return resultOf[int](ctx, p.client, childCount(run.size))
	case "waits":
		return p.waits(ctx, run.size)
	case "lists":
		return sumListed(ctx, p.client, client.Query{Queue: run.queue})
	case "loads":
		_, err := p.client.EnqueueMany(ctx, addends(run.size, client.Queue(run.queue)))
		return 0, err
	case "imports":
		_, err := p.client.Import(ctx, run.exported)
		return 0, err
	case "outbox":
		return 0, p.outbox(ctx, run.size)
	case "apply":
		return 0, p.putSchedules(ctx, run)
	case "apply_unchanged":
		return 0, p.listSchedules(ctx, run)
	case "large":
		items, err := resultOf[lineItems](ctx, p.client, newRecords(run.size))
		return items.sum(), err
	case "exec_worker", "http_worker":
		return 0, p.work(ctx, worker.Config{Queues: map[string]int{run.queue: 1}, UntilEmpty: true})
	}
	return 0, fmt.Errorf("no routine %q", run.routine)
}

func resultOf[R any](ctx context.Context, c *client.Client, args client.Args) (result R, err error) {
	receipt, err := c.Enqueue(ctx, args)
	if err != nil {
		return result, err
	}
	return client.Result[R](ctx, c, receipt.ID)
}

func (p *goProgram) workflows(ctx context.Context, size int) (int, error) {
	graph := client.NewGraph("chain").Add("1", addend(1))
	for n := 2; n <= size; n++ {
		graph.Add(strconv.Itoa(n), addend(n), client.After(strconv.Itoa(n-1)))
	}
	receipt, err := p.client.Workflows().Enqueue(ctx, graph)
	if err != nil {
		return 0, err
	}
	return client.Result[int](ctx, p.client, receipt.TaskIDs[strconv.Itoa(size)])
}

func (p *goProgram) batches(ctx context.Context, size int) (int, error) {
	batch, err := p.client.Batches().Create(ctx, client.NewBatch{})
	if err != nil {
		return 0, err
	}
	if _, err := p.client.EnqueueMany(ctx, addends(size, client.InBatch(batch.ID))); err != nil {
		return 0, err
	}
	if _, err := p.client.Batches().Close(ctx, batch.ID); err != nil {
		return 0, err
	}
	if _, err := p.client.Batches().Wait(ctx, batch.ID); err != nil {
		return 0, err
	}
	return sumListed(ctx, p.client, client.Query{BatchID: batch.ID, States: completed})
}

func (p *goProgram) waits(ctx context.Context, size int) (int, error) {
	receipts, err := p.client.EnqueueMany(ctx, addends(size, client.Delay(waitDelay)))
	if err != nil {
		return 0, err
	}
	ids := eachNumber(size, func(n int) string { return receipts[n-1].ID })
	return sumConcurrently(ctx, ids, func(ctx context.Context, id string) (int, error) { return client.Result[int](ctx, p.client, id) })
}

func (p *goProgram) outbox(ctx context.Context, size int) error {
	if _, err := execute(ctx, p.database, "BEGIN"); err != nil {
		return err
	}
	for _, task := range addends(size) {
		insert, argument, err := outbox.Default.Statement(task)
		if err != nil {
			return err
		}
		if _, err := execute(ctx, p.database, insert, []byte(argument)); err != nil {
			return err
		}
	}
	_, err := execute(ctx, p.database, "COMMIT")
	return err
}
