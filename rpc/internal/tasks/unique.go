package tasks

import (
	"cmp"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// A command's result has no room for the end of a unique window, so a refusal reads it from the
// state afterwards.

// windowEnd returns the end of the window in which holder has a key, or 0. The result of a retried
// request may name an earlier holder.
func windowEnd(n node.Inspector, queue, key string, holder task.ID) (end task.Time) {
	n.Inspect(func(state task.View) {
		if current, until := state.KeyWindow(queue, key); current == holder {
			end = until
		}
	})
	return end
}

// keyTaken refuses a new task because holder has its unique key.
func keyTaken(n node.Inspector, t *task.NewTask, holder task.ID) error {
	refusal := &fault.Task{ID: holder, Code: task.UniqueTaken, Until: windowEnd(n, t.Queue, t.UniqueKey, holder)}
	if t.UniqueMode != task.UniqueReject { // for which the kind makes no difference
		n.Inspect(func(state task.View) { refusal.OtherKind = state.HeldByOtherKind(t, holder) })
	}
	return refusal
}

// hideHolders removes the ID and the window of each task that holds a unique key in a queue that
// the caller may not see.
func hideHolders(p *permit.Permit, tasks []*pb.NewTask, results []*pb.EnqueueResult) {
	for i, r := range results {
		if !r.GetExisting() || p.Views(tasks[i].GetQueue()) {
			continue
		}
		r.TaskId = ""
		if r.GetError() != nil {
			r.Error = fault.Part(fault.New(codes.AlreadyExists, "unique_taken", "the unique key is taken by another task"))
		}
	}
}

// keyTakenIn refuses to let the existing task id run in a queue, by default its own, because
// another task has its unique key there.
func keyTakenIn(n node.Inspector, id task.ID, queue string) error {
	var until task.Time
	n.Inspect(func(state task.View) {
		t, _ := state.Task(id)
		queue = cmp.Or(queue, t.OriginQueue, t.Queue)
		_, until = state.KeyWindow(queue, t.UniqueKey)
	})
	return fault.New(codes.AlreadyExists, "unique_taken", "the unique key is taken by another task in queue %q%s", queue, fault.Window(until))
}
