package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/internal/test/cluster"
	"github.com/rowlock/rowlock/worker"
)

// taskKind is how a task becomes ready to run.
type taskKind string

const (
	immediate taskKind = "immediate"
	delayed   taskKind = "delayed"
	retried   taskKind = "retried" // fails once
	tick      taskKind = "tick"    // of a schedule; only counted alone
)

var taskKinds = []taskKind{immediate, delayed, retried, tick}

const (
	// taskDelay is the delay of a delayed task and of a retry.
	taskDelay = 50 * time.Millisecond
	// loneTrials is the number of lone tasks. Their median excludes unrelated commands.
	loneTrials = 3
	// quietTime is how long the log must not grow before a lone task's commands are counted.
	quietTime = 20 * time.Millisecond
	// failsOnce is the attempt limit that marks a task whose first attempt fails.
	failsOnce = 2
)

func (k taskKind) options(queue string) []client.Option {
	options := []client.Option{client.Queue(queue)}
	switch k {
	case delayed:
		return append(options, client.Delay(taskDelay))
	case retried:
		return append(options, client.MaxAttempts(failsOnce), client.Backoff(client.BackoffPolicy{Delays: []time.Duration{taskDelay}}))
	default:
		return options
	}
}

var errFirstAttempt = errors.New("the first attempt fails")

func (p *population) handle(_ context.Context, t *worker.RawTask) error {
	if observe := p.onAttempt.Load(); observe != nil {
		(*observe)(t)
	}
	if t.MaxAttempts == failsOnce && t.Attempt == 1 {
		return errFirstAttempt
	}
	p.succeeded.Add(1)
	return nil
}

// load offers tasks at a fixed rate, and returns the server's cost until all have run.
func (p *population) load(k taskKind, rate float64, length time.Duration) (c cost, err error) {
	tasks := max(1, int64(rate*length.Seconds()))
	want := p.succeeded.Load() + tasks
	g := generator{client: p.server.client, options: func(n int64) []client.Option { return k.options(queueName(int(n) % p.queues)) }}
	// Reading the metrics takes CPU time, so it happens outside of the timed interval.
	commands, err := p.commands()
	if err != nil {
		return c, err
	}
	before, err := preciseCPU(p.server.node.PID())
	if err != nil {
		return c, err
	}
	if err := g.offer(p.ctx, time.Now(), rate, func(n int64) bool { return n < tasks }, func(time.Duration) {}); err != nil {
		return c, err
	}
	if err := p.awaitSucceeded(want); err != nil {
		return c, err
	}
	after, err := preciseCPU(p.server.node.PID())
	if err != nil {
		return c, err
	}
	total, err := p.settledCommands()
	return cost{micros: (after - before).Seconds() * 1e6 / float64(tasks), commands: (total - commands) / float64(tasks)}, err
}

func (p *population) awaitSucceeded(want int64) error {
	return cluster.Until(p.ctx, drainTime, func(context.Context) (bool, error) {
		left := want - p.succeeded.Load()
		return left <= 0, fmt.Errorf("%d tasks have not run", left)
	})
}

// loneCommands returns the median number of log commands for one task on an otherwise idle server.
func (p *population) loneCommands(k taskKind) (float64, error) {
	count := func() (float64, error) { return p.loneTask(k) }
	if k == tick {
		const name = "every-second"
		schedules := p.server.client.Schedules()
		if _, err := schedules.Put(p.ctx, name, "@every 1s", numberedTask(0), client.TaskOptions(client.Queue(queueName(0)))); err != nil {
			return 0, err
		}
		// Ticks are the last kind that is measured, so the schedule can stay.
		count = func() (float64, error) { return p.commandsUntilSuccess(func() error { return nil }) }
	}
	counts := make([]float64, loneTrials)
	for i := range counts {
		var err error
		if counts[i], err = count(); err != nil {
			return 0, err
		}
	}
	return median(counts), nil
}

// loneTask counts the commands from a task's enqueue to its completion. For a retry, it counts from the failure instead.
func (p *population) loneTask(k taskKind) (float64, error) {
	enqueue := func() error {
		_, err := p.server.client.Enqueue(p.ctx, numberedTask(0), k.options(queueName(0))...)
		return err
	}
	if k != retried {
		return p.commandsUntilSuccess(enqueue)
	}
	started, fail := make(chan struct{}, 1), make(chan struct{})
	hold := func(t *worker.RawTask) {
		if t.Attempt == 1 {
			started <- struct{}{}
			select {
			case <-fail:
			case <-p.ctx.Done():
			}
		}
	}
	p.onAttempt.Store(&hold)
	defer p.onAttempt.Store(nil)
	if err := enqueue(); err != nil {
		return 0, err
	}
	select {
	case <-started:
	case <-time.After(drainTime):
		return 0, errors.New("the task did not start")
	case <-p.ctx.Done():
		return 0, context.Cause(p.ctx)
	}
	return p.commandsUntilSuccess(func() error { close(fail); return nil })
}

// commandsUntilSuccess calls cause, and counts the commands until one more task has succeeded and the log is quiet.
func (p *population) commandsUntilSuccess(cause func() error) (float64, error) {
	before, err := p.settledCommands()
	if err != nil {
		return 0, err
	}
	want := p.succeeded.Load() + 1
	if err := cause(); err != nil {
		return 0, err
	}
	if err := p.awaitSucceeded(want); err != nil {
		return 0, err
	}
	after, err := p.settledCommands()
	return after - before, err
}

// settledCommands returns the number of commands once it stops growing. If it never does, the count shows that.
func (p *population) settledCommands() (count float64, err error) {
	const maxReads = 20
	for i, last := 0, -1.0; i < maxReads && count != last && err == nil; i++ {
		if i > 0 {
			last = count
			if err := sleep.For(p.ctx, quietTime); err != nil {
				return 0, err
			}
		}
		count, err = p.commands()
	}
	return count, err
}

// commands returns the number of commands that the server has proposed.
func (p *population) commands() (float64, error) {
	const metric = "rowlock_entry_commands_sum"
	request, err := http.NewRequestWithContext(p.ctx, http.MethodGet, "http://"+p.server.node.HTTP+"/metrics", nil)
	if err != nil {
		return 0, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, metric+" "); ok {
			return strconv.ParseFloat(strings.TrimSpace(value), 64)
		}
	}
	return 0, fmt.Errorf("GET /metrics: %s, without %s", response.Status, metric)
}

// preciseCPU reads the CPU-time clock of a process, as clock_getcpuclockid(3) does on Linux. /proc counts only hundredths of a second.
func preciseCPU(pid int) (time.Duration, error) {
	const schedulerClock = 2
	var used unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|schedulerClock), &used); err != nil {
		return 0, fmt.Errorf("reading the CPU time of process %d: %w", pid, err)
	}
	return time.Duration(used.Nano()), nil
}
