package permit

import (
	"context"
	"math"
	"slices"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/task"
)

const (
	// maxOwnerBytes bounds the owner that is stored with each batch.
	maxOwnerBytes = 4 << 10
	// ownerlessScan bounds the search for a task of a batch that has no owner.
	ownerlessScan = 1024
	// memberScan bounds one read of the search for a batch's tasks, because a read blocks the state
	// machine.
	memberScan = 4096
)

// BatchOwner returns the owner of a batch that the caller creates. Patterns that are too long to
// store are replaced by all queues, which leaves the batch to its creator and to unrestricted
// callers.
func (p *Permit) BatchOwner() task.BatchOwner {
	if p == nil {
		return task.BatchOwner{Queues: []string{AllQueues}}
	}
	size := len(p.Caller)
	for _, pattern := range p.Produce.Patterns {
		size += len(pattern) + 2 // and its encoded length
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
	return p.decide(p.batchesCheck([]task.ID{id})(v))
}

// wholeBatch authorizes the method on a batch and on its unfinished tasks. A caller with access to
// several teams may have added tasks outside the owner's queues, or moved them there.
func (p *Permit) wholeBatch(ctx context.Context, id task.ID) error {
	for cursor := id; cursor != 0; { // a batch is older than its tasks
		err := p.resolve(ctx, func(v *raftfsm.View) error {
			b, ok := v.Batch(id)
			if !p.Method.accepts(v, id, ok, p.CoversBatch(v, &b)) {
				return p.denyResource(p.Method, "batch", id)
			}
			if b.Counts.Unfinished() == 0 {
				cursor = 0
				return nil
			}
			page := task.ListFilter{
				Batch: id, States: []task.State{task.Scheduled, task.Blocked, task.Pending, task.Running}, After: cursor, Scan: memberScan,
			}
			all, next := v.Count(page)
			page.Within = p.Method.Patterns
			page.Scan = math.MaxInt
			if next != 0 {
				page.Below = next + 1
			}
			if covered, _ := v.Count(page); covered < all {
				return p.deny(p.Method, "all tasks of batch "+id.String())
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

// reachesBatch reports whether the method is allowed on a batch that the request names. A batch
// from before task.LevelBatchOwner may have nothing that ties it to a queue. It stays accessible by
// ID, so that an upgrade does not strand the program that is filling it.
func (p *Permit) reachesBatch(v *raftfsm.View, b *task.Batch) bool {
	queues := p.batchQueues(v, b)
	return len(queues) == 0 || p.Method.coversAll(queues)
}

// CoversBatch reports whether a batch is listed for the caller.
func (p *Permit) CoversBatch(v *raftfsm.View, b *task.Batch) bool {
	if p.Covers(AllQueues) {
		return true
	}
	queues := p.batchQueues(v, b)
	return (len(queues) == 0 && p.created(b)) || p.Method.coversAll(queues)
}

func (p *Permit) created(b *task.Batch) bool { return b.Owner.Name != "" && b.Owner.Name == p.Caller }

// batchQueues returns the queues and patterns that the caller needs for a batch.
func (p *Permit) batchQueues(v *raftfsm.View, b *task.Batch) (queues []string) {
	for i := range b.Callbacks {
		if queue := b.Callbacks[i].Task.Queue; queue != "" {
			queues = append(queues, queue)
		}
	}
	switch {
	case p.created(b):
	case len(queues) > 0 && b.Owner.Name == "" && slices.Contains(b.Owner.Queues, AllQueues):
		// An unrestricted caller created it for the team that handles its callbacks.
	case len(b.Owner.Queues) > 0:
		queues = append(queues, b.Owner.Queues...)
	case len(queues) == 0 && b.Counts.Unfinished() > 0:
		oldest, _ := v.List(task.ListFilter{Batch: b.ID, After: b.ID, Limit: 1, Scan: ownerlessScan, OmitPayload: true})
		if len(oldest) > 0 {
			queues = append(queues, oldest[0].Queue)
		}
	}
	return queues
}
