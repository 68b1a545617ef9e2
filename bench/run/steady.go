package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"runtime/debug"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/bench/internal/page"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/worker"
)

const (
	// gcPercent makes the load generator's collections rare. Its heap is small, and their pauses would count as the server's latency.
	gcPercent         = 800
	steadyConcurrency = 64
	// unreachableRate, in tasks per second, sizes the bitmap of a trial whose number of tasks is not known in advance.
	unreachableRate = 2e6
)

// steady checks that a server under constant load keeps its size while retention, backups, pruning and log archiving run.
// A lost task, a failed request or an exceeded disk limit is an error. A missed target only changes the verdict.
type steady struct {
	workspace
	raw, page string

	length, interval       time.Duration
	peakTime, sustainTime  time.Duration
	retention, backupEvery time.Duration
	rate                   float64
	maxDiskGB              float64
}

func (c *steady) defineFlags(flags *flag.FlagSet) {
	c.workspace.defineFlags(flags)
	flags.StringVar(&c.raw, "raw", "", "write each sample to this file as soon as it is taken, as JSON lines")
	flags.StringVar(&c.page, "page", "", "write the results of a complete run to this Markdown file")
	flags.DurationVar(&c.length, "for", 30*time.Minute, "duration of the steady load, a multiple of -sample")
	flags.DurationVar(&c.interval, "sample", time.Minute, "interval between samples")
	flags.DurationVar(&c.peakTime, "peak-time", 3*time.Second, "duration of each of the three trials that find the best number of callers")
	flags.DurationVar(&c.sustainTime, "sustain-time", 2*time.Minute, "duration of the trial that measures the maximum rate under maintenance")
	flags.DurationVar(&c.retention, "retention", 10*time.Second, "how long finished tasks are kept")
	flags.DurationVar(&c.backupEvery, "backup-every", time.Minute, "interval between backups, and the recovery window; at least 1m")
	flags.Float64Var(&c.rate, "rate", 0, "tasks per second (default: half of the maximum)")
	flags.Float64Var(&c.maxDiskGB, "max-disk", 10, "stop when data and archives exceed this many GB")
}

func (c *steady) validate() error {
	switch {
	case c.interval <= 0 || c.length < 3*c.interval || c.length%c.interval != 0:
		return fmt.Errorf("-for %s must be a multiple of -sample %s, with at least three samples", c.length, c.interval)
	case c.peakTime <= 0 || c.sustainTime <= 0 || c.retention <= 0 || c.maxDiskGB <= 0 || c.rate < 0 || c.backupEvery < time.Minute:
		return errors.New("-peak-time, -sustain-time, -retention, -max-disk and -rate must be positive, and -backup-every at least 1m")
	case c.page != "":
		return page.Check(c.page, "steady")
	}
	return nil
}

func (c *steady) run(ctx context.Context) error {
	if err := c.validate(); err != nil {
		return err
	}
	debug.SetGCPercent(gcPercent)
	return c.inTempDir(ctx, c.measure)
}

// measure finds the maximum rate, offers half of it, and prints the results, even if the run ends early.
func (c *steady) measure(ctx context.Context) (err error) {
	raw := io.Discard
	if c.raw != "" {
		file, err := os.Create(c.raw)
		if err != nil {
			return err
		}
		defer file.Close()
		raw = file
	}
	r := &steadyReport{steady: c}
	if c.rate == 0 {
		if r.peak, err = c.findPeak(ctx); err != nil {
			return fmt.Errorf("finding the maximum rate: %w", err)
		}
		c.rate = r.peak.sustained / 2
	}
	fmt.Fprintf(os.Stderr, "offering %.0f tasks per second for %s\n", c.rate, c.length)
	err = r.collect(ctx, raw)
	if len(r.samples) > 0 {
		fmt.Print(r.periodTable(), "\n", r.summary())
	}
	if err != nil || c.page == "" {
		return err
	}
	return page.Replace(c.page, "steady", r.summary())
}

// peak holds the highest rates at which tasks were produced and consumed, per second.
type peak struct {
	burst     float64 // for a few seconds, without maintenance
	sustained float64 // with the maintenance of the steady run
}

// findPeak finds the best number of callers in short trials, and then measures the rate that they sustain under maintenance.
func (c *steady) findPeak(ctx context.Context) (p peak, err error) {
	best := 0
	for _, callers := range []int{32, 128, 512} {
		s, err := c.startServer(ctx, "peak")
		if err != nil {
			return p, err
		}
		rate, err := maxRate(ctx, s, callers, c.peakTime)
		if err := errors.Join(err, s.close()); err != nil {
			return p, err
		}
		if rate > p.burst {
			p.burst, best = rate, callers
		}
	}
	s, err := c.startMaintained(ctx, p.burst)
	if err != nil {
		return p, err
	}
	p.sustained, err = maxRate(ctx, s, best, c.sustainTime)
	return p, errors.Join(err, s.close())
}

// maxRate saturates the server for the given time, and returns the tasks per second until the last task has completed.
func maxRate(ctx context.Context, s *server, callers int, length time.Duration) (rate float64, err error) {
	t := newSteadyTraffic(s.client, int64(callers)+int64(length.Seconds()*unreachableRate))
	err = t.withWorker(ctx, func(ctx context.Context) error {
		start := time.Now()
		if err := t.saturate(ctx, callers, length); err != nil {
			return err
		}
		err := t.awaitCompletion(ctx, drainTime+length)
		rate = float64(t.ran.Load()) / time.Since(start).Seconds()
		return err
	})
	return rate, err
}

// steadyTraffic enqueues numbered tasks and records which of them ran.
type steadyTraffic struct {
	generator
	ran, reruns atomic.Int64
	seen        []atomic.Uint64 // one bit per task
	latencies   recorder
}

func newSteadyTraffic(c *client.Client, tasks int64) *steadyTraffic {
	return &steadyTraffic{generator: generator{client: c}, seen: make([]atomic.Uint64, tasks/64+1)}
}

func (t *steadyTraffic) handle(task *worker.RawTask) {
	number := taskNumber(task.Payload)
	if bit := uint64(1) << (number % 64); t.seen[number/64].Or(bit)&bit == 0 {
		t.ran.Add(1)
	} else {
		t.reruns.Add(1)
	}
}

// withWorker runs a worker while produce runs, and then until every acknowledged task has completed.
func (t *steadyTraffic) withWorker(ctx context.Context, produce func(context.Context) error) error {
	group, ctx := errgroup.WithContext(ctx)
	working, stop := context.WithCancel(ctx)
	group.Go(func() error {
		return consume(working, t.client, steadyConcurrency, slog.New(slog.DiscardHandler), t.handle)
	})
	group.Go(func() error {
		defer stop()
		if err := produce(ctx); err != nil {
			return err
		}
		return t.awaitCompletion(ctx, drainTime)
	})
	return group.Wait()
}

// awaitCompletion waits until the handlers and the server both account for exactly the acknowledged tasks.
func (t *steadyTraffic) awaitCompletion(ctx context.Context, limit time.Duration) error {
	for start := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		q, err := t.client.Queues().Get(ctx, queue)
		if err != nil {
			return err
		}
		acked, ran := t.acked.Load(), t.ran.Load()
		if ran == acked && int64(q.CompletedTotal) == acked {
			return nil
		}
		if time.Since(start) >= limit {
			return fmt.Errorf("tasks are lost or duplicated: %d acknowledged, %d ran, %d completed", acked, ran, q.CompletedTotal)
		}
	}
}
