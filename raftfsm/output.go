package raftfsm

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rowlock/rowlock/internal/base/aligned"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/output"
	"github.com/rowlock/rowlock/task"
)

// OutputConfig limits the task output that this member stores.
type OutputConfig struct {
	// Bytes limits the output of all tasks together. Default 1 GiB. If it is negative, no output is
	// stored. The streams of steps may take an eighth as much in addition.
	Bytes int64
	// Age is the longest time for which output is kept. Default 7 days.
	Age time.Duration
}

// OutputRecord is a chunk of an attempt's output.
type OutputRecord = output.Record

// OutputQuery selects part of a task's output.
type OutputQuery = output.Query

// ErrNoOutput means that this member keeps no output.
var ErrNoOutput = errors.New("this member does not store task output")

const (
	// outputTick is how often the limits on stored output are enforced, and how often output is
	// deleted to free space on a full disk. outputSweep is how often the output of deleted tasks is
	// erased.
	outputTick  = time.Second
	outputSweep = 10 * time.Minute
	// The pause after a sweep is at least sweepRest times as long as the sweep.
	sweepRest = 50
	// sweepView is the number of tasks that are looked up per view. It is small because a view
	// blocks the application of entries.
	sweepView = 16
	// streamShare is the ratio between the limits on output and on the streams of steps.
	streamShare = 8
)

// openOutput opens the stores of output and of streams. They are separate, so that streams never
// displace output.
func (n *Node) openOutput() {
	dir := store.Dir(n.config.DataDir)
	bytes := n.config.Output.Bytes
	if bytes < 0 {
		return
	}
	n.output = n.openOutputStore(dir.Output(), bytes)
	if n.output != nil {
		n.streams = n.openOutputStore(dir.Streams(), bytes/streamShare)
	}
}

// openOutputStore returns nil if the store cannot be opened. The member then runs without it.
func (n *Node) openOutputStore(dir string, bytes int64) *output.Store {
	o, err := output.Open(output.Config{
		Dir: dir, Bytes: bytes, Age: n.config.Output.Age, Space: n.space.Space, Logger: n.config.Logger, Now: n.Now,
	})
	if err != nil {
		n.config.Logger.Warn("this member does not store task output: cannot open the directory", "error", err)
	}
	return o
}

// outputStores returns the open stores. Streams come first, so that they are the first to free
// space on a full disk.
func (n *Node) outputStores() []*output.Store {
	return slices.DeleteFunc([]*output.Store{n.streams, n.output}, func(o *output.Store) bool { return o == nil })
}

// WriteOutput stores a chunk of output on this member. It returns disk.ErrNoSpace if the disk is
// too full, and ErrNoOutput if this member does not store output.
func (n *Node) WriteOutput(r *OutputRecord) error {
	if n.output == nil {
		return ErrNoOutput
	}
	return n.output.Append(r)
}

// ReadOutput returns the matching output records on this member, in order, and reports whether
// there are more.
func (n *Node) ReadOutput(q OutputQuery) (records []OutputRecord, more bool, err error) {
	if n.output == nil {
		return nil, false, nil
	}
	return n.output.Read(q)
}

// WriteStream is WriteOutput for a chunk of a step's stream. The record's Attempt is the number of
// the step's run.
func (n *Node) WriteStream(r *OutputRecord) error {
	if n.streams == nil {
		return ErrNoOutput
	}
	return n.streams.Append(r)
}

// ReadStream returns the matching records of WriteStream, in order.
func (n *Node) ReadStream(q OutputQuery) ([]OutputRecord, error) {
	if n.streams == nil {
		return nil, nil
	}
	records, _, err := n.streams.Read(q)
	return records, err
}

// OutputBytes returns the disk space that task output and the streams of steps use on this member.
func (n *Node) OutputBytes() (bytes int64) {
	for _, o := range n.outputStores() {
		bytes += o.Bytes()
	}
	return bytes
}

// maintainOutput enforces the limits on stored output until ctx is done.
func (n *Node) maintainOutput(ctx context.Context) {
	if n.output == nil {
		return
	}
	tick := aligned.NewTicker(outputTick)
	defer tick.Stop()
	next := time.Now().Add(outputSweep)
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for _, o := range n.outputStores() {
			o.Tend()
		}
		// Do not sweep while the state lags, for example during replay at startup. Existing tasks
		// would appear to be deleted.
		if begun := time.Now(); begun.After(next) && n.condition().Follows {
			if err := n.SweepOutput(ctx); err != nil && ctx.Err() == nil {
				n.config.Logger.Warn("cannot erase the output of deleted tasks; retrying", "error", err)
			}
			next = time.Now().Add(max(outputSweep, sweepRest*time.Since(begun)))
		}
	}
}

// SweepOutput erases the output and streams of tasks that are no longer in this member's state. The
// node also does this periodically.
func (n *Node) SweepOutput(ctx context.Context) error {
	var errs []error
	for _, o := range n.outputStores() {
		errs = append(errs, o.Sweep(ctx, n.deletedTasks))
	}
	return errors.Join(errs...)
}

// deletedTasks returns those of the tasks that are not in this member's state.
func (n *Node) deletedTasks(ctx context.Context, tasks []uint64) (gone []uint64, err error) {
	for len(tasks) > 0 && err == nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		part := tasks[:min(len(tasks), sweepView)]
		tasks = tasks[len(part):]
		err = n.view(func(v *View) error {
			for _, id := range part {
				state, err := v.StateOf(task.ID(id))
				if err != nil {
					return err
				}
				if state == task.None {
					gone = append(gone, id)
				}
			}
			return nil
		})
	}
	return gone, err
}
