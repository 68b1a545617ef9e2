package fault

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/internal/base/largevalue"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// errorDomain is the domain in the ErrorInfo of every error.
const errorDomain = "rowlock"

// ReasonRestored means that a restore replaced the state that the request was based on.
const ReasonRestored = "restored"

// Error is an error that originates in the API layer.
type Error struct {
	code   codes.Code
	Reason string // machine-readable
	text   string
	after  time.Duration // suggested retry delay; 0 means none
}

// Again returns a copy of err with a retry delay, after which clients retry automatically. It
// returns err unchanged if it is not an Error.
func Again(err error, after time.Duration) error {
	e, ok := errors.AsType[*Error](err)
	if !ok {
		return err
	}
	later := *e
	later.after = after
	return &later
}

func (f *Error) Error() string { return f.text }

// New returns an Error with a machine-readable reason and a formatted message.
func New(code codes.Code, reason, format string, args ...any) error {
	return &Error{code: code, Reason: reason, text: fmt.Sprintf(format, args...)}
}

// Invalid returns an error for invalid input. The message should be one sentence that names the
// field and its allowed values.
func Invalid(format string, args ...any) error {
	return New(codes.InvalidArgument, "invalid", format, args...)
}

// OverLimit rejects a field that is too long or has too many elements. The unit is a plural, such
// as "bytes".
func OverLimit(field string, size int, unit string, limit int, remedy string) error {
	return Invalid("%s has %d %s, but may have at most %d: %s", field, size, unit, limit, remedy)
}

const (
	// SplitRequest is the remedy for a limit on one request.
	SplitRequest = "split the request"
	// ShrinkRequest is the remedy for a request with too many bytes, which one value may account for.
	ShrinkRequest = SplitRequest + "; see " + largevalue.Guide
	// StoreElsewhere is the remedy for a limit on the size of payloads, results or other values.
	StoreElsewhere = "store large values elsewhere and pass a reference; see " + largevalue.Guide
)

// NotFound returns an error for a resource that does not exist.
func NotFound(format string, args ...any) error {
	return New(codes.NotFound, "not_found", format, args...)
}

// Unavailable returns an error that tells the caller to retry, possibly on another member.
func Unavailable(reason, format string, args ...any) error {
	return New(codes.Unavailable, reason, format, args...)
}

// Errors that are returned in several places.
var (
	ErrStopping = Unavailable("stopping", "this member is stopping")
	ErrMixedUp  = New(codes.AlreadyExists, "request_id_used", "request_id or sequence was already used for a different request")
)

const (
	// ReasonWaiters is the reason for rejecting a long request because too many are in progress.
	ReasonWaiters = "too_many_waiters"
	// RetryWaiting is the retry delay for such a request.
	RetryWaiting = time.Second
)

var (
	// ErrWaiters rejects a WaitTask request. It has no RetryInfo, because clients would keep
	// retrying and learn late that the task has finished. Without RetryInfo, they poll the task
	// instead.
	ErrWaiters = New(codes.ResourceExhausted, ReasonWaiters,
		"too many waiting requests (limit 10,000, or fewer with little memory): use Watch, or poll the task once a second")
	// ErrLong rejects any other long request. It has RetryInfo.
	ErrLong = Again(New(codes.ResourceExhausted, ReasonWaiters,
		"too many waiting requests (limit 10,000, or fewer with little memory): retry later or use another member"), RetryWaiting)
)

// Task is a state machine error about a task.
type Task struct {
	ID    task.ID
	Code  task.Code
	State task.State // the task's state, or None if unknown
	Until task.Time  // for UniqueTaken, the end of the key's window, or 0
	Text  string     // if set, replaces the text of Code, which cannot depend on the request

	OtherKind bool // for UniqueTaken, the key's holder is of another kind than the refused task
}

func (e *Task) Error() string {
	text := cmp.Or(e.Text, e.Code.Error())
	switch {
	case e.Code == task.UniqueTaken && e.OtherKind:
		return fmt.Sprintf("the unique key is taken by task %s%s, which is of another kind: put the kind in the key, unless the task was renamed", e.ID, Window(e.Until))
	case e.Code == task.UniqueTaken && e.Text == "":
		return fmt.Sprintf("the unique key is taken by task %s%s", e.ID, Window(e.Until))
	case e.Code == task.DependencyFailed && e.ID == 0:
		return "a required parent task has failed or was cancelled or deleted: retry the parent first, or depend on any outcome (when: any)"
	case e.Code == task.TooManyBatches:
		return "too many batches wait for the task that holds the unique key (limit 1,000): let that task finish, or use another key"
	case e.ID == 0:
		return text
	case e.Code == task.NotLive:
		return fmt.Sprintf("no task %s", e.ID)
	case e.State != task.None:
		return fmt.Sprintf("task %s is %s: %s", e.ID, e.State, text)
	}
	return fmt.Sprintf("task %s: %s", e.ID, text)
}

func (e *Task) Unwrap() error { return e.Code }

// Window returns the clause that a refusal adds for a unique key whose window ends at until, or ""
// if until is 0. An unfinished task holds its key beyond the window. The time is rounded up, so
// that a request at that time is not refused by the window.
func Window(until task.Time) string {
	if until == 0 {
		return ""
	}
	end := time.UnixMicro(until).Add(time.Second - time.Microsecond).UTC().Format(time.RFC3339)
	return " at least until its window ends at " + end + ", even if that task has finished or was deleted"
}

// Batch is a state machine error about a batch. If ID is 0, it refers to the batch_id field of a
// task.
type Batch struct {
	ID   task.ID
	Code task.Code
}

func (e *Batch) Error() string {
	name := "batch_id"
	if e.ID != 0 {
		name = "batch " + e.ID.String()
	}
	switch e.Code {
	case task.NoSuchBatch:
		return name + ": no such batch: it was never created, or it has finished and is no longer kept (24 h at most)"
	case task.BatchClosed:
		return name + ": the batch is closed and accepts no more tasks: create a new batch"
	}
	return e.Code.Error()
}

func (e *Batch) Unwrap() error { return e.Code }

// Schedule is a state machine error about a schedule.
type Schedule struct {
	Name string
	Code task.Code
	ID   task.ID // the conflicting task, or 0
	// Group is set if ID identifies a workflow or batch instead of a task.
	Group task.GroupKind
}

func (e *Schedule) Error() string {
	switch e.Code {
	case task.NoSuchSchedule:
		return fmt.Sprintf("no schedule %q", e.Name)
	case task.ScheduleOverlap:
		if e.ID == 0 {
			return fmt.Sprintf("schedule %q already has a queued tick, and its overlap policy allows only one: "+
				"wait for the unfinished run, or find it with 'rowlock schedule history' and end it with 'rowlock task cancel ID'", e.Name)
		}
		const ifOutdated = "; if the schedule has changed, first see its health with 'rowlock schedule get'"
		if e.Group == task.NoGroup {
			return fmt.Sprintf("task %[1]s of schedule %[2]q has not finished, and the overlap policy forbids another run: "+
				"if it is waiting, run it now with 'rowlock task retry %[1]s', or cancel it with 'rowlock task cancel %[1]s'"+ifOutdated, e.ID, e.Name)
		}
		what := [...]string{task.WorkflowGroup: "workflow", task.BatchGroup: "batch"}[e.Group]
		return fmt.Sprintf("%[1]s %[2]s of schedule %[3]q has not finished, and the overlap policy forbids another run: "+
			"wait, run a task that is in its backoff now with 'rowlock task retry ID', "+
			"or cancel the run with 'rowlock %[1]s cancel %[2]s'"+ifOutdated, what, e.ID, e.Name)
	case task.UniqueTaken:
		return fmt.Sprintf("the unique key is taken by task %s", e.ID)
	}
	return fmt.Sprintf("schedule %q: %s", e.Name, e.Code.Error())
}

func (e *Schedule) Unwrap() error { return e.Code }

// Operation is the error for aborting an operation that has already ended.
type Operation struct{ Op *pb.Operation }

func (e *Operation) Error() string {
	return fmt.Sprintf("operation %s has already ended: it is %s", e.Op.GetId(), e.Op.GetState())
}

func (e *Operation) Unwrap() error { return task.WrongState }

// InGraph rejects a task graph because of one of its tasks.
type InGraph struct {
	Ref   string
	Field string // empty if Err already names the field
	Err   error
}

func (e *InGraph) Error() string {
	if e.Field == "" {
		return fmt.Sprintf("task %q: %v", e.Ref, e.Err)
	}
	return fmt.Sprintf("task %q: %s: %v", e.Ref, e.Field, e.Err)
}

func (e *InGraph) Unwrap() error { return e.Err }

// ErrWasFinished rejects the import of a finished task.
var ErrWasFinished = errors.New("importing it would run it again: set rerun to allow that")

// Import explains why a task was not imported.
type Import struct {
	ID      task.ID
	Code    error // ErrWasFinished or a task.Code
	State   task.State
	Holder  task.ID
	Key     string
	Until   task.Time // the end of the key's window, or 0
	Missing []string  // IDs of the missing parents
}

// Error describes the conflict and its remedy.
func (e *Import) Error() string {
	if errors.Is(e.Code, ErrWasFinished) {
		return fmt.Sprintf("task %s was %s: %s", e.ID, e.State, e.Code)
	}
	code, _ := errors.AsType[task.Code](e.Code)
	switch code {
	case task.TaskExists:
		if e.State.Finished() {
			return fmt.Sprintf("task %s already exists and is %s: retry it to run it again", e.ID, e.State)
		}
		return fmt.Sprintf("task %s already exists and is %s", e.ID, e.State)
	case task.HasDependants:
		return fmt.Sprintf("task %s already exists and is %s: it cannot be replaced because other tasks depend on it", e.ID, e.State)
	case task.UniqueTaken:
		return fmt.Sprintf("task %s: its unique key %q is taken by task %s%s", e.ID, e.Key, e.Holder, Window(e.Until))
	case task.IDOutOfRange:
		return fmt.Sprintf("task %s: the ID is too large to have been assigned: use the ID from the export or backup", e.ID)
	case task.ParentMissing:
		return fmt.Sprintf("task %s was blocked by %s, which does not exist: import the parent too, or enqueue the task again",
			e.ID, strings.Join(e.Missing, ", "))
	case task.DependencyFailed:
		return fmt.Sprintf("task %s was blocked by a parent that can no longer complete: retry the parent, or enqueue it again", e.ID)
	case task.BeingPurged:
		return fmt.Sprintf("task %s: its queue is being purged: try again in a moment", e.ID)
	}
	return fmt.Sprintf("task %s: %s", e.ID, e.Code)
}
