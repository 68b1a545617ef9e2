package featurelevel

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

type fieldPath []protoreflect.FieldDescriptor

// These lists have the fields that every cluster at protocol.MinLevel knows. A field that is not
// listed is new, and must require the next level.

const releasedSettings = `max_attempts max_worker_deaths timeout_seconds ttl_seconds
		backoff.initial_seconds backoff.maximum_seconds backoff.multiplier backoff.delays_seconds
		retention_seconds retention_bytes retention_tasks max_running key_max_running
		rate.tasks rate.per_seconds rate.burst key_rate.tasks key_rate.per_seconds key_rate.burst
		fair_weights priority_aging_seconds sticky_wait_seconds max_tasks max_bytes
		dead_letter_queue dead_letter_retention_seconds keep_step_values fairness begun_first breaker`

const releasedOptions = `queue kind payload payload_json priority delay_seconds run_at max_attempts max_worker_deaths
		timeout_seconds ttl_seconds unique_key unique_mode unique_window_seconds fair_key labels
		backoff.initial_seconds backoff.maximum_seconds backoff.multiplier backoff.delays_seconds
		trace_context depends_on singleton_key require sticky_key debounce_max_seconds dependencies
		on_parent_failure ref batch_id ordered added_by.task_id added_by.token
		on_failure.kind on_failure.queue give_up_after_seconds cost`

func TestEveryQueueSettingHasAGate(t *testing.T) {
	request := &rowlockv1.SetQueueRequest{Settings: &rowlockv1.QueueSettings{}}
	checkFields(t, request, request.Settings.ProtoReflect(), releasedSettings)
}

func TestEveryTaskOptionHasAGate(t *testing.T) {
	request := &rowlockv1.EnqueueRequest{Tasks: []*rowlockv1.NewTask{{}}}
	checkFields(t, request, request.Tasks[0].ProtoReflect(), releasedOptions)
}

// checkFields sets each field of m in turn, and checks the level of the request that contains m.
func checkFields(t *testing.T, request any, m protoreflect.Message, released string) {
	t.Helper()
	levels := map[string]uint32{}
	for name := range strings.FieldsSeq(released) {
		levels[name] = 0
	}

	for _, path := range fieldPaths(m.Descriptor(), nil) {
		name := path.String()
		want, ok := levels[name]
		if !ok {
			want = protocol.MinLevel + 1
		}
		delete(levels, name)

		setField(m, path)
		if got, _ := Required(request); got != want {
			t.Errorf("%s requires level %d, want %d", name, got, want)
		}
		m.Clear(path[0])
	}
	for name := range levels {
		t.Errorf("the released field %s does not exist", name)
	}
}

func (p fieldPath) String() string {
	var names []string
	for _, field := range p {
		names = append(names, string(field.Name()))
	}
	return strings.Join(names, ".")
}

// fieldPaths returns the fields of a message. A nested message of the API contributes its own
// fields, such as rate.burst.
func fieldPaths(m protoreflect.MessageDescriptor, from fieldPath) (paths []fieldPath) {
	for i := range m.Fields().Len() {
		field := m.Fields().Get(i)
		path := append(slices.Clone(from), field)
		nested := field.Message()
		isOurs := nested != nil && nested.ParentFile().Package() == m.ParentFile().Package()
		if isOurs && field.Cardinality() != protoreflect.Repeated {
			paths = append(paths, fieldPaths(nested, path)...)
		} else {
			paths = append(paths, path)
		}
	}
	return paths
}

// setField gives a field the simplest value that is not its default.
func setField(m protoreflect.Message, path fieldPath) {
	for _, field := range path[:len(path)-1] {
		m = m.Mutable(field).Message()
	}
	switch field := path[len(path)-1]; {
	case field.IsMap():
		entries := m.Mutable(field).Map()
		entries.Set(field.MapKey().Default().MapKey(), entries.NewValue())
	case field.IsList():
		list := m.Mutable(field).List()
		list.Append(list.NewElement())
	case field.Message() != nil:
		m.Mutable(field)
	default:
		m.Set(field, protoreflect.ValueOf(samples[field.Kind()]))
	}
}

var samples = map[protoreflect.Kind]any{
	protoreflect.BoolKind:    true,
	protoreflect.EnumKind:    protoreflect.EnumNumber(1),
	protoreflect.Int32Kind:   int32(1),
	protoreflect.Int64Kind:   int64(1),
	protoreflect.Uint32Kind:  uint32(1),
	protoreflect.Uint64Kind:  uint64(1),
	protoreflect.Fixed64Kind: uint64(1),
	protoreflect.DoubleKind:  1.0,
	protoreflect.StringKind:  "a",
	protoreflect.BytesKind:   []byte("a"),
}
