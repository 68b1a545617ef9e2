package message

import (
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// WithValidUTF8 returns a copy of m whose strings have U+FFFD in place of invalid UTF-8. Protobuf
// refuses to encode a message with one such string, and the state machine stores strings without
// validating them. It is slow, so call it only after encoding has failed.
func WithValidUTF8(m proto.Message) proto.Message {
	m = proto.Clone(m)
	replaceInMessage(m.ProtoReflect())
	return m
}

func replaceInMessage(m protoreflect.Message) {
	m.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case field.IsMap():
			replaceInMap(v.Map())
		case field.IsList():
			for i, list := 0, v.List(); i < list.Len(); i++ {
				list.Set(i, replaceInValue(list.Get(i)))
			}
		default:
			m.Set(field, replaceInValue(v))
		}
		return true
	})
}

func replaceInMap(m protoreflect.Map) {
	var keys []protoreflect.MapKey
	m.Range(func(key protoreflect.MapKey, _ protoreflect.Value) bool {
		keys = append(keys, key)
		return true
	})
	for _, key := range keys {
		v := replaceInValue(m.Get(key))
		m.Clear(key)
		m.Set(replaceInValue(key.Value()).MapKey(), v)
	}
}

func replaceInValue(v protoreflect.Value) protoreflect.Value {
	switch x := v.Interface().(type) {
	case string:
		return protoreflect.ValueOfString(strings.ToValidUTF8(x, string(utf8.RuneError)))
	case protoreflect.Message:
		replaceInMessage(x)
	}
	return v
}
