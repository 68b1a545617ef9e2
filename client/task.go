package client

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/internal/base/jsonvalue"
	"github.com/rowlock/rowlock/internal/base/largevalue"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// State is the state of a task.
type State string

// The states.
const (
	Scheduled  State = "scheduled"   // waiting for its run time or a retry's backoff
	Blocked    State = "blocked"     // waiting for other tasks
	Pending    State = "pending"     // ready to be leased
	Running    State = "running"     // leased by a worker
	Completed  State = "completed"   // finished successfully
	Cancelled  State = "cancelled"   // cancelled by a request, or replaced through its unique key or by a backfill
	DeadLetter State = "dead_letter" // failed permanently; kept until it is retried or deleted
)

// Ended reports whether a task in this state will not run again unless it is retried manually.
func (s State) Ended() bool { return s == Completed || s == Cancelled || s == DeadLetter }

// stateOf converts a state from the API. It returns "" if that is unspecified.
func stateOf(s rowlockv1.Task_State) State {
	if s == rowlockv1.Task_unspecified {
		return ""
	}
	return State(s.String())
}

// proto converts s for the API. It returns Task_unspecified if s is not a state.
func (s State) proto() rowlockv1.Task_State {
	return rowlockv1.Task_State(rowlockv1.Task_State_value[string(s)])
}

// TaskInfo is a snapshot of a task. Times that do not apply are zero.
type TaskInfo struct {
	ID           string            `json:"id"`
	Queue        string            `json:"queue"`
	Kind         string            `json:"kind"`
	State        State             `json:"state"`
	Priority     int               `json:"priority"`
	Payload      []byte            `json:"payload,omitempty"`
	PayloadBytes int               `json:"payload_bytes"` // the size as stored
	Labels       map[string]string `json:"labels,omitempty"`

	FairKey      string `json:"fair_key,omitempty"`
	SingletonKey string `json:"singleton_key,omitempty"`
	// Ordered reports that the task holds its singleton key until it has ended.
	Ordered   bool              `json:"ordered,omitempty"`
	StickyKey string            `json:"sticky_key,omitempty"`
	Require   map[string]string `json:"require,omitempty"`
	UniqueKey string            `json:"unique_key,omitempty"`
	// UniqueWindow is how long the unique key stays taken after the task is enqueued.
	UniqueWindow time.Duration `json:"-"` // JSON has unique_window_seconds

	TraceContext string `json:"trace_context,omitempty"`

	// Attempt is the number of leases that have counted as attempts.
	Attempt         int    `json:"attempt"`
	MaxAttempts     int    `json:"max_attempts"`
	RetryCount      int    `json:"retry_count"`   // the number of failed attempts
	WorkerDeaths    int    `json:"worker_deaths"` // the workers that died while running the task
	MaxWorkerDeaths int    `json:"max_worker_deaths"`
	WorkerID        string `json:"worker_id,omitempty"` // the current or last holder of the lease

	// EnqueuedAt is when the task was accepted.
	EnqueuedAt time.Time `json:"enqueued_at,omitzero"`

	// RunAt is when a scheduled task becomes pending.
	RunAt      time.Time `json:"run_at,omitzero"`
	StartedAt  time.Time `json:"started_at,omitzero"`
	FinishedAt time.Time `json:"finished_at,omitzero"`

	// ExpiresAt is when the task is dead-lettered if it has not started.
	ExpiresAt time.Time `json:"expires_at,omitzero"`

	// HeartbeatAt is the time of the worker's last progress report.
	HeartbeatAt time.Time `json:"heartbeat_at,omitzero"`

	Timeout time.Duration `json:"-"` // per attempt; JSON has timeout_seconds
	Result  []byte        `json:"result,omitempty"`
	Errors  []TaskError   `json:"errors,omitempty"` // oldest first

	// Reason says why the task is in its state:
	//
	//   - For a dead letter, it is failed, attempts_exhausted, expired, poison or dependency_failed.
	//   - For a cancelled task, it is cancelled, replaced, superseded (by the next tick of its
	//     schedule), expired (an imported job), dependency_failed, not_needed (because of a
	//     parent's outcome), parent_cancelled or grace_expired.
	//   - For a suspended task, it is sleeping, waiting_for_signal or waiting_for_children.
	Reason string `json:"reason,omitempty"`

	Progress  *Progress     `json:"progress,omitempty"`
	RetryOf   string        `json:"retry_of,omitempty"` // the finished task that this one retries
	Token     uint64        `json:"token,omitempty"`    // the fencing token of the lease
	Backoff   BackoffPolicy `json:"backoff,omitzero"`
	DependsOn []string      `json:"depends_on,omitempty"`
	// Predecessor is the task that was running when this one took its key by a [Debounce]. This one
	// is blocked until that task has ended.
	Predecessor string `json:"predecessor,omitempty"`

	// Schedule is the schedule that enqueued the task, and NominalAt is the nominal time of the tick.
	Schedule  string    `json:"schedule,omitempty"`
	NominalAt time.Time `json:"nominal_at,omitzero"`

	// Fingerprint is a digest of the task's last error or, for a dead letter without one, of its
	// Reason. It is equal for errors that differ only in numbers, names and locations.
	Fingerprint string `json:"fingerprint,omitempty"`

	// OriginQueue is the queue in which a dead letter failed, if it was moved to a dead-letter queue.
	// A retry moves it back.
	OriginQueue string `json:"origin_queue,omitempty"`

	// Dependencies lists all parents of the task, which are the tasks that it depends on.
	Dependencies []Dependency `json:"dependencies,omitempty"`

	// OnParentFailure is what happens to the task if a required parent fails: dead_letter or cancel.
	OnParentFailure string `json:"on_parent_failure,omitempty"`

	// WorkflowID is the task's workflow, and Ref is its name in that workflow.
	WorkflowID string `json:"workflow_id,omitempty"`
	Ref        string `json:"ref,omitempty"`

	// BatchID is the task's batch. For a callback, CallbackOf is the batch that enqueued it, and
	// Callback is on_success, on_death or on_complete.
	BatchID    string `json:"batch_id,omitempty"`
	CallbackOf string `json:"callback_of,omitempty"`
	Callback   string `json:"callback,omitempty"`

	// OnFailure is the task's failure handler, or nil. If a task with a failure handler becomes a
	// dead letter, the servers create a failure task to handle it.
	OnFailure *FailureHandler `json:"on_failure,omitempty"`

	// Failure describes the dead letter that a failure task handles. It is nil for other tasks.
	Failure *FailedTask `json:"failure,omitempty"`

	// GiveUpAfter is the period after the task's run time in which its attempts may start, or 0.
	GiveUpAfter time.Duration `json:"-"` // JSON has give_up_after_seconds

	// GiveUpAt is when that period ends. It is zero once a graceful cancellation has been requested.
	GiveUpAt time.Time `json:"give_up_at,omitzero"`

	// Cost is how many starts the task counts as under a rate limit. 0 means the default, 1.
	Cost int `json:"cost,omitempty"`

	// SpawnedBy is the task that spawned this one as a child.
	SpawnedBy string `json:"spawned_by,omitempty"`

	// StepCount is the number of entries in the task's journal.
	StepCount int `json:"step_count,omitempty" api:"journal.total"`

	// Steps has the first 256 KiB of the journal, unless the payload is omitted. Client.Steps returns
	// the whole journal.
	Steps []Step `json:"steps,omitempty" api:"-"`

	// WaitingFor lists the signals and mailboxes that a suspended task waits for, at most 100.
	WaitingFor []string `json:"waiting_for,omitempty"`

	// Unreceived is the number of accepted signals and messages that the handler has not received.
	Unreceived int `json:"unreceived,omitempty"`

	// StepErrors has the most recent errors after which a step was retried, oldest first.
	StepErrors []TaskError `json:"step_errors,omitempty"`

	// FailingStep is the last failed attempt of a step that is still being retried, or nil.
	FailingStep *TaskError `json:"failing_step,omitempty"`

	// RunningStep is the oldest step whose function is running, as the worker last reported it, or
	// nil. It is not set in lists of tasks.
	RunningStep *RunningStep `json:"running_step,omitempty"`

	// StepRetryAt is when the earliest backoff of a step ends, if the task is suspended and waits for
	// one.
	StepRetryAt time.Time `json:"step_retry_at,omitzero"`

	// MissedSteps names up to 10 recorded steps that the handler had not reached when it last
	// suspended or completed.
	MissedSteps []string `json:"missed_steps,omitempty"`

	// CancelAt is when a graceful cancellation ends the task, if it has not ended by then.
	CancelAt        time.Time `json:"cancel_at,omitzero"`
	CancelDelivered bool      `json:"cancel_delivered,omitempty"` // the handler has been told of it

	// KeyPrefix is the start of the idempotency keys of the task's steps. If it is empty, the keys
	// start with the task's ID.
	KeyPrefix string `json:"key_prefix,omitempty"`

	// Iterations supports handlers that loop. A checkpoint can forget the steps whose names have a
	// given prefix, so that the names can be used again. Iterations maps the 256 most recently
	// forgotten prefixes to their current iterations. A step's idempotency key contains the highest
	// iteration among the prefixes of its name.
	Iterations map[string]uint32 `json:"iterations,omitempty" api:"journal.iterations"`

	// MessageDigests has digests of the IDs of the task's recent messages, so that an imported task
	// still rejects their duplicates.
	MessageDigests []uint64 `json:"message_digests,omitempty" api:"journal.message_digests"`

	// Redacted is set if the token has only the viewer role on the queue. Payload, Result and error
	// messages are then withheld.
	Redacted bool `json:"redacted,omitempty"`

	// Interruptions has the five most recent interruptions, oldest first.
	Interruptions []Interruption `json:"interruptions,omitempty"`

	// PayloadErr and ResultErr are set if Payload or Result could not be decoded. The error can be a
	// keyring.MissingKeyError, for example. The data is then returned as stored.
	PayloadErr error `json:"-" api:"-"`
	ResultErr  error `json:"-" api:"-"`
}

// Interruption is a lease that returned the task to its queue without counting as an attempt, for
// example because its worker stopped.
type Interruption struct {
	StartedAt time.Time `json:"started_at,omitzero"`
	EndedAt   time.Time `json:"ended_at,omitzero"`
	Attempt   int       `json:"attempt"`
	WorkerID  string    `json:"worker_id,omitempty"`
}

// RunningStep is a durable step whose function is running.
type RunningStep struct {
	Name string `json:"name"`
	// Age is how long this call of the function had run when the task was read. JSON has age_seconds.
	Age time.Duration `json:"-"`
}

// MarshalJSON uses the API's field names.
func (s RunningStep) MarshalJSON() ([]byte, error) {
	type plain RunningStep
	return json.Marshal(struct {
		plain
		AgeSeconds float64 `json:"age_seconds"`
	}{plain(s), s.Age.Seconds()})
}

// Progress is a worker's report on a running task.
type Progress struct {
	Percent int       `json:"percent"`
	Message string    `json:"message,omitempty"`
	At      time.Time `json:"at,omitzero"`
}

// MarshalJSON uses the API's field names.
func (t TaskInfo) MarshalJSON() ([]byte, error) {
	type plain TaskInfo
	return json.Marshal(struct {
		plain
		TimeoutSeconds      float64 `json:"timeout_seconds,omitzero"`
		UniqueWindowSeconds float64 `json:"unique_window_seconds,omitzero"`
		GiveUpAfterSeconds  float64 `json:"give_up_after_seconds,omitzero"`
	}{plain(t), t.Timeout.Seconds(), t.UniqueWindow.Seconds(), t.GiveUpAfter.Seconds()})
}

// LastError returns the last of Errors, or nil. A task can give up while it retries a step, so for
// an expired task it returns the last of StepErrors if that is newer.
func (t *TaskInfo) LastError() (last *TaskError) {
	if n := len(t.Errors); n > 0 {
		last = &t.Errors[n-1]
	}
	if n := len(t.StepErrors); n > 0 && t.Reason == "expired" {
		step := &t.StepErrors[n-1]
		if last == nil || step.At.After(last.At) {
			return step
		}
	}
	return last
}

// DecodeArgs unmarshals the payload into args.
func (t *TaskInfo) DecodeArgs(args any) error {
	if t.PayloadErr != nil {
		return fmt.Errorf("the payload can't be decoded: %w", t.PayloadErr)
	}
	return jsonvalue.Unmarshal(t.Payload, args)
}

// Bytes is a value that is stored and read unchanged, never as JSON. Use Result[Bytes] to read what
// a handler stored as a []byte.
type Bytes []byte

// DecodeResult unmarshals the JSON result into result. An empty result is an error, because it may
// have been omitted.
//
// A *Bytes receives exactly the stored bytes. A *[]byte is ambiguous: it receives them only if they
// are not JSON for a []byte, so the results [7,30], "done" and null are decoded.
func (t *TaskInfo) DecodeResult(result any) error {
	if t.ResultErr != nil {
		return fmt.Errorf("the result can't be decoded: %w", t.ResultErr)
	}
	if largevalue.IsDropped(t.Result) {
		return errors.New("the result was dropped, because it was too large or could not be encoded")
	}

	if raw, ok := result.(*Bytes); ok && len(t.Result) > 0 {
		*raw = bytes.Clone(t.Result)
		return nil
	}

	// A *[]byte receives the stored bytes if they cannot be unmarshaled into it.
	err := jsonvalue.Unmarshal(t.Result, result)
	if raw, ok := result.(*[]byte); ok && err != nil && len(t.Result) > 0 {
		*raw = bytes.Clone(t.Result)
		return nil
	}
	return err
}

// complete finishes the conversion from the API's message. It clears OnParentFailure for a task
// without parents, to which the policy does not apply.
func (t *TaskInfo) complete(*rowlockv1.Task) {
	if len(t.Dependencies) == 0 {
		t.OnParentFailure = ""
	}
}

// seconds converts the API's seconds to a duration. It rounds to microseconds, the servers'
// precision, and limits the result to the longest duration.
func seconds(s float64) time.Duration {
	const maxMicros = float64(math.MaxInt64 / int64(time.Microsecond))
	return time.Duration(min(math.Round(s*1e6), maxMicros)) * time.Microsecond
}

// timeOf converts a protobuf timestamp to a time. It returns the zero time for nil.
func timeOf(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.AsTime()
}
