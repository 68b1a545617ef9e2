package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/loadgen"
	"github.com/rowlock/rowlock/internal/test/process"
)

// historyRate is how many tasks per second are enqueued during each operation.
const historyRate = 100

// history measures what a long history costs a server whose memory cannot hold it.
type history struct {
	workspace
	tasks, perCheckpoint int
	memoryMiB            int64
	only                 string
	warm                 bool
}

func (c *history) defineFlags(flags *flag.FlagSet) {
	c.workspace.defineFlags(flags)
	flags.IntVar(&c.tasks, "tasks", 10_000_000, "number of finished tasks, in five queues")
	flags.IntVar(&c.perCheckpoint, "per-checkpoint", 5000, "tasks that finish between two checkpoints; 30 resembles slow queues")
	flags.Int64Var(&c.memoryMiB, "memory", 2048, "the server's memory in MiB, which needs root; 0 is unlimited")
	flags.StringVar(&c.only, "only", "", "comma-separated operations to measure (default: all)")
	flags.BoolVar(&c.warm, "warm", false, "keep the state file in the page cache")
}

// historyOperation is a command of rowlock, and a text that its output must contain. The scrub has no command.
type historyOperation struct {
	name string
	args []string
	want string
}

func (c *history) operations() []historyOperation {
	order := orderName(c.tasks / 8)
	list := []string{"task", "list", "--state", "completed", "-o", "json", "--where"}
	count := []string{"task", "delete", "--all", "--state", "completed", "--dry-run", "-o", "json"}
	byLabel := fmt.Sprintf("labels.order == %q", order)
	all := []historyOperation{
		{"search", []string{"task", "search", "order=" + order, "-o", "json"}, order},
		{"label", slices.Concat(list, []string{byLabel}), order},
		{"payload", slices.Concat(list, []string{fmt.Sprintf("payload.order == %q", order)}), order},
		{"export", []string{"task", "export", "--state", "completed", "--where", byLabel}, order},
		{"count", count, "matched"},
		{"backup", []string{"backup", "save", "--to", filepath.Join(c.dir, "backup.rowlock")}, ""},
		{"check", []string{"check"}, ""},
		{"scrub", nil, ""},
		{"vacuum", []string{"vacuum", "--state"}, ""}, // last, because it changes the file's layout
	}
	return slices.DeleteFunc(all, func(o historyOperation) bool {
		return c.only != "" && !slices.Contains(strings.Split(c.only, ","), o.name)
	})
}

func (c *history) run(ctx context.Context) (err error) {
	if c.tasks < 1 || c.perCheckpoint < 1 || c.perCheckpoint > 10_000 {
		return fmt.Errorf("-tasks %d and -per-checkpoint %d: want at least 1 task, and 1 to 10,000 per checkpoint", c.tasks, c.perCheckpoint)
	}
	if c.memoryMiB > 0 {
		c.cgroup, err = process.NewCgroup(c.memoryMiB << 20)
		if err != nil {
			return fmt.Errorf("limit the memory (run as root, or pass -memory 0): %w", err)
		}
		defer os.Remove(c.cgroup)
	}
	return c.inTempDir(ctx, c.measure)
}

func (c *history) stateFile() string { return filepath.Join(c.dir, "server", "data", "state.db") }

func (c *history) measure(ctx context.Context) error {
	if err := c.fill(ctx); err != nil {
		return fmt.Errorf("write the history: %w", err)
	}
	info, err := os.Stat(c.stateFile())
	if err != nil {
		return err
	}
	fmt.Printf("%d tasks, a state file of %d MiB; %s\n\n", c.tasks, info.Size()>>20, describe(loadgen.ThisMachine()))
	fmt.Println("| operation | seconds | reads | MiB read | enqueue p99, ms |\n|---|---:|---:|---:|---:|")

	var s *server
	cost, err := c.cost(ctx, func() (err error) {
		s, err = c.startServer(ctx, "server", "--scrub-every", "0")
		return err
	})
	if s != nil {
		err = errors.Join(err, s.stop(ctx))
	}
	if err != nil {
		return err
	}
	fmt.Printf("| start | %s | |\n", cost)

	for _, o := range c.operations() {
		if err := c.measureOperation(ctx, o); err != nil {
			return fmt.Errorf("%s: %w", o.name, err)
		}
	}
	return nil
}

// measureOperation runs an operation on a new process, because pages that a process has mapped cannot be evicted.
func (c *history) measureOperation(ctx context.Context, o historyOperation) (err error) {
	scrubEvery := "0"
	if o.args == nil {
		scrubEvery = "5s"
	}
	s, err := c.startServer(ctx, "server", "--scrub-every", scrubEvery)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.stop(ctx)) }()

	command := func(ctx context.Context) error {
		args := slices.Concat(o.args, []string{"--addr", s.node.API, "--call-timeout", "1h"})
		code, stdout, stderr, err := process.Run(ctx, c.binary, process.Options{Args: args})
		if err == nil && (code != 0 || !strings.Contains(stdout, o.want)) {
			err = fmt.Errorf("got exit code %d, want 0 and %q in the output: %s%s", code, o.want, stdout, stderr)
		}
		return err
	}
	if o.args == nil {
		command = func(ctx context.Context) error { return s.node.AwaitScrub(ctx, true /* toEnd */) }
		if err := c.awaitColdScrub(ctx, s); err != nil {
			return err
		}
	}
	var load loadResult
	cost, err := c.cost(ctx, func() error { return load.addRound(ctx, &generator{client: s.client}, historyRate, command) })
	if err != nil {
		return err
	}
	fmt.Printf("| %s | %s | %.0f |\n", o.name, cost, load.RoundP99Ms[0])
	return nil
}

// awaitColdScrub empties the cache, and waits until the server begins a scrub.
func (c *history) awaitColdScrub(ctx context.Context, s *server) error {
	if !c.warm {
		if err := evict(ctx, c.stateFile()); err != nil {
			return err
		}
	}
	return s.node.AwaitScrub(ctx, false /* toEnd */)
}

// cost runs work with a cold cache, and returns the table cells for its duration and for what the disk has read meanwhile.
func (c *history) cost(ctx context.Context, work func() error) (string, error) {
	if !c.warm {
		if err := evict(ctx, c.stateFile()); err != nil {
			return "", err
		}
	}
	before, err := readsOf(c.stateFile())
	if err != nil {
		return "", err
	}
	start := time.Now()
	if err := work(); err != nil {
		return "", err
	}
	took := time.Since(start)
	after, err := readsOf(c.stateFile())
	return fmt.Sprintf("%.1f | %d | %d", took.Seconds(), after.requests-before.requests, (after.bytes-before.bytes)>>20), err
}
