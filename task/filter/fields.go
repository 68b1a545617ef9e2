package filter

import (
	"maps"
	"slices"
	"strings"
	"time"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/interpreter"

	"github.com/rowlock/rowlock/task"
)

// Part identifies how much of a task an expression reads. A scan has the first parts in memory, but
// may have to read the payload from disk.
type Part uint8

// Each part includes the parts before it.
const (
	Outline Part = iota // the queue, kind, state, times and counts
	Whole               // everything except the payload, including labels, keys and errors
	Payload
)

// field is a variable that expressions can use. get returns nil if the task lacks the field. The
// filter then does not match, unless the rest of the expression determines the result.
type field struct {
	kind *cel.Type
	part Part
	get  func(s *subject) any

	// Conditions use these typed accessors instead of get. At most one of them is set.
	text   func(s *subject) string
	number func(s *subject) int64
	since  func(s *subject) task.Time // the start of a duration that ends now; 0 if the task lacks the field
	at     func(s *subject) task.Time // a timestamp; 0 if the task lacks the field
}

func textOf(part Part, get func(s *subject) string) field {
	return field{kind: cel.StringType, part: part, get: func(s *subject) any { return get(s) }, text: get}
}

func numberOf(get func(s *subject) int64) field {
	return field{kind: cel.IntType, get: func(s *subject) any { return get(s) }, number: get}
}

func durationField(part Part, since func(s *subject) task.Time) field {
	return field{kind: cel.DurationType, part: part, since: since, get: func(s *subject) any {
		if since(s) == 0 {
			return nil
		}
		return types.Duration{Duration: s.elapsed(since(s))}
	}}
}

func timestampField(at func(s *subject) task.Time) field {
	return field{kind: cel.TimestampType, at: at, get: func(s *subject) any {
		if at(s) == 0 {
			return nil
		}
		return types.Timestamp{Time: time.UnixMicro(at(s)).UTC()}
	}}
}

// eventTime returns a timestamp field that depends on a task's errors.
func eventTime(at func(t *task.Task) task.Time) field {
	return beyondOutline(timestampField(func(s *subject) task.Time { return at(s.task) }))
}

// beyondOutline marks a field as one that a task's outline lacks.
func beyondOutline(f field) field {
	f.part = Whole
	return f
}

// fields holds all variables by name. A variable has the same name as the corresponding field of
// the API's task, if there is one.
var fields = map[string]field{
	"id":             textOf(Outline, func(s *subject) string { return s.task.ID.String() }),
	queueField:       textOf(Outline, func(s *subject) string { return s.task.Queue }),
	kindField:        textOf(Outline, func(s *subject) string { return s.task.Kind }),
	stateField:       textOf(Outline, func(s *subject) string { return s.task.State.String() }),
	"reason":         textOf(Outline, func(s *subject) string { return s.task.Reason.String() }),
	priorityField:    numberOf(func(s *subject) int64 { return int64(s.task.Priority) }),
	"attempt":        numberOf(func(s *subject) int64 { return int64(s.task.Attempt) }),
	"max_attempts":   numberOf(func(s *subject) int64 { return int64(s.task.MaxAttempts) }),
	retriesField:     numberOf(func(s *subject) int64 { return int64(s.task.Failures) }),
	"worker_deaths":  numberOf(func(s *subject) int64 { return int64(s.task.WorkerDeaths) }),
	"cost":           beyondOutline(numberOf(func(s *subject) int64 { return int64(max(s.task.Cost, 1)) })),
	"worker_id":      textOf(Whole, func(s *subject) string { return s.task.Worker }),
	errorField:       textOf(Whole, func(s *subject) string { return LastError(s.task) }),
	fingerprintField: textOf(Whole, func(s *subject) string { return Fingerprint(s.task).String() }),
	labelsField:      {kind: cel.MapType(cel.StringType, cel.StringType), part: Whole, get: (*subject).labels},
	"fair_key":       textOf(Whole, func(s *subject) string { return s.task.FairKey }),
	"unique_key":     textOf(Whole, func(s *subject) string { return s.task.UniqueKey }),
	"singleton_key":  textOf(Whole, func(s *subject) string { return s.task.SingletonKey }),
	"sticky_key":     textOf(Whole, func(s *subject) string { return s.task.StickyKey }),
	"batch_id":       textOf(Whole, func(s *subject) string { return idOf(s.task.Batch) }),
	"workflow_id":    textOf(Whole, func(s *subject) string { return idOf(s.task.Workflow) }),
	"retry_of":       textOf(Whole, func(s *subject) string { return idOf(s.task.RetryOf) }),
	"schedule":       textOf(Whole, func(s *subject) string { return s.task.Schedule }),
	"origin_queue":   textOf(Whole, func(s *subject) string { return s.task.OriginQueue }),
	"age":            durationField(Outline, func(s *subject) task.Time { return s.task.EnqueuedAt }),
	"idle":           durationField(Whole, (*subject).idle),
	"finished_age":   durationField(Outline, func(s *subject) task.Time { return s.task.FinishedAt }),
	"enqueued_at":    timestampField(func(s *subject) task.Time { return s.task.EnqueuedAt }),
	"started_at":     timestampField(func(s *subject) task.Time { return s.task.StartedAt }),
	"finished_at":    timestampField(func(s *subject) task.Time { return s.task.FinishedAt }),
	"run_at":         timestampField(func(s *subject) task.Time { return s.task.RunAt }),
	"give_up_at":     beyondOutline(timestampField(func(s *subject) task.Time { return s.task.GiveUpAt })),
	changedField:     eventTime(changedAt),
	"failed_at":      eventTime(failedAt),
	"failure_times":  {kind: cel.ListType(cel.TimestampType), part: Whole, get: (*subject).failureTimes},
	"waiting_for":    {kind: cel.ListType(cel.StringType), part: Whole, get: func(s *subject) any { return s.task.WaitingFor }},
	"missed_steps":   {kind: cel.ListType(cel.StringType), part: Whole, get: func(s *subject) any { return s.task.MissedSteps }},
	failingStepField: textOf(Whole, func(s *subject) string { return failingStep(s.task) }),
	payloadField:     {kind: cel.DynType, part: Payload, get: (*subject).payload},
	"payload_bytes":  numberOf(func(s *subject) int64 { return int64(s.task.PayloadLen) }),
}

// The names of the fields that this package treats specially.
const (
	queueField       = "queue"
	kindField        = "kind"
	stateField       = "state"
	priorityField    = "priority"
	retriesField     = "retry_count"
	errorField       = "error"
	failingStepField = "failing_step"
	fingerprintField = "fingerprint"
	labelsField      = "labels"
	payloadField     = "payload"
	changedField     = "changed_at"
)

// Fields returns the names that an expression may use, in alphabetical order.
func Fields() []string { return slices.Sorted(maps.Keys(fields)) }

// subject is the task for which an expression is evaluated. Expensive values are computed on first
// use.
type subject struct {
	task     *task.Task
	now      task.Time
	failed   bool    // only a task.Sort is known, and its tasks have failed
	exact    bool    // the payload has integers that a float64 would round
	rounded  bool    // parse those integers as float64 anyway
	form     verdict // the result of formOf for the payload; no until it is computed
	parsed   parsedPayload
	computed patterns // regular expressions that are not constants
	limits

	searches map[string]textSearch
	readable func(queue string) bool // if nil, all queues are readable
	found    string                  // the text of a search that is known to match
	results  map[string]bool         // the result of each search, cached during an evaluation
	document []byte                  // buffer for appendDocument
}

// subjectName is the variable through which CEL functions find the subject. It is not a valid
// identifier, so no expression can refer to it.
const subjectName = "(subject)"

// ResolveName implements interpreter.Activation.
func (s *subject) ResolveName(name string) (any, bool) {
	if name == subjectName {
		return s, true
	}
	if name == searchResults {
		return s.searched(), true
	}
	f, ok := fields[name]
	if !ok {
		return nil, false
	}
	v := f.get(s)
	return v, v != nil
}

// Parent implements interpreter.Activation.
func (s *subject) Parent() interpreter.Activation { return nil }

func (s *subject) labels() any {
	m := make(map[string]string, len(s.task.Labels))
	for _, l := range s.task.Labels {
		m[l.Key] = l.Value
	}
	return m
}

// failureTimes returns the times of the recorded failed attempts and the time at which the task
// became a dead letter.
func (s *subject) failureTimes() any {
	times := make([]time.Time, 0, len(s.task.Errors)+1)
	for i := range s.task.Errors {
		times = append(times, time.UnixMicro(s.task.Errors[i].At).UTC())
	}
	if s.task.State == task.DeadLetter {
		times = append(times, time.UnixMicro(s.task.FinishedAt).UTC())
	}
	return slices.CompactFunc(times, time.Time.Equal)
}

// label returns the value of a label and whether the task has it.
func (s *subject) label(key string) (value string, ok bool) {
	for i := range s.task.Labels {
		if l := &s.task.Labels[i]; l.Key == key {
			value = l.Value
			ok = true
		}
	}
	return value, ok
}

// idOf formats an ID as the API does. It returns "" for the zero ID.
func idOf(id task.ID) string {
	if id == 0 {
		return ""
	}
	return id.String()
}

// elapsed returns the time that has passed since the given time, or 0 if that is in the future.
func (s *subject) elapsed(since task.Time) time.Duration {
	return time.Duration(max(s.now-since, 0)) * time.Microsecond
}

// idle returns the time at which a running task started or last reported progress. It returns 0 for
// other tasks.
func (s *subject) idle() task.Time {
	if s.task.State != task.Running {
		return 0
	}
	return max(s.task.StartedAt, s.task.Progress.At)
}

// LastError returns the error message of a task's last failed attempt, or "" if no attempt has
// failed.
func LastError(t *task.Task) string {
	if n := len(t.Errors); n > 0 {
		return t.Errors[n-1].Message
	}
	return ""
}

// failingStep returns the name of the step that a task is retrying, or "".
func failingStep(t *task.Task) string {
	e, _ := t.FailingStep()
	return e.Step
}

// fieldList lists the field names for the error message about an unknown name.
func fieldList() string { return strings.Join(Fields(), ", ") }
