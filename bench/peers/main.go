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

	stepScripts string
}

const defaultTime = 2 * time.Second

func main() {
	var c config
	flag.StringVar(&c.only, "only", "", "measure only those whose names contain one of these, separated by commas; "+
		"sdks runs only the SDK comparison, and steps only that of durable steps")
	flag.IntVar(&c.rounds, "rounds", 3, "how often to measure each, in turn")
	flag.DurationVar(&c.each, "time", defaultTime, "how long each measurement takes")
	flag.StringVar(&c.dir, "dir", "", "put the servers' data below this directory, which must be on a disk (default: the system's for temporary files)")
	flag.StringVar(&c.programs, "programs", "", "directories of the servers' programs, separated by colons, that are looked at before PATH")
	flag.IntVar(&c.port, "port", 27000, "the first port to use on loopback; those that are taken are passed over")
	flag.StringVar(&c.out, "out", "", "write the results into the README.md of this directory and the charts into its images, too, unless -only leaves some out")
	flag.StringVar(&c.scripts, "scripts", "bench/peers/sdks", "directory of the scripts of the SDK comparison")
	flag.StringVar(&c.stepScripts, "step-scripts", "bench/peers/steps", "directory of the scripts of the comparison of durable steps")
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
	if flag.NArg() > 0 || c.rounds < 1 || c.each <= 0 || c.port < 1024 {
		return errors.New("-rounds and -time must be positive, -port at least 1024, and there are no arguments besides flags")
	}
	if err := onDisk(c.dir); err != nil {
		return err
	}
	switch c.only {
	case sdkComparison:
		return compareSDKs(ctx, c)
	case stepsComparison:
		return compareSteps(ctx, c)
	}
	if err := compareServers(ctx, c); err != nil || c.only != "" {
		return err
	}
	if err := compareSDKs(ctx, c); err != nil {
		return err
	}
	err := compareSteps(ctx, c)
	if missing := (*missingError)(nil); errors.As(err, &missing) {
		fmt.Fprintf(os.Stderr, "skipped: %s\n", missing)
		return nil
	}
	return err
}

// compareServers measures the peers through their Go clients.
func compareServers(ctx context.Context, c config) error {
	chosen := choose(c.only)
	if len(chosen) == 0 {
		return fmt.Errorf("-only %q is the name of nothing that can be measured", c.only)
	}
	r := &results{rounds: c.rounds, each: c.each, load: loadAverage(), date: time.Now()}
	for round := range c.rounds {
		for _, p := range chosen {
			if r.missing(p) {
				continue
			}
			fmt.Fprintf(os.Stderr, "round %d of %d: %s\n", round+1, c.rounds, p.name)
			if err := r.add(ctx, c, p, round == 0); err != nil {
				if round > 0 {
					fmt.Print(r.markdown()) // so far
				}
				return fmt.Errorf("%s: %w", p.name, err)
			}
		}
	}
	fmt.Print(r.markdown())
	if c.out == "" || c.only != "" { // a part of them would take the place of all
		return nil
	}
	return r.write(c.out)
}

// choose returns the peers whose names contain one of the words.
func choose(words string) []peer {
	return slices.DeleteFunc(peers(), func(p peer) bool {
		return !slices.ContainsFunc(strings.Split(words, ","), func(word string) bool {
			return strings.Contains(strings.ToLower(p.name), strings.ToLower(strings.TrimSpace(word)))
		})
	})
}

// add measures a peer once; counting, it looks at what its servers have the disk do, too.
func (r *results) add(ctx context.Context, c config, p peer, counting bool) (err error) {
	h, err := newHost(c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, h.close()) }()
	s, err := p.start(ctx, h)
	if missing := (*missingError)(nil); errors.As(err, &missing) {
		fmt.Fprintf(os.Stderr, "skipped: %s\n", missing)
		r.rows = append(r.rows, row{peer: p, absent: missing})
		return nil
	}
	if err != nil {
		return err
	}
	defer s.close()
	if counting {
		syncs, err := countSyncs(ctx, h, s)
		if err != nil {
			return err
		}
		r.rows = append(r.rows, row{peer: p, version: s.version(), syncs: syncs})
	}
	f, err := measure(ctx, s, c.each)
	if err != nil {
		return err
	}
	at := slices.IndexFunc(r.rows, func(row row) bool { return row.peer.name == p.name })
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
