package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rowlock/rowlock/bench/internal/page"
)

// sdkComparison is the value of -only that selects the comparison of the Python and TypeScript SDKs.
const sdkComparison = "sdks"

// workload is one row of the comparison.
type workload struct {
	name        string
	backlog     [2]int // tasks to drain, for Rowlock and the peer; zero measures enqueueing instead
	concurrency int    // of a Node.js worker
	cpu         time.Duration
}

// contender is a library with its server.
type contender struct {
	name, script string
	serve        func(ctx context.Context, h *host) (addr, version string, err error)
	worker       func(w workload) []string // arguments of the interpreter
}

// language compares Rowlock's SDK, the first contender, with a peer.
type language struct {
	name, interpreter string
	needs             []string // files, relative to the directory of the scripts
	contenders        [2]contender
	workloads         []workload
}

func languages(c config) []language {
	node := func(name, script string, serve func(context.Context, *host) (string, string, error)) contender {
		return contender{name, script, serve, func(w workload) []string { return []string{script, "work", strconv.Itoa(w.concurrency)} }}
	}
	python := func(name, script string, serve func(context.Context, *host) (string, string, error), command string) contender {
		return contender{name, script, serve, func(workload) []string { return strings.Fields(command) }}
	}
	// A backlog lasts for about the default -time. Filling a larger one would take most of the run.
	return []language{{
		name: "TypeScript", interpreter: "node", needs: []string{"node_modules/bullmq", "../../../sdk/typescript/dist"},
		contenders: [2]contender{node("Rowlock", "bench_rowlock.mjs", serveRowlock), node("BullMQ", "bench_bullmq.mjs", startRedis)},
		workloads: []workload{
			{name: "drain, concurrency 1", backlog: [2]int{40_000, 4000}, concurrency: 1},
			{name: "drain, concurrency 64", backlog: [2]int{60_000, 16_000}, concurrency: 64},
			{name: "enqueue, one caller"},
		},
	}, {
		name: "Python", interpreter: c.python,
		contenders: [2]contender{
			python("Rowlock", "bench_rowlock.py", serveRowlock, "-m rowlock worker bench_rowlock --processes auto"),
			python("Celery", "bench_celery.py", startRedis, "-m celery -A bench_celery worker --without-mingle --without-gossip"),
		},
		workloads: []workload{
			{name: "drain", backlog: [2]int{30_000, 1500}},
			{name: "enqueue, one caller"},
			{name: "tasks of 20 ms CPU", backlog: [2]int{100 * runtime.NumCPU(), 100 * runtime.NumCPU()}, cpu: 20 * time.Millisecond},
		},
	}}
}

// serveRowlock starts one member and returns its HTTP address.
func serveRowlock(ctx context.Context, h *host) (addr, version string, err error) {
	s, err := startRowlock(ctx, h, 1)
	if err != nil {
		return "", "", err
	}
	defer s.close()
	return s.(*rowlock).httpAddr, "Rowlock " + s.version(), nil
}

// sdkResults are the measurements of one language.
type sdkResults struct {
	language
	rates    [][2][]float64 // by workload and contender, one for each round
	versions [2]string
	absent   *missingError
}

// comparisonHeading describes the machine and the rounds. Call it before measuring, because it includes the current load.
func comparisonHeading(c config) string {
	return fmt.Sprintf("%s, Linux on %d cores (%s) with a load of %s at the start. Medians of %d alternating rounds, up to %s each.\n",
		time.Now().Format(time.DateOnly), runtime.NumCPU(), processor(), loadAverage(), c.rounds, c.each)
}

// compareSDKs measures every language, prints the table and, if -out is set, writes it to the README.
func compareSDKs(ctx context.Context, c config) error {
	heading := comparisonHeading(c)
	var all []sdkResults
	for _, l := range languages(c) {
		r := sdkResults{language: l, rates: make([][2][]float64, len(l.workloads))}
		if err := r.measure(ctx, c); err != nil && !errors.As(err, &r.absent) {
			return fmt.Errorf("%s: %w", l.name, err)
		}
		all = append(all, r)
	}
	text := heading + sdkTable(all)
	fmt.Print(text)
	if c.out == "" || slices.ContainsFunc(all, func(r sdkResults) bool { return r.absent != nil }) {
		return nil
	}
	return page.Replace(filepath.Join(c.out, "README.md"), firstSDKMark, lastSDKMark, text)
}

func (r *sdkResults) measure(ctx context.Context, c config) error {
	for round := range c.rounds {
		for turn := range r.contenders {
			who := (round + turn) % len(r.contenders)
			fmt.Fprintf(os.Stderr, "round %d of %d: %s, %s\n", round+1, c.rounds, r.name, r.contenders[who].name)
			if err := r.add(ctx, c, who); err != nil {
				return fmt.Errorf("%s: %w", r.contenders[who].name, err)
			}
		}
	}
	return nil
}

func sdkTable(all []sdkResults) string {
	var table, notes strings.Builder
	table.WriteString("\n| tasks per second | Rowlock | peer | ratio |\n|---|---:|---:|---:|\n")
	for _, r := range all {
		if r.absent != nil {
			fmt.Fprintf(&notes, "- %s was not measured: %s.\n", r.name, r.absent)
			continue
		}
		for i, w := range r.workloads {
			ours, _ := median(r.rates[i][0])
			theirs, _ := median(r.rates[i][1])
			fmt.Fprintf(&table, "| %s %s | %.0f | %s %.0f | %.2f |\n", r.name, w.name, ours, r.contenders[1].name, theirs, ours/theirs)
		}
		fmt.Fprintf(&notes, "- %s against %s.\n", r.versions[0], r.versions[1])
	}
	return table.String() + "\n" + notes.String()
}

const (
	firstSDKMark = "<!-- begin SDK comparison -->\n"
	lastSDKMark  = "<!-- end SDK comparison -->\n"
)
