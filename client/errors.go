package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Sentinel errors, for use with errors.Is.
var (
	// ErrInvalid means that the request is invalid, so retrying it cannot succeed.
	ErrInvalid = errors.New("invalid argument")
	// ErrNotFound means that the task, queue or other resource does not exist.
	ErrNotFound = errors.New("not found")
	// ErrConflict means that a unique key or request ID is in use. [Error].ExistingID is the task
	// that holds the key.
	ErrConflict = errors.New("already exists")
	// ErrState means that the state of the task or queue does not allow the change.
	ErrState = errors.New("refused in this state")
	// ErrChanged means that a conditional write was refused, because someone else has changed its
	// object; see IfMatch. Such an error also matches ErrState.
	ErrChanged = errors.New("changed since it was read")
	// ErrStaleLease means that the lease of a task is no longer held.
	ErrStaleLease = errors.New("the lease is no longer held")
	// ErrDraining means that the queue accepts no new tasks.
	ErrDraining = errors.New("the queue is being drained")
	// ErrBatchClosed means that the batch accepts no new tasks.
	ErrBatchClosed = errors.New("the batch is closed")
	// ErrSignalTooLate means that the task will not receive a signal: its wait has timed out or was
	// cancelled, or the task has finished.
	ErrSignalTooLate = errors.New("the signal came too late")
	// ErrMailboxFull means that a task has reached its limit of messages that it has not received.
	ErrMailboxFull = errors.New("the mailbox is full")
	// ErrOverloaded means that the servers are overloaded. [Error].RetryAfter may suggest when to
	// retry.
	ErrOverloaded = errors.New("overloaded")
	// ErrNoSpace means that the servers refuse new tasks because their disks are full.
	ErrNoSpace = errors.New("no space left on the server")
	// ErrNoMemory means that the servers refuse new tasks because the backlog fills their memory.
	// The client doesn't retry the request; [Error].RetryAfter suggests when to.
	ErrNoMemory = errors.New("not enough memory on the server")
	// ErrQueueFull means that the queue has reached its limit of tasks or payload bytes; see
	// QueueSettings.MaxTasks. The message includes the numbers.
	ErrQueueFull = errors.New("the queue is full")
	// ErrQuotaExceeded means that a quota that covers the queue is full; see Quota. The message
	// names the quota, the limit and its use. Such an error also matches ErrQueueFull. The client
	// doesn't retry the request.
	ErrQuotaExceeded = errors.New("a quota is full")
	// ErrPositionLost means that the events after a position are no longer retained.
	ErrPositionLost = errors.New("the events after this position are no longer retained")
	// ErrDenied means that the credentials are missing or do not allow the request.
	ErrDenied = errors.New("denied")
	// ErrUnavailable means that no server responded in time.
	ErrUnavailable = errors.New("unavailable")
	// ErrUnknownOutcome means that the response was lost, so the request may or may not have been
	// applied. Use WithRequestID to retry it safely.
	ErrUnknownOutcome = errors.New("outcome unknown")
	// ErrClosed means that the Client was closed.
	ErrClosed = errors.New("the client is closed")
)

// The reasons and metadata keys that servers attach to errors when the status code is not specific
// enough.
const (
	reasonUnknownProducer   = "unknown_producer"
	reasonSequenceForgotten = "sequence_forgotten"
	reasonRestored          = "restored"
	reasonMoved             = "moved_to_leader"
	reasonNotLeader         = "not_leader"
	reasonForming           = "forming"
	reasonStopping          = "stopping"
	reasonLevel             = protocol.ReasonFeatureLevel
	reasonSecondCluster     = "second_cluster"
	reasonSilent            = "silent" // set by the client: the server stopped responding
	reasonDenied            = "denied"
	reasonTooLarge          = "too_large"
	reasonStaleToken        = "stale_token"
	reasonDraining          = "draining"
	reasonNoSpace           = "no_space"
	reasonNoMemory          = "no_memory"
	reasonQueueFull         = "queue_full"
	reasonQuotaExceeded     = "quota_exceeded"
	reasonPositionLost      = "position_lost"
	reasonTooManyWaiters    = "too_many_waiters"
	reasonTooManyWatchers   = "too_many_watchers"
	reasonBatchClosed       = "batch_closed"
	reasonSignalTooLate     = "signal_too_late"
	reasonChanged           = "changed_meanwhile"
	reasonMailboxFull       = "mailbox_full"
	metadataLeader          = "leader"
	metadataRetry           = "retry"
	metadataExisting        = "task_id"
)

// Error is a server's rejection of a request, or of one task in a request.
type Error struct {
	Code codes.Code
	// Reason is the server's machine-readable cause, such as stale_token. It may be empty.
	Reason  string
	Message string
	// RetryAfter is the delay that the server suggests before a retry, or 0.
	RetryAfter time.Duration
	// ExistingID is the task that holds the unique key, for ErrConflict.
	ExistingID string

	leader string // the leader's API address, if the server provided it
	stay   bool   // the server asked for a retry at the same address
	proxy  bool   // a proxy rejected the request without forwarding it
}

// Error returns the server's message.
func (e *Error) Error() string {
	if e.Message == "" {
		return e.Code.String()
	}
	return e.Message
}

// GRPCStatus makes the error work with package google.golang.org/grpc/status.
func (e *Error) GRPCStatus() *status.Status { return status.New(e.Code, e.Message) }

// Is reports whether the error matches target, one of this package's sentinel errors.
func (e *Error) Is(target error) bool {
	switch target {
	case ErrInvalid:
		return e.Code == codes.InvalidArgument || (e.Code == codes.OutOfRange && e.Reason != reasonPositionLost)
	case ErrPositionLost:
		return e.Reason == reasonPositionLost
	case ErrQueueFull:
		return e.Reason == reasonQueueFull || e.Reason == reasonQuotaExceeded
	case ErrQuotaExceeded:
		return e.Reason == reasonQuotaExceeded
	case ErrNotFound:
		return e.Code == codes.NotFound
	case ErrConflict:
		return e.Code == codes.AlreadyExists
	case ErrState:
		return e.Code == codes.FailedPrecondition
	case ErrChanged:
		return e.Reason == reasonChanged
	case ErrStaleLease:
		return e.Reason == reasonStaleToken
	case ErrDraining:
		return e.Reason == reasonDraining
	case ErrBatchClosed:
		return e.Reason == reasonBatchClosed
	case ErrSignalTooLate:
		return e.Reason == reasonSignalTooLate
	case ErrMailboxFull:
		return e.Reason == reasonMailboxFull
	case ErrNoSpace:
		return e.Reason == reasonNoSpace
	case ErrNoMemory:
		return e.Reason == reasonNoMemory
	case ErrOverloaded:
		return e.Code == codes.ResourceExhausted && e.Reason != reasonNoSpace && e.Reason != reasonNoMemory && e.Reason != reasonQueueFull &&
			e.Reason != reasonMailboxFull && e.Reason != reasonQuotaExceeded
	case ErrDenied:
		return e.Code == codes.PermissionDenied || e.Code == codes.Unauthenticated
	case ErrUnavailable:
		return e.Code == codes.Unavailable || e.Code == codes.DeadlineExceeded
	case context.DeadlineExceeded:
		return e.Code == codes.DeadlineExceeded
	case context.Canceled:
		return e.Code == codes.Canceled
	}
	return false
}

// retryable reports whether a retry of the same call may succeed.
func (e *Error) retryable() bool {
	switch e.Code {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Aborted:
		return true
	case codes.ResourceExhausted:
		return e.RetryAfter > 0 && e.Reason != reasonNoSpace && e.Reason != reasonNoMemory
	}
	return false
}

// fromError converts a gRPC error to an *Error. It returns nil for nil.
func fromError(err error) *Error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	s, ok := status.FromError(err)
	if !ok {
		s = status.FromContextError(err)
	}
	e := &Error{Code: s.Code(), Message: s.Message()}
	for _, d := range s.Details() {
		switch d := d.(type) {
		case *errdetails.ErrorInfo:
			e.Reason = d.GetReason()
			e.leader = d.GetMetadata()[metadataLeader]
			e.stay = d.GetMetadata()[metadataRetry] == "here"
			if e.Code == codes.AlreadyExists {
				e.ExistingID = d.GetMetadata()[metadataExisting]
			}
		case *errdetails.RetryInfo:
			e.RetryAfter = d.GetRetryDelay().AsDuration()
		}
	}
	return e
}

// fromPart converts the status of one item of a request to an error. It returns nil if the item
// succeeded.
func fromPart(s *rowlockv1.Status, existingID string) error {
	if s == nil || s.GetCode() == int32(codes.OK) {
		return nil
	}
	e := &Error{Code: codes.Code(s.GetCode()), Reason: s.GetReason(), Message: s.GetMessage()}
	if e.Code == codes.AlreadyExists {
		e.ExistingID = existingID
	}
	return e
}

// unknown wraps err in ErrUnknownOutcome.
func unknown(err error) error { return fmt.Errorf("%w: %w", ErrUnknownOutcome, err) }

// PartialError reports that some items of a request were refused. It unwraps to the first of their
// errors.
type PartialError struct {
	Failed, Total int
	First         error
}

// Error returns the number of refused items and the first error.
func (e *PartialError) Error() string {
	if e.Total == 1 {
		return e.First.Error()
	}
	return fmt.Sprintf("%d of %d refused, the first: %v", e.Failed, e.Total, e.First)
}

// Unwrap returns the first of the errors.
func (e *PartialError) Unwrap() error { return e.First }

// add records the error of one item.
func (e *PartialError) add(err error) {
	if e.Failed == 0 {
		e.First = err
	}
	e.Failed++
}

// orNil returns e, or nil if no item failed.
func (e *PartialError) orNil() error {
	if e.Failed == 0 {
		return nil
	}
	return e
}
