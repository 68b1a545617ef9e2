package message

import (
	"sync"

	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// This file converts the API's new tasks (pb.NewTask) to those of the state machine
// (task.NewTask). It checks everything that needs no state, so that an invalid task is rejected
// before it reaches the Raft log. rpc/rowlockv1/task.proto describes each field.
//
// NewTasks converts a request by calling NewTask for each task, which has three steps:
//
//  1. CheckWords rejects control characters.
//  2. convertFields converts the payload (payload.go) and the options, with one function for each
//     group of options, such as setTimes.
//  3. setDependencies (dependency.go) converts the references to the task's parents.
//
// The steps are separate because graphs (graph.go) and imports (import.go) combine them
// differently.
//
// Errors name the API's fields. The first argument of checks such as CheckLength is a prefix for
// that name, which is empty for a task's own fields.

// NewTasks validates and converts the tasks of an Enqueue request. One invalid task rejects the
// whole request. The result shares the request's strings and payloads. The caller may pass it to
// Reuse when it is no longer needed.
func NewTasks(in []*pb.NewTask) ([]task.NewTask, error) {
	if len(in) == 0 {
		return nil, fault.Invalid("tasks is required: at least one task")
	}
	if len(in) > MaxBatchTasks {
		return nil, fault.OverLimit("tasks", len(in), "tasks", MaxBatchTasks, fault.SplitRequest)
	}

	out := newTaskList(len(in))
	size := 0
	for i, t := range in {
		if err := NewTask(&out[i], t); err != nil {
			return nil, InTask(err, i, len(in))
		}
		size += SizeOf(&out[i]) - newTaskOverhead // the limit excludes the fixed cost per task
	}
	if size > MaxBatchBytes {
		return nil, fault.OverLimit("tasks", size, "bytes", MaxBatchBytes, fault.SplitRequest)
	}
	return out, nil
}

// InTask prefixes an error with the index i of its task among the n tasks of a request. The index
// is omitted if there is only one task.
func InTask(err error, i, n int) error {
	if n == 1 {
		return err
	}
	return fault.Invalid("tasks[%d].%v", i, err)
}

// NewTask validates t and converts it into out. It is not for the tasks of a graph (EnqueueGraph),
// which can depend on each other by name.
func NewTask(out *task.NewTask, t *pb.NewTask) error {
	if err := checkAndConvert(out, t); err != nil {
		return err
	}
	return setDependencies(out, t, nil)
}

// checkAndConvert calls CheckWords and then convertFields. Imports skip CheckWords, because earlier
// versions accepted control characters.
func checkAndConvert(out *task.NewTask, t *pb.NewTask) error {
	if err := CheckWords(t); err != nil {
		return err
	}
	return convertFields(out, t)
}

// CheckWords rejects control characters in a task's kind, keys, trace context and labels. They
// cannot be sent in webhook headers, and are invisible in lists.
func CheckWords(t *pb.NewTask) error {
	words := [...]struct{ field, text string }{
		{"kind", t.GetKind()},
		{"unique_key", t.GetUniqueKey()},
		{"fair_key", t.GetFairKey()},
		{"singleton_key", t.GetSingletonKey()},
		{"sticky_key", t.GetStickyKey()},
		{"trace_context", t.GetTraceContext()},
		{"on_failure.kind", t.GetOnFailure().GetKind()},
	}
	for _, word := range &words {
		if hasControl(word.text) {
			return fault.Invalid("%s %q has a control character, such as a newline: remove it",
				word.field, Clip(word.text))
		}
	}

	lists := [...]struct {
		field  string
		labels map[string]string
	}{
		{"labels", t.GetLabels()},
		{"require", t.GetRequire()},
	}
	for _, list := range &lists {
		for key, value := range list.labels {
			if hasControl(key) || hasControl(value) {
				return fault.Invalid("%s[%q] %q has a control character, such as a newline: remove it",
					list.field, Clip(key), Clip(value))
			}
		}
	}
	return nil
}

// hasControl reports whether s contains a character of Unicode category Cc, without decoding it.
func hasControl(s string) bool {
	for i := range len(s) {
		switch {
		case s[i] < ' ', s[i] == 0x7f: // U+0000 to U+001F, and DEL
			return true
		case s[i] == 0xc2 && i+1 < len(s) && s[i+1] < 0xa0: // U+0080 to U+009F in UTF-8
			return true
		}
	}
	return false
}

// convertFields validates and converts all fields of a task except its dependencies.
func convertFields(out *task.NewTask, t *pb.NewTask) error {
	if t == nil {
		return fault.Invalid("queue is required: the queue's name")
	}
	if !ValidQueue(t.GetQueue()) {
		return CheckQueue("", "queue", t.GetQueue())
	}
	out.Queue = t.GetQueue()
	out.Kind = t.GetKind()

	payload, err := Payload(t.GetPayload(), t.GetPayloadJson())
	if err != nil {
		return err
	}
	out.Payload = payload

	out.Priority = protocol.DefaultPriority
	if t.Priority != nil {
		if err := CheckPriority("", t.GetPriority()); err != nil {
			return err
		}
		out.Priority = uint8(t.GetPriority())
	}

	if err := setTimes(out, t); err != nil {
		return err
	}
	if err := setRetryPolicy(out, t); err != nil {
		return err
	}
	if err := setGiveUpAndCost(out, t); err != nil {
		return err
	}
	if err := setUnique(out, t); err != nil {
		return err
	}
	if err := setFormerKinds(out, t); err != nil {
		return err
	}
	if err := setOnFailure(out, t); err != nil {
		return err
	}
	return setAttributes(out, t)
}

// setTimes validates and converts when a task may run, and for how long.
func setTimes(out *task.NewTask, t *pb.NewTask) (err error) {
	if t.GetDelaySeconds() != 0 && t.GetRunAt() != nil {
		return fault.Invalid("delay_seconds and run_at are mutually exclusive")
	}

	out.Delay, err = Microseconds("", "delay_seconds", t.GetDelaySeconds())
	if err != nil {
		return err
	}
	out.RunAt, err = Moment("", "run_at", t.GetRunAt())
	if err != nil {
		return err
	}
	out.Timeout, err = Microseconds("", "timeout_seconds", t.GetTimeoutSeconds())
	if err != nil {
		return err
	}
	out.TTL, err = Microseconds("", "ttl_seconds", t.GetTtlSeconds())
	return err
}

// setRetryPolicy validates and converts how many times and how soon a task is retried.
func setRetryPolicy(out *task.NewTask, t *pb.NewTask) (err error) {
	out.MaxAttempts, err = Attempts("max_attempts", t.GetMaxAttempts())
	if err != nil {
		return err
	}
	out.MaxWorkerDeaths, err = Deaths("max_worker_deaths", t.GetMaxWorkerDeaths())
	if err != nil {
		return err
	}
	out.Backoff, err = Backoff("", t.GetBackoff())
	return err
}

// CheckGiveUpAndCost checks the ranges of give_up_after_seconds and cost. An explicit 0 is an
// error, because the caller may have computed it, and would not expect it to mean the default.
func CheckGiveUpAndCost(t *pb.NewTask) error {
	period := t.GetGiveUpAfterSeconds()
	inRange := period > 0 && period <= maxDurationSeconds // false for NaN
	if t.GiveUpAfterSeconds != nil && !inRange {
		return fault.Invalid("give_up_after_seconds must be more than 0 and at most 100 years")
	}
	if t.Cost != nil && (t.GetCost() < 1 || t.GetCost() > protocol.MaxCost) {
		return fault.Invalid("cost must be 1 to 1,000,000")
	}
	return nil
}

// setGiveUpAndCost validates and converts a task's give_up_after_seconds and cost.
func setGiveUpAndCost(out *task.NewTask, t *pb.NewTask) (err error) {
	if err := CheckGiveUpAndCost(t); err != nil {
		return err
	}
	out.Cost = t.GetCost()
	out.GiveUpAfter, err = Microseconds("", "give_up_after_seconds", t.GetGiveUpAfterSeconds())
	return err
}

// setUnique validates and converts the unique key, which deduplicates tasks, and the mode, which
// says what happens if another task has the key. It must run after setTimes, because setDebounce
// reads the delay.
func setUnique(out *task.NewTask, t *pb.NewTask) (err error) {
	if err := CheckLength("", "unique_key", t.GetUniqueKey(), MaxUniqueKey); err != nil {
		return err
	}
	out.UniqueKey = t.GetUniqueKey()
	out.UniqueWindow, err = Microseconds("", "unique_window_seconds", t.GetUniqueWindowSeconds())
	if err != nil {
		return err
	}

	switch t.GetUniqueMode() {
	case pb.UniqueMode_unique_default, pb.UniqueMode_reject:
		out.UniqueMode = task.UniqueReject
	case pb.UniqueMode_return:
		out.UniqueMode = task.UniqueReturn
	case pb.UniqueMode_replace:
		out.UniqueMode = task.UniqueReplace
	case pb.UniqueMode_debounce:
		if err := setDebounce(out, t); err != nil {
			return err
		}
	default:
		return fault.Invalid("unique_mode %d is unknown: reject, return, replace or debounce",
			int32(t.GetUniqueMode()))
	}

	if out.UniqueMode != task.UniqueDebounce && t.GetDebounceMaxSeconds() != 0 {
		return fault.Invalid("debounce_max_seconds requires unique_mode debounce")
	}
	needsKey := out.UniqueWindow != 0 || t.GetUniqueMode() != pb.UniqueMode_unique_default
	if needsKey && out.UniqueKey == "" {
		return fault.Invalid("unique_key is required with unique_mode or unique_window_seconds")
	}
	return nil
}

// setDebounce validates and converts the options of a debounced task. Each enqueue with the same
// unique key restarts the delay of such a task. MaxWait, if set, bounds the total wait.
func setDebounce(out *task.NewTask, t *pb.NewTask) (err error) {
	out.UniqueMode = task.UniqueDebounce
	out.MaxWait, err = Microseconds("", "debounce_max_seconds", t.GetDebounceMaxSeconds())
	if err != nil {
		return err
	}
	switch {
	case out.Delay == 0:
		return fault.Invalid("delay_seconds is required with unique_mode debounce: it sets the quiet period")
	case out.UniqueWindow != 0:
		return fault.Invalid(
			"unique_window_seconds cannot be combined with unique_mode debounce: the task holds the key until it runs")
	case out.MaxWait != 0 && out.MaxWait < out.Delay:
		return fault.Invalid("debounce_max_seconds must not be below delay_seconds")
	}
	return nil
}

// setFormerKinds validates and converts the kinds that a task had before it was renamed.
func setFormerKinds(out *task.NewTask, t *pb.NewTask) error {
	kinds := t.GetFormerKinds()
	if len(kinds) > maxFormerKinds {
		return fault.OverLimit("former_kinds", len(kinds), "kinds", maxFormerKinds, "remove the oldest")
	}
	for i, kind := range kinds {
		if len(kind) > MaxKind || hasControl(kind) {
			return fault.Invalid("former_kinds[%d] must have at most %d bytes, and no control character", i, MaxKind)
		}
	}
	out.FormerKinds = kinds
	return nil
}

// setAttributes validates and converts the options that group or describe tasks: the fair,
// singleton and sticky keys, the trace context, the labels and the batch. It also checks the length
// of the kind.
func setAttributes(out *task.NewTask, t *pb.NewTask) (err error) {
	if err := CheckLength("", "kind", t.GetKind(), MaxKind); err != nil {
		return err
	}
	if err := CheckLength("", "fair_key", t.GetFairKey(), MaxFairKey); err != nil {
		return err
	}
	if err := CheckLength("", "trace_context", t.GetTraceContext(), maxTraceContext); err != nil {
		return err
	}
	if err := CheckLength("", "singleton_key", t.GetSingletonKey(), MaxSingletonKey); err != nil {
		return err
	}
	if err := CheckLength("", "sticky_key", t.GetStickyKey(), MaxStickyKey); err != nil {
		return err
	}

	out.FairKey = t.GetFairKey()
	out.TraceContext = t.GetTraceContext()
	out.SingletonKey = t.GetSingletonKey()
	out.StickyKey = t.GetStickyKey()
	out.Ordered = t.GetOrdered()
	switch {
	case out.Ordered && out.SingletonKey == "":
		return fault.Invalid("singleton_key is required with ordered: it identifies the tasks that run in order")
	case out.Ordered && out.StickyKey != "":
		return fault.Invalid("ordered cannot be combined with sticky_key: later tasks would overtake one that waits for its worker")
	}

	out.Require, err = Labels("require", t.GetRequire())
	if err != nil {
		return err
	}
	out.Labels, err = Labels("labels", t.GetLabels())
	if err != nil {
		return err
	}
	if t.GetBatchId() != "" {
		out.Batch, err = BatchID("batch_id", t.GetBatchId())
	}
	return err
}

// minPooledTasks and maxPooledTasks bound the lengths of pooled slices. Shorter slices are cheap to
// allocate, and longer ones are rare.
const (
	minPooledTasks = 32
	maxPooledTasks = 2 * PartTasks
)

// taskLists holds the slices that NewTasks returns, to save a large allocation per request.
//
// Invariant: every element of a pooled slice is zero.
var taskLists = sync.Pool{New: func() any { return new([]task.NewTask) }}

// newTaskList returns n empty tasks, from the pool if possible.
func newTaskList(n int) []task.NewTask {
	if n < minPooledTasks || n > maxPooledTasks {
		return make([]task.NewTask, n)
	}
	list := taskLists.Get().(*[]task.NewTask)
	if cap(*list) < n {
		return make([]task.NewTask, n)
	}
	return (*list)[:n]
}

// Reuse returns a slice from NewTasks to the pool. Nothing may still refer to its elements,
// including a command in flight.
func Reuse(list []task.NewTask) {
	if n := len(list); n < minPooledTasks || n > maxPooledTasks {
		return
	}
	clear(list)
	taskLists.Put(&list)
}
