package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/internal/loadgen"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/internal/test/process"
)

const fillBatch, recoveryCallers = 2_000, 64

// recovery measures how backups affect enqueue latency, and how long it takes to save, verify and restore a backup.
type recovery struct {
	Tasks         int     `json:"tasks"`
	WindowSeconds float64 `json:"window_seconds"`
	Rounds        int     `json:"rounds"`
	BackupRate    string  `json:"backup_rate,omitempty"`
	Nice          int     `json:"nice"`

	workspace
	format render.Format
	window time.Duration
}

func (c *recovery) defineFlags(flags *flag.FlagSet) {
	c.workspace.defineFlags(flags)
	flags.IntVar(&c.Tasks, "tasks", 1_000_000, "number of pending tasks in the state")
	flags.DurationVar(&c.window, "window", 20*time.Second, "minimum duration of each period of load")
	flags.IntVar(&c.Rounds, "rounds", 3, "number of rounds, each with one period without backups and one with")
	flags.StringVar(&c.BackupRate, "backup-rate", "", "the server's --backup-rate; 0 is unthrottled (default: the server's default)")
	flags.IntVar(&c.Nice, "nice", 0, "niceness of the backup client under load; 19 approximates a client on another machine")
	c.format = render.People
	flags.Var(&c.format, "o", "output format: table, json or yaml")
}

func (c *recovery) run(ctx context.Context) error {
	if c.Tasks < 1 || c.window < time.Second || c.Rounds < 1 {
		return fmt.Errorf("-tasks %d, -window %s and -rounds %d: want at least 1, 1s and 1", c.Tasks, c.window, c.Rounds)
	}
	c.WindowSeconds = c.window.Seconds()
	return c.inTempDir(ctx, c.measure)
}

func (c *recovery) serverFlags() []string {
	if c.BackupRate == "" {
		return nil
	}
	return []string{"--backup-rate", c.BackupRate}
}

func (c *recovery) measure(ctx context.Context) (err error) {
	s, err := c.startServer(ctx, "original", c.serverFlags()...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	if err := fill(ctx, s.client, c.Tasks); err != nil {
		return err
	}
	r := &recoveryReport{Settings: c, Machine: loadgen.ThisMachine()}
	if err := c.measureLoad(ctx, s, r); err != nil {
		return err
	}
	if err := c.measureRestore(ctx, s, r); err != nil {
		return err
	}
	return r.print(os.Stdout, c.format)
}

// fill enqueues tasks that stay pending.
func fill(ctx context.Context, c *client.Client, tasks int) error {
	for left := tasks; left > 0; left -= fillBatch {
		batch := make([]client.NewTask, min(left, fillBatch))
		for i := range batch {
			batch[i] = client.NewTask{Args: numberedTask(int64(left - i)), Options: []client.Option{client.Queue("waiting")}}
		}
		if _, err := c.EnqueueMany(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

// measureLoad finds the peak enqueue rate, and then offers half of it without and with backups. The two kinds of period alternate, so
// that changes in the machine's speed affect both.
func (c *recovery) measureLoad(ctx context.Context, s *server, r *recoveryReport) error {
	g, start := &generator{client: s.client}, time.Now()
	if err := g.saturate(ctx, recoveryCallers, c.window/2); err != nil {
		return err
	}
	r.PeakPerS = float64(g.acked.Load()) / time.Since(start).Seconds()
	wait := func(ctx context.Context) error { return sleep.For(ctx, c.window) }
	saveRepeatedly := func(ctx context.Context) error {
		for start := time.Now(); time.Since(start) < c.window; {
			took, err := timeCommand(ctx, "nice", "-n", strconv.Itoa(c.Nice), c.binary,
				"backup", "save", "--to", filepath.Join(c.dir, "busy"), "--addr", s.node.API, "--call-timeout", "5m")
			if err != nil {
				return err
			}
			r.BusySeconds = append(r.BusySeconds, took)
		}
		return nil
	}
	for range c.Rounds {
		if err := r.Quiet.addRound(ctx, g, r.PeakPerS/2, wait); err != nil {
			return err
		}
		if err := r.During.addRound(ctx, g, r.PeakPerS/2, saveRepeatedly); err != nil {
			return err
		}
	}
	r.Quiet.AckMs, r.During.AckMs = loadgen.PercentilesOf(r.Quiet.latencies), loadgen.PercentilesOf(r.During.latencies)
	return nil
}

// loadResult describes the periods of one kind, over all rounds.
type loadResult struct {
	PerS       float64              `json:"per_s"`
	AckMs      *loadgen.Percentiles `json:"ack_ms"`
	RoundP99Ms []float64            `json:"round_p99_ms"`

	latencies []time.Duration
	elapsed   time.Duration
}

// addRound offers rate tasks per second until activity returns, and adds their latencies to the result.
func (l *loadResult) addRound(ctx context.Context, g *generator, rate float64, activity func(context.Context) error) error {
	var (
		done      atomic.Bool
		mu        sync.Mutex // guards latencies
		latencies []time.Duration
	)
	start := time.Now()
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		defer done.Store(true)
		return activity(ctx)
	})
	group.Go(func() error {
		return g.offer(ctx, start, rate, func(int64) bool { return !done.Load() }, func(latency time.Duration) {
			mu.Lock()
			defer mu.Unlock()
			latencies = append(latencies, latency)
		})
	})
	if err := group.Wait(); err != nil {
		return err
	}
	l.latencies, l.elapsed = append(l.latencies, latencies...), l.elapsed+time.Since(start)
	l.PerS, l.RoundP99Ms = float64(len(l.latencies))/l.elapsed.Seconds(), append(l.RoundP99Ms, loadgen.PercentilesOf(latencies).P99)
	return nil
}

// measureRestore saves and verifies a backup of the idle server, and restores it into a new directory and into the running server.
func (c *recovery) measureRestore(ctx context.Context, s *server, r *recoveryReport) (err error) {
	backup := filepath.Join(c.dir, "backup.rowlock")
	backupCommand := func(args ...string) (float64, error) {
		return timeCommand(ctx, c.binary, append([]string{"backup"}, args...)...)
	}
	if r.SaveSeconds, err = backupCommand("save", "--to", backup, "--addr", s.node.API, "--call-timeout", "5m"); err != nil {
		return err
	}
	for size, file := range map[*int64]string{&r.BackupBytes: backup, &r.StateBytes: filepath.Join(s.dir, "data", "state.db")} {
		info, err := os.Stat(file)
		if err != nil {
			return err
		}
		*size = info.Size()
	}
	if r.VerifySeconds, err = backupCommand("verify", backup, "--temp-dir", c.dir); err != nil {
		return err
	}
	start := time.Now()
	r.RestoreSeconds, err = backupCommand("restore", "--from", backup, "--temp-dir", c.dir, "--yes",
		"--data-dir", filepath.Join(c.dir, "restored", "data"), "--node-id", "bench")
	if err != nil {
		return err
	}
	restored, err := c.startServer(ctx, "restored", c.serverFlags()...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, restored.close()) }()
	if _, err := restored.client.Enqueue(ctx, numberedTask(0), client.Queue(queue)); err != nil {
		return err
	}
	r.ServingSeconds = time.Since(start).Seconds()
	r.OnlineSeconds, err = backupCommand("restore", "--from", backup, "--temp-dir", c.dir, "--yes",
		"--addr", s.node.API, "--call-timeout", "5m")
	return err
}

// timeCommand runs a program and returns its duration in seconds.
func timeCommand(ctx context.Context, program string, args ...string) (float64, error) {
	start := time.Now()
	code, _, stderr, err := process.Run(ctx, program, process.Options{Args: args})
	if err == nil && code != 0 {
		err = fmt.Errorf("%s %v: exit code %d: %s", program, args, code, stderr)
	}
	return time.Since(start).Seconds(), err
}

type recoveryReport struct {
	PeakPerS    float64    `json:"peak_per_s"`
	Quiet       loadResult `json:"quiet"`
	During      loadResult `json:"during_backups"`
	BusySeconds []float64  `json:"busy_save_seconds"` // the duration of each backup under load

	// The following are measured on an idle server.
	StateBytes     int64   `json:"state_bytes"`
	BackupBytes    int64   `json:"backup_bytes"`
	SaveSeconds    float64 `json:"save_seconds"`
	VerifySeconds  float64 `json:"verify_seconds"`
	RestoreSeconds float64 `json:"restore_seconds"` // a restore into a new data directory
	ServingSeconds float64 `json:"serving_seconds"` // the same restore, until the first acknowledged task
	OnlineSeconds  float64 `json:"online_restore_seconds"`

	Settings *recovery       `json:"settings"`
	Machine  loadgen.Machine `json:"machine"`
}

func (r *recoveryReport) print(w io.Writer, format render.Format) error {
	if format != render.People {
		return render.Write(w, format, r)
	}
	load := func(l loadResult) string {
		return fmt.Sprintf("%.0f tasks/s, %s; p99 by round %.1f", l.PerS, percentiles(l.AckMs), l.RoundP99Ms)
	}
	speed := func(seconds float64) string {
		return fmt.Sprintf("%.1f s, %.0f MB/s of state", seconds, float64(r.StateBytes)/1e6/seconds)
	}
	var t render.Table
	s := r.Settings
	t.Pair("peak", fmt.Sprintf("%.0f tasks/s", r.PeakPerS))
	t.Pair("without backups", load(r.Quiet))
	t.Pair("during backups", load(r.During))
	t.Pair("saves under load", fmt.Sprintf("%.1f s", r.BusySeconds))
	t.Pair("backup size", fmt.Sprintf("%.1f MB for %.1f MB of state", float64(r.BackupBytes)/1e6, float64(r.StateBytes)/1e6))
	t.Pair("save", speed(r.SaveSeconds))
	t.Pair("verify", speed(r.VerifySeconds))
	t.Pair("restore", speed(r.RestoreSeconds))
	t.Pair("restore and first task", fmt.Sprintf("%.1f s", r.ServingSeconds))
	t.Pair("online restore", fmt.Sprintf("%.1f s", r.OnlineSeconds))
	t.Pair("settings", fmt.Sprintf("%d tasks, %d rounds, periods of %g s, backups at nice %d", s.Tasks, s.Rounds, s.WindowSeconds, s.Nice))
	t.Pair("machine", describe(r.Machine))
	return t.Write(w)
}
