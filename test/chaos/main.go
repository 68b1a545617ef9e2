package main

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

func main() {
	var c config
	plan := ""
	flag.StringVar(&c.binary, "rowlock", "bin/rowlock", "the binary")
	flag.DurationVar(&c.length, "for", 5*time.Minute, "how long to run steps")
	flag.Uint64Var(&c.seed, "seed", uint64(time.Now().UnixNano()), "determines the steps (default: the time)")
	flag.StringVar(&plan, "plan", "", "do these steps, once each and in this order, comma-separated: "+strings.Join(stepNames(), ", ")+
		"\nwith -single: inject only these faults, at random: "+strings.Join(faultSteps(), ", "))
	flag.StringVar(&c.dir, "dir", "", "where to make the directory of this run (default: the system's directory for temporary files)")
	flag.BoolVar(&c.keep, "keep", false, "keep the run's files even if it succeeds")
	flag.BoolVar(&c.single, "single", false, "run briefly with independent tasks and concurrent faults, and check that the history is linearizable")
	flag.StringVar(&c.without, "without", "", "with -single: skip the faults whose names contain one of these comma-separated words")
	flag.StringVar(&c.reportTo, "report", "", "with -single: write a JSON report to this file")
	flag.Parse()
	if code, ran := runIsolated(); ran {
		os.Exit(code)
	}
	if plan != "" {
		c.plan = strings.Split(plan, ",")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := c.run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		os.Exit(1)
	}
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
	r := newRun(ctx, c, os.Stdout)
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
	names := stepNames()
	if c.single {
		names = faultSteps()
	}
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
