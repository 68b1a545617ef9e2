package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"time"
)

type options struct {
	names           []string // substrings of the names to select; empty selects all
	test            string   // replaces the test of each mutant, unless it is empty
	jobs            int
	simulate        time.Duration // the CPU time of seeded runs for each mutant; 0 runs tests instead
	seed            uint64
	relocate, build bool
}

func main() {
	var o options
	flag.BoolVar(&o.relocate, "relocate", false, "rewrite the patches whose lines or tests have moved")
	flag.BoolVar(&o.build, "build", false, "report the mutants that don't build, without running their tests")
	flag.IntVar(&o.jobs, "jobs", 2*runtime.NumCPU(), "number of mutants to test concurrently")
	flag.StringVar(&o.test, "test", "", "run go test with these arguments instead of each mutant's own test")
	flag.DurationVar(&o.simulate, "simulate", 0, "give the simulator's seeds this much CPU time to catch each consensus and lease mutant")
	flag.Uint64Var(&o.seed, "seed", 1, "the first seed of -simulate")
	flag.Parse()
	o.names = flag.Args()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := o.run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutation:", err)
		os.Exit(1)
	}
}

func (o options) run(ctx context.Context) error {
	mutants, err := readMutants("test/mutation/patches")
	if err != nil {
		return err
	}
	least := 0 // a selection only reports
	if o.simulate > 0 && len(o.names) == 0 {
		o.names, least = simulatedMutants(), leastSimulated
	}
	mutants = slices.DeleteFunc(mutants, func(m mutant) bool {
		return len(o.names) > 0 && !slices.ContainsFunc(o.names, m.selectedBy)
	})
	if len(mutants) == 0 {
		return fmt.Errorf("no mutant has %s as its directory or in its name", strings.Join(o.names, " or "))
	}
	for i := range mutants {
		if o.test != "" {
			mutants[i].test, mutants[i].survey = strings.Fields(o.test), true
		}
	}
	if o.simulate > 0 {
		return simulateAll(ctx, os.Stdout, ".", mutants, seededRuns(o.seed, o.simulate), least)
	}
	if o.relocate {
		return relocateAll(ctx, ".", mutants)
	}
	if !o.build {
		return runAll(ctx, os.Stdout, ".", mutants, o.jobs)
	}
	tree, err := copyTree(ctx, ".")
	if err != nil {
		return err
	}
	defer os.RemoveAll(tree)
	return buildAll(ctx, os.Stdout, tree, mutants)
}
