package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/test/chaos"
)

// historyTimeout is how much longer than its nominal length a history may take. It is generous because test/chaos has its own timeouts.
const historyTimeout = 15 * time.Minute

// report is the result of one history.
type report struct {
	chaos.Report
	output string // of test/chaos
}

// history runs one history. It returns nil if it was interrupted.
func (c config) history(ctx context.Context, seed uint64) *report {
	file := filepath.Join(c.dir, strconv.FormatUint(seed, 10)+".json")
	limit, cancel := context.WithTimeout(ctx, c.length+historyTimeout)
	defer cancel()
	code, stdout, stderr, err := process.Run(limit, c.chaos, process.Options{Args: []string{
		"-single", "-rowlock", c.binary, "-dir", c.dir, "-seed", strconv.FormatUint(seed, 10), "-for", c.length.String(),
		"-report", file, "-without", c.without, "-plan", c.plan,
	}})
	if ctx.Err() != nil {
		return nil
	}
	r := &report{Report: chaos.Report{Seed: seed}, output: stdout + stderr}
	if text, bad := os.ReadFile(file); bad == nil {
		err = cmp.Or(err, json.Unmarshal(text, r))
	}
	switch {
	case r.failure() != "":
	case limit.Err() != nil:
		r.Timeout = fmt.Sprintf("timeout of the harness: no result after %s", c.length+historyTimeout)
	case err != nil || code != 0:
		r.Error = fmt.Sprintf("error of the harness: exit code %d, %v", code, err)
	}
	return r
}

// failure returns the most serious failure of a history, or "" if it passed.
func (r *report) failure() string { return cmp.Or(r.Violation, r.Timeout, r.Error) }

// table holds the totals of all histories.
type table struct {
	began time.Time

	mu                                          sync.Mutex // guards the fields below
	histories, leaderChanges, tasks, operations int
	violations, timeouts, errors                int
	faults, counts                              map[string]int
	leftOut                                     string
}

// add adds a history to the totals, and prints its failure, if any.
func (t *table) add(r *report) {
	if r == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.histories++
	t.leaderChanges += r.LeaderChanges
	t.tasks += r.Tasks
	t.operations += r.Operations
	t.leftOut = cmp.Or(t.leftOut, r.LeftOut)
	for fault, n := range r.Faults {
		t.faults[fault] += n
	}
	for what, n := range r.Counts {
		t.counts[what] += n
	}
	switch {
	case r.Violation != "":
		t.violations++
	case r.Timeout != "":
		t.timeouts++
	case r.Error != "":
		t.errors++
	}
	if r.failure() != "" {
		fmt.Printf("\nSeed %d: %s\n%s\n", r.Seed, r.failure(), r.output)
	}
	if t.histories%20 == 0 {
		fmt.Printf("%s: %d histories, %d operations, %s\n", time.Since(t.began).Round(time.Second), t.histories, t.operations, t.failures())
	}
}

func (t *table) failures() string {
	return fmt.Sprintf("%d violations, %d timeouts and %d errors of the harness", t.violations, t.timeouts, t.errors)
}

// print writes the table.
func (t *table) print(w io.Writer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.leftOut != "" {
		fmt.Fprintf(w, "\nNOT ALL FAULTS WERE TRIED: %s\n", t.leftOut)
	}
	total := 0
	for _, n := range t.faults {
		total += n
	}
	fmt.Fprintf(w, "\n| in %s | |\n|---|---:|\n", time.Since(t.began).Round(time.Second))
	row := func(what string, n int) { fmt.Fprintf(w, "| %s | %s |\n", what, grouped(n)) }
	row("histories", t.histories)
	row("faults", total)
	for _, fault := range slices.SortedFunc(maps.Keys(t.faults), func(a, b string) int { return t.faults[b] - t.faults[a] }) {
		row("… "+fault, t.faults[fault])
	}
	row("changes of the leader, after each of which every acknowledged task was looked for", t.leaderChanges)
	row("tasks", t.tasks)
	row("operations checked", t.operations)
	for _, what := range slices.Sorted(maps.Keys(t.counts)) {
		row(what, t.counts[what])
	}
	row("timeouts of the harness", t.timeouts)
	row("errors of the harness", t.errors)
	row("violations", t.violations)
}

// grouped formats a number with thousands separators.
func grouped(n int) string {
	text := strconv.Itoa(n)
	var parts []string
	for len(text) > 3 {
		parts, text = append(parts, text[len(text)-3:]), text[:len(text)-3]
	}
	parts = append(parts, text)
	slices.Reverse(parts)
	return strings.Join(parts, ",")
}
