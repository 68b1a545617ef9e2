// Steady checks that a server under constant load stays the same size and speed. It finds the maximum rate at which tasks can be
// produced and consumed while history retention, scheduled backups, pruning and log archiving cycle, and then offers half of that rate.
// Run it with `make bench-steady` on an idle Linux machine.
//
// A lost task, a failed request or an exceeded disk limit ends the run with exit code 1. A missed target is reported in the verdict.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/bench/internal/page"
)

const beginMark, endMark = "<!-- begin make bench-steady -->\n", "<!-- end make bench-steady -->\n"

// gcPercent makes the load generator's collections rare. Its heap is small, and their pauses would count as the server's latency.
const gcPercent = 800

type config struct {
	binary, dir, raw, page string

	length, interval       time.Duration
	peakTime, sustainTime  time.Duration
	retention, backupEvery time.Duration
	rate                   float64
	maxDiskGB              float64
}

func main() {
	var c config
	flag.StringVar(&c.binary, "rowlock", "bin/rowlock", "server binary")
	flag.StringVar(&c.dir, "dir", "", "parent directory for data and archives (default: the temporary directory)")
	flag.StringVar(&c.raw, "raw", "", "write each sample to this file as soon as it is taken, as JSON lines")
	flag.StringVar(&c.page, "page", "", "write the results of a complete run to this Markdown file")
	flag.DurationVar(&c.length, "for", 30*time.Minute, "duration of the steady load, a multiple of -sample")
	flag.DurationVar(&c.interval, "sample", time.Minute, "interval between samples")
	flag.DurationVar(&c.peakTime, "peak-time", 3*time.Second, "duration of each of the three trials that find the best number of callers")
	flag.DurationVar(&c.sustainTime, "sustain-time", 2*time.Minute, "duration of the trial that measures the maximum rate under maintenance")
	flag.DurationVar(&c.retention, "retention", 10*time.Second, "how long finished tasks are kept")
	flag.DurationVar(&c.backupEvery, "backup-every", time.Minute, "interval between backups, and the recovery window; at least 1m")
	flag.Float64Var(&c.rate, "rate", 0, "tasks per second (default: half of the maximum)")
	flag.Float64Var(&c.maxDiskGB, "max-disk", 10, "stop when data and archives exceed this many GB")
	flag.Parse()
	debug.SetGCPercent(gcPercent)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, c, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "steady:", err)
		os.Exit(1)
	}
}

func (c config) validate() error {
	switch {
	case flag.NArg() > 0:
		return fmt.Errorf("unexpected argument %q", flag.Arg(0))
	case c.interval <= 0 || c.length < 3*c.interval || c.length%c.interval != 0:
		return fmt.Errorf("-for %s must be a multiple of -sample %s, with at least three samples", c.length, c.interval)
	case c.peakTime <= 0 || c.sustainTime <= 0 || c.retention <= 0 || c.maxDiskGB <= 0 || c.rate < 0 || c.backupEvery < time.Minute:
		return errors.New("-peak-time, -sustain-time, -retention, -max-disk and -rate must be positive, and -backup-every at least 1m")
	case c.page != "":
		return page.Check(c.page, beginMark, endMark)
	}
	return nil
}

// run measures in a directory that it removes. It prints the results even if the run ends early.
func run(ctx context.Context, c config, out io.Writer) (err error) {
	if err := c.validate(); err != nil {
		return err
	}
	raw := io.Discard
	if c.raw != "" {
		file, err := os.Create(c.raw)
		if err != nil {
			return err
		}
		defer file.Close()
		raw = file
	}
	if c.dir, err = os.MkdirTemp(c.dir, "rowlock-steady-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(c.dir)) }()
	r := &report{config: c, date: time.Now()}
	if c.rate == 0 {
		if r.peak, err = findPeak(ctx, c); err != nil {
			return fmt.Errorf("finding the maximum rate: %w", err)
		}
		r.rate = r.peak.sustained / 2
	}
	fmt.Fprintf(os.Stderr, "offering %.0f tasks per second for %s\n", r.rate, c.length)
	err = r.measure(ctx, raw)
	if len(r.samples) > 0 {
		fmt.Fprint(out, r.markdown())
	}
	if err != nil || c.page == "" {
		return err
	}
	return page.Replace(c.page, beginMark, endMark, r.markdown())
}
