package client

import (
	"context"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

type memberKey struct{}

type member struct {
	batchID, taskID string
	token           uint64
}

// AsBatchMember returns a context in which tasks can be enqueued into a batch after it is closed, under the lease of one of its running
// tasks. A worker's handlers get such a context automatically.
func AsBatchMember(ctx context.Context, batchID, taskID string, token uint64) context.Context {
	return context.WithValue(ctx, memberKey{}, member{batchID, taskID, token})
}

// setAddedBy adds the context's lease to a task for the same batch.
func setAddedBy(ctx context.Context, t *rowlockv1.NewTask) {
	if t.GetBatchId() == "" || t.GetAddedBy() != nil {
		return
	}
	if m, ok := ctx.Value(memberKey{}).(member); ok && m.batchID == t.GetBatchId() {
		t.AddedBy = &rowlockv1.BatchMember{TaskId: m.taskID, Token: m.token}
	}
}
