package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/fanout"
	"github.com/rowlock/rowlock/internal/test/process"
)

// The rows of `rowlock apply`. Only the command line has it, so the Go rows are its floor: the fewest
// requests that store the same schedules, or that read them.

// leapDay keeps the schedules from firing during a run.
const leapDay = "0 0 29 2 *"

// scheduleName returns the name of the schedule whose payload is n.
func (run *featureRun) scheduleName(n int) string { return run.queue + "-" + strconv.Itoa(n) }

// writeClusterFile writes a file of the run's schedules, which is named like the queue.
func (r *featureRig) writeClusterFile(_ context.Context, run *featureRun) error {
	text := fmt.Appendf(nil, "owner: %s\nschedules:\n", run.queue)
	for n := 1; n <= run.size; n++ {
		text = fmt.Appendf(text, "  - name: %s\n", run.scheduleName(n))
		text = fmt.Appendf(text, "    spec: {expression: %q}\n", leapDay)
		text = fmt.Appendf(text, "    task: {queue: %s, kind: add, payload: %d}\n", run.queue, n)
	}
	return os.WriteFile(filepath.Join(r.dir, run.queue), text, 0o600)
}

// applyClusterFile writes the run's file, and applies it.
func (r *featureRig) applyClusterFile(ctx context.Context, run *featureRun) error {
	if err := r.writeClusterFile(ctx, run); err != nil {
		return err
	}
	args := []string{"apply", "--addr", r.node.API, "-f", filepath.Join(r.dir, run.queue)}
	_, err := outputOf(ctx, r.binary, process.Options{Args: args})
	return err
}

// sumSchedules returns the sum of the payloads of the run's schedules. It deletes them, so that they do
// not slow down the next run.
func (r *featureRig) sumSchedules(ctx context.Context, run *featureRun) (int, error) {
	numbers := make([]int, run.size)
	err := fanout.Each(ctx, run.size, func(ctx context.Context, i int) error {
		schedule, err := r.client.Schedules().Get(ctx, run.scheduleName(i+1))
		if err != nil {
			return err
		}
		if numbers[i], err = strconv.Atoi(string(schedule.Payload)); err != nil {
			return err
		}
		return r.client.Schedules().Delete(ctx, schedule.Name)
	})
	return sumOf(numbers), err
}

func (p *goProgram) putSchedules(ctx context.Context, run *featureRun) error {
	return fanout.Each(ctx, run.size, func(ctx context.Context, i int) error {
		_, err := p.client.Schedules().Put(ctx, run.scheduleName(i+1), leapDay, addend(i+1), client.TaskOptions(client.Queue(run.queue)))
		return err
	})
}

func (p *goProgram) listSchedules(ctx context.Context, run *featureRun) error {
	listed := 0
	for _, err := range p.client.Schedules().List(ctx, run.queue) {
		if err != nil {
			return err
		}
		listed++
	}
	if listed != run.size {
		return fmt.Errorf("listed %d schedules, want %d", listed, run.size)
	}
	return nil
}
