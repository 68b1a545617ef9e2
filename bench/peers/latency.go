package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/bench/internal/page"
	"github.com/rowlock/rowlock/internal/base/sleep"
)

const (
	latencyComparison  = "latency"
	defaultLatencyTime = 10 * time.Second
	latencyProducers   = 32
	backlogQueue       = "backlog"
	// generatorMemory is the heap size at which the load generator collects garbage. Its pauses would count as the server's latency.
	generatorMemory = 1 << 30
)

// latencyConfig holds the flags of the latency comparison.
type latencyConfig struct {
	phases, traces string
	rate           float64
	backlog        int
}

func (c *latencyConfig) defineFlags() {
	flag.StringVar(&c.phases, "phases", "", "latency: measure only these, separated by commas: quiet, search, backup, scrub and purge")
	flag.StringVar(&c.traces, "traces", "", "latency: save Rowlock's execution trace of each phase in this directory, as PHASE-ROUND.trace")
	flag.Float64Var(&c.rate, "rate", 5000, "latency: tasks per second")
	flag.IntVar(&c.backlog, "backlog", 1_000_000, "latency: number of tasks that wait in another queue")
}

// latencyJob is one start of a peer's server, and the phases that are measured on it.
type latencyJob struct {
	peer   peer
	phases []phase
}

// planLatency returns the jobs of a round. The words after the first in c.only select peers.
func planLatency(c config) ([]latencyJob, error) {
	if !(c.latency.rate >= 100) || c.latency.backlog < 1 {
		return nil, errors.New("-rate must be at least 100, and -backlog positive")
	}
	chosen, err := choose("-phases", c.latency.phases, phases(), func(p phase, word string) bool { return p.name == word })
	if err != nil {
		return nil, err
	}
	_, words, _ := strings.Cut(c.only, ",")
	systems, err := choose("-only", words, []peer{rowlockPeer(1), natsPeer(1), asynqPeer()}, peer.matches)
	if err != nil {
		return nil, err
	}
	var jobs []latencyJob
	for _, p := range systems {
		own := slices.DeleteFunc(slices.Clone(chosen), func(ph phase) bool { return ph.begin != nil && !p.matches("rowlock") })
		if len(own) > 0 {
			jobs = append(jobs, latencyJob{p, own})
		}
	}
	if jobs == nil {
		return nil, errors.New("-only and -phases select nothing: the other systems have only the phase quiet")
	}
	return jobs, nil
}

// choose returns the items that match any of the comma-separated words, or all items if there are no words.
func choose[T any](flagName, list string, items []T, matches func(T, string) bool) ([]T, error) {
	if list == "" {
		return items, nil
	}
	words := strings.Split(strings.ToLower(list), ",")
	for _, word := range words {
		if !slices.ContainsFunc(items, func(item T) bool { return matches(item, word) }) {
			return nil, fmt.Errorf("%s: %q is not part of the latency comparison", flagName, word)
		}
	}
	return slices.DeleteFunc(items, func(item T) bool {
		return !slices.ContainsFunc(words, func(word string) bool { return matches(item, word) })
	}), nil
}

// compareLatency measures enqueue latency at a fixed rate.
func compareLatency(ctx context.Context, c config) error {
	jobs, err := planLatency(c)
	if err != nil {
		return err
	}
	publishes := c.out != "" && !strings.Contains(c.only, ",") && c.latency.phases+c.latency.traces == ""
	if publishes {
		if err := page.Check(filepath.Join(c.out, "README.md"), latencyComparison); err != nil {
			return err
		}
	}
	// The schedule and the probe each block a processor in system calls.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(runtime.NumCPU() + 2))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(generatorMemory))
	var r latencyResults
	for round := range c.rounds {
		for _, j := range jobs {
			err := j.run(ctx, c, round+1, &r)
			if missing, ok := errors.AsType[*missingError](err); ok && !j.peer.matches("rowlock") {
				fmt.Fprintf(os.Stderr, "skipped: %s\n", missing)
			} else if err != nil {
				fmt.Print(r.markdown(true)) // the results so far
				return fmt.Errorf("%s: %w", j.peer.name, err)
			}
		}
	}
	fmt.Print(r.markdown(true))
	if !publishes {
		return nil
	}
	load := fmt.Sprintf("%d producers with a connection each offer %.0f tasks per second, beside a backlog of %d tasks.\n",
		latencyProducers, c.latency.rate, c.latency.backlog)
	return publish(c, latencyComparison, load+r.markdown(false), "")
}

// run starts the server, creates the backlog, and measures each phase.
func (j latencyJob) run(ctx context.Context, c config, round int, r *latencyResults) (err error) {
	h, err := newHost(c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, h.close()) }()
	h.pprof = c.latency.traces != ""
	h.tuning.env = append(slices.Clip(h.tuning.env), "ROWLOCK_SCRUB_EVERY=0") // a scrub would disturb the other phases
	s, err := j.peer.start(ctx, h)
	if err != nil {
		return err
	}
	defer s.close()
	if err := fillBacklog(ctx, s, c.latency.backlog); err != nil {
		return fmt.Errorf("creating the backlog: %w", err)
	}
	var quietP99 float64
	for _, p := range j.phases {
		t := &latencyTrial{config: c, host: h, system: s, phase: p, round: round}
		measure := t.measure
		if p.name == scrubPhase {
			measure = t.measureScrub
		}
		result, err := measure(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
		result.quietP99 = quietP99
		if p.begin == nil {
			quietP99 = result.p99
		}
		row := latencyRow{j.peer.name + ", " + p.title, []latencyRound{result}}
		fmt.Fprintf(os.Stderr, "round %d of %d: %s", round, c.rounds, row.markdown(true))
		r.add(row)
	}
	return nil
}

// fillBacklog enqueues n tasks that no worker takes.
func fillBacklog(ctx context.Context, s system, n int) error {
	declare := s.declare
	if nats, ok := s.(*natsStream); ok {
		declare = nats.declareUnsynced
	}
	if err := declare(ctx, backlogQueue); err != nil {
		return err
	}
	p, err := s.produce(ctx, backlogQueue) // the producers of these systems are safe for concurrent use
	if err != nil {
		return err
	}
	defer p.close()
	batch, callers := batchSize, batchCallers
	if _, ok := s.(*asynqRedis); ok {
		batch, callers = 1, manyCallers
	}
	l := newRandomLedger()
	group, calls := errgroup.WithContext(ctx)
	group.SetLimit(callers)
	for ; n > 0 && calls.Err() == nil; n -= batch {
		size := min(n, batch)
		group.Go(func() error { return send(calls, p, l, size) })
	}
	return cmp.Or(group.Wait(), ctx.Err())
}

// latencyTrial is the measurement of one phase in one round.
type latencyTrial struct {
	config
	host   *host
	system system
	phase  phase
	round  int

	sent, acked, synced timings
}

// measureScrub is measure on a server whose first scrub begins once the load has warmed up.
func (t *latencyTrial) measureScrub(ctx context.Context) (latencyRound, error) {
	server := t.system.(*rowlock)
	if err := server.restartScrubbingEvery(ctx, max(2*t.each, time.Second)); err != nil {
		return latencyRound{}, err
	}
	result, err := t.measure(ctx)
	return result, errors.Join(err, server.restartScrubbingEvery(ctx, 0))
}

// measure offers the load while a worker and the phase's background work run.
func (t *latencyTrial) measure(ctx context.Context) (latencyRound, error) {
	const queue = "latency"
	l := newRandomLedger()
	if err := errors.Join(t.system.declare(ctx, queue), t.settle(ctx)); err != nil {
		return latencyRound{}, err
	}
	var measured window
	err := withWorkers(ctx, t.system, queue, l, func(ctx context.Context) error {
		producers, err := openProducers(ctx, t.system.(connector).connect, queue, l, latencyProducers)
		if err != nil {
			return err
		}
		defer closeProducers(producers)
		measured, err = t.load(ctx, func(ctx context.Context, n int) error { return send(ctx, producers[n%len(producers)], l, 1) })
		if _, ours := t.system.(*rowlock); ours && (err == nil || errors.Is(err, errOverloaded)) {
			return cmp.Or(awaitArrival(ctx, l), err) // the other systems' workers can need minutes to catch up
		}
		return err
	})
	if errors.Is(err, errOverloaded) {
		return latencyRound{overloaded: true}, nil
	}
	if err := errors.Join(err, l.check()); err != nil {
		return latencyRound{}, err
	}
	return summarize(measured, &t.sent, &t.acked, &t.synced)
}

// settle lets the server finish the work that the backlog or the previous phase caused, such as a checkpoint.
func (t *latencyTrial) settle(ctx context.Context) error {
	runtime.GC()
	if t.each < time.Second {
		return nil // too short to measure anything, so only a check that the program works
	}
	defer syscall.Sync()
	return t.host.awaitIdle(ctx)
}

// load runs the schedule, the probe and the background work, and returns the window in which all three ran.
func (t *latencyTrial) load(ctx context.Context, call func(context.Context, int) error) (measured window, err error) {
	group, ctx := errgroup.WithContext(ctx)
	running, stop := context.WithCancel(ctx)
	defer stop()
	s := schedule{sleepUntil: nanosleepUntil, stop: running.Done()}
	group.Go(func() error { return s.offer(ctx, t.latency.rate, call, &t.sent, &t.acked) })
	group.Go(func() error { return s.probeDisk(t.host.dir, &t.synced) })
	group.Go(func() (err error) {
		defer stop()
		if err := sleep.For(ctx, t.each/10); err != nil { // the warm-up
			return err
		}
		if r, ok := t.system.(*rowlock); ok && t.latency.traces != "" {
			file := filepath.Join(t.latency.traces, fmt.Sprintf("%s-%d.trace", t.phase.name, t.round))
			group.Go(func() error { return r.saveTrace(ctx, file, t.each) })
		}
		next, err := t.phase.start(ctx, t.system, t.host.dir)
		if err != nil {
			return err
		}
		measured, err = sustain(ctx, next, t.each)
		return err
	})
	err = group.Wait()
	return measured, err
}
