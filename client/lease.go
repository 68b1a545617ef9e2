package client

import (
	"context"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/rowlock/rowlock/internal/base/leasecontext"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// WithLease returns a context whose new tasks, workflows and batches are follow-ups of a running
// task. A full quota or memory budget delays them instead of failing that task, and they can join
// its batch after the batch is closed. The servers ignore a lease that has ended.
//
// A worker's handlers get such a context automatically. An HTTP handler passes the headers
// X-Rowlock-Task-Id and X-Rowlock-Token.
func WithLease(ctx context.Context, taskID string, token uint64) context.Context {
	return leasecontext.With(ctx, leasecontext.Lease{TaskID: taskID, Token: token})
}

// leaseOf returns the context's lease, or nil.
func leaseOf(ctx context.Context) *rowlockv1.BatchMember {
	if l, ok := leasecontext.From(ctx); ok {
		return &rowlockv1.BatchMember{TaskId: l.TaskID, Token: l.Token}
	}
	return nil
}

// setAddedBy adds the context's lease to a task. Each task carries its own, because the tasks of
// several handlers can share a request.
func setAddedBy(ctx context.Context, t *rowlockv1.NewTask) {
	if t.GetAddedBy() == nil {
		t.AddedBy = leaseOf(ctx)
	}
}

// The field numbers of NewTask.batch_id and NewTask.added_by.
const batchField, addedByField protowire.Number = 27, 29

// dividingSize returns the size by which a call with a request ID is divided into requests. A retry
// must be divided in the same way, with or without a lease, and in every version. So the lease
// counts only in a task for its own batch.
func dividingSize(ctx context.Context, t encoded) int {
	l, _ := leasecontext.From(ctx)
	fields, _ := protowire.ConsumeBytes(t[protowire.SizeTag(tasksField):])
	size := len(fields)
	for len(fields) > 0 {
		number, _, n := protowire.ConsumeField(fields)
		switch number {
		case batchField:
			if id, _ := protowire.ConsumeString(fields[protowire.SizeTag(number):]); id == l.BatchID {
				return len(t)
			}
		case addedByField:
			size -= n
		}
		fields = fields[n:]
	}
	return protowire.SizeTag(tasksField) + protowire.SizeBytes(size)
}
