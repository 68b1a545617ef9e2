package describe

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	_ "github.com/rowlock/rowlock/rpc/rowlockv1" // registers the descriptors
)

// requireResponseFields marks the fields that every response has: those without explicit presence.
// It skips messages that are also used in requests, whose required fields are listed in
// openapi.yaml.
func requireResponseFields(schemas object) {
	requests := map[protoreflect.MessageDescriptor]bool{}
	responses := map[protoreflect.MessageDescriptor]bool{}
	for _, method := range methods() {
		collect(requests, method.Input())
		collect(responses, method.Output())
	}
	for m := range responses {
		schema := schemaOf(schemas, string(m.FullName()))
		var required []string
		for i := range m.Fields().Len() {
			if f := m.Fields().Get(i); !f.HasPresence() {
				required = append(required, string(f.Name()))
			}
		}
		slices.Sort(required)
		if schema != nil && !requests[m] && len(required) > 0 {
			schema["required"] = required
		}
	}
}

// methods returns the methods of all services of the API.
func methods() (all []protoreflect.MethodDescriptor) {
	protoregistry.GlobalFiles.RangeFilesByPackage("rowlock.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for k := range service.Methods().Len() {
				all = append(all, service.Methods().Get(k))
			}
		}
		return true
	})
	return all
}

// collect adds an API message, and all message types that it contains, to a set.
func collect(set map[protoreflect.MessageDescriptor]bool, m protoreflect.MessageDescriptor) {
	if m == nil || set[m] || m.ParentFile().Package() != "rowlock.v1" {
		return
	}
	set[m] = true
	for i := range m.Fields().Len() {
		collect(set, m.Fields().Get(i).Message())
	}
}

// schemaOf finds the schema of a message, whose name is the shortest unique suffix of the message's
// full name.
func schemaOf(schemas object, name string) object {
	for name != "" && schemas[name] == nil {
		_, name, _ = strings.Cut(name, ".")
	}
	return members(schemas[name])
}
