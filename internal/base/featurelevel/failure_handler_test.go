package featurelevel

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// handlerPaths returns every path of fields from a message to a failure handler or a failed task.
func handlerPaths(m protoreflect.MessageDescriptor, from []protoreflect.FieldDescriptor) (paths [][]protoreflect.FieldDescriptor) {
	if m.Name() == "FailureHandler" || m.Name() == "FailedTask" {
		return append(paths, from)
	}
	for i := range m.Fields().Len() {
		if f := m.Fields().Get(i); f.Message() != nil && !f.IsMap() && !slices.Contains(from, f) {
			paths = append(paths, handlerPaths(f.Message(), append(slices.Clone(from), f))...)
		}
	}
	return paths
}

func TestFailureHandlerIsFoundInEveryRequest(t *testing.T) {
	checked := 0
	protoregistry.GlobalTypes.RangeMessages(func(request protoreflect.MessageType) bool {
		name := string(request.Descriptor().FullName())
		if !strings.HasPrefix(name, "rowlock.v1.") || !strings.HasSuffix(name, "Request") {
			return true
		}
		for _, path := range handlerPaths(request.Descriptor(), nil) {
			root := request.New()
			m := root
			for _, f := range path {
				if hasFailureHandler(root.Interface()) {
					t.Errorf("%s has a handler before %s is set", name, f.Name())
				}
				if f.IsList() {
					m = m.Mutable(f).List().AppendMutable().Message()
				} else {
					m = m.Mutable(f).Message()
				}
			}
			if checked++; !hasFailureHandler(root.Interface()) {
				t.Errorf("the handler in %s is not found: %v", name, root.Interface())
			}
		}
		return true
	})
	if checked == 0 {
		t.Error("no request has a failure handler")
	}
}
