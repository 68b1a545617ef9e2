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

	"github.com/rowlock/rowlock/test/process"
)

// historyTimeout is how much longer than its nominal length a history may take. It is generous because test/chaos has its own timeouts.
const historyTimeout = 15 * time.Minute

// report is the result of one history. It mirrors the type report in test/chaos.
type report struct {
	Seed          uint64         `json:"seed"`
	Faults        map[string]int `json:"faults"`
	LeaderChanges int            `json:"leader_changes"`
	Tasks         int            `json:"tasks"`
	Operations    int            `json:"operations"`
	Violation     string         `json:"violation"`
	LeftOut       string         `json:"left_out"`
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
	r := &report{Seed: seed}
	if text, bad := os.ReadFile(file); bad == nil {
		err = cmp.Or(err, json.Unmarshal(text, r))
	}
	if r.Violation == "" && (err != nil || code != 0) {
		r.Violation = fmt.Sprintf("exit code %d, %v", code, err)
	}
	if r.Violation != "" {
		r.Violation += "\n" + stdout + stderr
	}
	return r
}

// table holds the totals of all histories.
type table struct {
	began time.Time

	mu                                                      sync.Mutex // guards the fields below
	histories, leaderChanges, tasks, operations, violations int
	faults                                                  map[string]int
	leftOut                                                 string
}

// add adds a history to the totals, and prints its violation, if any.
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
	if r.Violation != "" {
		t.violations++
		fmt.Printf("\nSeed %d: %s\n", r.Seed, r.Violation)
	}
	if t.histories%20 == 0 {
		fmt.Printf("%s: %d histories, %d operations, %d violations\n", time.Since(t.began).Round(time.Second), t.histories, t.operations, t.violations)
	}
}

// print writes the table.
func (t *table) print(w io.Writer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.leftOut != "" {
		fmt.Fprintf(w, "\nNOT ALL FAULTS WERE TRIED: %s\n", t.leftOut)
	}
	total := 0
	counts := map[string]int{}
	// Test/chaos counts these together with the faults.
	for _, what := range []string{"tasks corrected", "journal entries acknowledged", "signals acknowledged"} {
		counts[what] = t.faults[what]
		delete(t.faults, what)
	}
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
	for _, what := range slices.Sorted(maps.Keys(counts)) {
		row(what, counts[what])
	}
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
