package client

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// marking is a codec that adds a visible prefix.
type marking struct{}

const marked = "encoded:"

func (marking) Encode(_ context.Context, _ string, data []byte) ([]byte, error) {
	return append([]byte(marked), data...), nil
}

func (marking) Decode(_ context.Context, _ string, data []byte) ([]byte, error) {
	return bytes.TrimPrefix(data, []byte(marked)), nil
}

// silentConn returns an empty response to every call.
type silentConn struct{ grpc.ClientConnInterface }

func (silentConn) Invoke(context.Context, string, any, any, ...grpc.CallOption) error { return nil }

// secretFields are the API's bytes fields that hold user data.
var secretFields = map[protoreflect.Name]bool{
	"payload": true, "result": true, "completed": true, "value": true, "value_types": true, "error_detail": true,
	"result_types": true, "detail": true,
}

// withoutDetail are the fields whose errors never have a detail.
var withoutDetail = map[protoreflect.Name]bool{"step_errors": true, "failing_step": true, "last_error": true}

// otherBytes are the remaining bytes fields, such as files and hashes. A new bytes field must be added to one of the two lists, and
// codecConn must handle it if it is secret.
var otherBytes = map[protoreflect.Name]bool{
	"data": true, "sha256": true, "hash": true, "hash_before_first": true, "previous_hash": true, "steps": true, "version": true,
	"since": true, "chunks": true,
}

// plant sets all secret fields of a message and its nested messages to text, and returns their number.
func plant(t *testing.T, m protoreflect.Message, text string, depth int) (n int) {
	t.Helper()
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		switch {
		case f.IsMap(), f.Message() != nil && (depth == 0 || f.Message().ParentFile().Package() != "rowlock.v1"):
		case f.Message() != nil && f.ContainingOneof() != nil && m.WhichOneof(f.ContainingOneof()) != nil: // it would replace a planted field
		case withoutDetail[f.Name()]:
		case f.Kind() == protoreflect.BytesKind:
			if !secretFields[f.Name()] && !otherBytes[f.Name()] {
				t.Errorf("%s is in neither secretFields nor otherBytes", f.FullName())
			}
			if secretFields[f.Name()] {
				m.Set(f, protoreflect.ValueOfBytes([]byte(text)))
				n++
			}
		case f.Message() != nil && f.IsList():
			n += plant(t, m.Mutable(f).List().AppendMutable().Message(), text, depth-1)
		case f.Message() != nil:
			n += plant(t, m.Mutable(f).Message(), text, depth-1)
		}
	}
	return n
}

// TestCodecCoversTheAPI checks that every unary method has the payloads and results in its request encoded, and those in its response
// decoded.
func TestCodecCoversTheAPI(t *testing.T) {
	c := &codecConn{ClientConnInterface: silentConn{}, codec: marking{}, decodesResponses: true}
	requests, answers := 0, 0
	message := func(d protoreflect.MessageDescriptor) proto.Message {
		kind, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
		if err != nil {
			t.Fatal(err)
		}
		return kind.New().Interface()
	}
	count := func(m proto.Message, text string) int {
		return strings.Count(fmt.Sprintf("%q", mustMarshal(t, m)), text)
	}
	protoregistry.GlobalFiles.RangeFilesByPackage("rowlock.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			methods := file.Services().Get(i).Methods()
			for j := range methods.Len() {
				method := methods.Get(j)
				if method.IsStreamingClient() || method.IsStreamingServer() {
					continue
				}
				request := message(method.Input())
				if n := plant(t, request.ProtoReflect(), "secret", 5); n > 0 {
					requests++
					before := proto.Clone(request)
					sent, err := c.encodeRequest(t.Context(), request)
					if err != nil {
						t.Errorf("%s: %v", method.FullName(), err)
						continue
					}
					if got := count(sent.(proto.Message), marked+"secret"); got != n {
						t.Errorf("%s: %d of %d are encoded", method.FullName(), got, n)
					}
					if !proto.Equal(request, before) {
						t.Errorf("%s: the caller's own request was changed", method.FullName())
					}
				}
				answer := message(method.Output())
				if n := plant(t, answer.ProtoReflect(), marked+"secret", 5); n > 0 {
					answers++
					c.decodeResponse(t.Context(), answer)
					if left := count(answer, marked); left > 0 {
						t.Errorf("%s: %d of %d aren't decoded", method.FullName(), left, n)
					}
				}
			}
		}
		return true
	})
	if requests < 7 || answers < 10 {
		t.Errorf("only %d requests and %d responses have fields to encode", requests, answers)
	}
}

func mustMarshal(t *testing.T, m proto.Message) []byte {
	t.Helper()
	b, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestCodecTakesJSONPayloads checks that a payload or result that is given as a JSON value is encoded too.
func TestCodecTakesJSONPayloads(t *testing.T) {
	c := &codecConn{ClientConnInterface: silentConn{}, codec: marking{}}
	value, err := structpb.NewValue(map[string]any{"to": "<ada>"})
	if err != nil {
		t.Fatal(err)
	}
	sent, err := c.encodeRequest(t.Context(), &rowlockv1.EnqueueRequest{Tasks: []*rowlockv1.NewTask{{PayloadJson: value}}})
	if err != nil {
		t.Fatal(err)
	}
	got := sent.(*rowlockv1.EnqueueRequest).GetTasks()[0]
	if string(got.GetPayload()) != marked+`{"to":"<ada>"}` || got.GetPayloadJson() != nil {
		t.Errorf("got %v", got)
	}
	outcomes := []*rowlockv1.Outcome{{Result: &rowlockv1.Outcome_CompletedJson{CompletedJson: value}}}
	if sent, err = c.encodeRequest(t.Context(), &rowlockv1.ExchangeRequest{Outcomes: outcomes}); err != nil {
		t.Fatal(err)
	}
	if got := sent.(*rowlockv1.ExchangeRequest).GetOutcomes()[0]; string(got.GetCompleted()) != marked+`{"to":"<ada>"}` {
		t.Errorf("got %v", got)
	}
	if sent, err = c.encodeRequest(t.Context(), &rowlockv1.CompleteRequest{ResultJson: value}); err != nil {
		t.Fatal(err)
	}
	if got := sent.(*rowlockv1.CompleteRequest); string(got.GetResult()) != marked+`{"to":"<ada>"}` || got.GetResultJson() != nil {
		t.Errorf("got %v", got)
	}
}
