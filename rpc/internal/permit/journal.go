package permit

import (
	"context"
	"errors"
	"strconv"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/task"
)

// A task's journal records the steps of its handler. The worker that runs the task writes to it,
// and a write may spawn a child task. This file authorizes those writes.

// Leases reports whether a task is live (unfinished) and in a queue that the caller may work on. If
// not, the handler returns "not found" rather than a denial, because workers stop when they are
// denied. The call also records that the handler has consulted the permit.
func (p *Permit) Leases(v *raftfsm.View, id task.ID) bool {
	queue := v.LiveQueue(id)
	if p == nil {
		return queue != ""
	}
	p.consulted.Store(true)
	return queue != "" && p.Method.covers(queue)
}

// errRefused tells resolve that a check failed. resolve first runs a check on this member's state,
// which may be stale, and repeats a failed check on an up-to-date state.
var errRefused = errors.New("refused")

// JournalWrites sets refusals[i] for each write that the caller may not make, unless refusals[i] is
// already set. A request carries the writes of many tasks. Permit.Commands would deny the whole
// request for one such write, and so fail the writes of all those tasks.
func (p *Permit) JournalWrites(
	ctx context.Context, writes []task.JournalWrite, refusals []error,
) error {
	if p == nil {
		return nil
	}
	p.consulted.Store(true)

	// The check may run twice, and only the refusals of its last run count. They are therefore
	// collected separately.
	found := make([]error, len(writes))
	err := p.resolve(ctx, func(v *raftfsm.View) error {
		var refused error
		for i := range writes {
			if refusals[i] != nil {
				found[i] = refusals[i]
				continue
			}
			found[i] = p.journalWrite(v, &writes[i])
			if found[i] != nil {
				refused = errRefused
			}
		}
		return refused
	})
	if err != nil && !errors.Is(err, errRefused) {
		return err
	}

	copy(refusals, found)
	return nil
}

// journalWrite authorizes one write, and the child that it spawns, if any.
func (p *Permit) journalWrite(v *raftfsm.View, write *task.JournalWrite) error {
	if !p.Leases(v, write.ID) {
		return &fault.Task{ID: write.ID, Code: task.NotLive}
	}
	child := write.Child
	if child == nil {
		return nil
	}

	if !p.Produce.covers(child.Queue) {
		return p.Produce.Denial(p.Caller, "spawn a child in "+strconv.Quote(child.Queue))
	}
	if child.Batch != 0 {
		checkBatch := p.batchesCheck([]task.ID{child.Batch})
		if err := checkBatch(v); err != nil {
			return err
		}
	}
	return p.checkTaskQueues(child)
}
