package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"
)

// leastSimulated is the number of simulatedMutants that seeded runs must catch.
const leastSimulated = 28

// simulatedMutants returns the consensus and lease mutants by which the simulator is measured.
func simulatedMutants() []string {
	return strings.Fields(`
		101-old-token 102-repeated-call 105-repeated-request 106-old-leader 110-leaving-worker 301-entries 302-leader-serves 303-new-leader
		304-renewed-after 305-renewed-without 307-silent-session 312-conflicting 313-unknown-outcome 330-level-rises 401-resent 402-any-token
		403-lost-lease 501-worker-trusts 502-silent-server 503-retry 800-another-server 804-standbys 805-old-answers 806-read-waits
		809-older-state 810-commit 823-a-stalled 953-failures 954-heartbeats 1320-a-leader 1322-a-follower 1501-stale-lease
		3301-previous-lease 3302-one-follower 3306-pipelined 4942-request-waits 4943-idle-lease`)
}

// seededRuns returns the arguments of `go test` that run seeds for a CPU time. A timeout would count as a catch, so there is none.
func seededRuns(first uint64, budget time.Duration) []string {
	return []string{"./test/sim", "-run=^TestSeeds$", "-timeout=0", fmt.Sprint("-seed=", first), fmt.Sprint("-budget=", budget)}
}

// simulateAll runs one test with each mutant in turn, and returns an error unless it catches at least the given number.
func simulateAll(ctx context.Context, out io.Writer, root string, mutants []mutant, test []string, least int) error {
	r, err := newRunner(ctx, root, mutants)
	if err != nil {
		return err
	}
	defer r.close()
	control := r.combined.control(ctx, mutant{test: test})
	if !control.passed || control.empty() {
		return fmt.Errorf("the test fails without a mutant:\n%s", control.output)
	}
	fmt.Fprintf(out, "%-8s %6.1f CPU-s  without a mutant\n", "passed", control.cpu.Seconds())
	total := 0
	for _, m := range mutants {
		if !r.switchable[m.name] {
			return fmt.Errorf("%s does not apply, or changes more than function bodies", m.name)
		}
		result := r.combined.run(ctx, mutant{test: test}, testFlags(test), switchVariable+"="+m.name)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if result.verdict() == caught {
			total++
		}
		fmt.Fprintf(out, "%-8s %6.1f CPU-s  %-48s %s\n", result.verdict(), result.cpu.Seconds(), m.name, result.finding())
	}
	fmt.Fprintf(out, "%d of %d mutants caught\n", total, len(mutants))
	if total < least {
		return fmt.Errorf("got %d caught mutants, want at least %d", total, least)
	}
	return nil
}

var (
	failedSeed = regexp.MustCompile(`seed \d+:`)
	// firstFailure matches a panic, or the first message of a failed seed.
	firstFailure = regexp.MustCompile(`panic: .{1,200}|(?:--- FAIL: TestSeeds/.*\s+\S+ )(.{1,200})`)
)

// finding returns the failed seed and its violation, so that a reader can judge whether the mutant has caused it.
func (r result) finding() string {
	match := firstFailure.FindStringSubmatch(r.output)
	if match == nil {
		return ""
	}
	return failedSeed.FindString(r.output) + " " + cmp.Or(match[1], match[0])
}
