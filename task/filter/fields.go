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

// Part says how much of a task an expression looks at, as a search through many has the first parts at once and the last one maybe on disk only.
type Part uint8

// The parts, each with those before it.
const (
	Outline Part = iota // its queue, kind, state, times, counts
	Whole               // all but its payload: labels, keys, errors
	Payload
)

// field is a variable of the expressions. A task that lacks it has get return nil: the filter is false for it, unless the
// rest of the expression decides.
type field struct {
	kind *cel.Type
	part Part
	get  func(s *subject) any

	// One of these is what get returns, for what does without CEL.
	text   func(s *subject) string
	number func(s *subject) int64
	since  func(s *subject) task.Time // when that began which has lasted for so long; 0: never
	at     func(s *subject) task.Time // 0: never
}

func textOf(part Part, get func(s *subject) string) field {
	return field{kind: cel.StringType, part: part, get: func(s *subject) any { return get(s) }, text: get}
}

func numberOf(get func(s *subject) int64) field {
	return field{kind: cel.IntType, get: func(s *subject) any { return get(s) }, number: get}
}

func lasting(part Part, since func(s *subject) task.Time) field {
	return field{kind: cel.DurationType, part: part, since: since, get: func(s *subject) any {
		if since(s) == 0 {
			return nil
		}
		return types.Duration{Duration: s.lasted(since(s))}
	}}
}

func moment(at func(s *subject) task.Time) field {
	return field{kind: cel.TimestampType, at: at, get: func(s *subject) any {
		if at(s) == 0 {
			return nil
		}
		return types.Timestamp{Time: time.UnixMicro(at(s)).UTC()}
	}}
}

// eventTime is a timestamp that depends on a task's errors.
func eventTime(at func(t *task.Task) task.Time) field {
	f := moment(func(s *subject) task.Time { return at(s.task) })
	f.part = Whole
	return f
}

// fields are all variables by their names, which are those of the API's task where it has one.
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
	"age":            lasting(Outline, func(s *subject) task.Time { return s.task.EnqueuedAt }),
	"idle":           lasting(Whole, (*subject).idle),
	"finished_age":   lasting(Outline, func(s *subject) task.Time { return s.task.FinishedAt }),
	"enqueued_at":    moment(func(s *subject) task.Time { return s.task.EnqueuedAt }),
	"started_at":     moment(func(s *subject) task.Time { return s.task.StartedAt }),
	"finished_at":    moment(func(s *subject) task.Time { return s.task.FinishedAt }),
	"run_at":         moment(func(s *subject) task.Time { return s.task.RunAt }),
	changedField:     eventTime(changedAt),
	"failed_at":      eventTime(failedAt),
	"failure_times":  {kind: cel.ListType(cel.TimestampType), part: Whole, get: (*subject).failureTimes},
	payloadField:     {kind: cel.DynType, part: Payload, get: (*subject).payload},
	"payload_bytes":  numberOf(func(s *subject) int64 { return int64(s.task.PayloadLen) }),
}

// Fields that some expressions are looked at for.
const (
	queueField       = "queue"
	kindField        = "kind"
	stateField       = "state"
	priorityField    = "priority"
	retriesField     = "retry_count"
	errorField       = "error"
	fingerprintField = "fingerprint"
	labelsField      = "labels"
	payloadField     = "payload"
	changedField     = "changed_at"
)

// Fields are the names that an expression may use, in alphabetical order.
func Fields() []string { return slices.Sorted(maps.Keys(fields)) }

// subject is the task that an expression is evaluated for. What is costly is made when it is asked for.
type subject struct {
	task     *task.Task
	now      task.Time
	failed   bool    // only a task.Sort is known of it, which says so
	exact    bool    // the payload has whole numbers that a float64 would round
	rounded  bool    // round them
	form     verdict // of the payload, see formOf; no: nobody has looked
	parsed   parsedPayload
	computed patterns // regular expressions that are not constants
	limits

	searches map[string]textSearch
	readable func(queue string) bool // nil: all queues
	found    string                  // the text of a search that is known to match
	results  map[string]bool         // of the searches, during an evaluation
	document []byte                  // buffer for appendDocument
}

// subjectName is by which CEL's functions find the subject. No expression can name it.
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

// failureTimes returns when the kept attempts failed and when the task became a dead letter.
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

// label is the value of a label; false: the task hasn't got it.
func (s *subject) label(key string) (value string, ok bool) {
	for i := range s.task.Labels {
		if l := &s.task.Labels[i]; l.Key == key {
			value, ok = l.Value, true
		}
	}
	return value, ok
}

// idOf is an ID as the API shows it; "" for none.
func idOf(id task.ID) string {
	if id == 0 {
		return ""
	}
	return id.String()
}

// lasted is how long it is since a time.
func (s *subject) lasted(since task.Time) time.Duration {
	return time.Duration(max(s.now-since, 0)) * time.Microsecond
}

// idle is since when a running task has shown no sign of progress.
func (s *subject) idle() task.Time {
	if s.task.State != task.Running {
		return 0
	}
	return max(s.task.StartedAt, s.task.Progress.At)
}

// LastError is the text of a task's last failed attempt; "": none has failed.
func LastError(t *task.Task) string {
	if n := len(t.Errors); n > 0 {
		return t.Errors[n-1].Message
	}
	return ""
}

// fieldList is what a person who misspelt a field wants to see.
func fieldList() string { return strings.Join(Fields(), ", ") }
