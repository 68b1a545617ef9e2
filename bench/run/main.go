// Run measures Rowlock with real server processes on loopback. It requires Linux.
//
//	go run ./bench/run COMMAND [flags]
//
// Without arguments it lists the commands, and COMMAND -h lists the flags of one. bench/METHOD.md explains what each command measures.
// For plain throughput and latency, use `rowlock bench`.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/rowlock/rowlock/internal/loadgen"
)

// benchmark is a subcommand. Its fields hold the values of its flags.
type benchmark interface {
	defineFlags(flags *flag.FlagSet)
	run(ctx context.Context) error
}

type command struct {
	name, summary string
	benchmark
}

func main() {
	commands := []command{
		{"celery", "delay() and a drain of a Celery application, with Rowlock and with Redis as its broker", &celery{}},
		{"combine", "tasks that share their calls to a service, in three languages and beside pg-boss", &combining{}},
		{"combine-worker", "the Go worker that combine starts", combineWorker{}},
		{"dashboards", "server CPU time used by open dashboards", &dashboards{}},
		{"failover", "downtime after the leader is killed or frozen", &failover{}},
		{"features", "CPU time of each feature through each interface, at a usual size and at ten times that", &featureCosts{}},
		{"figures", "regenerate the \"Rowlock alone\" tables of bench/README.md, and the headlines of README.md", &figures{}},
		{"fleet", "cost of 500 and of 5,000 workers, with many queues, runs and connections", &fleet{}},
		{"flood", "a million failures in one queue, and their effect on another", &flood{}},
		{"history", "cost of ten million finished tasks in start, search, backup, check, scrub and vacuum", &history{}},
		{"idle", "CPU time and wake-ups of servers without clients", &idle{}},
		{"nap-worker", "the Go worker that scheduling and timeline start", napWorker{}},
		{"outages", "tasks that call a failing service, with a breaker and beside BullMQ", &outages{}},
		{"recovery", "cost of backups and duration of restores", &recovery{}},
		{"scaling", "cost of a task when workers, queues, schedules, watchers or quotas grow tenfold", &scaling{}},
		{"scheduling", "how well tasks that take time are scheduled, in three languages and beside BullMQ", &scheduling{}},
		{"sleeping", "memory used by sleeping tasks", &sleeping{}},
		{"steady", "size and latency of a server under constant load", &steady{}},
		{"timeline", "draw the picture of fairness in docs/guides/sharing.md", &timeline{}},
	}
	i := slices.IndexFunc(commands, func(c command) bool { return len(os.Args) > 1 && c.name == os.Args[1] })
	if i < 0 {
		fmt.Fprintln(os.Stderr, "usage: go run ./bench/run COMMAND [flags]")
		for _, c := range commands {
			fmt.Fprintf(os.Stderr, "  %-16s%s\n", c.name, c.summary)
		}
		os.Exit(2)
	}
	if err := commands[i].execute(os.Args[2:]); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", commands[i].name, err)
		os.Exit(1)
	}
}

func (c command) execute(args []string) error {
	flags := flag.NewFlagSet(c.name, flag.ExitOnError)
	c.defineFlags(flags)
	_ = flags.Parse(args) // exits on error
	if flags.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	return c.run(ctx)
}

// workspace holds the flags of the benchmarks that start their own servers.
type workspace struct {
	binary, dir string
	cgroup      string // in which the servers run; may be empty
}

func (w *workspace) defineFlags(flags *flag.FlagSet) {
	flags.StringVar(&w.binary, "rowlock", "bin/rowlock", "server binary")
	flags.StringVar(&w.dir, "dir", "", "parent directory for server data (default: the temporary directory)")
}

// inTempDir replaces w.dir with a new subdirectory, calls measure, and removes the subdirectory.
func (w *workspace) inTempDir(ctx context.Context, measure func(context.Context) error) (err error) {
	if w.dir, err = os.MkdirTemp(w.dir, "rowlock-bench-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(w.dir)) }()
	return measure(ctx)
}

// median sorts values and returns the middle one, or the higher of the two in the middle.
func median(values []float64) float64 {
	slices.Sort(values)
	return values[len(values)/2]
}

func percentiles(p *loadgen.Percentiles) string {
	return fmt.Sprintf("p50 %.1f ms, p99 %.1f ms, max %.1f ms", p.P50, p.P99, p.Max)
}

func describe(m loadgen.Machine) string {
	return fmt.Sprintf("%d CPUs, %s, %s/%s", m.CPUs, m.Go, m.OS, m.Arch)
}
