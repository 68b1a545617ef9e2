package message

import (
	"github.com/rowlock/rowlock/internal/base/taskoption"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

var (
	copyRetryOptions    = taskoption.Copier[task.NewTask, task.Task]()
	copyImportOptions   = taskoption.Copier[pb.NewTask, pb.Task]()
	copyTemplateOptions = taskoption.Copier[pb.NewTask, task.NewTask]()
)

// RetryOf returns a new task with the payload and options of t. The window of its unique key ends when that of t would have.
func RetryOf(t *task.Task, now task.Time) task.NewTask {
	n := task.NewTask{Payload: t.Payload, RetryOf: t.ID}
	copyRetryOptions(&n, t)
	if t.UniqueWindow > 0 {
		n.UniqueWindow = min(max(t.EnqueuedAt+t.UniqueWindow-now, 0), t.UniqueWindow) // an imported task may be from the future
	}
	return n
}

// asNewTask returns the payload, run time and options of an exported task, so that they can be validated like those of a new task.
func asNewTask(t *pb.Task) *pb.NewTask {
	n := &pb.NewTask{Payload: t.GetPayload(), RunAt: t.GetRunAt(), Priority: new(t.GetPriority())}
	copyImportOptions(n, t)
	return n
}

var uniqueModes = [...]pb.UniqueMode{
	task.UniqueReject: pb.UniqueMode_reject, task.UniqueReturn: pb.UniqueMode_return,
	task.UniqueReplace: pb.UniqueMode_replace, task.UniqueDebounce: pb.UniqueMode_debounce,
}

// ViewTemplate converts the task that a schedule enqueues back to its API form, with or without the payload.
func ViewTemplate(t *task.NewTask, payload bool) *pb.NewTask {
	out := &pb.NewTask{
		Priority: new(uint32(t.Priority)), MaxAttempts: uint32(t.MaxAttempts), MaxWorkerDeaths: uint32(t.MaxWorkerDeaths),
		DelaySeconds: Seconds(t.Delay), TimeoutSeconds: Seconds(t.Timeout), TtlSeconds: Seconds(t.TTL),
		UniqueWindowSeconds: Seconds(t.UniqueWindow), DebounceMaxSeconds: Seconds(t.MaxWait),
		Labels: LabelMap(t.Labels), Require: LabelMap(t.Require), Backoff: ViewBackoff(t.Backoff),
	}
	copyTemplateOptions(out, t)
	if payload {
		out.Payload = t.Payload
	}
	if t.UniqueKey != "" {
		out.UniqueMode = uniqueModes[t.UniqueMode]
	}
	return out
}
