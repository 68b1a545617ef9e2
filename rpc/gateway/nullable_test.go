package gateway

import (
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// TestOptionalFieldsAreNullable follows every route to its schemas, and checks that a field is nullable if and only if it has explicit
// presence and is not required.
func TestOptionalFieldsAreNullable(t *testing.T) {
	api, err := openapi3.NewLoader().LoadFromData(OpenAPI3())
	if err != nil {
		t.Fatal(err)
	}
	seen, nullable := map[*openapi3.Schema]bool{}, map[protoreflect.FullName]bool{}
	var check func(schema *openapi3.Schema, m protoreflect.MessageDescriptor)
	check = func(schema *openapi3.Schema, m protoreflect.MessageDescriptor) {
		if schema = contained(schema); m == nil || seen[schema] {
			return
		}
		seen[schema] = true
		for name, property := range schema.Properties {
			f := m.Fields().ByName(protoreflect.Name(name))
			if f == nil {
				t.Errorf("%s has no field %s", m.FullName(), name)
				continue
			}
			nullable[f.FullName()] = property.Value.Nullable
			if want := f.HasPresence() && !slices.Contains(schema.Required, name); property.Value.Nullable != want {
				t.Errorf("%s: nullable is %t, want %t", f.FullName(), !want, want)
			}
			if f.IsMap() {
				f = f.MapValue()
			}
			check(property.Value, f.Message())
		}
	}
	for _, item := range api.Paths.Map() {
		for _, operation := range item.Operations() {
			name := strings.Replace(strings.TrimRight(operation.OperationID, "0123456789"), "_", ".", 1)
			found, _ := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName("rowlock.v1." + name))
			method, ok := found.(protoreflect.MethodDescriptor)
			if !ok || method.IsStreamingServer() { // sign-in and event streams have no messages
				continue
			}
			check(operation.Responses.Status(200).Value.Content.Get("application/json").Schema.Value, method.Output())
			if operation.RequestBody != nil {
				body := operation.RequestBody.Value.Content.Get("application/json").Schema
				check(body.Value, bodyMessage(body.Ref, method.Input()))
			}
		}
	}
	for _, name := range []protoreflect.FullName{
		"NewTask.run_at", "NewTask.priority", "NewTask.backoff", "Outcome.released", "RescheduleTaskRequest.run_at", "LeasedTask.payload_json",
	} {
		if !nullable["rowlock.v1."+name] {
			t.Errorf("%s is not nullable", name)
		}
	}
}

// contained returns the schema of the elements of a list or map, or the schema that a nullable reference wraps.
func contained(schema *openapi3.Schema) *openapi3.Schema {
	for _, inner := range append([]*openapi3.SchemaRef{schema.Items, schema.AdditionalProperties.Schema}, schema.AllOf...) {
		if inner != nil {
			return inner.Value
		}
	}
	return schema
}

// bodyMessage returns the message in a route's body, which is either the request or one of its fields.
func bodyMessage(ref string, request protoreflect.MessageDescriptor) protoreflect.MessageDescriptor {
	for i := range request.Fields().Len() {
		if m := request.Fields().Get(i).Message(); m != nil && ref == "#/components/schemas/"+string(m.Name()) {
			return m
		}
	}
	return request
}
