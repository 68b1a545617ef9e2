package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/internal/test/process"
)

const (
	workloadTimeout = 90 * time.Second
	rigPoll         = 100 * time.Millisecond
	// workerWarmUp lets a worker that has just connected ask for tasks.
	workerWarmUp = time.Second
)

// rig runs one workload on a new server. Its first error cancels ctx, after which its methods return at once, so workloads check no errors.
type rig struct {
	ctx     context.Context
	fail    context.CancelCauseFunc
	config  *scheduling
	system  system
	broker  broker
	workers []*process.Process
	tasks   executions // by number
	log     *os.File
	partial string // the log's incomplete last line
}

func (c *scheduling) withRig(ctx context.Context, s system, timeout time.Duration, use func(*rig)) error {
	log, err := os.Create(filepath.Join(c.dir, "executions"))
	if err != nil {
		return err
	}
	defer log.Close()
	b, err := c.startBroker(ctx, s)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	r := &rig{ctx: ctx, fail: fail, config: c, system: s, broker: b, log: log}
	use(r)
	err = context.Cause(ctx)
	for _, w := range r.workers {
		err = errors.Join(err, w.Kill())
	}
	return errors.Join(err, b.close())
}

func (r *rig) check(err error) {
	if err != nil {
		r.fail(err)
	}
}

func (r *rig) pause(d time.Duration) { r.check(sleep.For(r.ctx, d)) }

// until polls a condition. It fails if a worker exits.
func (r *rig) until(condition func() bool) {
	for r.ctx.Err() == nil && !condition() {
		r.checkWorkers()
		r.pause(rigPoll)
	}
}

func (r *rig) checkWorkers() {
	for _, w := range r.workers {
		select {
		case <-w.Exited():
			r.fail(fmt.Errorf("a worker exited: %s", w.Stderr))
		default:
		}
	}
}

func (r *rig) addWorkers(count, slots int) {
	command := r.config.workerCommand(r.system, slots)
	env := append(r.broker.environment(), "BENCH_LOG="+r.log.Name(), "BENCH_SLOTS="+strconv.Itoa(slots))
	for range count {
		w, err := process.Start(command[0], process.Options{Args: command[1:], Env: env})
		if err != nil {
			r.fail(err)
			return
		}
		r.workers = append(r.workers, w)
	}
	r.until(func() bool {
		connected, err := r.broker.workers(r.ctx)
		r.check(err)
		return connected >= len(r.workers)
	})
	r.pause(workerWarmUp)
	if b, ok := r.broker.(rowlockBroker); ok {
		r.check(awaitFeatureLevel(r.ctx, b.client))
	}
}

// rowlock runs a command against the server, and returns its output.
func (r *rig) rowlock(command string) string {
	code, stdout, stderr, err := process.Run(r.ctx, r.config.binary, process.Options{Args: strings.Fields(command), Env: r.broker.environment()})
	r.check(err)
	if code != 0 {
		r.fail(fmt.Errorf("rowlock %s: %s", command, stderr))
	}
	return stdout
}

// enqueue sends one task for each duration.
func (r *rig) enqueue(millis []int, options ...client.Option) executions {
	return r.enqueueAfter(0, millis, options...)
}

func (r *rig) enqueueAfter(delay time.Duration, millis []int, options ...client.Option) (added executions) {
	var list []nap
	for i, ms := range millis {
		list = append(list, nap{Number: len(r.tasks) + i, Millis: ms})
		added = append(added, &execution{sent: unixSeconds()})
	}
	r.tasks = append(r.tasks, added...)
	r.check(r.broker.enqueue(r.ctx, list, delay, options))
	return added
}

// await waits until the handlers of tasks have returned, and returns tasks.
func (r *rig) await(tasks executions) executions {
	r.until(func() bool {
		r.check(r.readLog())
		return !slices.ContainsFunc(tasks, func(e *execution) bool { return e.end == 0 })
	})
	return tasks
}

func (r *rig) deadLetters() int {
	count, err := r.broker.deadLetters(r.ctx)
	r.check(err)
	return count
}

// readLog records the executions that the workers have logged since the last call.
func (r *rig) readLog() error {
	text, err := io.ReadAll(r.log)
	if err != nil {
		return err
	}
	lines := strings.Split(r.partial+string(text), "\n")
	r.partial = lines[len(lines)-1]
	for _, line := range lines[:len(lines)-1] {
		var number int
		var e execution
		if _, err := fmt.Sscan(line, &number, &e.start, &e.end, &e.worker); err != nil {
			return fmt.Errorf("a worker logged %q: %w", line, err)
		}
		if r.tasks[number].end != 0 {
			return fmt.Errorf("task %d ran twice", number)
		}
		e.sent = r.tasks[number].sent
		*r.tasks[number] = e
	}
	return nil
}
