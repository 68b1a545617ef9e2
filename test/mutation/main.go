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
)

type options struct {
	names           []string // substrings of the names to select; empty selects all
	test            string   // replaces the test of each mutant, unless it is empty
	jobs            int
	relocate, build bool
}

func main() {
	var o options
	flag.BoolVar(&o.relocate, "relocate", false, "rewrite the patches whose lines or tests have moved")
	flag.BoolVar(&o.build, "build", false, "report the mutants that don't build, without running their tests")
	flag.IntVar(&o.jobs, "jobs", 2*runtime.NumCPU(), "number of mutants to test concurrently")
	flag.StringVar(&o.test, "test", "", "run go test with these arguments instead of each mutant's own test")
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
	mutants = slices.DeleteFunc(mutants, func(m mutant) bool {
		return len(o.names) > 0 && !slices.ContainsFunc(o.names, func(part string) bool { return strings.Contains(m.name, part) })
	})
	if len(mutants) == 0 {
		return fmt.Errorf("no mutant has %s in its name", strings.Join(o.names, " or "))
	}
	for i := range mutants {
		if o.test != "" {
			mutants[i].test, mutants[i].survey = strings.Fields(o.test), true
		}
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
