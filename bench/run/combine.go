package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/bench/internal/page"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/internal/test/process"
)

const (
	combineTimeout = 3 * time.Minute // for one run
	combinePoll    = 10 * time.Millisecond
)

// backlog is the work of one run.
type backlog struct {
	tasks int
	slots int
	size  int // of a call; 0 means that the handler does not use combine
}

// combinedRow is a row of the table of combined calls.
type combinedRow struct {
	name    string
	command func(backlog) []string // starts Rowlock's worker; nil for pg-boss
	target  float64                // the minimum speedup, or 0

	each     float64   // the seconds with a call each, scaled to the whole backlog
	combined []float64 // the seconds of each round
}

// combining measures tasks that share their calls to a slow service. A missed target only changes
// the table.
type combining struct {
	workspace
	page, python        string
	tasks, each, rounds int
}

func (c *combining) defineFlags(flags *flag.FlagSet) {
	c.workspace.defineFlags(flags)
	flags.StringVar(&c.page, "page", "", "write the results to this Markdown file")
	flags.StringVar(&c.python, "python", "python3", "Python interpreter that has the SDK's dependencies and aiohttp")
	flags.IntVar(&c.tasks, "tasks", 20_000, "number of tasks")
	flags.IntVar(&c.each, "each", 400, "number of tasks that are measured with a call each")
	flags.IntVar(&c.rounds, "rounds", 3, "number of rounds, of which the medians are shown")
}

func (c *combining) rows() []*combinedRow {
	fixed := func(command ...string) func(backlog) []string {
		return func(backlog) []string { return command }
	}
	python := func(module string) func(backlog) []string {
		return func(b backlog) []string {
			return []string{c.python, "-m", "rowlock", "worker", module, "--concurrency", strconv.Itoa(b.slots)}
		}
	}
	return []*combinedRow{
		{name: "Rowlock, Go", command: fixed(os.Args[0], "combine-worker"), target: 100},
		{name: "Rowlock, TypeScript", command: fixed("node", scripts+"combine_rowlock.mjs"), target: 100},
		{name: "Rowlock, Python with asyncio", command: python("combine_asyncio"), target: 30},
		{name: "Rowlock, Python with threads", command: python("combine_threads")},
		{name: "pg-boss"},
	}
}

func (c *combining) run(ctx context.Context) error {
	if min(c.tasks, c.each, c.rounds) < 1 {
		return errors.New("-tasks, -each and -rounds must be positive")
	}
	if c.page != "" {
		if err := page.Check(c.page, "combine"); err != nil {
			return err
		}
	}
	rows := c.rows()
	if err := c.measureEach(ctx, rows); err != nil {
		return err
	}
	for range c.rounds {
		for _, row := range rows {
			took, err := c.measure(ctx, row, backlog{tasks: c.tasks, slots: 1000, size: 500})
			if err != nil {
				return err
			}
			fmt.Fprintf(os.Stderr, "%s: %.2f s\n", row.name, took)
			row.combined = append(row.combined, took)
		}
	}

	table := c.table(rows)
	fmt.Print(table)
	if c.page == "" {
		return nil
	}
	return page.Replace(c.page, "combine", table)
}

// measureEach measures Rowlock's workers with a call for each task. They mostly wait, so they all
// run at the same time.
func (c *combining) measureEach(ctx context.Context, rows []*combinedRow) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, row := range rows {
		if row.command == nil {
			continue
		}
		group.Go(func() error {
			took, err := c.measure(ctx, row, backlog{tasks: c.each, slots: 16})
			row.each = took * float64(c.tasks) / float64(c.each)
			return err
		})
	}
	return group.Wait()
}

// measure returns the seconds in which a backlog is completed, with a new service and server.
func (c *combining) measure(ctx context.Context, row *combinedRow, b backlog) (took float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, combineTimeout)
	defer cancel()
	service := startBulkService()
	defer service.server.Close()
	env := []string{
		"BENCH_SERVICE=" + service.server.URL,
		"BENCH_TASKS=" + strconv.Itoa(b.tasks),
		"BENCH_SLOTS=" + strconv.Itoa(b.slots),
		"BENCH_SIZE=" + strconv.Itoa(b.size),
	}

	if row.command == nil {
		took, err = measurePgBoss(ctx, c.dir, env)
	} else {
		own := c.workspace
		err = own.inTempDir(ctx, func(ctx context.Context) (err error) {
			took, err = measureBacklog(ctx, &own, row.command(b), env, b.tasks)
			return err
		})
	}
	if err == nil {
		err = service.check(b.tasks)
	}
	if err != nil {
		return 0, fmt.Errorf("%s: %w", row.name, err)
	}
	return took, nil
}

// measureBacklog fills a paused queue, starts a worker, and times it from the queue's resumption.
func measureBacklog(ctx context.Context, w *workspace, command, env []string, tasks int) (_ float64, err error) {
	s, err := w.startServer(ctx, "server")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	broker := rowlockBroker{s}
	worker, err := process.Start(command[0], process.Options{Args: command[1:], Env: slices.Concat(env, broker.environment())})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, worker.Kill()) }()
	if err := fillPaused(ctx, s.client, tasks); err != nil {
		return 0, err
	}
	err = whileRunning(ctx, worker, func() (bool, error) {
		connected, err := broker.workers(ctx)
		return connected > 0, err
	})
	if err != nil {
		return 0, err
	}
	if err := sleep.For(ctx, workerWarmUp); err != nil {
		return 0, err
	}

	start := time.Now()
	if err := s.client.Queues().Resume(ctx, client.DefaultQueue); err != nil {
		return 0, err
	}
	err = whileRunning(ctx, worker, func() (bool, error) {
		queue, err := s.client.Queues().Get(ctx, client.DefaultQueue)
		return err == nil && int(queue.CompletedTotal) == tasks, err
	})
	return time.Since(start).Seconds(), err
}

func fillPaused(ctx context.Context, c *client.Client, tasks int) error {
	if err := awaitFeatureLevel(ctx, c); err != nil {
		return err
	}
	if _, err := c.Queues().Set(ctx, client.DefaultQueue, client.QueueSettings{MaxAttempts: defaultAttempts}); err != nil {
		return err
	}
	if err := c.Queues().Pause(ctx, client.DefaultQueue); err != nil {
		return err
	}
	list := make([]client.NewTask, tasks)
	for i := range list {
		list[i].Args = record{Number: i}
	}
	_, err := c.EnqueueMany(ctx, list)
	return err
}

// whileRunning polls a condition until it holds. It fails if the process exits first.
func whileRunning(ctx context.Context, p *process.Process, condition func() (bool, error)) error {
	for {
		if holds, err := condition(); holds || err != nil {
			return err
		}
		select {
		case <-p.Exited():
			return fmt.Errorf("a process exited: %s", p.Stderr)
		case <-ctx.Done():
			return fmt.Errorf("%w; the process logged: %s", context.Cause(ctx), p.Stderr)
		case <-time.After(combinePoll):
		}
	}
}

func (c *combining) table(rows []*combinedRow) string {
	var table strings.Builder
	fmt.Fprintf(&table, "The backlog has %d tasks. The time with a call each is scaled from %d tasks.\n\n", c.tasks, c.each)
	table.WriteString("| system | seconds with a call each | seconds with shared calls | speedup | target |\n")
	table.WriteString("|---|---:|---:|---:|---:|\n")
	for _, row := range rows {
		table.WriteString(row.line())
	}
	return table.String()
}

func (r *combinedRow) line() string {
	combined := median(r.combined)
	var each, speedup, target string
	if r.each > 0 {
		each = fmt.Sprintf("%.0f", r.each)
		speedup = fmt.Sprintf("%.1f", r.each/combined)
	}
	if r.target > 0 {
		target = page.Mark(fmt.Sprint(r.target), r.each/combined >= r.target)
	}
	return fmt.Sprintf("| %s | %s | %.2f | %s | %s |\n", r.name, each, combined, speedup, target)
}
