package render

import (
	"encoding/json"
	"regexp"
	"testing"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

var (
	// neverSet matches the fields that the servers do not set in a schedule, and fractions of seconds.
	neverSet = regexp.MustCompile(`\.(nanos|payload_json|run_at|depends_on|added_by|dependencies\.task_id)$|` +
		`\.(tasks?|on_\w+)\.batch_id$|\.(task|on_\w+)\.(ref|dependencies|on_parent_failure)$`)
	// summarized matches the fields that the table conveys through others: the live IDs, the declared deadline, and the health's
	// reason and summary of runs. The etag is only for programs.
	summarized = regexp.MustCompile(`^\.(etag$|live_tasks$|effective_deadline_seconds$|health\.)`)
	// forApply matches the fields that only `rowlock apply` can interpret.
	forApply = regexp.MustCompile(`^\.declared\.(fields|owns_pause)$`)
	// overriding matches the fields that replace others in the output.
	overriding = regexp.MustCompile(`\.(delays_seconds|catch_up_ticks|paused|next_times)$`)
)

// fillFields sets all fields of m but the overriding ones. For each, it stores a function that clears it if it is set, and else sets it.
func fillFields(m protoreflect.Message, path string, toggles map[string]func()) {
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		switch path := path + "." + string(f.Name()); {
		case neverSet.MatchString(path), forApply.MatchString(path):
		case overriding.MatchString(path):
			toggles[path] = func() { toggleField(m, f) }
		case f.Message() == nil || f.IsMap():
			toggles[path] = func() { toggleField(m, f) }
			toggleField(m, f)
		case f.IsList():
			fillFields(m.Mutable(f).List().AppendMutable().Message(), path, toggles)
		default:
			fillFields(m.Mutable(f).Message(), path, toggles)
		}
	}
}

func toggleField(m protoreflect.Message, f protoreflect.FieldDescriptor) {
	value := protoreflect.ValueOf(map[protoreflect.Kind]any{
		protoreflect.BoolKind: true, protoreflect.EnumKind: protoreflect.EnumNumber(1), protoreflect.StringKind: "a",
		protoreflect.BytesKind: []byte("1"), protoreflect.DoubleKind: 1.0, protoreflect.Uint32Kind: uint32(1),
		protoreflect.Uint64Kind: uint64(1), protoreflect.Int64Kind: int64(1e9), protoreflect.MessageKind: "a",
	}[f.Kind()])
	switch {
	case m.Has(f):
		m.Clear(f)
	case f.IsMap():
		m.Mutable(f).Map().Set(value.MapKey(), value)
	case f.Message() != nil:
		m.Mutable(f).List().AppendMutable()
	case f.IsList():
		m.Mutable(f).List().Append(value)
	default:
		m.Set(f, value)
	}
}

// TestNoScheduleFieldIsLost checks that each field of the API's schedule, including any that is added later, changes the table and JSON.
func TestNoScheduleFieldIsLost(t *testing.T) {
	s, toggles := &rowlockv1.Schedule{}, map[string]func(){}
	fillFields(s.ProtoReflect(), "", toggles)
	workflow, batch := s.GetWorkflow(), s.GetBatch()
	output := func() (tables, objects string) {
		for _, one := range []*rowlockv1.Schedule{{}, {Workflow: workflow}, {Batch: batch}} {
			s.Workflow, s.Batch = one.GetWorkflow(), one.GetBatch()
			var table Table
			NewSchedule(s).Table(&table, time.Unix(2e9, 0))
			object, _ := json.Marshal(NewSchedule(s))
			tables, objects = tables+table.text(0), objects+string(object)
		}
		return tables, objects
	}
	allTables, allObjects := output()
	for path, toggle := range toggles {
		toggle()
		tables, objects := output()
		toggle()
		if tables == allTables && !summarized.MatchString(path) {
			t.Errorf("the table omits %s", path)
		}
		if objects == allObjects {
			t.Errorf("the JSON omits %s", path)
		}
	}
}
