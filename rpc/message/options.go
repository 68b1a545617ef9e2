package message

import (
	"github.com/rowlock/rowlock/internal/base/view"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// optionRules convert the options whose types differ between the forms of a task.
var optionRules = view.NewRules(
	view.Convert(Seconds), view.Convert(LabelMap), view.Convert(ViewBackoff), view.Convert(viewFailureHandler),
	view.Convert(func(n uint8) uint32 { return uint32(n) }),
	view.Convert(func(n uint16) uint32 { return uint32(n) }),
	// A priority of 0 must stay set, because an absent priority means the default.
	view.Convert(func(n uint8) *uint32 { return new(uint32(n)) }),
)

var (
	copyRetryOptions    = view.Options[task.NewTask, task.Task](optionRules)
	copyImportOptions   = view.Options[pb.NewTask, pb.Task](optionRules)
	copyTemplateOptions = view.Options[pb.NewTask, task.NewTask](optionRules)
)

// RetryOf returns a new task with the payload and options of t. The window of its unique key ends
// when that of t would have.
func RetryOf(t *task.Task, now task.Time) task.NewTask {
	n := task.NewTask{Payload: t.Payload, RetryOf: t.ID, Failure: t.Failure}
	copyRetryOptions(&n, t)
	if t.Failure != nil && t.Failure.WaitingForQueue != "" {
		n.Queue = t.Failure.WaitingForQueue
	}
	n.MaxAttempts = min(n.MaxAttempts, maxAttempts)
	if t.UniqueWindow > 0 {
		n.UniqueWindow = min(max(t.EnqueuedAt+t.UniqueWindow-now, 0), t.UniqueWindow) // an imported task may be from the future
	}
	return n
}

// asNewTask returns the payload, run time and options of an exported task, so that they can be
// validated like those of a new task.
func asNewTask(t *pb.Task) *pb.NewTask {
	n := &pb.NewTask{Payload: t.GetPayload(), RunAt: t.GetRunAt()}
	copyImportOptions(n, t)
	n.Priority = new(t.GetPriority()) // the copy omits a priority of 0
	if t.GetSchedule() != "" {
		n.MaxAttempts = min(n.MaxAttempts, maxAttempts)
	}
	return n
}

var uniqueModes = [...]pb.UniqueMode{
	task.UniqueReject: pb.UniqueMode_reject, task.UniqueReturn: pb.UniqueMode_return,
	task.UniqueReplace: pb.UniqueMode_replace, task.UniqueDebounce: pb.UniqueMode_debounce,
}

// ViewTemplate converts the task that a schedule enqueues back to its API form, with or without the
// payload.
func ViewTemplate(t *task.NewTask, payload bool) *pb.NewTask {
	out := &pb.NewTask{DelaySeconds: Seconds(t.Delay), TtlSeconds: Seconds(t.TTL), DebounceMaxSeconds: Seconds(t.MaxWait)}
	copyTemplateOptions(out, t)
	out.FormerKinds = t.FormerKinds
	if payload {
		out.Payload = t.Payload
	}
	if t.UniqueKey != "" {
		out.UniqueMode = uniqueModes[t.UniqueMode]
	}
	return out
}
