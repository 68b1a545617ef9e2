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

// config holds the command-line flags.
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
	latency  latencyConfig
	tuning   tuning
}

const (
	// defaultTime is the duration of an SDK or steps measurement. It allows time for JIT compilation.
	defaultTime = 2 * time.Second
	// defaultServerTime is the duration of a measurement with a Go client. It is shorter because there are many.
	defaultServerTime = time.Second
)

func main() {
	if isEmptyServer() {
		fmt.Fprintln(os.Stderr, runEmptyServer(os.Args[2], os.Args[3]))
		os.Exit(1)
	}
	var c config
	flag.StringVar(&c.only, "only", "", "measure only these, separated by commas: words in the names of systems, and the parts "+
		"base, connections, payloads, http, tls and rtt, and single to omit clusters; "+
		"or, alone, sdks or steps; or latency, which names of systems may follow")
	flag.IntVar(&c.rounds, "rounds", 3, "number of interleaved rounds")
	flag.DurationVar(&c.each, "time", 0, "duration of each measurement (default 1s, 2s for sdks and steps, and 10s for latency)")
	flag.StringVar(&c.dir, "dir", "", "parent directory for server data, on a disk (default: the temporary directory)")
	flag.StringVar(&c.programs, "programs", "", "colon-separated directories to search for programs before PATH")
	flag.IntVar(&c.port, "port", 27000, "first loopback port to try for the other systems' servers")
	flag.StringVar(&c.out, "out", "", "update README.md, METHOD.md and the charts in this directory, unless -only selects part of a comparison")
	flag.StringVar(&c.scripts, "scripts", "bench/peers/sdks", "directory of the scripts of the SDK comparison")
	flag.StringVar(&c.python, "python", ".bin/peers-python/bin/python", "Python interpreter that has Celery and the SDK's dependencies")
	c.latency.defineFlags()
	c.tuning.defineFlags()
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second Ctrl-C exits without waiting for the servers
	err := run(ctx, c)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "peers:", err)
		os.Exit(1)
	}
}

// run runs the selected comparisons and prints the results.
func run(ctx context.Context, c config) error {
	if flag.NArg() > 0 || c.rounds < 1 || c.each < 0 || c.tuning.cpus < 0 || c.port < 1024 {
		return errors.New("-rounds, -time and -cpus must be positive, -port must be at least 1024, and only flags are accepted")
	}
	if err := onDisk(c.dir); err != nil {
		return err
	}
	if c.tuning.changed() {
		c.out = ""
	}
	if first, _, _ := strings.Cut(c.only, ","); first == latencyComparison {
		c.each = cmp.Or(c.each, defaultLatencyTime)
		return timed(ctx, c, latencyComparison, compareLatency)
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
	if missing, ok := errors.AsType[*missingError](err); ok {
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
	r := &results{}
	for round := range c.rounds {
		for _, j := range jobs {
			if r.missing(j.peer) {
				continue
			}
			start := time.Now()
			if err := retryOnce(ctx, j, func() error { return r.add(ctx, c, j, round) }); err != nil {
				fmt.Print(r.markdown(), r.setup()) // the results so far
				return fmt.Errorf("%s: %w", j, err)
			}
			fmt.Fprintf(os.Stderr, "round %d of %d: %s took %.1fs\n", round+1, c.rounds, j, time.Since(start).Seconds())
		}
	}
	fmt.Print(r.markdown(), r.setup())
	if c.out == "" || c.only != "" { // partial results must not replace complete ones
		return nil
	}
	return r.write(c)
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
	syscall.Sync() // unwritten data from the previous job must not delay this job's fsyncs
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

// newHost creates a temporary directory for the servers of one peer.
func newHost(c config) (*host, error) {
	dir, err := os.MkdirTemp(c.dir, "rowlock-peers-")
	if err != nil {
		return nil, err
	}
	// Servers that run as another user must be able to reach their subdirectories.
	if err := os.Chmod(dir, 0o711); err != nil {
		return nil, err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, err
	}
	programs := slices.DeleteFunc(filepath.SplitList(c.programs), func(dir string) bool { return dir == "" })
	h := &host{dir: dir, programs: programs, port: c.port, tuning: c.tuning}
	if c.tuning.cpus > 0 {
		if h.cgroup, err = newCgroup(c.tuning.cpus); err != nil {
			return nil, errors.Join(fmt.Errorf("-cpus: %w", err), os.Remove(dir))
		}
	}
	return h, nil
}

// onDisk returns an error if dir is on a memory file system, where fsync costs nothing.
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
		return fmt.Errorf("%s is on a memory file system: use -dir to choose a directory on a disk", dir)
	}
	return nil
}
