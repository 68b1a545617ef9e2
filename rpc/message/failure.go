package message

import (
	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// setOnFailure validates and converts a task's failure handler.
func setOnFailure(out *task.NewTask, t *pb.NewTask) error {
	h := t.GetOnFailure()
	switch {
	case h == nil:
		return nil
	case h.GetKind() == "":
		return fault.Invalid("on_failure.kind is required: the kind of the task that handles the failure")
	case h.GetKind() == t.GetKind():
		return fault.Invalid("on_failure.kind must differ from kind: the task's own handler would run again")
	case h.GetQueue() != "" && !ValidQueue(h.GetQueue()):
		return CheckQueue("", "on_failure.queue", h.GetQueue())
	}
	out.OnFailure = task.FailureHandler{Kind: h.GetKind(), Queue: h.GetQueue()}
	return CheckLength("", "on_failure.kind", h.GetKind(), MaxKind)
}

func viewFailureHandler(h task.FailureHandler) *pb.FailureHandler {
	if h.Kind == "" {
		return nil
	}
	return &pb.FailureHandler{Kind: h.Kind, Queue: h.Queue}
}

// ViewFailure converts what a failure task reports to its API message. It returns nil for nil.
func ViewFailure(f *task.FailedTask) *pb.FailedTask {
	if f == nil {
		return nil
	}
	return &pb.FailedTask{
		TaskId: f.ID.String(), Kind: f.Kind, Queue: f.Queue, Reason: f.Reason.String(), Error: f.Error,
		WaitingForQueue: ifSet(f.WaitingForQueue),
	}
}

// importedFailure converts what an exported failure task reports. A task that was waiting for room
// is imported into its handler's queue.
func importedFailure(out *ImportItem, t *pb.Task) (err error) {
	in := t.GetFailure()
	if in == nil {
		return nil
	}
	reason, known := task.ParseReason(in.GetReason())
	f := &task.FailedTask{Kind: in.GetKind(), Queue: in.GetQueue(), Reason: reason, Error: in.GetError()}
	if f.ID, err = TaskID("failure.task_id", in.GetTaskId()); err != nil {
		return err
	}
	switch {
	case !known:
		return fault.Invalid("failure.reason %q is unknown: failed, attempts_exhausted, expired, poison or dependency_failed", Clip(in.GetReason()))
	case t.GetOnFailure() != nil:
		return fault.Invalid("failure and on_failure are mutually exclusive: a failure task has no failure handler")
	case !ValidQueue(f.Queue):
		return CheckQueue("", "failure.queue", f.Queue)
	}
	if queue := in.GetWaitingForQueue(); queue != "" {
		if !ValidQueue(queue) {
			return CheckQueue("", "failure.waiting_for_queue", queue)
		}
		out.Queue = queue
		if out.State == task.Blocked {
			out.State = task.Pending
		}
	}
	out.Failure = f
	if err := CheckLength("", "failure.kind", f.Kind, MaxKind); err != nil {
		return err
	}
	return CheckLength("", "failure.error", f.Error, MaxErrorText)
}
