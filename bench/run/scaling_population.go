package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/worker"
)

const (
	// baseWorkers is the number of workers while another dimension grows.
	baseWorkers = 10
	// setupCallers is the number of concurrent requests that create a population.
	setupCallers = 64
)

// dimension is something that a server can have many of.
type dimension struct {
	name  string
	small int // the number before the growth
	add   func(p *population, i int) error
}

// dimensions grow to sizes that the server's limits allow.
var dimensions = []dimension{
	{"workers", 100, (*population).addWorker},
	{"queues", 500, (*population).addQueue},
	{"schedules", 5000, (*population).addSchedule},
	{"watchers", 20, (*population).addWatcher},
	{"quotas", 100, (*population).addQuota},
}

// population is the workers, queues, schedules, watchers and quotas of one server.
type population struct {
	server  *server
	ctx     context.Context // ends with close, or when a worker or watcher fails
	cancel  context.CancelCauseFunc
	running sync.WaitGroup

	queues    int // the load is spread over this many queues
	succeeded atomic.Int64
	// onAttempt, if set, is called at the start of each handler.
	onAttempt atomic.Pointer[func(*worker.RawTask)]
}

func newPopulation(ctx context.Context, s *server) *population {
	p := &population{server: s, queues: 1}
	p.ctx, p.cancel = context.WithCancelCause(ctx)
	return p
}

// close stops the workers and watchers. It returns the error of one that failed earlier.
func (p *population) close() error {
	err := context.Cause(p.ctx)
	p.cancel(nil)
	p.running.Wait()
	return err
}

// create adds n of a dimension, and the workers.
func (p *population) create(d dimension, n int) error {
	if err := awaitFeatureLevel(p.ctx, p.server.client); err != nil {
		return err
	}
	if d.name == "queues" {
		p.queues = n
	}
	if err := p.addEach(d.add, n); err != nil || d.name == "workers" {
		return err
	}
	return p.addEach((*population).addWorker, baseWorkers)
}

func (p *population) addEach(add func(*population, int) error, n int) error {
	group, ctx := errgroup.WithContext(p.ctx)
	group.SetLimit(setupCallers)
	for i := 0; i < n && ctx.Err() == nil; i++ {
		group.Go(func() error { return add(p, i) })
	}
	return group.Wait()
}

func queueName(i int) string { return fmt.Sprint(queue, "-", i) }

// connected runs a function with a connection of its own until the population closes, and waits until ready is closed.
func (p *population) connected(prepare func(*client.Client) (run func() error, ready <-chan struct{}, err error)) error {
	c, err := client.New(client.Config{Addrs: []string{p.server.node.API}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	run, ready, err := prepare(c)
	if err != nil {
		return errors.Join(err, c.Close())
	}
	p.running.Go(func() {
		defer c.Close()
		p.cancel(errors.Join(errors.New("a worker or watcher stopped"), run()))
	})
	select {
	case <-ready:
		return nil
	case <-p.ctx.Done():
		return context.Cause(p.ctx)
	}
}

func (p *population) addWorker(i int) error {
	queues := queueName(0)
	if p.queues > 1 {
		queues = queue + "-*"
	}
	return p.connected(func(c *client.Client) (func() error, <-chan struct{}, error) {
		w, err := worker.New(c, worker.Config{
			Name: fmt.Sprint("worker-", i), Queues: map[string]int{queues: 1}, Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			return nil, nil, err
		}
		w.HandleFunc(worker.AnyKind, p.handle)
		return func() error { return w.Run(p.ctx) }, w.Ready(), nil
	})
}

func (p *population) addQueue(i int) error {
	_, err := p.server.client.Queues().Set(p.ctx, queueName(i), client.QueueSettings{MaxAttempts: 10}, "max_attempts")
	return err
}

// addSchedule adds a schedule that is not due during the run.
func (p *population) addSchedule(i int) error {
	_, err := p.server.client.Schedules().Put(p.ctx, fmt.Sprint("dormant-", i), "@yearly", numberedTask(0),
		client.TaskOptions(client.Queue("dormant")))
	return err
}

// addWatcher adds a watcher of another queue. A watcher that receives the load's events would be work in itself.
func (p *population) addWatcher(i int) error {
	return p.connected(func(c *client.Client) (func() error, <-chan struct{}, error) {
		ready := make(chan struct{})
		open := sync.OnceFunc(func() { close(ready) })
		return func() error {
			for _, err := range c.Watch(p.ctx, client.WatchQuery{Queue: fmt.Sprint("watched-", i), OnPosition: func(string) { open() }}) {
				if err != nil {
					return err
				}
			}
			return nil
		}, ready, nil
	})
}

// addQuota adds a quota that is never reached. The first covers the load, and the others belong to other teams.
func (p *population) addQuota(i int) error {
	pattern := fmt.Sprint("team", i, "-*")
	if i == 0 {
		pattern = queue + "-*"
	}
	_, err := pb.NewQuotaServiceClient(p.server.client.Conn()).SetQuota(p.ctx,
		&pb.SetQuotaRequest{Pattern: pattern, Limits: &pb.QuotaLimits{MemoryBytes: 1 << 40, PayloadBytes: 1 << 40}})
	return err
}
