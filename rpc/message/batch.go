package message

import (
	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// NewBatch validates and converts a request to create a batch.
func NewBatch(req *pb.CreateBatchRequest) (*task.CreateBatch, error) {
	if err := CheckLength("", "name", req.GetName(), MaxName); err != nil {
		return nil, err
	}
	idle, err := idleTimeout(req.GetIdleTimeoutSeconds())
	if err != nil {
		return nil, err
	}
	cmd := &task.CreateBatch{Name: req.GetName(), IdleTimeout: idle}
	if cmd.Callbacks, err = Callbacks(req); err != nil {
		return nil, err
	}
	return cmd, nil
}

// Callbacks checks and converts the callbacks of a batch.
func Callbacks(req interface {
	GetOnSuccess() *pb.NewTask
	GetOnDeath() *pb.NewTask
	GetOnComplete() *pb.NewTask
}) (out [3]*task.NewTask, err error) {
	size := 0
	for k, c := range []struct {
		field string
		from  *pb.NewTask
	}{
		task.CallbackSuccess:  {"on_success", req.GetOnSuccess()},
		task.CallbackDeath:    {"on_death", req.GetOnDeath()},
		task.CallbackComplete: {"on_complete", req.GetOnComplete()},
	} {
		if c.from == nil {
			continue
		}
		t := &task.NewTask{}
		if err := newCallback(t, c.from); err != nil {
			return out, fault.Invalid("%s.%v", c.field, err)
		}
		out[k] = t
		size += SizeOf(t)
	}
	if size > maxCallbackSize {
		return out, fault.Invalid(
			"on_success, on_death and on_complete take %d bytes, but may take at most %d together: use smaller payloads", size, maxCallbackSize)
	}
	return out, nil
}

// newCallback checks and converts the template of a callback.
func newCallback(out *task.NewTask, t *pb.NewTask) error {
	switch {
	case t.GetBatchId() != "":
		return fault.Invalid("batch_id is not allowed: a callback cannot belong to a batch")
	case len(t.GetDependsOn()) > 0:
		return fault.Invalid("depends_on is not allowed: a callback depends only on its batch")
	case len(t.GetDependencies()) > 0:
		return fault.Invalid("dependencies is not allowed: a callback depends only on its batch")
	case t.GetOnParentFailure() != pb.ParentFailure_parent_failure_default:
		return fault.Invalid("on_parent_failure is not allowed: a callback depends only on its batch")
	}
	if _, err := bytesOrJSON("payload", t.GetPayload(), t.GetPayloadJson(), MaxCallbackPayload); err != nil {
		return err
	}
	return NewTask(out, t)
}

// idleTimeout validates a batch's idle timeout. Zero selects the state machine's default.
func idleTimeout(given float64) (task.Duration, error) {
	idle, err := Microseconds("", "idle_timeout_seconds", given)
	if err != nil {
		return 0, err
	}
	if least := task.Duration(1e6); idle != 0 && (idle < least || idle > task.MaxBatchIdle) {
		return 0, fault.Invalid("idle_timeout_seconds must be 1 to %.0f (366 days), or omitted for 7 days, but is %v",
			Seconds(task.MaxBatchIdle), given)
	}
	return idle, nil
}

const (
	// MaxCallbackPayload limits the payload of one callback, in bytes.
	MaxCallbackPayload = 16 << 10
	// maxCallbackSize limits the total size of a batch's callbacks, as measured by SizeOf. It
	// leaves space for their framing.
	maxCallbackSize = task.MaxBatchCallbackBytes - 4<<10
)
