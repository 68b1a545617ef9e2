package message

import (
	"bytes"
	"encoding/json"
	"math"
	"slices"
	"sync"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// This file converts the API's new tasks to those of the state machine. It checks what needs no
// state, before anything is proposed. Errors name the API's fields. The first argument of checks
// such as CheckLength is a prefix for that name, which is empty for a task's own fields.

// defaultPriority is the priority of a task that does not set one. It is in the middle of the
// range from 0 to 9, so that other tasks can go before or after it.
const defaultPriority = 5

// NewTasks validates and converts the tasks of an Enqueue request. One invalid task rejects the
// whole request. The result shares the request's strings and payloads.
func (l Limits) NewTasks(in []*pb.NewTask) ([]task.NewTask, error) {
	if len(in) == 0 {
		return nil, fault.Invalid("tasks is required: at least one task")
	}
	if len(in) > l.BatchTasks {
		return nil, fault.OverLimit("tasks", len(in), "tasks", l.BatchTasks, fault.SplitRequest)
	}

	out := newList(len(in))
	size := 0
	for i, t := range in {
		if err := l.NewTask(&out[i], t); err != nil {
			return nil, InTask(err, i, len(in))
		}
		size += SizeOf(&out[i]) - newTaskOverhead
	}
	if size > l.BatchBytes {
		return nil, fault.OverLimit("tasks", size, "bytes", l.BatchBytes, fault.SplitRequest)
	}
	return out, nil
}

// NewTask validates and converts a task that is not part of a graph.
func (l Limits) NewTask(out *task.NewTask, t *pb.NewTask) error {
	if err := l.newTaskChecked(out, t); err != nil {
		return err
	}
	return setDependencies(out, t, nil)
}

// newTaskChecked is newTaskFields with CheckWords. Imports skip that check, because earlier
// versions accepted control characters.
func (l Limits) newTaskChecked(out *task.NewTask, t *pb.NewTask) error {
	if err := CheckWords(t); err != nil {
		return err
	}
	return l.newTaskFields(out, t)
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

// newTaskFields validates and converts all fields of a task except its dependencies.
func (l Limits) newTaskFields(out *task.NewTask, t *pb.NewTask) error {
	if t == nil {
		return fault.Invalid("queue is required: the queue's name")
	}
	if !ValidQueue(t.GetQueue()) {
		return CheckQueue("", "queue", t.GetQueue())
	}
	out.Queue = t.GetQueue()
	out.Kind = t.GetKind()

	payload, err := l.Payload(t.GetPayload(), t.GetPayloadJson())
	if err != nil {
		return err
	}
	out.Payload = payload

	out.Priority = defaultPriority
	if t.Priority != nil {
		if err := CheckPriority("", t.GetPriority()); err != nil {
			return err
		}
		out.Priority = uint8(t.GetPriority())
	}

	if err := setTimes(out, t); err != nil {
		return err
	}
	if err := setLimits(out, t); err != nil {
		return err
	}
	if err := setUnique(out, t); err != nil {
		return err
	}
	if err := setOnFailure(out, t); err != nil {
		return err
	}
	return setAttributes(out, t)
}

// Payload returns a task's payload, given as either bytes or a JSON value, and checks its size.
// A JSON value is encoded compactly.
func (l Limits) Payload(payload []byte, value *structpb.Value) ([]byte, error) {
	return bytesOrJSON("payload", payload, value, l.PayloadBytes)
}

// Result is like Payload for a task's result.
func (l Limits) Result(result []byte, value *structpb.Value) ([]byte, error) {
	return bytesOrJSON("result", result, value, l.ResultBytes)
}

// bytesOrJSON returns the content of a field that has a second form, FIELD_json.
func bytesOrJSON(field string, data []byte, value *structpb.Value, limit int) ([]byte, error) {
	if value != nil {
		if len(data) > 0 {
			return nil, fault.Invalid("%s and %s_json are mutually exclusive", field, field)
		}
		var err error
		data, err = encodeJSON(field, value)
		if err != nil {
			return nil, err
		}
	}

	if len(data) > limit {
		return nil, fault.OverLimit(field, len(data), "bytes", limit,
			"store the data elsewhere and pass a reference")
	}
	return data, nil
}

// InTask prefixes an error with the index i of its task, unless the request has only one task.
func InTask(err error, i, n int) error {
	if n == 1 {
		return err
	}
	return fault.Invalid("tasks[%d].%v", i, err)
}

// encodeJSON encodes a value deterministically.
func encodeJSON(field string, v *structpb.Value) ([]byte, error) {
	if !isJSON(v) {
		return nil, fault.Invalid("%s_json is not valid JSON", field)
	}

	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v.AsInterface()); err != nil {
		return nil, fault.Invalid("%s_json is not valid JSON: %v", field, err)
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), nil
}

// isJSON reports whether v can be represented in JSON, which has no NaN, infinity or value
// without a kind.
func isJSON(v *structpb.Value) bool {
	switch k := v.GetKind().(type) {
	case nil:
		return false
	case *structpb.Value_NumberValue:
		return !math.IsNaN(k.NumberValue) && !math.IsInf(k.NumberValue, 0)
	case *structpb.Value_ListValue:
		for _, e := range k.ListValue.GetValues() {
			if !isJSON(e) {
				return false
			}
		}
	case *structpb.Value_StructValue:
		for _, e := range k.StructValue.GetFields() {
			if !isJSON(e) {
				return false
			}
		}
	}
	return true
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

// setLimits validates and converts how often and how soon a task is retried.
func setLimits(out *task.NewTask, t *pb.NewTask) (err error) {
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

// setUnique validates and converts the unique key and its options. It must run after setTimes,
// because a debounced task needs its delay.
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

// setDebounce validates and converts the options of a debounced task.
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

// setAttributes validates and converts a task's other keys, its labels and its batch.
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

// setDependencies validates and converts a task's dependencies. For a task in a graph, refs
// maps each ref to its task's position, starting at 1. Otherwise refs is nil.
func setDependencies(out *task.NewTask, t *pb.NewTask, refs map[string]uint32) (err error) {
	out.DependsOn, err = TaskIDs("", "depends_on", t.GetDependsOn(), MaxParents)
	if err != nil {
		return err
	}
	if n := len(t.GetDependsOn()) + len(t.GetDependencies()); n > MaxParents {
		return fault.Invalid("dependencies and depends_on have %d tasks, but may have at most %d: use a batch to wait for more",
			n, MaxParents)
	}

	switch t.GetOnParentFailure() {
	case pb.ParentFailure_parent_failure_default, pb.ParentFailure_dead_letter:
	case pb.ParentFailure_cancel:
		out.OnParentFailure = task.ParentFailureCancel
	default:
		return fault.Invalid("on_parent_failure %d is unknown: dead_letter or cancel",
			int32(t.GetOnParentFailure()))
	}

	if t.GetRef() != "" && refs == nil {
		return fault.Invalid("ref is only allowed in a graph: omit it, or use EnqueueGraph")
	}
	out.Ref = t.GetRef()

	for i, d := range t.GetDependencies() {
		e, err := edge(i, d, refs)
		if err != nil {
			return err
		}
		if hasParent(out, e) {
			return fault.Invalid("dependencies[%d] lists %s a second time",
				i, d.GetTaskId()+d.GetRef())
		}
		out.Edges = append(out.Edges, e)
	}
	return nil
}

// edge validates and converts the i-th dependency of a task.
func edge(i int, dependency *pb.Dependency, refs map[string]uint32) (out task.Edge, err error) {
	switch dependency.GetWhen() {
	case pb.Dependency_unspecified, pb.Dependency_success:
	case pb.Dependency_failure:
		out.When = task.OnFailure
	case pb.Dependency_any:
		out.When = task.OnAny
	default:
		return out, fault.Invalid("dependencies[%d].when %d is unknown: success, failure or any",
			i, int32(dependency.GetWhen()))
	}

	id := dependency.GetTaskId()
	ref := dependency.GetRef()
	switch {
	case id != "" && ref != "":
		err = fault.Invalid("dependencies[%d] has both task_id and ref: set only one", i)
	case id != "":
		out.Parent, err = parentByID(i, id)
	case ref != "":
		out.Member, err = parentByRef(i, ref, refs)
	default:
		err = fault.Invalid("dependencies[%d].task_id is required, or ref in a graph", i)
	}
	return out, err
}

// parentByID parses the task_id of the i-th dependency.
func parentByID(i int, text string) (task.ID, error) {
	id, err := task.ParseID(text)
	if err != nil {
		return 0, fault.Invalid("dependencies[%d].task_id %q is %v", i, Clip(text), err)
	}
	if id == 0 {
		return 0, fault.Invalid(
			"dependencies[%d].task_id is not a valid task ID: IDs start at 1", i)
	}
	return id, nil
}

// parentByRef returns the position in the graph that the ref of the i-th dependency names.
func parentByRef(i int, ref string, refs map[string]uint32) (uint32, error) {
	if refs == nil {
		return 0, fault.Invalid("dependencies[%d].ref is only allowed in a graph: use task_id", i)
	}
	position := refs[ref]
	if position == 0 {
		return 0, fault.Invalid("dependencies[%d].ref %q is not a task in the graph: use a ref from the graph, or task_id for an existing task",
			i, Clip(ref))
	}
	return position, nil
}

// hasParent reports whether t already depends on the parent of e, under any condition.
func hasParent(t *task.NewTask, e task.Edge) bool {
	for _, other := range t.Edges {
		if other.Parent == e.Parent && other.Member == e.Member {
			return true
		}
	}
	return e.Parent != 0 && slices.Contains(t.DependsOn, e.Parent)
}

// minList and maxList are the range of slice lengths that are pooled. Shorter slices are cheap to
// allocate. Longer ones are rare.
const (
	minList = 32
	maxList = 2 * PartTasks
)

// taskLists holds slices for newList.
//
// Invariant: every element of a pooled slice is zero.
var taskLists = sync.Pool{New: func() any { return new([]task.NewTask) }}

// newList returns n empty tasks.
func newList(n int) []task.NewTask {
	if n < minList || n > maxList {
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
	if n := len(list); n < minList || n > maxList {
		return
	}
	clear(list)
	taskLists.Put(&list)
}
