package client

import "github.com/rowlock/rowlock/rpc/rowlockv1"

// FailureHandler is a task's failure handler; see OnFinalFailure.
type FailureHandler struct {
	Kind  string `json:"kind"`
	Queue string `json:"queue,omitempty"`
}

// FailedTask describes the dead letter that a failure task reports, as it was when the failure task
// was created.
type FailedTask struct {
	TaskID string `json:"task_id"`
	Kind   string `json:"kind"`
	Queue  string `json:"queue"` // in which it failed
	// Reason is failed, attempts_exhausted, expired, poison or dependency_failed.
	Reason string `json:"reason"`
	// Error is the message of the last error. It is empty for the reasons expired and
	// dependency_failed.
	Error string `json:"error,omitempty"`
	// WaitingForQueue is the handler's queue, while the failure task is blocked because that queue
	// has no room.
	WaitingForQueue string `json:"waiting_for_queue,omitempty"`
}

// subjectOf returns the codec subject of a stored task's payload. A failure task has the payload of
// its dead letter.
func subjectOf(t *rowlockv1.Task) string {
	if f := t.GetFailure(); f != nil {
		return PayloadSubject(f.GetKind())
	}
	return PayloadSubject(t.GetKind())
}
