package permit

import (
	"context"
	"math"
	"slices"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/task"
)

// A batch is a group of tasks, and its callbacks are tasks that are enqueued when the group reaches
// an outcome. A caller's rights apply to queues, but a batch is not in a queue, and it may have no
// tasks yet. Each batch therefore stores an owner: the name of its creator, and the patterns on
// which the creator could enqueue. To use a batch, a caller needs rights on the queues of the
// batch's callbacks and, unless it is the creator, those of the owner. batchQueues has the
// exceptions.
//
// Cancelling a batch also needs the queue of each of its unfinished tasks; see wholeBatch.

const (
	// maxOwnerBytes bounds the owner that is stored with each batch.
	maxOwnerBytes = 4 << 10
	// ownerlessScan bounds the search for a task of a batch that has no owner.
	ownerlessScan = 1024
	// batchTaskScan bounds one read of the search for a batch's tasks, because a read blocks the
	// state machine.
	batchTaskScan = 4096
)

// BatchOwner returns the owner of a batch that the caller creates. Patterns that are too long to
// store are replaced by all queues, which leaves the batch to its creator and to unrestricted
// callers.
func (p *Permit) BatchOwner() task.BatchOwner {
	if p == nil {
		return task.BatchOwner{Queues: []string{AllQueues}}
	}

	const lengthBytes = 2 // for the encoded length of a pattern
	size := len(p.Caller)
	for _, pattern := range p.Produce.Patterns {
		size += lengthBytes + len(pattern)
	}
	if size > maxOwnerBytes {
		return task.BatchOwner{Name: p.Caller, Queues: []string{AllQueues}}
	}
	return task.BatchOwner{Name: p.Caller, Queues: p.Produce.Patterns}
}

// Batch authorizes the method on a batch.
func (p *Permit) Batch(v *raftfsm.View, id task.ID) error {
	if p == nil {
		return nil
	}
	check := p.batchesCheck([]task.ID{id})
	return p.decide(check(v))
}

// wholeBatch authorizes the method on a batch and on its unfinished tasks. The tasks are checked
// too, because a caller with rights on more queues than the owner may have added tasks outside the
// owner's queues, or moved tasks out of those queues.
func (p *Permit) wholeBatch(ctx context.Context, id task.ID) error {
	cursor := id // a batch is older than its tasks, so their IDs are larger
	for cursor != 0 {
		err := p.resolve(ctx, func(v *raftfsm.View) error {
			next, err := p.checkBatchPage(v, id, cursor)
			if err != nil {
				return err // resolve may check the same page again
			}
			cursor = next
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// checkBatchPage authorizes the method on a batch and on one page of its unfinished tasks. It
// returns the cursor of the next page, or 0 after the last.
func (p *Permit) checkBatchPage(v *raftfsm.View, id, cursor task.ID) (next task.ID, err error) {
	batch, exists := v.Batch(id)
	if !p.Method.accepts(v, id, exists, p.CoversBatch(v, &batch)) {
		return 0, p.denyResource(p.Method, "batch", id)
	}
	if batch.Counts.Unfinished() == 0 {
		return 0, nil
	}

	page := task.ListFilter{
		Batch:  id,
		States: []task.State{task.Scheduled, task.Blocked, task.Pending, task.Running},
		After:  cursor,
		Scan:   batchTaskScan,
	}
	all, next := v.Count(page)

	// Count the same range of IDs again, but only in the caller's queues.
	page.Within = p.Method.Patterns
	page.Scan = math.MaxInt
	if next != 0 {
		page.Below = next + 1
	}
	covered, _ := v.Count(page)
	if covered < all {
		return 0, p.deny(p.Method, "all tasks of batch "+id.String())
	}
	return next, nil
}

// reachesBatch reports whether the method is allowed on a batch that the request names. A batch
// that was stored without an owner may have nothing else that ties it to a queue. Such a batch stays
// accessible by ID, so that a program that is adding tasks to it keeps working after an upgrade.
func (p *Permit) reachesBatch(v *raftfsm.View, b *task.Batch) bool {
	queues := p.batchQueues(v, b)
	return len(queues) == 0 || p.Method.coversAll(queues)
}

// CoversBatch reports whether a batch is included when the caller lists batches.
func (p *Permit) CoversBatch(v *raftfsm.View, b *task.Batch) bool {
	if p.Covers(AllQueues) {
		return true
	}
	queues := p.batchQueues(v, b)
	if len(queues) == 0 && p.created(b) {
		return true
	}
	return p.Method.coversAll(queues)
}

// created reports whether the caller created a batch.
func (p *Permit) created(b *task.Batch) bool {
	return b.Owner.Name != "" && b.Owner.Name == p.Caller
}

// batchQueues returns the queues and patterns that the caller needs for a batch.
func (p *Permit) batchQueues(v *raftfsm.View, b *task.Batch) (queues []string) {
	for i := range b.Callbacks {
		if queue := b.Callbacks[i].Task.Queue; queue != "" {
			queues = append(queues, queue)
		}
	}

	switch {
	case p.created(b):
		// The creator needs only the queues of the callbacks.
	case len(queues) > 0 && hasUnrestrictedOwner(b):
		// An unrestricted caller created it for the team that handles its callbacks.
	case len(b.Owner.Queues) > 0:
		queues = append(queues, b.Owner.Queues...)
	case len(queues) == 0 && b.Counts.Unfinished() > 0:
		// It has neither an owner nor callbacks, so its oldest task stands for it.
		oldest, _ := v.List(task.ListFilter{
			Batch:       b.ID,
			After:       b.ID,
			Limit:       1,
			Scan:        ownerlessScan,
			OmitPayload: true,
		})
		if len(oldest) > 0 {
			queues = append(queues, oldest[0].Queue)
		}
	}
	return queues
}

// hasUnrestrictedOwner reports whether a batch has the owner that BatchOwner returns for the nil
// Permit.
func hasUnrestrictedOwner(b *task.Batch) bool {
	return b.Owner.Name == "" && slices.Contains(b.Owner.Queues, AllQueues)
}
