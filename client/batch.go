package client

import (
	"context"
	"encoding/json"
	"iter"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// BatchState is the state of a batch.
type BatchState string

// The states of a batch.
const (
	BatchOpen   BatchState = "open"   // accepts new tasks
	BatchClosed BatchState = "closed" // accepts no new tasks; some tasks are waiting or running
	BatchEnded  BatchState = "ended"  // closed, and all tasks have ended; retrying a dead letter reverts to BatchClosed
)

// The values of BatchInfo.Outcome. A batch has the first that applies.
const (
	BatchCancelled  = "cancelled"
	BatchFailed     = "failed"     // OnSuccess is held up or can never run, or a callback is a dead letter or was finally refused
	BatchIncomplete = "incomplete" // it expired, or some of its tasks did not complete
	BatchSucceeded  = "succeeded"  // all its tasks completed; its callbacks may not have run yet
)

// BatchInfo is a snapshot of a batch. Each task is counted once, in its current state. Times that
// do not apply are zero, and callbacks that were not configured are nil.
type BatchInfo struct {
	ID         string     `json:"id"`
	Name       string     `json:"name"`
	State      BatchState `json:"state"`
	Total      uint64     `json:"total"`
	Waiting    uint64     `json:"waiting"` // scheduled, blocked or pending
	Running    uint64     `json:"running"`
	Completed  uint64     `json:"completed"`
	Cancelled  uint64     `json:"cancelled"`
	Deleted    uint64     `json:"deleted"`
	DeadLetter uint64     `json:"dead_letter"`
	CreatedAt  time.Time  `json:"created_at,omitzero"`
	ClosedAt   time.Time  `json:"closed_at,omitzero"`
	EndedAt    time.Time  `json:"ended_at,omitzero"`
	// Outcome is empty unless the batch has ended. A retry, or the death of a callback, can change
	// it. OutcomeReason explains BatchFailed and BatchIncomplete, and FailedTaskID is a dead letter
	// because of which the batch has failed.
	Outcome       string `json:"outcome,omitempty"`
	OutcomeReason string `json:"outcome_reason,omitempty"`
	FailedTaskID  string `json:"failed_task_id,omitempty"`
	// CancelRequested reports that the batch was cancelled, so OnSuccess is not enqueued.
	CancelRequested bool `json:"cancel_requested"`
	// IdleTimeout is the value from NewBatch.
	IdleTimeout time.Duration `json:"-"` // JSON has idle_timeout_seconds
	// ExpiresAt is when the batch closes automatically unless a task is added. It is zero if the
	// batch is closed or has waiting or running tasks.
	ExpiresAt time.Time `json:"expires_at,omitzero"`
	// ResultsDropped reports that some finished members have left the history, so their results can
	// no longer be read.
	ResultsDropped bool `json:"results_dropped"`
	// Expired reports that the batch closed automatically, so OnSuccess is not enqueued.
	Expired    bool           `json:"expired"`
	OnSuccess  *BatchCallback `json:"on_success,omitempty"`
	OnDeath    *BatchCallback `json:"on_death,omitempty"`
	OnComplete *BatchCallback `json:"on_complete,omitempty"`
}

// MarshalJSON uses the API's field names.
func (b BatchInfo) MarshalJSON() ([]byte, error) {
	type plain BatchInfo
	return json.Marshal(struct {
		plain
		IdleTimeoutSeconds float64 `json:"idle_timeout_seconds"`
	}{plain(b), b.IdleTimeout.Seconds()})
}

// BatchCallback is a task that a batch enqueues exactly once. State is waiting, enqueued,
// retrying, refused, or never if its condition can no longer be met. If the callback could not be
// enqueued, Err is the reason. A retrying callback is tried again at NextAt; a refused one is not.
type BatchCallback struct {
	Queue    string    `json:"queue"`
	Kind     string    `json:"kind"`
	State    string    `json:"state"`
	TaskID   string    `json:"task_id,omitempty"`
	At       time.Time `json:"at,omitzero"`
	Err      error     `json:"-" api:"-"`
	Refusals uint32    `json:"refusals,omitzero"`
	NextAt   time.Time `json:"next_at,omitzero"`
}

// NewBatch describes a batch to create. Callbacks are optional. They cannot belong to a batch or
// have dependencies, and their payloads are limited to 16 KiB.
type NewBatch struct {
	Name string // human-readable; up to 128 bytes
	// OnSuccess is enqueued when the batch is closed and all its tasks have completed.
	OnSuccess *NewTask
	// OnDeath is enqueued once, on the first dead letter, even if the batch is still open.
	OnDeath *NewTask
	// OnComplete is enqueued when the batch is closed and all its tasks have finished, with any
	// outcome.
	OnComplete *NewTask
	// IdleTimeout closes an open batch when, for this long, it has had no waiting or running tasks
	// and none were added. This enqueues OnComplete but not OnSuccess. The range is 1 s to 366
	// days, and the default is 7 days.
	IdleTimeout time.Duration
}

// callbacks builds the callbacks that are set.
func (n *NewBatch) callbacks(onSuccess, onDeath, onComplete **rowlockv1.NewTask) (err error) {
	for _, c := range []struct {
		from *NewTask
		to   **rowlockv1.NewTask
	}{{n.OnSuccess, onSuccess}, {n.OnDeath, onDeath}, {n.OnComplete, onComplete}} {
		if c.from == nil {
			continue
		}
		if *c.to, err = build(c.from.Args, c.from.Options); err != nil {
			return err
		}
	}
	return nil
}

// Batches manages groups of tasks that are tracked together and enqueue callbacks when they finish.
type Batches struct{ service rowlockv1.BatchServiceClient }

// Batches returns the batch API.
func (c *Client) Batches() Batches { return Batches{c.batches} }

// Create creates a batch. Add tasks with the InBatch option, then call Close. OnSuccess and
// OnComplete are enqueued only after the batch is closed.
func (b Batches) Create(ctx context.Context, n NewBatch) (*BatchInfo, error) {
	req := &rowlockv1.CreateBatchRequest{Name: n.Name, RequestId: requestID(ctx), IdleTimeoutSeconds: n.IdleTimeout.Seconds()}
	req.AddedBy = leaseOf(ctx)
	if err := n.callbacks(&req.OnSuccess, &req.OnDeath, &req.OnComplete); err != nil {
		return nil, err
	}
	resp, err := b.service.CreateBatch(ctx, req)
	return one[BatchInfo](resp.GetBatch(), withOptionNames(err))
}

// Get returns a batch. It returns ErrNotFound if the batch does not exist, or has finished and is
// no longer kept (24 h at most).
func (b Batches) Get(ctx context.Context, id string) (*BatchInfo, error) {
	resp, err := b.service.GetBatch(ctx, &rowlockv1.GetBatchRequest{Id: id})
	return one[BatchInfo](resp.GetBatch(), err)
}

// Page returns up to limit batches (1 to 1,000; default 100), oldest first, and the next cursor,
// which is empty on the last page.
func (b Batches) Page(ctx context.Context, cursor string, limit int) ([]*BatchInfo, string, error) {
	resp, err := b.service.ListBatches(ctx, &rowlockv1.ListBatchesRequest{Cursor: cursor, Limit: bounded(limit)})
	return onePage[BatchInfo](resp.GetBatches(), resp.GetNextCursor(), err)
}

// List iterates over all batches, oldest first. It stops after the first error.
func (b Batches) List(ctx context.Context) iter.Seq2[*BatchInfo, error] {
	return pages("", func(cursor string) ([]*BatchInfo, string, error) { return b.Page(ctx, cursor, 0) })
}

// Close closes a batch to new tasks. An empty batch succeeds immediately. Close is idempotent.
func (b Batches) Close(ctx context.Context, id string) (*BatchInfo, error) {
	resp, err := b.service.CloseBatch(ctx, &rowlockv1.CloseBatchRequest{Id: id, RequestId: requestID(ctx)})
	return one[BatchInfo](resp.GetBatch(), err)
}

// Cancel closes a batch and asynchronously cancels its waiting and running tasks. Dead letters are
// kept. Cancelling a failed batch gives up its OnSuccess and ends its warning.
func (b Batches) Cancel(ctx context.Context, id string) (*BatchInfo, error) {
	resp, err := b.service.CancelBatch(ctx, &rowlockv1.CancelBatchRequest{Id: id, RequestId: requestID(ctx)})
	return one[BatchInfo](resp.GetBatch(), err)
}

// Wait returns the batch once it is closed and all its tasks have finished. Check its Outcome.
// Wait does not wait for the callbacks. It polls, backing off to once a second.
func (b Batches) Wait(ctx context.Context, id string) (*BatchInfo, error) {
	return poll(ctx, func() (*BatchInfo, error) { return b.Get(ctx, id) }, func(info *BatchInfo) bool { return info.State == BatchEnded })
}

func (c *BatchCallback) complete(p *rowlockv1.BatchCallback) {
	c.Err = fromPart(p.GetError(), c.TaskID)
}
