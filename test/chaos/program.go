package chaos

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// config holds the command-line flags.
type config struct {
	binary string
	length time.Duration // how long to run steps; the final checks take about another minute
	seed   uint64
	plan   []string // the steps to run, in order; if empty, steps are random. With -single, the faults to choose from
	dir    string   // the parent of the run's directory
	keep   bool     // keep the run's files even after a success

	single   bool   // see single.go
	without  string // comma-separated words; -single skips the faults whose names contain one
	reportTo string // the file for the report of -single; may be empty
}

// Main runs the program of `make chaos`, and returns its exit code.
func Main() int {
	var c config
	plan := ""
	flag.StringVar(&c.binary, "rowlock", "bin/rowlock", "the binary")
	flag.DurationVar(&c.length, "for", 5*time.Minute, "how long to run steps")
	flag.Uint64Var(&c.seed, "seed", uint64(time.Now().UnixNano()), "determines the steps (default: the time)")
	flag.StringVar(&plan, "plan", "", "do these steps, once each and in this order, comma-separated: "+strings.Join(stepNames(false), ", ")+
		"\nwith -single: inject only these faults, at random: "+strings.Join(stepNames(true), ", "))
	flag.StringVar(&c.dir, "dir", "", "where to make the directory of this run (default: the system's directory for temporary files)")
	flag.BoolVar(&c.keep, "keep", false, "keep the run's files even if it succeeds")
	flag.BoolVar(&c.single, "single", false, "run briefly with independent tasks and concurrent faults, and check that the history is linearizable")
	flag.StringVar(&c.without, "without", "", "with -single: skip the faults whose names contain one of these comma-separated words")
	flag.StringVar(&c.reportTo, "report", "", "with -single: write a JSON report to this file")
	flag.Parse()
	if code, ran := runIsolated(); ran {
		return code
	}
	if plan != "" {
		c.plan = strings.Split(plan, ",")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := c.run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		return 1
	}
	return 0
}

// run performs one run in a new directory, which it removes after a success unless c.keep is set.
func (c config) run(ctx context.Context) (err error) {
	if err := c.check(); err != nil {
		return err
	}
	if c.binary, err = filepath.Abs(c.binary); err != nil {
		return err
	}
	if c.dir, err = os.MkdirTemp(c.dir, "rowlock-chaos-"); err != nil {
		return err
	}
	began := time.Now()
	r := newRun(ctx, c, func(format string, args ...any) {
		fmt.Printf("%7.1f s  %s\n", time.Since(began).Seconds(), fmt.Sprintf(format, args...))
	})
	err = r.play()
	r.summarize()
	if ctx.Err() != nil {
		err = errors.Join(err, errors.New("interrupted"))
	}
	switch {
	case err == nil && c.keep:
		r.say("everything is kept in %s", c.dir)
		return nil
	case err == nil:
		return os.RemoveAll(c.dir)
	}
	return fmt.Errorf("%w\nEverything is kept in %s: data directories, archives, logs.\nThe same steps again: make chaos CHAOS_FLAGS='%s'",
		err, c.dir, c.flags())
}

// check validates the configuration.
func (c config) check() error {
	if _, err := os.Stat(c.binary); err != nil {
		return fmt.Errorf("-rowlock: %w; build it with `make build`", err)
	}
	if c.length <= 0 {
		return fmt.Errorf("-for %s: want more than 0", c.length)
	}
	names := stepNames(c.single)
	for _, name := range c.plan {
		if !slices.Contains(names, name) {
			return fmt.Errorf("-plan: no step is named %q: %s", name, strings.Join(names, ", "))
		}
	}
	return nil
}

// flags returns the flags that repeat this run.
func (c config) flags() string {
	flags := fmt.Sprintf("-seed %d -for %s", c.seed, c.length)
	if c.single {
		flags += " -single"
	}
	if c.without != "" {
		flags += " -without " + c.without
	}
	if len(c.plan) > 0 {
		flags += " -plan " + strings.Join(c.plan, ",")
	}
	return flags
}

// createCluster creates the run's cluster, in an isolatedNetwork if possible.
func (r *run) createCluster(flags ...string) (err error) {
	dir, logs := filepath.Join(r.dir, "group"), filepath.Join(r.dir, "logs")
	for _, d := range []string{dir, logs, r.dest} {
		if err := os.MkdirAll(d, 0o750); err != nil {
			return err
		}
	}
	network, isolation := newIsolatedNetwork(r.ctx)
	if r.processes, err = newProcesses(network, r.binary, dir, logs, flags...); err != nil {
		return err
	}
	r.processes.archives = r.dest
	r.findRequirements(isolation)
	r.cluster, err = r.connect(r.processes)
	return err
}

// close stops the cluster. If the run failed or -keep is set, it copies the members' temporary disks before unmounting them.
func (r *run) close(wrong bool) error {
	r.cluster.disconnect()
	err := r.cluster.Close()
	if r.processes.network == nil {
		return err
	}
	keep := ""
	if r.keep || wrong || err != nil || r.ctx.Err() != nil {
		keep = filepath.Join(r.dir, "kept")
	}
	return errors.Join(err, r.processes.network.end(keep))
}
