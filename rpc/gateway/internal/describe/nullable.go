package describe

import (
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// markNullable marks the fields for which unset differs from zero: those that have explicit
// presence and are not required. Otherwise a generator gives them a type that always has a value,
// and its client sends the year 1, priority 0 or every alternative of a oneof.
func markNullable(schemas object) {
	messages := map[protoreflect.MessageDescriptor]bool{}
	for _, method := range methods() {
		collect(messages, method.Input())
		collect(messages, method.Output())
		// A route with path parameters has a schema of its own for the other fields of the request.
		markNullableFields(schemaOf(schemas, string(method.FullName())+"Body"), method.Input())
	}
	for m := range messages {
		markNullableFields(schemaOf(schemas, string(m.FullName())), m)
	}
}

func markNullableFields(schema object, m protoreflect.MessageDescriptor) {
	required, _ := schema["required"].([]any)
	for name, value := range members(schema["properties"]) {
		if f := m.Fields().ByName(protoreflect.Name(name)); f == nil || !f.HasPresence() || slices.Contains(required, any(name)) {
			continue
		}
		property := members(value)
		if ref, ok := property["$ref"]; ok { // OpenAPI 3.0 ignores the siblings of a reference
			delete(property, "$ref")
			property["allOf"] = []any{object{"$ref": ref}}
		}
		property["nullable"] = true
	}
}
