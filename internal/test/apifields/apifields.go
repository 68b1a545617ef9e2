// Package apifields finds the fields of an API message that a view of it loses.
//
// This package is not for applications; see docs/reference/go-packages.md.
package apifields

import (
	"reflect"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Omitted maps the reason for omitting fields to their names, which have the form Message.field and are separated by spaces. Omitting a
// message omits its fields.
type Omitted map[string]string

// Check fails for each field of M, or of a message within it, that has no effect on the view and is not omitted. It also fails for an
// omission that is out of date.
func Check[M proto.Message, V any](t *testing.T, view func(M) V, omitted Omitted) {
	t.Helper()
	var none M
	root := none.ProtoReflect().New()
	p := probe{omitted: map[string]bool{}, shown: map[string]bool{}, view: func() any { return view(proto.Clone(root.Interface()).(M)) }}
	for _, names := range omitted {
		for name := range strings.FieldsSeq(names) {
			p.omitted[name] = true
		}
	}
	p.walk(root) // each field alone, because some fields replace others
	fill(root)
	p.walk(root) // each field with all others, because some fields need others
	for name, shown := range p.shown {
		if !shown && !p.omitted[name] {
			t.Errorf("a view of %s loses %s: add the field, or list it with a reason", root.Descriptor().Name(), name)
		}
	}
	for name := range p.omitted {
		if shown, exists := p.shown[name]; shown || !exists {
			t.Errorf("a view of %s does not omit %s: remove it from the list", root.Descriptor().Name(), name)
		}
	}
}

type probe struct {
	view           func() any // the view of the message in its current state
	omitted, shown map[string]bool
}

// walk toggles each field of m in turn, and records whether that changes the view.
func (p *probe) walk(m protoreflect.Message) {
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		name := string(m.Descriptor().Name() + "." + f.Name())
		switch had := m.Has(f); {
		case !nested(f):
			before := p.view()
			toggle(m, f)
			p.shown[name] = p.shown[name] || !reflect.DeepEqual(before, p.view())
			toggle(m, f)
		case p.omitted[name]:
			p.shown[name] = false
		default:
			if p.walk(child(m, f)); !had {
				m.Clear(f)
			}
		}
	}
}

// nested reports whether a field is a message of the API, as opposed to a scalar, a map or a well-known type.
func nested(f protoreflect.FieldDescriptor) bool {
	return f.Message() != nil && !f.IsMap() && f.Message().ParentFile().Package() == f.ParentFile().Package()
}

// child returns the message in a field, or the first in a list. It adds one if necessary.
func child(m protoreflect.Message, f protoreflect.FieldDescriptor) protoreflect.Message {
	switch {
	case !f.IsList():
		return m.Mutable(f).Message()
	case m.Has(f):
		return m.Get(f).List().Get(0).Message()
	}
	return m.Mutable(f).List().AppendMutable().Message()
}

func fill(m protoreflect.Message) {
	for i := range m.Descriptor().Fields().Len() {
		if f := m.Descriptor().Fields().Get(i); nested(f) {
			fill(child(m, f))
		} else {
			toggle(m, f)
		}
	}
}

// toggle clears a field that is set, and sets one that is not.
func toggle(m protoreflect.Message, f protoreflect.FieldDescriptor) {
	switch {
	case m.Has(f):
		m.Clear(f)
	case f.IsMap():
		m.Mutable(f).Map().Set(sample(f.MapKey()).MapKey(), sample(f.MapValue()))
	case f.Message() != nil:
		toggle(child(m, f), f.Message().Fields().Get(0))
	case f.IsList():
		m.Mutable(f).List().Append(sample(f))
	default:
		m.Set(f, sample(f))
	}
}

func sample(f protoreflect.FieldDescriptor) protoreflect.Value {
	if f.Enum() != nil {
		return protoreflect.ValueOfEnum(f.Enum().Values().Get(f.Enum().Values().Len() - 1).Number())
	}
	return protoreflect.ValueOf(map[protoreflect.Kind]any{
		protoreflect.BoolKind: true, protoreflect.StringKind: "a", protoreflect.BytesKind: []byte("1"), protoreflect.DoubleKind: 2.0,
		protoreflect.Int32Kind: int32(2), protoreflect.Int64Kind: int64(1e9), protoreflect.Uint32Kind: uint32(2),
		protoreflect.Uint64Kind: uint64(2), protoreflect.Fixed32Kind: uint32(2), protoreflect.Fixed64Kind: uint64(2),
	}[f.Kind()])
}
