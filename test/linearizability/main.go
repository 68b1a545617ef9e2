// Linearizability runs many short fault-injection histories on three-member clusters in parallel, and prints a table of histories, faults
// by kind, operations checked and violations. Each history is a run of test/chaos with -single and its own seed.
//
//	go run ./test/linearizability -rowlock bin/rowlock [-for 1h] [-side 4] [-length 14s] [-seed N] [-plan kill,…] [-dir DIRECTORY]
//
// It exits with code 1 on any violation, and on any timeout or error of the harness, which it counts separately. It
// prints the seed of that run, and keeps its files.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

// config holds the command-line flags.
type config struct {
	binary  string
	chaos   string // the path of the test/chaos binary, which run builds
	total   time.Duration
	side    int
	length  time.Duration
	seed    uint64
	dir     string
	without string // the -without flag of test/chaos
	plan    string // the -plan flag of test/chaos
}

func main() {
	var c config
	flag.StringVar(&c.binary, "rowlock", "bin/rowlock", "the binary")
	flag.DurationVar(&c.total, "for", time.Hour, "how long to keep starting histories")
	flag.IntVar(&c.side, "side", 4, "the number of concurrent histories")
	flag.DurationVar(&c.length, "length", 14*time.Second, "how long each history injects faults, after startup")
	flag.Uint64Var(&c.seed, "seed", uint64(time.Now().Unix()), "the first history's seed; later histories increment it")
	flag.StringVar(&c.without, "without", "", "skip the faults whose names contain one of these comma-separated words")
	flag.StringVar(&c.plan, "plan", "", "inject only these comma-separated faults; 'go run ./test/chaos/run -h' lists them")
	flag.StringVar(&c.dir, "dir", "", "where to make the directory of this run (default: the system's directory for temporary files)")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := c.run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "prove:", err)
		os.Exit(1)
	}
}

// run starts histories until the time is up, and prints the table.
func (c config) run(ctx context.Context) (err error) {
	if c.side < 1 || c.length <= 0 || c.total <= 0 {
		return errors.New("-side, -length and -for must be more than 0")
	}
	if c.dir, err = os.MkdirTemp(c.dir, "rowlock-prove-"); err != nil {
		return err
	}
	c.chaos = filepath.Join(c.dir, "chaos")
	if out, err := exec.CommandContext(ctx, "go", "build", "-o", c.chaos, "./test/chaos/run").CombinedOutput(); err != nil {
		return fmt.Errorf("build test/chaos: %w\n%s", err, out)
	}
	var (
		t     = table{began: time.Now(), faults: map[string]int{}, counts: map[string]int{}}
		lanes sync.WaitGroup
		next  = make(chan uint64)
	)
	for range c.side {
		lanes.Go(func() {
			for seed := range next {
				t.add(c.history(ctx, seed))
			}
		})
	}
	for seed := c.seed; ctx.Err() == nil && time.Since(t.began) < c.total; seed++ {
		select {
		case next <- seed:
		case <-ctx.Done():
		}
	}
	close(next)
	lanes.Wait()
	t.print(os.Stdout)
	if t.violations+t.timeouts+t.errors > 0 {
		return fmt.Errorf("%s; the files of those histories are in %s", t.failures(), c.dir)
	}
	return os.RemoveAll(c.dir)
}
