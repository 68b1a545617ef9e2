package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/internal/loadgen"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/internal/test/cluster"
)

// idleSettleTime lets the work that follows a start end, such as the first checkpoints and the exchange of activity histories.
const idleSettleTime = 10 * time.Second

// idle measures what a single server and the members of a cluster of three cost without clients.
type idle struct {
	workspace
	length time.Duration
	format render.Format
}

type idleReport struct {
	Single   idleCost        `json:"single"`
	Leader   idleCost        `json:"leader"`
	Follower idleCost        `json:"follower"` // the mean of both
	Seconds  float64         `json:"seconds"`
	Machine  loadgen.Machine `json:"machine"`
}

type idleCost struct {
	Cores   float64 `json:"cores"`
	WakeUps float64 `json:"wake_ups_per_second"`
}

func (b *idle) defineFlags(flags *flag.FlagSet) {
	b.workspace.defineFlags(flags)
	flags.DurationVar(&b.length, "for", 20*time.Second, "duration of the measurement")
	b.format = render.People
	flags.Var(&b.format, "o", "output format: table, json or yaml")
}

func (b *idle) run(ctx context.Context) error {
	if b.length <= 0 {
		return fmt.Errorf("-for %s: want more than 0", b.length)
	}
	return b.inTempDir(ctx, b.measure)
}

func (b *idle) measure(ctx context.Context) (err error) {
	single, err := b.startServer(ctx, "single")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, single.close()) }()
	c, err := cluster.New(b.binary, b.dir, 3, "--advertise-host", "127.0.0.1", "--log-format", "json")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := c.Start(ctx); err != nil {
		return err
	}
	if _, err := c.AwaitVoters(ctx, c.AddrList(), len(c.Members)); err != nil {
		return err
	}
	leader, err := c.Leader(ctx, c.AddrList())
	if err != nil {
		return err
	}
	if err := sleep.For(ctx, idleSettleTime); err != nil {
		return err
	}
	costs, err := b.costs(ctx, single.node.PID(), c.Node(leader).PID(), c.Node((leader+1)%3).PID(), c.Node((leader+2)%3).PID())
	if err != nil {
		return err
	}
	if after, err := c.Leader(ctx, c.AddrList()); err != nil || after != leader {
		return errors.Join(errors.New("the leader changed during the measurement"), err)
	}
	follower := idleCost{(costs[2].Cores + costs[3].Cores) / 2, (costs[2].WakeUps + costs[3].WakeUps) / 2}
	r := idleReport{Single: costs[0], Leader: costs[1], Follower: follower, Seconds: b.length.Seconds(), Machine: loadgen.ThisMachine()}
	return r.print(os.Stdout, b.format)
}

// costs measures the processes over the same period.
func (b *idle) costs(ctx context.Context, pids ...int) ([]idleCost, error) {
	start := time.Now()
	before, err := readThreadTotals(pids)
	if err != nil {
		return nil, err
	}
	if err := sleep.For(ctx, b.length); err != nil {
		return nil, err
	}
	length := time.Since(start).Seconds()
	after, err := readThreadTotals(pids)
	if err != nil {
		return nil, err
	}
	costs := make([]idleCost, len(pids))
	for i := range costs {
		costs[i] = idleCost{(after[i].cpu - before[i].cpu).Seconds() / length, float64(after[i].sleeps-before[i].sleeps) / length}
	}
	return costs, nil
}

// threadTotals is the sum over the threads of a process.
type threadTotals struct {
	cpu    time.Duration
	sleeps int64 // voluntary context switches
}

// readThreadTotals uses the scheduler's statistics, because the CPU times in /proc/PID/stat have a resolution of only 10 ms.
func readThreadTotals(pids []int) ([]threadTotals, error) {
	totals := make([]threadTotals, len(pids))
	for i, pid := range pids {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
		if len(threads) == 0 {
			return nil, fmt.Errorf("process %d has ended", pid)
		}
		for _, thread := range threads {
			cpu, cpuErr := numberAfter(thread+"/schedstat", "")
			sleeps, sleepsErr := numberAfter(thread+"/status", "\nvoluntary_ctxt_switches:")
			if err := errors.Join(cpuErr, sleepsErr); err != nil {
				return nil, err
			}
			totals[i].cpu += time.Duration(cpu)
			totals[i].sleeps += sleeps
		}
	}
	return totals, nil
}

// numberAfter returns the number that follows a label in a file.
func numberAfter(file, label string) (n int64, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(text), label)
	if _, err := fmt.Sscan(rest, &n); err != nil {
		return 0, fmt.Errorf("%s: %w", file, err)
	}
	return n, nil
}

func (r *idleReport) print(w io.Writer, format render.Format) error {
	if format != render.People {
		return render.Write(w, format, r)
	}
	var t render.Table
	t.Pair("single server", r.Single.String())
	t.Pair("leader of three", r.Leader.String())
	t.Pair("follower", r.Follower.String())
	t.Pair("machine", describe(r.Machine))
	return t.Write(w)
}

func (c idleCost) String() string {
	return fmt.Sprintf("%.2f%% of a core, %.0f wake-ups per second", 100*c.Cores, c.WakeUps)
}
