package taskfile

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/input/fields"
	"github.com/rowlock/rowlock/internal/base/largevalue"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// reader maps the field names of a task file to the API's. In a file, "payload" is a JSON value,
// and "payload_base64" holds arbitrary bytes.
var reader = fields.Reader{
	Names: map[string]string{"payload": "payload_json", "payload_base64": "payload"},
	Short: map[protoreflect.Name]protoreflect.Name{"Dependency": "ref"},
}

// parse parses and validates one task. A task without a queue goes to defaultQueue.
func parse(text []byte, defaultQueue string) (*rowlockv1.NewTask, error) {
	t := &rowlockv1.NewTask{}
	if err := newParser(nil, defaultQueue).parse(text, t); err != nil {
		return nil, err
	}
	return t, nil
}

// parser parses tasks and takes the fields that they omit from defaults. It is not safe for
// concurrent use.
type parser struct {
	reader   fields.Reader
	queue    string
	defaults *rowlockv1.NewTask             // may be nil
	given    []protoreflect.FieldDescriptor // the fields that defaults sets
	zeroed   []protoreflect.FieldDescriptor // the fields that the current text sets to zero
	onRead   func(*rowlockv1.NewTask) error // sees each task before the defaults are added; may be nil
}

func newParser(defaults *rowlockv1.NewTask, defaultQueue string) *parser {
	p := &parser{reader: reader, queue: defaultQueue, defaults: defaults}
	if defaults == nil {
		return p
	}
	for field := range defaults.ProtoReflect().Range {
		p.given = append(p.given, field)
	}
	p.reader.OnZero = func(_ protoreflect.Message, field protoreflect.FieldDescriptor) { p.zeroed = append(p.zeroed, field) }
	return p
}

// parse replaces t with the task in text, and validates it. t may share values with the defaults.
func (p *parser) parse(text []byte, t *rowlockv1.NewTask) error {
	*t = rowlockv1.NewTask{}
	p.zeroed = p.zeroed[:0]
	if err := p.reader.Read(text, t); err != nil {
		return explainFieldError(err)
	}
	if p.onRead != nil {
		if err := p.onRead(t); err != nil {
			return err
		}
	}
	p.addDefaults(t.ProtoReflect())
	if p.defaults != nil && t.GetRunAt() != nil && t.GetDelaySeconds() != 0 { // Only one is allowed, so drop the default.
		if proto.Equal(t.GetRunAt(), p.defaults.GetRunAt()) {
			t.RunAt = nil
		} else if t.GetDelaySeconds() == p.defaults.GetDelaySeconds() {
			t.DelaySeconds = 0
		}
	}
	t.DelaySeconds = max(t.GetDelaySeconds(), 0) // A negative delay means now, but the API refuses it.
	if t.GetQueue() == "" {
		t.Queue = p.queue
	}
	return Check(t)
}

// addDefaults sets the fields and map entries that the text omits.
func (p *parser) addDefaults(m protoreflect.Message) {
	for _, field := range p.given {
		value := p.defaults.ProtoReflect().Get(field)
		if field.IsMap() {
			own := m.Mutable(field).Map()
			for key, entry := range value.Map().Range {
				if !own.Has(key) {
					own.Set(key, entry)
				}
			}
		} else if !m.Has(field) && !slices.Contains(p.zeroed, field) {
			m.Set(field, value)
		}
	}
}

// Parse parses and validates a single task, which must name its queue.
func Parse(text []byte) (*rowlockv1.NewTask, error) {
	text, err := input.Text(text)
	if err != nil {
		return nil, err
	}
	return parse(text, "")
}

// explainFieldError adds a suggestion to an error about an unknown field.
func explainFieldError(err error) error {
	_, nested := errors.AsType[*fields.Error](err)
	if unknown, ok := errors.AsType[*fields.UnknownError](err); ok && !nested {
		unknown.Advice = adviceFor(unknown)
	}
	return err
}

// flagFields maps flags of 'rowlock enqueue' to their fields, if the names differ by more than
// hyphens and underscores.
var flagFields = map[string]string{
	"delay": "delay_seconds", "at": "run_at", "timeout": "timeout_seconds", "ttl": "ttl_seconds", "give_up_after": "give_up_after_seconds",
	"unique_window": "unique_window_seconds", "debounce_max": "debounce_max_seconds", "label": "labels", "raw": "payload_base64", "batch": "batch_id",
	"backoff_initial":    `"backoff": {"initial_seconds": …}`,
	"backoff_maximum":    `"backoff": {"maximum_seconds": …}`,
	"backoff_multiplier": `"backoff": {"multiplier": …}`,
	"retry_delays":       `"backoff": {"delays_seconds": […]}`,
}

const underscoresAdvice = "field names use underscores"

// adviceFor says what to write instead of an unknown field, or returns "" if the error already
// does. If the name is that of a flag, it suggests the corresponding field.
func adviceFor(unknown *fields.UnknownError) string {
	name := strings.ReplaceAll(unknown.Name, "-", "_")
	switch {
	case flagFields[name] != "":
		return "use " + flagFields[name]
	case name != unknown.Name:
		return underscoresAdvice
	case unknown.Meant != "":
		return ""
	}
	return `put the handler's input in "payload"`
}

// UniqueMode parses the name of a unique mode. An empty name selects the default.
func UniqueMode(name string) (rowlockv1.UniqueMode, error) {
	if name == "" {
		return rowlockv1.UniqueMode_unique_default, nil
	}
	mode, ok := input.Name(name, []string{"reject", "return", "replace", "debounce"})
	if !ok {
		return 0, fmt.Errorf("%q: want reject, return, replace or debounce", name)
	}
	return rowlockv1.UniqueMode(rowlockv1.UniqueMode_value[mode]), nil
}

// maxPriority is the highest task priority.
const maxPriority = 9

// Check performs the servers' validation that does not depend on their state, so that an invalid
// file is rejected before any of its tasks is enqueued. The servers can still reject a task that
// passes.
func Check(t *rowlockv1.NewTask) error {
	switch {
	case t.GetQueue() == "":
		return errors.New("a queue is required")
	case !message.ValidQueue(t.GetQueue()):
		return fmt.Errorf("queue %q: a name is up to 128 letters, digits, '.', '_' and '-', beginning with a letter or digit", t.GetQueue())
	case t.GetPriority() > maxPriority:
		return fmt.Errorf("priority %d: want 0 to %d", t.GetPriority(), maxPriority)
	case len(t.GetPayload()) > MaxPayloadBytes:
		return fmt.Errorf("a payload of %d bytes exceeds the limit of %d MiB: "+
			"store it elsewhere and enqueue a reference to it; see %s", len(t.GetPayload()), MaxPayloadBytes>>20, largevalue.Guide)
	case t.GetRunAt() != nil && t.GetDelaySeconds() != 0:
		return errors.New("a delay and a run time are mutually exclusive")
	case t.GetUniqueKey() == "" && (t.GetUniqueMode() != 0 || t.GetUniqueWindowSeconds() != 0):
		return errors.New("a unique mode or window needs a unique key (--unique-key, unique_key)")
	case t.GetDebounceMaxSeconds() != 0 && t.GetUniqueMode() != rowlockv1.UniqueMode_debounce:
		return errors.New("a maximum debounce delay requires the unique mode debounce")
	case t.GetUniqueMode() == rowlockv1.UniqueMode_debounce && t.GetDelaySeconds() == 0:
		return errors.New("the unique mode debounce needs a delay (--delay, delay_seconds) as its quiet period")
	case t.GetUniqueMode() == rowlockv1.UniqueMode_debounce && t.GetUniqueWindowSeconds() != 0:
		return errors.New("a unique window cannot be combined with the unique mode debounce")
	case t.GetDebounceMaxSeconds() != 0 && t.GetDebounceMaxSeconds() < t.GetDelaySeconds():
		return errors.New("the maximum debounce delay is shorter than the delay")
	}
	for _, d := range []struct {
		name  string
		value float64
	}{
		{"delay", t.GetDelaySeconds()},
		{"timeout", t.GetTimeoutSeconds()},
		{"ttl", t.GetTtlSeconds()},
		{"unique window", t.GetUniqueWindowSeconds()},
		{"maximum debounce delay", t.GetDebounceMaxSeconds()},
	} {
		if d.value < 0 {
			return fmt.Errorf("%s of %g s: want 0 or more", d.name, d.value)
		}
	}
	if err := message.CheckGiveUpAndCost(t); err != nil {
		return err
	}
	return message.CheckWords(t)
}
