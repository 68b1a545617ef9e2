package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/loadgen"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/worker"
)

// floodRounds is how often a task of the other queue fails during a flood.
const floodRounds = 100

// floodError is as long as a typical traceback of a web framework.
var floodError = "the database is down\n" + strings.Repeat("  a frame of a driver and its framework\n", 100)

// flood checks that many failures in one queue leave another queue working, with its errors whole.
type flood struct {
	workspace
	tasks  int
	memory string
}

func (c *flood) defineFlags(flags *flag.FlagSet) {
	c.workspace.defineFlags(flags)
	flags.IntVar(&c.tasks, "tasks", 1_000_000, "number of failures")
	flags.StringVar(&c.memory, "memory-limit", "1536MiB", "the server's limit; a 2 GiB container has the default")
}

func (c *flood) run(ctx context.Context) error { return c.inTempDir(ctx, c.measure) }

func (c *flood) measure(ctx context.Context) (err error) {
	s, err := c.startServer(ctx, "flood", "--memory-limit", c.memory)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	if err := awaitFeatureLevel(ctx, s.client); err != nil {
		return err
	}

	var failed atomic.Int64
	w, err := worker.New(s.client, worker.Config{
		Queues:      map[string]int{queue: 1, "other": 1},
		Concurrency: 512,
		Logger:      slog.New(slog.DiscardHandler),
	})
	if err != nil {
		return err
	}
	w.HandleFunc(worker.AnyKind, func(context.Context, *worker.RawTask) error {
		failed.Add(1)
		return errors.New(floodError)
	})

	var group errgroup.Group
	working, stop := context.WithCancel(ctx)
	group.Go(func() error { return w.Run(working) })
	err = c.failAll(ctx, s, &failed)
	stop()
	if stopped := group.Wait(); !errors.Is(stopped, context.Canceled) {
		err = errors.Join(err, stopped)
	}
	return err
}

// failAll enqueues the tasks as fast as they fail, and prints the result.
func (c *flood) failAll(ctx context.Context, s *server, failed *atomic.Int64) error {
	batch := make([]client.NewTask, max(c.tasks/floodRounds, 1))
	for i := range batch {
		options := []client.Option{client.Queue(queue), client.MaxAttempts(1)}
		batch[i] = client.NewTask{Args: client.Raw(kind, nil), Options: options}
	}

	start := time.Now()
	var others []string
	var peak uint64
	for round := 1; round <= floodRounds; round++ {
		_, floodErr := s.client.EnqueueMany(ctx, batch)
		other, err := s.client.Enqueue(ctx, client.Raw(kind, nil), client.Queue("other"), client.MaxAttempts(1))
		if err = errors.Join(floodErr, err); err != nil {
			return fmt.Errorf("after %d failures: %w", failed.Load(), err)
		}
		others = append(others, other.ID)

		err = cluster.Until(ctx, drainTime, func(context.Context) (bool, error) {
			left := int64(round*(len(batch)+1)) - failed.Load()
			return left <= 0, fmt.Errorf("%d tasks have not run", left)
		})
		memory, memoryErr := loadgen.ProcessMemory(s.node.PID())
		if err = errors.Join(err, memoryErr); err != nil {
			return err
		}
		peak = max(peak, memory.Anon)
	}
	took := time.Since(start)

	whole := 0
	for _, id := range others {
		_, _ = s.client.Wait(ctx, id) // until its outcome is stored; it is an error
		info, err := s.client.Get(ctx, id)
		if err != nil {
			return err
		}
		if len(info.Errors) == 1 && info.Errors[0].Message == floodError {
			whole++
		}
	}
	fmt.Printf("%d failures in %.0f s, and no task was refused\n", floodRounds*len(batch), took.Seconds())
	fmt.Printf("whole errors in the other queue: %d of %d\n", whole, len(others))
	fmt.Printf("peak anonymous memory: %d MiB\n", peak>>20)
	return nil
}
