package access_test

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// generator builds requests from protobuf descriptors. Field names only steer it towards valid requests: any field, including one that
// is added later, can get any value.
type generator struct {
	*rand.Rand
	own, foreign resources
}

// path leads to a field through nested messages.
type path []protoreflect.FieldDescriptor

func (p path) last() protoreflect.FieldDescriptor { return p[len(p)-1] }

func paths(m protoreflect.MessageDescriptor, prefix path) (all []path) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		at := append(slices.Clone(prefix), f)
		all = append(all, at)
		if isNested(f) {
			all = append(all, paths(f.Message(), at)...)
		}
	}
	return all
}

func isNested(f protoreflect.FieldDescriptor) bool {
	return f.Message() != nil && !f.IsMap() && f.Message().ParentFile().Package() == "rowlock.v1"
}

// kindOf guesses the kind of resource that a field names.
func kindOf(f protoreflect.FieldDescriptor) string {
	name, message := string(f.Name()), strings.ToLower(string(f.Parent().Name()))
	among := func(fallback string, kinds ...string) string {
		if i := slices.IndexFunc(kinds, func(kind string) bool { return strings.Contains(message, kind) }); i >= 0 {
			return kinds[i]
		}
		return fallback
	}
	switch {
	case f.Message() != nil:
		return ""
	case name == "whole_queue":
		return ""
	case strings.HasSuffix(name, "queue"), name == "name" && among("", "hold", "keys", "keylimits") != "":
		return "queue"
	case name == "id", name == "ids", name == "depends_on":
		return among("task", "workflow", "batch", "operation")
	case name == "name" && strings.HasSuffix(message, "request") && !strings.HasPrefix(message, "enqueue"):
		return among("", "schedule", "queue")
	case name == "task_id", name == "batch_id", name == "session_id", name == "worker":
		return strings.TrimSuffix(name, "_id")
	}
	return ""
}

// required lists the fields that valid requests need, by field name or by message and field name, with a typical value for each.
var required = map[string]string{
	"queue": "", "queues": "", "id": "", "ids": "", "task_id": "", "session_id": "", "token": "", "name": "", "worker": "", "hello": "",
	"tasks": "", "task": "", "spec": "", "selection": "", "corrections": "", "chunks": "", "from": "",
	"action": "3", "expression": "0 0 29 2 *", "WorkerInfo.worker_id": "w", "Correction.priority": "1", "Outcome.released": "1",
	"OutputChunk.attempt": "1", "OutputChunk.sequence": "2", "OutputChunk.data": "x", "WatchRequest.after": "oldest",
	"pattern": "billing.*",
	"writes":  "", "JournalWrite.kind": "1", "JournalWrite.name": "n", "SignalTaskRequest.name": "n", "RetryFromStepRequest.name": "s",
	"CompleteStepRequest.name": "f", "step": "n", "StreamWrite.run": "1", "StreamWrite.chunks": "x", "seen_at": "",
	"target": "", "HoldTarget.fair_key": "k", "SetKeyLimitsRequest.keys": "", "KeyLimits.fair_key": "k", "KeyLimits.max_running": "1",
}

// valid fills a message so that it refers to the caller's own resources.
func (g *generator) valid(m protoreflect.Message) {
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		text, ok := required[string(f.Parent().Name()+"."+f.Name())]
		if !ok {
			text, ok = required[string(f.Name())]
		}
		switch {
		case !ok, f.Name() == "queue" && f.Parent().Name() != "NewTask" && f.Parent().Name() != "Task" && m.Descriptor().Fields().ByName("unique_key") != nil:
		case f.FullName() == "rowlock.v1.RetryFromStepRequest.task_id":
			g.set(m, f, g.own["failed"][0])
		case f.FullName() == "rowlock.v1.CompleteStepRequest.task_id":
			g.set(m, f, g.own["retrying"][0])
		case f.Name() == "token":
			g.set(m, f, g.own["token"][0])
		case f.Name() == "id" && (f.Parent().Name() == "Correction" || f.Parent().Name() == "RescheduleTaskRequest"):
			g.set(m, f, g.own["task"][1])
		case kindOf(f) != "":
			g.set(m, f, g.own[kindOf(f)][0])
		default:
			g.set(m, f, text)
		}
	}
}

// set sets a field, or appends to it, converting the text to the field's type.
func (g *generator) set(m protoreflect.Message, f protoreflect.FieldDescriptor, text string) {
	switch {
	case f.IsMap():
		m.Mutable(f).Map().Set(scalar(f.MapKey(), text).MapKey(), scalar(f.MapValue(), text))
	case isNested(f):
		g.enter(m, f)
	case f.Message() != nil:
		if f.Message().Name() == "Timestamp" && !f.IsList() {
			m.Set(f, protoreflect.ValueOf(timestamppb.New(time.Date(1997, 1, 1, 0, 0, 0, 0, time.UTC)).ProtoReflect()))
		}
	case f.IsList():
		m.Mutable(f).List().Append(scalar(f, text))
	default:
		m.Set(f, scalar(f, text))
	}
}

func scalar(f protoreflect.FieldDescriptor, text string) protoreflect.Value {
	n, _ := strconv.ParseUint(text, 10, 64)
	return protoreflect.ValueOf(map[protoreflect.Kind]any{
		protoreflect.StringKind: text, protoreflect.BytesKind: []byte(text), protoreflect.BoolKind: true,
		protoreflect.EnumKind: protoreflect.EnumNumber(n), protoreflect.DoubleKind: float64(n), protoreflect.Int32Kind: int32(n),
		protoreflect.Uint32Kind: uint32(n), protoreflect.Int64Kind: int64(n), protoreflect.Uint64Kind: n, protoreflect.Fixed64Kind: n,
	}[f.Kind()])
}

// replaces lists the fields that must be absent when another is set.
var replaces = map[protoreflect.Name][]protoreflect.Name{"workflow": {"task"}, "batch": {"task"}, "schedule": {"task", "spec"}}

// enter returns a nested message, which it creates if it is absent.
func (g *generator) enter(m protoreflect.Message, f protoreflect.FieldDescriptor) (nested protoreflect.Message) {
	present := m.Has(f)
	switch {
	case !f.IsList():
		nested = m.Mutable(f).Message()
	case present:
		nested = m.Mutable(f).List().Get(0).Message()
	default:
		nested = m.Mutable(f).List().AppendMutable().Message()
	}
	if present {
		return nested
	}
	g.valid(nested)
	if parent := m.Descriptor().Name(); parent == "EnqueueGraphRequest" || parent == "ScheduledWorkflow" {
		g.set(nested, f.Message().Fields().ByName("ref"), "a")
	}
	if f.Name() == "child" {
		g.set(m, m.Descriptor().Fields().ByName("kind"), "5")
	}
	for _, name := range replaces[f.Name()] {
		if other := m.Descriptor().Fields().ByName(name); other != nil {
			m.Clear(other)
		}
	}
	return nested
}

// absent is the value that clears a field.
const absent = "\x00"

// with returns a copy of a request with one field changed.
func (g *generator) with(req proto.Message, at path, text string) proto.Message {
	req = proto.Clone(req)
	m := req.ProtoReflect()
	for _, f := range at[:len(at)-1] {
		m = g.enter(m, f)
	}
	if text == absent {
		m.Clear(at.last())
		return req
	}
	g.set(m, at.last(), text)
	if token := m.Descriptor().Fields().ByName("token"); token != nil && kindOf(at.last()) == "task" && text == g.foreign["task"][0] {
		g.set(m, token, g.foreign["token"][0]) // fencing tokens can be guessed
	}
	return req
}

// spellings returns other ways to write a name or ID, some of which the server accepts.
func spellings(s string) []string {
	return []string{
		strings.ToLower(s), strings.ToUpper(s), strings.NewReplacer("0", "O", "1", "l").Replace(s), strings.TrimLeft(s, "0"),
		"0" + s, "+" + s, " " + s, s + "\n", s + "*", "billing.x/../" + s,
	}
}

func pick[T any](g *generator, list ...T) T { return list[g.IntN(len(list))] }

// anyValue returns a random value for a field.
func (g *generator) anyValue(f protoreflect.FieldDescriptor) string {
	kind := kindOf(f)
	if kind == "" || g.IntN(4) == 0 {
		kind = pick(g, slices.Sorted(maps.Keys(g.foreign))...)
	}
	switch foreign := pick(g, g.foreign[kind]...); {
	case g.IntN(4) == 0:
		return absent
	case f.Name() == "where":
		return pick(g, "true", "queue.startsWith('mail')", "payload.p != ''", "error != ''")
	case f.Kind() == protoreflect.StringKind, f.Kind() == protoreflect.Uint64Kind, f.Kind() == protoreflect.Fixed64Kind:
		return pick(g, foreign, foreign, pick(g, spellings(foreign)...), pick(g, g.own[kind]...), "shared", "*", "")
	}
	return strconv.Itoa(g.IntN(8))
}

// mutate changes up to four random fields.
func (g *generator) mutate(req proto.Message, all []path) proto.Message {
	for range min(len(all), 1+g.IntN(4)) {
		at := pick(g, all...)
		req = g.with(req, at, g.anyValue(at.last()))
	}
	return req
}
