package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/internal/loadgen"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/internal/test/cluster"
)

// maxTrialDelay bounds the pause before a trial. The pause is random, so that faults are not synchronized with Raft's heartbeats.
const maxTrialDelay = time.Second

// failover measures how long a cluster of three is unavailable after its leader is killed (SIGKILL) or frozen (SIGSTOP). It fails
// unless every acknowledged task completed once and no Enqueue call created two tasks.
type failover struct {
	Trials        int     `json:"trials"`
	Signal        string  `json:"signal"`
	SDK           string  `json:"sdk"`
	Profile       string  `json:"profile"`
	Producers     int     `json:"producers"`
	Rate          float64 `json:"rate"`
	StopSeconds   float64 `json:"stop_seconds,omitempty"`
	WindowSeconds float64 `json:"window_seconds"`

	workspace
	logs         string
	format       render.Format
	stop, window time.Duration

	cluster *cluster.Cluster
	client  *client.Client // for status requests and the audit
}

func (f *failover) defineFlags(flags *flag.FlagSet) {
	f.workspace.defineFlags(flags)
	flags.IntVar(&f.Trials, "trials", 50, "number of leader failures")
	flags.StringVar(&f.Signal, "signal", "kill", "kill to kill the leader, or stop to freeze it")
	flags.StringVar(&f.SDK, "sdk", "go", "the producers' SDK: go, python or typescript")
	flags.StringVar(&f.Profile, "profile", "default", "the members' --raft-profile")
	flags.IntVar(&f.Producers, "producers", 4, "number of producers, each with its own client")
	flags.Float64Var(&f.Rate, "rate", 200, "tasks per second, in total")
	flags.DurationVar(&f.stop, "stop", 10*time.Second, "how long the leader stays frozen")
	flags.DurationVar(&f.window, "window", 4*time.Second, "minimum time to observe after each failure")
	flags.StringVar(&f.logs, "logs", "", "keep the logs of members and clients in this directory")
	f.format = render.People
	flags.Var(&f.format, "o", "output format: table, json or yaml")
}

func (f *failover) run(ctx context.Context) error {
	switch {
	case f.Trials < 1 || f.Trials > 10_000:
		return fmt.Errorf("-trials %d: want 1 to 10000", f.Trials)
	case f.Signal != "kill" && f.Signal != "stop":
		return fmt.Errorf("-signal %q: want kill or stop", f.Signal)
	case f.SDK != "go" && drivers[f.SDK] == nil:
		return fmt.Errorf("-sdk %q: want go, python or typescript", f.SDK)
	case f.Producers < 1 || f.Producers > 1_000:
		return fmt.Errorf("-producers %d: want 1 to 1000", f.Producers)
	case f.Rate <= 0 || f.Rate > 10_000:
		return fmt.Errorf("-rate %g: want more than 0 and at most 10000", f.Rate)
	case f.stop <= 0 || f.window <= 0:
		return fmt.Errorf("-stop %s and -window %s: want more than 0", f.stop, f.window)
	}
	if f.Signal == "stop" {
		f.StopSeconds = f.stop.Seconds()
		f.window = max(f.window, f.stop+time.Second) // include the effect of the old leader's return
	}
	f.WindowSeconds = f.window.Seconds()
	return f.inTempDir(ctx, f.measure)
}

// measure starts the cluster, runs the trials and the audit, and prints the report.
func (f *failover) measure(ctx context.Context) (err error) {
	f.logs = cmp.Or(f.logs, f.dir)
	if err := os.MkdirAll(f.logs, 0o750); err != nil {
		return err
	}
	log, err := os.Create(filepath.Join(f.logs, "clients.log"))
	if err != nil {
		return err
	}
	defer log.Close()
	f.cluster, err = cluster.New(f.binary, f.dir, 3, "--advertise-host", "127.0.0.1", "--log-format", "json", "--raft-profile", f.Profile)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.cluster.Close(), f.saveLog(0), f.saveLog(1), f.saveLog(2)) }()
	if f.client, err = client.New(client.Config{Addrs: f.cluster.Addrs(), OneShot: true}); err != nil {
		return err
	}
	defer f.client.Close()
	if err := f.cluster.Start(ctx); err != nil {
		return err
	}
	if err := f.awaitHealthy(ctx); err != nil {
		return err
	}
	traffic, ctx := f.startTraffic(ctx, slog.New(slog.NewJSONHandler(log, nil)))
	defer func() { err = errors.Join(err, traffic.stop()) }()
	if err := traffic.awaitProgress(ctx); err != nil {
		return err
	}
	r := &failoverReport{Settings: f, Machine: loadgen.ThisMachine(), Trials: make([]trial, f.Trials)}
	if err := f.runTrials(ctx, traffic, r); err != nil {
		return err
	}
	traffic.stopProducers()
	if r.Audit, err = audit(ctx, f.client, traffic.ledger); err != nil {
		return err
	}
	r.summarize()
	return errors.Join(r.Audit.verdict(), r.print(os.Stdout, f.format))
}

// runTrials fills in the report's trials, and counts the elections.
func (f *failover) runTrials(ctx context.Context, traffic *failoverTraffic, r *failoverReport) error {
	before, err := f.client.Status(ctx)
	if err != nil {
		return err
	}
	for i := range r.Trials {
		t := &r.Trials[i]
		if *t, err = f.runTrial(ctx, traffic); err != nil {
			return fmt.Errorf("trial %d: %w", i+1, err)
		}
		fmt.Fprintf(os.Stderr, "trial %d: %s, writes %.0f ms, slowest producer %.0f ms, pick-ups %.0f ms\n",
			i+1, t.Leader, t.WriteGapMs, t.ProducerGapMs, t.PickupGapMs)
	}
	after, err := f.client.Status(ctx)
	if err != nil {
		return err
	}
	r.Elections = after.Term - before.Term
	return nil
}

func (f *failover) awaitHealthy(ctx context.Context) error {
	if _, err := f.cluster.AwaitVoters(ctx, f.cluster.AddrList(), len(f.cluster.Members)); err != nil {
		return err
	}
	return awaitFeatureLevel(ctx, f.client)
}

// saveLog appends the log of a member's latest run to its file in the log directory.
func (f *failover) saveLog(member int) error {
	node := f.cluster.Node(member)
	if node.Process == nil {
		return nil
	}
	file, err := os.OpenFile(filepath.Join(f.logs, f.cluster.Members[member].ID+".log"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = file.WriteString(node.Stderr.String())
	return errors.Join(err, file.Close())
}

// trial is the result of one leader failure. Each gap is the longest interval between two events of a kind.
type trial struct {
	Leader         string    `json:"leader"`
	At             time.Time `json:"at"`
	WriteGapMs     float64   `json:"write_gap_ms"`     // between acknowledged enqueues, over all producers
	ProducerGapMs  float64   `json:"producer_gap_ms"`  // the same per producer; the largest of those gaps
	PickupGapMs    float64   `json:"pickup_gap_ms"`    // between the starts of task handlers
	HealthyAfterMs float64   `json:"healthy_after_ms"` // from the member's return until all members are healthy
}

// runTrial kills or freezes the leader, measures the gaps, and waits until the cluster is healthy again.
func (f *failover) runTrial(ctx context.Context, traffic *failoverTraffic) (t trial, err error) {
	if err := sleep.For(ctx, rand.N(maxTrialDelay)); err != nil {
		return t, err
	}
	leader, err := f.cluster.Leader(ctx, f.cluster.AddrList())
	if err != nil {
		return t, err
	}
	for _, m := range traffic.meters() {
		m.start()
	}
	t = trial{Leader: f.cluster.Members[leader].ID, At: time.Now()}
	restore, err := f.injectFault(ctx, leader)
	if err != nil {
		return t, err
	}
	if err := sleep.For(ctx, time.Until(t.At.Add(f.window))); err != nil {
		return t, err
	}
	if err := traffic.awaitProgress(ctx); err != nil {
		return t, err
	}
	now := time.Now()
	t.WriteGapMs, t.PickupGapMs = milliseconds(traffic.writes.longestGap(now)), milliseconds(traffic.pickups.longestGap(now))
	for _, m := range traffic.acks {
		t.ProducerGapMs = max(t.ProducerGapMs, milliseconds(m.longestGap(now)))
	}
	if err := restore(); err != nil {
		return t, err
	}
	err = f.awaitHealthy(ctx)
	t.HealthyAfterMs = milliseconds(time.Since(now))
	return t, err
}

// injectFault kills or freezes a member. The returned function restarts a killed member. A frozen member resumes after f.stop, and the
// function only waits for that.
func (f *failover) injectFault(ctx context.Context, member int) (restore func() error, err error) {
	node := f.cluster.Node(member)
	if f.Signal == "kill" {
		return func() error { return errors.Join(f.saveLog(member), f.cluster.Start(ctx, member)) }, node.Kill()
	}
	if err := node.Signal(syscall.SIGSTOP); err != nil {
		return nil, err
	}
	resumed := make(chan error, 1)
	time.AfterFunc(f.stop, func() { resumed <- node.Signal(syscall.SIGCONT) })
	return func() error { return <-resumed }, nil
}

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

type failoverReport struct {
	WriteGapMs    *loadgen.Percentiles `json:"write_gap_ms"`
	ProducerGapMs *loadgen.Percentiles `json:"producer_gap_ms"`
	PickupGapMs   *loadgen.Percentiles `json:"pickup_gap_ms"`
	Elections     uint64               `json:"elections"` // terms that began during the trials; each trial needs one

	Audit    *findings       `json:"audit"`
	Settings *failover       `json:"settings"`
	Machine  loadgen.Machine `json:"machine"`
	Trials   []trial         `json:"trials"`
}

// summarize computes the percentiles of the trials' gaps.
func (r *failoverReport) summarize() {
	var writes, producers, pickups []time.Duration
	duration := func(ms float64) time.Duration { return time.Duration(ms * float64(time.Millisecond)) }
	for _, t := range r.Trials {
		writes = append(writes, duration(t.WriteGapMs))
		producers = append(producers, duration(t.ProducerGapMs))
		pickups = append(pickups, duration(t.PickupGapMs))
	}
	r.WriteGapMs = loadgen.PercentilesOf(writes)
	r.ProducerGapMs = loadgen.PercentilesOf(producers)
	r.PickupGapMs = loadgen.PercentilesOf(pickups)
}

func (r *failoverReport) print(w io.Writer, format render.Format) error {
	if format != render.People {
		return render.Write(w, format, r)
	}
	var t render.Table
	a, s := r.Audit, r.Settings
	t.Pair("longest gap in writes", percentiles(r.WriteGapMs))
	t.Pair("longest gap of a producer", percentiles(r.ProducerGapMs))
	t.Pair("longest gap in pick-ups", percentiles(r.PickupGapMs))
	t.Pair("elections", fmt.Sprint(r.Elections))
	t.Pair("acknowledged", fmt.Sprintf("%d, lost: %d", a.Acked, a.Lost))
	t.Pair("completed", fmt.Sprintf("%d, twice: %d, never enqueued: %d", a.Completed, a.CompletedTwice, a.Unexpected))
	t.Pair("enqueued twice", fmt.Sprint(a.EnqueuedTwice+a.Shared))
	t.Pair("failed calls", fmt.Sprint(a.FailedCalls))
	t.Pair("repeated attempts", fmt.Sprint(a.Reruns))
	t.Pair("settings", fmt.Sprintf("%d trials, signal %s, profile %s, %d %s producers, %g tasks per second",
		s.Trials, s.Signal, s.Profile, s.Producers, s.SDK, s.Rate))
	t.Pair("machine", describe(r.Machine))
	return t.Write(w)
}
