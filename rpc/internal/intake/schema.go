package intake

import (
	"math"
	"reflect"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/task"
)

const (
	// MaxElements limits each list and map of a request. Handlers enforce the lower limits of
	// individual fields.
	MaxElements = 10_000
	// maxImportParents allows every task of an import to depend on tasks outside of it.
	maxImportParents = task.MaxImportTasks * message.MaxParents
	// maxDepth limits nested messages. Only google.protobuf.Value is recursive; it takes three
	// levels for each JSON object.
	maxDepth = 1000

	// The elements of a decoded request may take baseWeight bytes plus weightPerByte times its
	// encoded size. This bounds nested lists, whose lengths multiply.
	baseWeight    = 6 << 20
	weightPerByte = 12
)

// schema describes the fields of a message type that have limits.
type schema struct {
	fields map[protowire.Number]*field // lists, maps and messages; other fields take no more than their encoded size
	policy policy
}

type field struct {
	name    protoreflect.Name
	index   int            // in the counters of a scan
	limit   int            // elements
	weight  int            // bytes per decoded element, without the contents of strings
	element protowire.Type // the wire type of one element
	message *schema        // nil for scalars
}

// schemas derives and caches the schemas of message types.
type schemas struct {
	known sync.Map // from protoreflect.MessageDescriptor to *schema
}

func (c *schemas) of(d protoreflect.MessageDescriptor) *schema {
	cached, _ := c.known.Load(d)
	s, ok := cached.(*schema)
	if !ok {
		s = newSchema(d, map[protoreflect.FullName]*schema{})
		c.known.Store(d, s)
	}
	return s
}

func newSchema(d protoreflect.MessageDescriptor, seen map[protoreflect.FullName]*schema) *schema {
	if s := seen[d.FullName()]; s != nil {
		return s
	}
	s := &schema{fields: map[protowire.Number]*field{}, policy: policyOf(d)}
	seen[d.FullName()] = s
	for i := range d.Fields().Len() {
		fd := d.Fields().Get(i)
		if !fd.IsList() && fd.Message() == nil {
			continue
		}
		f := &field{name: fd.Name(), index: len(s.fields), limit: limitOf(fd), weight: weightOf(fd), element: wireType(fd.Kind())}
		s.fields[fd.Number()] = f
		if fd.Message() != nil {
			f.message = newSchema(fd.Message(), seen)
		}
	}
	return s
}

func limitOf(fd protoreflect.FieldDescriptor) int {
	switch {
	case fd.ParentFile().Package() == "google.protobuf": // JSON payloads are limited by size, not by length
		return math.MaxInt
	case fd.FullName() == "rowlock.v1.ImportTasksRequest.parents":
		return maxImportParents
	case fd.ContainingMessage().Name() == "Suspension", fd.ContainingMessage().Name() == "JournalWrite":
		return task.MaxJournalEntries
	}
	return MaxElements
}

func weightOf(fd protoreflect.FieldDescriptor) int {
	const slot, mapEntry = 16, 64
	switch {
	case fd.IsMap():
		return mapEntry
	case fd.Message() == nil:
		return slot
	}
	t, err := protoregistry.GlobalTypes.FindMessageByName(fd.Message().FullName())
	if err != nil {
		panic(err) // generated code registers every type that it refers to
	}
	return slot + int(reflect.TypeOf(t.Zero().Interface()).Elem().Size())
}

func wireType(k protoreflect.Kind) protowire.Type {
	switch k {
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind:
		return protowire.BytesType
	case protoreflect.DoubleKind, protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind:
		return protowire.Fixed64Type
	case protoreflect.FloatKind, protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind:
		return protowire.Fixed32Type
	}
	return protowire.VarintType
}
