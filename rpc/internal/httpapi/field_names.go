package httpapi

import (
	"strings"
	"sync"
	"unicode"

	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// fieldNames returns the folded names of the fields of all HTTP requests, at any depth.
var fieldNames = sync.OnceValue(func() map[string]bool {
	names := map[string]bool{}
	visited := map[protoreflect.MessageDescriptor]bool{}
	var add func(protoreflect.MessageDescriptor)
	add = func(m protoreflect.MessageDescriptor) {
		if m == nil || visited[m] || m.IsMapEntry() || m.ParentFile().Package() == "google.protobuf" { // their fields have no names in JSON
			return
		}
		visited[m] = true
		for i := range m.Fields().Len() {
			names[fold(string(m.Fields().Get(i).Name()))] = true
			add(m.Fields().Get(i).Message())
		}
	}
	add(new(pb.WatchRequest).ProtoReflect().Descriptor()) // GET /v1/events
	for _, byMethod := range routes() {
		for _, r := range byMethod {
			add(r.request.Descriptor())
		}
	}
	return names
})

// isFieldName reports whether any request has a field of this name, in any spelling.
func isFieldName(name string) bool { return fieldNames()[fold(name)] }

// fold gives dry_run, dryRun, dry-run and DRY_RUN one spelling. It keeps a leading underscore,
// which marks the parameters of frameworks.
func fold(name string) string {
	if strings.HasPrefix(name, "_") {
		return name
	}
	return strings.Map(func(c rune) rune {
		if c == '_' || c == '-' {
			return -1
		}
		return unicode.ToLower(c)
	}, name)
}

// adviceFor says what to write in the query instead of a field name that the request does not have.
func adviceFor(request protoreflect.MessageDescriptor, name string) string {
	if field := fieldLike(request, name); field != nil {
		return "write " + string(field.Name())
	}
	for i := range request.Fields().Len() {
		holder := request.Fields().Get(i)
		if holder.Message() == nil || holder.IsMap() {
			continue
		}
		if field := fieldLike(holder.Message(), name); field != nil && holder.IsList() {
			return "put it in the elements of " + string(holder.Name()) + " in the body"
		} else if field != nil {
			return "write " + string(holder.Name()) + "." + string(field.Name())
		}
	}
	return "it is an option of other requests, and this one cannot honor it"
}

func fieldLike(m protoreflect.MessageDescriptor, name string) protoreflect.FieldDescriptor {
	for i := range m.Fields().Len() {
		if field := m.Fields().Get(i); fold(string(field.Name())) == fold(name) {
			return field
		}
	}
	return nil
}
