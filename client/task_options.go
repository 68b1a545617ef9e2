package client

import (
	"encoding/json"
	"maps"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// An Option only sets fields of the API's NewTask; args.go applies the options to a task. Each
// exported function that returns an Option must be listed in docs/reference/task-options.md, which
// a test in cmd/rowlock checks.

// Option configures a task to enqueue. Unset options default to the queue's settings, and the
// servers validate the values. An option copies its arguments when it is created.
type Option func(*rowlockv1.NewTask)

// Queue selects a queue other than [DefaultQueue]. A queue is created by its first task.
func Queue(name string) Option {
	return func(t *rowlockv1.NewTask) { t.Queue = name }
}

// Priority sets the priority, from 0 to 9. 9 is leased first, and the default is 5.
func Priority(priority int) Option {
	return func(t *rowlockv1.NewTask) {
		// A plain conversion to uint32 could wrap an out-of-range priority around to a valid one.
		// After the clamp, an invalid priority stays invalid (-1 becomes the largest uint32), so
		// the servers refuse it.
		t.Priority = new(uint32(min(max(priority, -1), 1<<16)))
	}
}

// Delay postpones the task by d, counted from when the servers accept it. A negative d means no
// delay.
func Delay(d time.Duration) Option {
	return func(t *rowlockv1.NewTask) { t.DelaySeconds = max(d, 0).Seconds() }
}

// RunAt postpones the task until the given time.
func RunAt(at time.Time) Option {
	return func(t *rowlockv1.NewTask) { t.RunAt = timestamppb.New(at) }
}

// MaxAttempts sets the number of failed attempts after which the task is dead-lettered.
func MaxAttempts(n int) Option {
	return func(t *rowlockv1.NewTask) { t.MaxAttempts = bounded(n) }
}

// MaxWorkerDeaths sets the number of workers that may die while running the task before it is
// dead-lettered.
func MaxWorkerDeaths(n int) Option {
	return func(t *rowlockv1.NewTask) { t.MaxWorkerDeaths = bounded(n) }
}

// OnFinalFailure gives the task a failure handler. Each time that the task becomes a dead letter,
// the servers create one failure task of the given kind, with the task's payload and labels; see
// worker.HandleFailure. An empty queue means the queue in which the task fails.
//
// The kind must differ from the task's own.
func OnFinalFailure(kind, queue string) Option {
	return func(t *rowlockv1.NewTask) {
		t.OnFailure = &rowlockv1.FailureHandler{Kind: kind, Queue: queue}
	}
}

// bounded converts n to a uint32. A negative or oversized n becomes the maximum value, which the
// servers refuse.
func bounded(n int) uint32 {
	if n < 0 {
		return math.MaxUint32
	}
	return uint32(min(uint64(n), math.MaxUint32))
}

// Timeout limits the duration of each attempt.
func Timeout(d time.Duration) Option {
	return func(t *rowlockv1.NewTask) { t.TimeoutSeconds = d.Seconds() }
}

// TTL dead-letters the task as expired if it has not started within d.
func TTL(d time.Duration) Option {
	return func(t *rowlockv1.NewTask) { t.TtlSeconds = d.Seconds() }
}

// GiveUpAfter limits how long the task keeps trying. Unlike TTL, it still applies after the task
// has started. Once d has passed since the task's run time, no attempt starts or resumes, and a
// waiting task is dead-lettered as expired. A running attempt may finish.
//
// d must be more than 0 and at most 100 years.
func GiveUpAfter(d time.Duration) Option {
	return func(t *rowlockv1.NewTask) { t.GiveUpAfterSeconds = new(d.Seconds()) }
}

// Cost makes each start of the task count as n starts under the rate limits of its queue and fair
// key. The task itself starts as soon as a task of cost 1 could, and the tasks after it wait longer
// to make up for the rest of its cost.
//
// n must be 1 to 1,000,000. The default is 1.
func Cost(n int) Option {
	return func(t *rowlockv1.NewTask) { t.Cost = new(bounded(n)) }
}

// Unique refuses the task with ErrConflict while an unfinished task in the queue has the same key.
// UniqueMode selects an action other than refusing, and UniqueFor holds the key for a fixed time.
func Unique(key string) Option {
	return func(t *rowlockv1.NewTask) { t.UniqueKey = key }
}

// Mode is the action to take when a task's unique key is in use.
type Mode = rowlockv1.UniqueMode

// The modes of a unique key.
const (
	// Reject refuses the new task with ErrConflict.
	Reject = rowlockv1.UniqueMode_reject
	// Return returns the existing task, with Receipt.Existing set. If that is of another kind, the
	// new task is refused.
	Return = rowlockv1.UniqueMode_return
	// Replace cancels the existing task and accepts the new one, unless the existing task is running,
	// is suspended, has recorded steps or is of another kind.
	Replace = rowlockv1.UniqueMode_replace
	// Debounced merges the new task into the existing one. The option Debounce sets this mode.
	Debounced = rowlockv1.UniqueMode_debounce
)

// UniqueMode sets what happens if the task's unique key is in use. The default is Reject.
func UniqueMode(mode Mode) Option {
	return func(t *rowlockv1.NewTask) { t.UniqueMode = mode }
}

// Debounce merges calls with the same unique key into one task. The task runs with the latest
// arguments once there has been no call for delay, and at most limit after the first call (0 is
// unlimited). Later calls replace only the arguments, the labels and the run time, and their
// Receipts have Existing set. A task that is running, is suspended, has recorded steps or is of
// another kind is not changed: the call creates a new task, which takes over the key. That task
// waits for the end of a running one of its kind that has recorded no steps.
func Debounce(key string, delay, limit time.Duration) Option {
	return func(t *rowlockv1.NewTask) {
		t.UniqueKey = key
		t.UniqueMode = rowlockv1.UniqueMode_debounce
		t.DelaySeconds = delay.Seconds()
		t.DebounceMaxSeconds = limit.Seconds()
	}
}

// UniqueFor holds the unique key for window after the task is enqueued, regardless of when the task
// finishes.
func UniqueFor(window time.Duration) Option {
	return func(t *rowlockv1.NewTask) { t.UniqueWindowSeconds = window.Seconds() }
}

// FairKey sets a fairness key, such as a tenant ID. The keys in a queue take turns, so one key's
// backlog does not delay the others. QueueSettings has per-key weights and limits.
func FairKey(key string) Option {
	return func(t *rowlockv1.NewTask) { t.FairKey = key }
}

// Singleton runs only one task with this key at a time in the queue. The others wait without
// blocking other tasks.
func Singleton(key string) Option {
	return func(t *rowlockv1.NewTask) { t.SingletonKey = key }
}

// Ordered is like Singleton, but also runs the key's tasks in order, ignoring priority. A task
// holds the key between attempts, until it is completed, dead-lettered or cancelled. Ordered cannot
// be combined with Sticky.
func Ordered(key string) Option {
	return func(t *rowlockv1.NewTask) {
		t.SingletonKey = key
		t.Ordered = true
	}
}

// Sticky prefers the worker that last ran a task with this key in the queue, to benefit from its
// caches. The task waits for that worker for up to QueueSettings.StickyWait.
func Sticky(key string) Option {
	return func(t *rowlockv1.NewTask) { t.StickyKey = key }
}

// Require restricts the task to workers with this label. The label "pool" matches the worker's
// pool. The task waits until such a worker is available.
func Require(key, value string) Option {
	return func(t *rowlockv1.NewTask) {
		if t.Require == nil {
			t.Require = make(map[string]string, 2)
		}
		t.Require[key] = value
	}
}

// Label adds a label, which is stored and displayed with the task.
func Label(key, value string) Option {
	return func(t *rowlockv1.NewTask) {
		if t.Labels == nil {
			t.Labels = make(map[string]string, 4)
		}
		t.Labels[key] = value
	}
}

// Labels adds labels.
func Labels(labels map[string]string) Option {
	labels = maps.Clone(labels)
	return func(t *rowlockv1.NewTask) {
		for key, value := range labels {
			Label(key, value)(t)
		}
	}
}

// TraceContext sets the producer's W3C traceparent, so that the worker can continue the trace.
func TraceContext(traceparent string) Option {
	return func(t *rowlockv1.NewTask) { t.TraceContext = traceparent }
}

// Backoff sets the delay after a failed attempt.
func Backoff(policy BackoffPolicy) Option {
	policy.Delays = slices.Clone(policy.Delays)
	return func(t *rowlockv1.NewTask) { t.Backoff = policy.proto() }
}

// DependsOn runs the task after all given tasks complete.
func DependsOn(ids ...string) Option {
	ids = slices.Clone(ids)
	return func(t *rowlockv1.NewTask) { t.DependsOn = append(t.DependsOn, ids...) }
}

// InBatch adds the task to a batch. The task is refused with ErrBatchClosed unless the batch is
// open, or the context is that of a running task in the batch. See Client.Batches.
func InBatch(id string) Option {
	return func(t *rowlockv1.NewTask) { t.BatchId = id }
}

// BackoffPolicy defines the delay after a failed attempt: Initial * Multiplier^(failures-1), capped
// at Maximum. Jitter then selects a delay between half of that and all of it. Delays overrides the
// formula, and its last element repeats. The zero value selects the queue's policy, which defaults
// to 1 s doubling up to 1 h.
type BackoffPolicy struct {
	Initial    time.Duration
	Maximum    time.Duration // the default is the larger of 1 h and Initial
	Multiplier float64       // at least 1, with up to three decimals
	Delays     []time.Duration
}

func (p BackoffPolicy) proto() *rowlockv1.Backoff {
	backoff := &rowlockv1.Backoff{
		InitialSeconds: p.Initial.Seconds(),
		MaximumSeconds: p.Maximum.Seconds(),
		Multiplier:     p.Multiplier,
	}
	for _, delay := range p.Delays {
		backoff.DelaysSeconds = append(backoff.DelaysSeconds, delay.Seconds())
	}
	return backoff
}

// IsZero reports whether nothing is set.
func (p BackoffPolicy) IsZero() bool {
	return p.Initial == 0 && p.Maximum == 0 && p.Multiplier == 0 && len(p.Delays) == 0
}

// MarshalJSON uses the API's field names.
func (p BackoffPolicy) MarshalJSON() ([]byte, error) {
	backoff := p.proto()
	return json.Marshal(struct {
		Initial    float64   `json:"initial_seconds,omitzero"`
		Maximum    float64   `json:"maximum_seconds,omitzero"`
		Multiplier float64   `json:"multiplier,omitzero"`
		Delays     []float64 `json:"delays_seconds,omitempty"`
	}{
		Initial:    backoff.InitialSeconds,
		Maximum:    backoff.MaximumSeconds,
		Multiplier: backoff.Multiplier,
		Delays:     backoff.DelaysSeconds,
	})
}

// When is the outcome that a parent must have for a dependent task to run. A parent is a task that
// another task depends on.
type When string

// The kinds of dependencies.
const (
	// OnSuccess requires the parent to have completed.
	OnSuccess When = "success"
	// OnFailure requires the parent to be dead-lettered, cancelled or deleted. If the parent
	// completes, the dependent task is cancelled with the reason not_needed.
	OnFailure When = "failure"
	// OnEnd requires the parent to have ended, with any outcome.
	OnEnd When = "any"
)

func (w When) proto() rowlockv1.Dependency_When {
	return rowlockv1.Dependency_When(rowlockv1.Dependency_When_value[string(w)])
}

// Dependency identifies a parent task that another task waits for.
type Dependency struct {
	TaskID string `json:"task_id"`
	When   When   `json:"when"`
}

// DependsOnFailure runs the task only if all given tasks fail, for example to compensate for them.
// If one of them completes, the task is cancelled, as described for [OnFailure].
func DependsOnFailure(ids ...string) Option { return dependOnIDs(OnFailure, ids) }

// DependsOnEnd runs the task after all given tasks finish, whatever their outcome.
func DependsOnEnd(ids ...string) Option { return dependOnIDs(OnEnd, ids) }

// dependOnIDs returns an option that adds parents by their task IDs.
func dependOnIDs(when When, ids []string) Option {
	ids = slices.Clone(ids)
	return func(t *rowlockv1.NewTask) {
		for _, id := range ids {
			parent := &rowlockv1.Dependency{TaskId: id, When: when.proto()}
			t.Dependencies = append(t.Dependencies, parent)
		}
	}
}

// CancelOnParentFailure cancels the task, instead of dead-lettering it, when a required parent can
// no longer complete. The reason is dependency_failed in both cases. A workflow's task is a dead
// letter for as long as that parent is, so that a retry runs both.
func CancelOnParentFailure() Option {
	return func(t *rowlockv1.NewTask) { t.OnParentFailure = rowlockv1.ParentFailure_cancel }
}

// After runs a task in a graph after the named tasks of the same graph complete.
func After(refs ...string) Option { return dependOnRefs(OnSuccess, refs) }

// AfterFailure runs a task in a graph only if the named tasks of the same graph fail. If one of
// them completes, the task is cancelled, as described for [OnFailure].
func AfterFailure(refs ...string) Option { return dependOnRefs(OnFailure, refs) }

// AfterEnd runs a task in a graph after the named tasks of the same graph finish, whatever their
// outcome.
func AfterEnd(refs ...string) Option { return dependOnRefs(OnEnd, refs) }

// dependOnRefs returns an option that adds parents by their names in the task's graph.
func dependOnRefs(when When, refs []string) Option {
	refs = slices.Clone(refs)
	return func(t *rowlockv1.NewTask) {
		for _, ref := range refs {
			parent := &rowlockv1.Dependency{Ref: ref, When: when.proto()}
			t.Dependencies = append(t.Dependencies, parent)
		}
	}
}
