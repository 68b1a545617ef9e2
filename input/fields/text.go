package fields

import (
	"fmt"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// OddText returns the path of a string in m that is not valid UTF-8, or "" if there is none.
// Protobuf refuses to marshal such a string, but its error does not identify the value.
func OddText(m proto.Message) string { return invalidUTF8Path(m.ProtoReflect()) }

func invalidUTF8Path(m protoreflect.Message) (path string) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		name := string(f.Name())
		switch {
		case f.IsMap():
			v.Map().Range(func(k protoreflect.MapKey, v protoreflect.Value) bool {
				if f.MapKey().Kind() == protoreflect.StringKind && !utf8.ValidString(k.String()) {
					path = fmt.Sprintf("the key %q of %s", k.String(), name)
				} else {
					path = invalidUTF8Value(f.MapValue(), v, fmt.Sprintf("%s[%q]", name, k.String()))
				}
				return path == ""
			})
		case f.IsList():
			for i := 0; i < v.List().Len() && path == ""; i++ {
				path = invalidUTF8Value(f, v.List().Get(i), fmt.Sprintf("%s[%d]", name, i))
			}
		default:
			path = invalidUTF8Value(f, v, name)
		}
		return path == ""
	})
	return path
}

// invalidUTF8Value returns the path of an invalid string in the value v, whose own path is at. It
// returns "" if there is none.
func invalidUTF8Value(f protoreflect.FieldDescriptor, v protoreflect.Value, at string) string {
	switch f.Kind() {
	case protoreflect.StringKind:
		if !utf8.ValidString(v.String()) {
			return at
		}
	case protoreflect.MessageKind:
		if odd := invalidUTF8Path(v.Message()); odd != "" {
			return at + "." + odd
		}
	}
	return ""
}
