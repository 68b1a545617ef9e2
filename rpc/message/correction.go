package message

import (
	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// Correction validates and converts the changes to the task with the given ID.
func Correction(id task.ID, c *pb.Correction) (out task.Correct, err error) {
	out = task.Correct{
		ID: id, Queue: c.GetQueue(), Priority: task.KeepPriority,
		SetPayload: c.Payload != nil || c.PayloadJson != nil, SetTimeout: c.TimeoutSeconds != nil,
	}
	if !out.SetPayload && !out.SetTimeout && c.Priority == nil && out.Queue == "" {
		return out, fault.Invalid("corrections has nothing to change for task %s: set payload, queue, priority or timeout_seconds", id)
	}
	if out.Payload, err = Payload(c.GetPayload(), c.GetPayloadJson()); err != nil {
		return out, err
	}
	if out.Queue != "" && !ValidQueue(out.Queue) {
		return out, CheckQueue("corrections.", "queue", out.Queue)
	}
	if c.Priority != nil {
		if err := CheckPriority("corrections.", c.GetPriority()); err != nil {
			return out, err
		}
		out.Priority = uint8(c.GetPriority())
	}
	out.Timeout, err = Microseconds("corrections.", "timeout_seconds", c.GetTimeoutSeconds())
	return out, err
}
