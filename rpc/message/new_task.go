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

// defaultPriority is the priority of a task that does not set one.
const defaultPriority = 5

// NewTasks validates and converts the tasks of an Enqueue request. One invalid task rejects the whole request. The result shares the
// request's strings and payloads.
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

// newTaskChecked is newTaskFields with CheckWords. Imports skip that check, because earlier versions accepted control characters.
func (l Limits) newTaskChecked(out *task.NewTask, t *pb.NewTask) error {
	if err := CheckWords(t); err != nil {
		return err
	}
	return l.newTaskFields(out, t)
}

// CheckWords rejects control characters in a task's kind, keys, trace context and labels. They cannot be sent in webhook headers, and are
// invisible in lists.
func CheckWords(t *pb.NewTask) error {
	for _, word := range [...]struct{ field, text string }{
		{"kind", t.GetKind()}, {"unique_key", t.GetUniqueKey()}, {"fair_key", t.GetFairKey()}, {"singleton_key", t.GetSingletonKey()},
		{"sticky_key", t.GetStickyKey()}, {"trace_context", t.GetTraceContext()}, {"on_failure.kind", t.GetOnFailure().GetKind()},
	} {
		if hasControl(word.text) {
			return fault.Invalid("%s %q has a control character, such as a newline: remove it", word.field, Clip(word.text))
		}
	}
	for _, list := range [...]struct {
		field  string
		labels map[string]string
	}{{"labels", t.GetLabels()}, {"require", t.GetRequire()}} {
		for key, value := range list.labels {
			if hasControl(key) || hasControl(value) {
				return fault.Invalid("%s[%q] %q has a control character, such as a newline: remove it", list.field, Clip(key), Clip(value))
			}
		}
	}
	return nil
}

// hasControl reports whether s contains a character of Unicode category Cc.
func hasControl(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] == 0x7f || s[i] == 0xc2 && i+1 < len(s) && s[i+1] < 0xa0 {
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
	out.Queue, out.Kind = t.GetQueue(), t.GetKind()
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

// Payload returns a task's payload, given as either bytes or a JSON value, and checks its size. A JSON value is encoded compactly.
func (l Limits) Payload(payload []byte, value *structpb.Value) ([]byte, error) {
	return bytesOrJSON("payload", payload, value, l.PayloadBytes)
}

// Result is like Payload for a task's result.
func (l Limits) Result(result []byte, value *structpb.Value) ([]byte, error) {
	return bytesOrJSON("result", result, value, l.ResultBytes)
}

func bytesOrJSON(field string, data []byte, value *structpb.Value, limit int) ([]byte, error) {
	if value != nil {
		if len(data) > 0 {
			return nil, fault.Invalid("%s and %s_json are mutually exclusive", field, field)
		}
		var err error
		if data, err = encodeJSON(field, value); err != nil {
			return nil, err
		}
	}
	if len(data) > limit {
		return nil, fault.OverLimit(field, len(data), "bytes", limit, "store the data elsewhere and pass a reference")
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

// isJSON reports whether v can be represented in JSON, which has no NaN, infinity or value without a kind.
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

func setTimes(out *task.NewTask, t *pb.NewTask) (err error) {
	if t.GetDelaySeconds() != 0 && t.GetRunAt() != nil {
		return fault.Invalid("delay_seconds and run_at are mutually exclusive")
	}
	if out.Delay, err = Microseconds("", "delay_seconds", t.GetDelaySeconds()); err != nil {
		return err
	}
	if out.RunAt, err = Moment("", "run_at", t.GetRunAt()); err != nil {
		return err
	}
	if out.Timeout, err = Microseconds("", "timeout_seconds", t.GetTimeoutSeconds()); err != nil {
		return err
	}
	out.TTL, err = Microseconds("", "ttl_seconds", t.GetTtlSeconds())
	return err
}

func setLimits(out *task.NewTask, t *pb.NewTask) (err error) {
	if out.MaxAttempts, err = Attempts("max_attempts", t.GetMaxAttempts()); err != nil {
		return err
	}
	if out.MaxWorkerDeaths, err = Deaths("max_worker_deaths", t.GetMaxWorkerDeaths()); err != nil {
		return err
	}
	out.Backoff, err = Backoff("", t.GetBackoff())
	return err
}

func setUnique(out *task.NewTask, t *pb.NewTask) (err error) {
	if err := CheckLength("", "unique_key", t.GetUniqueKey(), MaxUniqueKey); err != nil {
		return err
	}
	out.UniqueKey = t.GetUniqueKey()
	if out.UniqueWindow, err = Microseconds("", "unique_window_seconds", t.GetUniqueWindowSeconds()); err != nil {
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
		return fault.Invalid("unique_mode %d is unknown: reject, return, replace or debounce", int32(t.GetUniqueMode()))
	}
	if out.UniqueMode != task.UniqueDebounce && t.GetDebounceMaxSeconds() != 0 {
		return fault.Invalid("debounce_max_seconds requires unique_mode debounce")
	}
	if out.UniqueKey == "" && (out.UniqueWindow != 0 || t.GetUniqueMode() != pb.UniqueMode_unique_default) {
		return fault.Invalid("unique_key is required with unique_mode or unique_window_seconds")
	}
	return nil
}

// setDebounce validates and converts the options of a debounced task.
func setDebounce(out *task.NewTask, t *pb.NewTask) (err error) {
	out.UniqueMode = task.UniqueDebounce
	if out.MaxWait, err = Microseconds("", "debounce_max_seconds", t.GetDebounceMaxSeconds()); err != nil {
		return err
	}
	switch {
	case out.Delay == 0:
		return fault.Invalid("delay_seconds is required with unique_mode debounce: it sets the quiet period")
	case out.UniqueWindow != 0:
		return fault.Invalid("unique_window_seconds cannot be combined with unique_mode debounce: the task holds the key until it runs")
	case out.MaxWait != 0 && out.MaxWait < out.Delay:
		return fault.Invalid("debounce_max_seconds must not be below delay_seconds")
	}
	return nil
}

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
	out.FairKey, out.TraceContext = t.GetFairKey(), t.GetTraceContext()
	out.SingletonKey, out.Ordered, out.StickyKey = t.GetSingletonKey(), t.GetOrdered(), t.GetStickyKey()
	switch {
	case out.Ordered && out.SingletonKey == "":
		return fault.Invalid("singleton_key is required with ordered: it identifies the tasks that run in order")
	case out.Ordered && out.StickyKey != "":
		return fault.Invalid("ordered cannot be combined with sticky_key: later tasks would overtake one that waits for its worker")
	}
	if out.Require, err = Labels("require", t.GetRequire()); err != nil {
		return err
	}
	if out.Labels, err = Labels("labels", t.GetLabels()); err != nil {
		return err
	}
	if t.GetBatchId() != "" {
		out.Batch, err = BatchID("batch_id", t.GetBatchId())
	}
	return err
}

// setDependencies validates and converts a task's dependencies. For a task in a graph, refs maps each ref to its task's position, starting
// at 1. Otherwise refs is nil.
func setDependencies(out *task.NewTask, t *pb.NewTask, refs map[string]uint32) (err error) {
	if out.DependsOn, err = TaskIDs("", "depends_on", t.GetDependsOn(), MaxParents); err != nil {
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
		return fault.Invalid("on_parent_failure %d is unknown: dead_letter or cancel", int32(t.GetOnParentFailure()))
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
		same := func(o task.Edge) bool { return o.Parent == e.Parent && o.Member == e.Member }
		if slices.ContainsFunc(out.Edges, same) || e.Parent != 0 && slices.Contains(out.DependsOn, e.Parent) {
			return fault.Invalid("dependencies[%d] lists %s a second time", i, d.GetTaskId()+d.GetRef())
		}
		out.Edges = append(out.Edges, e)
	}
	return nil
}

func edge(i int, d *pb.Dependency, refs map[string]uint32) (e task.Edge, err error) {
	switch d.GetWhen() {
	case pb.Dependency_unspecified, pb.Dependency_success:
	case pb.Dependency_failure:
		e.When = task.OnFailure
	case pb.Dependency_any:
		e.When = task.OnAny
	default:
		return e, fault.Invalid("dependencies[%d].when %d is unknown: success, failure or any", i, int32(d.GetWhen()))
	}
	switch id, ref := d.GetTaskId(), d.GetRef(); {
	case id != "" && ref != "":
		return e, fault.Invalid("dependencies[%d] has both task_id and ref: set only one", i)
	case id == "" && ref == "":
		return e, fault.Invalid("dependencies[%d].task_id is required, or ref in a graph", i)
	case id != "":
		if e.Parent, err = task.ParseID(id); err != nil {
			return e, fault.Invalid("dependencies[%d].task_id %q is %v", i, Clip(id), err)
		}
		if e.Parent == 0 {
			return e, fault.Invalid("dependencies[%d].task_id is not a valid task ID: IDs start at 1", i)
		}
	case refs == nil:
		return e, fault.Invalid("dependencies[%d].ref is only allowed in a graph: use task_id", i)
	default:
		if e.Member = refs[ref]; e.Member == 0 {
			return e, fault.Invalid(
				"dependencies[%d].ref %q is not a task in the graph: use a ref from the graph, or task_id for an existing task",
				i, Clip(ref))
		}
	}
	return e, nil
}

// minList and maxList are the range of slice lengths that are pooled. Shorter slices are cheap to allocate, and longer ones are rare.
const (
	minList = 32
	maxList = 2 * PartTasks
)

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

// Reuse returns a slice from NewTasks to the pool. Nothing may still refer to its elements, including a command in flight.
func Reuse(list []task.NewTask) {
	if n := len(list); n < minList || n > maxList {
		return
	}
	clear(list)
	taskLists.Put(&list)
}
