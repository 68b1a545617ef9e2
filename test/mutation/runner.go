package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// verdict is the result of testing a mutant. Only the first two pass.
type verdict string

const (
	caught    verdict = "caught"
	hung      verdict = "caught by a timeout" // the test hangs with the mutant, or this machine is too busy to tell
	missed    verdict = "MISSED"              // the test passes with the mutant
	unfit     verdict = "DOES NOT APPLY"      // the source has changed: rewrite the patch
	unbuilt   verdict = "DOES NOT BUILD"
	untested  verdict = "NO SUCH TEST"
	unhealthy verdict = "TEST FAILS WITHOUT IT"
)

func (v verdict) passes() bool { return v == caught || v == hung }

// runAll tests the mutants on copies of the source tree and writes a line for each. It returns an error unless all are caught.
func runAll(ctx context.Context, out io.Writer, root string, mutants []mutant, jobs int) error {
	r, err := newRunner(ctx, root, mutants)
	if err != nil {
		return err
	}
	defer r.close()
	var (
		group  errgroup.Group
		report sync.Mutex // guards out and bad
		bad    int
	)
	group.SetLimit(max(1, jobs))
	for _, m := range mutants {
		group.Go(func() error {
			start := time.Now()
			v, detail := r.test(ctx, m)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			report.Lock()
			defer report.Unlock()
			fmt.Fprintf(out, "%-21s %6.1fs  %-40s %s\n", v, time.Since(start).Seconds(), m.name, m.rule)
			if !v.passes() {
				bad++
				fmt.Fprintf(out, "    go test %s\n    %s\n", strings.Join(m.test, " "), strings.Join(lastLines(detail), "\n    "))
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	fmt.Fprintf(out, "%d of %d mutants caught\n", len(mutants)-bad, len(mutants))
	if bad > 0 {
		return fmt.Errorf("%d mutants were not caught", bad)
	}
	return nil
}

// detailLines is how much of an unexpected test result is shown.
const detailLines = 15

func lastLines(text string) []string {
	lines := strings.Split(text, "\n")
	return lines[max(0, len(lines)-detailLines):]
}

// runner tests mutants. Most are compiled together into one tree and selected at run time. The others are patched into a second tree,
// one at a time.
type runner struct {
	combined, plain *testTree
	switchable      map[string]bool // the mutants in combined, by name
	patching        sync.Mutex      // guards the files of plain
}

func newRunner(ctx context.Context, root string, mutants []mutant) (*runner, error) {
	plain, err := copyTree(ctx, root)
	if err != nil {
		return nil, err
	}
	combined, err := copyTree(ctx, root)
	r := &runner{plain: &testTree{dir: plain}, combined: &testTree{dir: combined}}
	if err == nil {
		r.switchable, err = combine(ctx, combined, mutants)
	}
	if err != nil {
		r.close()
		return nil, err
	}
	return r, nil
}

func (r *runner) close() {
	os.RemoveAll(r.combined.dir)
	os.RemoveAll(r.plain.dir)
}

// test runs the mutant's test without and with it.
func (r *runner) test(ctx context.Context, m mutant) (verdict, string) {
	control := r.combined.control(ctx, m)
	if control.passed && !control.empty() && r.switchable[m.name] {
		if v := r.combined.run(ctx, m, testFlags(m.test), switchVariable+"="+m.name).verdict(); v.passes() || m.survey {
			return v, ""
		}
	}
	// Selecting a mutant at run time can change a test's result, because it affects inlining and a subprocess may not inherit the
	// selection. A mutant is therefore reported as missed only if the test also passes with the mutant applied as a patch.
	r.patching.Lock()
	defer r.patching.Unlock()
	if !control.passed {
		control = r.plain.control(ctx, m)
	}
	switch {
	case control.empty():
		return untested, control.output
	case !control.passed:
		return unhealthy, control.output
	}
	restore, err := applyIn(ctx, r.plain.dir, m)
	if err != nil {
		return unfit, err.Error()
	}
	result := goTest(ctx, r.plain.dir, append([]string{"-failfast", "-timeout=2m"}, m.test...)...)
	if err := restore(); err != nil {
		return unfit, err.Error()
	}
	return result.verdict(), result.output
}
