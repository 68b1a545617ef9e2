package featurelevel

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/rowlock/rowlock/internal/base/protocol"
)

// TestNewFieldsHaveGatesInEveryRequest sets each new field of tasks and outcomes wherever a unary request can hold it.
func TestNewFieldsHaveGatesInEveryRequest(t *testing.T) {
	const fields = `NewTask.former_kinds Outcome.result_types CompleteRequest.result_types Failure.detail
		TaskError.detail TaskError.detail_dropped`
	found := 0
	for file := range protoregistry.GlobalFiles.RangeFiles {
		for i := range file.Messages().Len() {
			request := file.Messages().Get(i)
			name := string(request.FullName())
			if !strings.HasPrefix(name, "rowlock.v1.") || !strings.HasSuffix(name, "Request") || request.Name() == "WorkRequest" {
				continue
			}
			for _, path := range pathsTo(request, strings.Fields(fields), nil) {
				if strings.Contains(path.String(), "failing_step") { // an import ignores it
					continue
				}
				found++
				if got, _ := Required(requestWith(t, path).Interface()); got != protocol.MinLevel+1 {
					t.Errorf("%s.%s requires level %d", name, path, got)
				}
			}
		}
	}
	if found < 25 {
		t.Errorf("only %d places were found", found)
	}
}

// pathsTo returns the paths from a message to the fields with the given names, also through lists.
func pathsTo(m protoreflect.MessageDescriptor, names []string, from fieldPath) (paths []fieldPath) {
	for i := range m.Fields().Len() {
		field := m.Fields().Get(i)
		path := append(slices.Clone(from), field)
		switch {
		case slices.Contains(names, string(m.Name())+"."+string(field.Name())):
			paths = append(paths, path)
		case field.Message() != nil && !field.IsMap() && !slices.Contains(from, field):
			paths = append(paths, pathsTo(field.Message(), names, path)...)
		}
	}
	return paths
}

// requestWith returns a request in which only the field at the end of path is set.
func requestWith(t *testing.T, path fieldPath) protoreflect.Message {
	t.Helper()
	of, err := protoregistry.GlobalTypes.FindMessageByName(path[0].ContainingMessage().FullName())
	if err != nil {
		t.Fatal(err)
	}
	request := of.New()
	holder := request
	for _, field := range path[:len(path)-1] {
		if field.IsList() {
			holder = holder.Mutable(field).List().AppendMutable().Message()
		} else {
			holder = holder.Mutable(field).Message()
		}
	}
	setField(holder, path[len(path)-1:])
	return request
}
