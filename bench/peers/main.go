package main

import (
	"cmp"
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

// config is what the command line says.
type config struct {
	only     string
	rounds   int
	each     time.Duration
	dir      string
	programs string
	port     int
	out      string
	scripts  string
	python   string
}

const (
	// defaultTime is the length of a measurement of the SDKs and of steps, which need time for their JIT compilers.
	defaultTime = 2 * time.Second
	// defaultServerTime is that of the many measurements with Go clients.
	defaultServerTime = time.Second
)

func main() {
	var c config
	flag.StringVar(&c.only, "only", "", "measure only these, separated by commas: words in the names of systems, and the parts "+
		"base, connections, payloads, http, tls and rtt; or, alone, sdks or steps")
	flag.IntVar(&c.rounds, "rounds", 3, "how often to measure each, in turn")
	flag.DurationVar(&c.each, "time", 0, "how long each measurement takes (default 1s, and 2s for sdks and steps)")
	flag.StringVar(&c.dir, "dir", "", "put the servers' data below this directory, which must be on a disk (default: the system's for temporary files)")
	flag.StringVar(&c.programs, "programs", "", "directories of the servers' programs, separated by colons, that are looked at before PATH")
	flag.IntVar(&c.port, "port", 27000, "the first port to use on loopback; those that are taken are passed over")
	flag.StringVar(&c.out, "out", "", "write the results into the README.md of this directory and the charts into its images, too, unless -only leaves some out")
	flag.StringVar(&c.scripts, "scripts", "bench/peers/sdks", "directory of the scripts of the SDK comparison")
	flag.StringVar(&c.python, "python", ".bin/peers-python/bin/python", "Python interpreter that has Celery and the SDK's dependencies")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second Ctrl-C doesn't wait for the servers
	err := run(ctx, c)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(1)
	}
}

// run measures, and prints the results.
func run(ctx context.Context, c config) error {
	if flag.NArg() > 0 || c.rounds < 1 || c.each < 0 || c.port < 1024 {
		return errors.New("-rounds and -time must be positive, -port at least 1024, and there are no arguments besides flags")
	}
	if err := onDisk(c.dir); err != nil {
		return err
	}
	servers := c
	servers.each, c.each = cmp.Or(c.each, defaultServerTime), cmp.Or(c.each, defaultTime)
	switch c.only {
	case sdkComparison:
		return compareSDKs(ctx, c)
	case stepsComparison:
		return compareSteps(ctx, c)
	}
	if err := timed(ctx, servers, "servers", compareServers); err != nil || c.only != "" {
		return err
	}
	if err := timed(ctx, c, sdkComparison, compareSDKs); err != nil {
		return err
	}
	err := timed(ctx, c, stepsComparison, compareSteps)
	if missing := (*missingError)(nil); errors.As(err, &missing) {
		fmt.Fprintf(os.Stderr, "skipped: %s\n", missing)
		return nil
	}
	return err
}

// timed runs a comparison and reports how long it took.
func timed(ctx context.Context, c config, name string, compare func(context.Context, config) error) error {
	start := time.Now()
	err := compare(ctx, c)
	fmt.Fprintf(os.Stderr, "%s took %s\n", name, time.Since(start).Round(time.Second))
	return err
}

// compareServers measures the peers through their Go clients.
func compareServers(ctx context.Context, c config) error {
	jobs, err := plan(c.only)
	if err != nil {
		return err
	}
	r := &results{rounds: c.rounds, each: c.each, load: loadAverage(), date: time.Now()}
	for round := range c.rounds {
		for _, j := range jobs {
			if r.missing(j.peer) {
				continue
			}
			start := time.Now()
			if err := retryOnce(ctx, j, func() error { return r.add(ctx, c, j, round) }); err != nil {
				fmt.Print(r.markdown()) // so far
				return fmt.Errorf("%s: %w", j, err)
			}
			fmt.Fprintf(os.Stderr, "round %d of %d: %s took %.1fs\n", round+1, c.rounds, j, time.Since(start).Seconds())
		}
	}
	fmt.Print(r.markdown())
	if c.out == "" || c.only != "" { // a part of them would take the place of all
		return nil
	}
	return r.write(c.out)
}

// retryOnce repeats a job that failed, for example because of an election, so that it does not discard the whole run. A job that lost
// or duplicated tasks is never repeated.
func retryOnce(ctx context.Context, j job, run func() error) error {
	err := run()
	if err == nil || ctx.Err() != nil || errors.Is(err, errLost) || errors.Is(err, errCorrupted) {
		return err
	}
	fmt.Fprintf(os.Stderr, "%s failed and is repeated: %v\n", j, err)
	return run()
}

// add starts the servers of a job and measures its parts. In the first round it also checks that they fsync.
func (r *results) add(ctx context.Context, c config, j job, round int) (err error) {
	h, err := newHost(c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, h.close()) }()
	syscall.Sync() // what the previous job left unwritten must not delay this one's fsyncs
	s, err := j.start(ctx, h)
	if missing, ok := errors.AsType[*missingError](err); ok {
		fmt.Fprintf(os.Stderr, "skipped: %s\n", missing)
		r.rows = append(r.rows, row{peer: j.peer, absent: missing})
		return nil
	}
	if err != nil {
		return err
	}
	defer s.close()
	var syncs float64
	if round == 0 {
		if syncs, err = countSyncs(ctx, h, s); err != nil {
			return err
		}
	}
	at := slices.IndexFunc(r.rows, func(row row) bool { return row.peer.name == j.peer.name })
	if at < 0 {
		at, r.rows = len(r.rows), append(r.rows, row{peer: j.peer, version: s.version(), syncs: syncs})
	}
	f, err := j.measure(ctx, s, c.each)
	if err != nil {
		return err
	}
	r.rows[at].rounds = append(r.rows[at].rounds, f)
	return nil
}

// newHost makes a directory for the servers of one peer.
func newHost(c config) (*host, error) {
	dir, err := os.MkdirTemp(c.dir, "rowlock-peers-")
	if err != nil {
		return nil, err
	}
	// A server that may not be root has a directory of its own in it.
	if err := os.Chmod(dir, 0o711); err != nil {
		return nil, err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, err
	}
	return &host{dir: dir, programs: slices.DeleteFunc(filepath.SplitList(c.programs), func(dir string) bool { return dir == "" }), port: c.port}, nil
}

// onDisk refuses a directory in memory, where an fsync costs nothing.
func onDisk(dir string) error {
	const tmpfs, ramfs = 0x01021994, 0x858458f6
	if dir == "" {
		dir = os.TempDir()
	}
	var stat syscall.Statfs_t
	if err := syscall.Statfs(dir, &stat); err != nil {
		return fmt.Errorf("%s: %w", dir, err)
	}
	if stat.Type == tmpfs || stat.Type == ramfs {
		return fmt.Errorf("%s is in memory, where writes don't reach a disk: name a directory on one with -dir", dir)
	}
	return nil
}

// loadAverage is what else the machine does at the start.
func loadAverage() string {
	text, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return "unknown"
	}
	first, _, _ := strings.Cut(string(text), " ")
	return first
}
