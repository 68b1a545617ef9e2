package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

// sdkComparison is the value of -only that selects the comparison of the Python and TypeScript SDKs.
const sdkComparison = "sdks"

// workload is one row of the comparison.
type workload struct {
	name        string
	backlog     [2]int // tasks to drain, for Rowlock and the peer; zero measures enqueueing instead
	concurrency int    // the concurrency of a Node.js worker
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
	// Each backlog takes about the default -time to drain. Filling a larger one would take most of the run.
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

// compareSDKs measures every language and prints the table. If -out is set, it also updates the published pages.
func compareSDKs(ctx context.Context, c config) error {
	var all []sdkResults
	for _, l := range languages(c) {
		r := sdkResults{language: l, rates: make([][2][]float64, len(l.workloads))}
		err := r.measure(ctx, c)
		if missing, ok := errors.AsType[*missingError](err); ok {
			r.absent = missing
		} else if err != nil {
			return fmt.Errorf("%s: %w", l.name, err)
		}
		all = append(all, r)
	}
	table, versions := sdkTable(all)
	fmt.Print(table, versions)
	if c.out == "" || slices.ContainsFunc(all, func(r sdkResults) bool { return r.absent != nil }) {
		return nil
	}
	return publish(c, sdkComparison, table, versions)
}

func (r *sdkResults) measure(ctx context.Context, c config) error {
	for round := range c.rounds {
		for turn := range r.contenders {
			index := (round + turn) % len(r.contenders)
			fmt.Fprintf(os.Stderr, "round %d of %d: %s, %s\n", round+1, c.rounds, r.name, r.contenders[index].name)
			if err := r.add(ctx, c, index); err != nil {
				return fmt.Errorf("%s: %w", r.contenders[index].name, err)
			}
		}
	}
	return nil
}

// sdkTable returns the results and a list of the versions that were compared.
func sdkTable(all []sdkResults) (results, versions string) {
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
	return table.String(), "\n" + notes.String()
}
