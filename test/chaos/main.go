package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// config says what to run.
type config struct {
	binary string
	length time.Duration // of the steps; the end takes a minute or so more
	seed   uint64
	plan   []string // the steps to do, once each and in this order; empty: at random until the time is over
	dir    string   // where the run's own directory is made
	keep   bool     // its files, also if nothing was wrong

	single   bool   // see single.go
	without  string // words of the faults' names that a run of single tasks leaves out, comma-separated
	reportTo string // where a run of single tasks writes its report; empty: nowhere
}

func main() {
	var c config
	plan := ""
	flag.StringVar(&c.binary, "rowlock", "bin/rowlock", "the binary")
	flag.DurationVar(&c.length, "for", 5*time.Minute, "for how long to do steps")
	flag.Uint64Var(&c.seed, "seed", uint64(time.Now().UnixNano()), "determines the steps (default: the time)")
	flag.StringVar(&plan, "plan", "", "do these steps, once each and in this order, comma-separated: "+strings.Join(stepNames(), ", "))
	flag.StringVar(&c.dir, "dir", "", "where to make the directory of this run (default: the system's directory for temporary files)")
	flag.BoolVar(&c.keep, "keep", false, "keep the files of the run also if nothing was wrong")
	flag.BoolVar(&c.single, "single", false, "short: only single tasks, every answer about which is checked, and more that goes wrong at the same time")
	flag.StringVar(&c.without, "without", "", "with -single: leave out the faults in whose names one of these words is, comma-separated")
	flag.StringVar(&c.reportTo, "report", "", "with -single: write what was done there, as JSON")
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

// run does one run in a directory of its own, which it removes unless something was wrong.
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

// check says what is wrong with the configuration.
func (c config) check() error {
	if _, err := os.Stat(c.binary); err != nil {
		return fmt.Errorf("-rowlock: %w; build it with `make build`", err)
	}
	if c.length <= 0 {
		return fmt.Errorf("-for %s: want more than 0", c.length)
	}
	for _, name := range c.plan {
		if stepNamed(name) == nil {
			return fmt.Errorf("-plan: no step is named %q: %s", name, strings.Join(stepNames(), ", "))
		}
	}
	return nil
}

// flags are those that make the same run again.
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
