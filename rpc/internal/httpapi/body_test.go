package httpapi

import (
	"encoding/base64"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/internal/intake"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func newMemory() *intake.Request { return intake.NewBudget(16 << 20).NewRequest() }

func decodeBody(text string, into proto.Message) error {
	r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(text))
	d := writeDecoder{route: &route{request: into.ProtoReflect().Type(), body: true}, http: r, request: into.ProtoReflect()}
	return readBody(httptest.NewRecorder(), r, newMemory(), into, d.decode)
}

// decode reads a body as the gateway does.
func decode(t *testing.T, body string, into proto.Message) {
	t.Helper()
	if err := decodeBody(body, into); err != nil {
		t.Errorf("%.300s: %v", body, err)
	}
}

// TestPayloadKeepsItsBytes covers every message that has a JSON payload.
func TestPayloadKeepsItsBytes(t *testing.T) {
	for _, payload := range []string{`9007199254740993`, `{"b": 1.50, "a": "<\u00e9>"}`, `null`, `[1e400, -0, {"a":1,"a":2}]`, `""`} {
		var enqueue pb.EnqueueRequest
		decode(t, `{"tasks":[{"payload_json": `+payload+` ,"queue":"q"}]}`, &enqueue)
		var schedule pb.PutScheduleRequest
		decode(t, `{"task":{"payloadJson":`+payload+`}}`, &schedule)
		var graph pb.EnqueueGraphRequest
		decode(t, `{"tasks":[{"ref":"a","payload_json":`+payload+`}]}`, &graph)
		var batch pb.CreateBatchRequest
		decode(t, `{"on_complete":{"payload_json":`+payload+`}}`, &batch)
		var correct pb.CorrectTasksRequest
		decode(t, `{"corrections":[{"id":"1","payload_json":`+payload+`}]}`, &correct)
		for i, task := range []interface {
			GetPayload() []byte
			GetPayloadJson() *structpb.Value
		}{enqueue.GetTasks()[0], schedule.GetTask(), graph.GetTasks()[0], batch.GetOnComplete(), correct.GetCorrections()[0]} {
			if got := string(task.GetPayload()); got != payload || task.GetPayloadJson() != nil {
				t.Errorf("message %d: payload %s, want %s", i, got, payload)
			}
		}
	}
}

// TestEquivalentBodiesDecodeAlike checks that variations in spelling decode to the same request as the canonical body.
func TestEquivalentBodiesDecodeAlike(t *testing.T) {
	want := &pb.EnqueueRequest{Tasks: []*pb.NewTask{{
		Queue: "q", Priority: proto.Uint32(7), TimeoutSeconds: 90, UniqueKey: "k", UniqueMode: pb.UniqueMode_return,
		RunAt: &timestamppb.Timestamp{Seconds: 1896076800},
	}}}
	const clean = `{"tasks":[{"queue":"q","priority":7,"timeout_seconds":90,"unique_key":"k","unique_mode":"return","run_at":"2030-01-31T08:00:00Z"}]}`
	for _, change := range [][2]string{
		{"", ""}, {"{", "\ufeff{"}, {"}]}", "}]}\r\n\r\n"}, {":7", `:"7"`}, {":7", ":7.0"}, {":7", `:" 07 "`}, {":90", `:"90"`}, {":90", `:"90 s"`}, {":90", `:"1m30s"`},
		{`"return"`, `"RETURN"`}, {`"return"`, `2`}, {"T08:00:00Z", " 08:00:00Z"}, {"T08:00:00Z", "T09:00:00+0100"}, {"Z", " UTC"}, {"unique_mode", "uniqueMode"},
		{`"queue"`, `"kind":null,"queue"`},
	} {
		var got pb.EnqueueRequest
		body := strings.Replace(clean, change[0], change[1], 1)
		if decode(t, body, &got); !proto.Equal(&got, want) {
			t.Errorf("%s: %v", body, &got)
		}
	}
}

// TestEmptyListsAndNullAlternatives covers what PHP, Ruby and generated clients send for the fields that they don't use.
func TestEmptyListsAndNullAlternatives(t *testing.T) {
	for _, c := range []struct {
		body string
		want proto.Message
	}{
		{`[]`, &pb.LeaseRequest{}},
		{`{"labels":[ ],"payload_json":[]}`, &pb.NewTask{Payload: []byte("[]")}},
		{`{"failure":[]}`, &pb.FailRequest{Failure: &pb.Failure{}}},
		{`{"payload_json":null,"payload":"QQ=="}`, &pb.NewTask{Payload: []byte("A")}},
		{`{"payload":null,"payload_json":1}`, &pb.NewTask{Payload: []byte("1")}},
		{`{"completed_json":null,"completed":null,"failed":null,"released":true}`, &pb.Outcome{Result: &pb.Outcome_Released{Released: true}}},
		{`{"completed_json":null,"failed":null}`, &pb.Outcome{Result: &pb.Outcome_Completed{Completed: []byte("null")}}},
	} {
		got := c.want.ProtoReflect().New().Interface()
		if decode(t, c.body, got); !proto.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.body, got, c.want)
		}
	}
	for _, body := range []string{`[{}]`, `{"labels":["a"]}`, `{"queue":[]}`, `{"payload":"QQ==","payload_json":1}`} {
		if err := decodeBody(body, &pb.NewTask{}); err == nil {
			t.Errorf("%s: got no error", body)
		}
	}
}

// TestDecodesAllProtoJSONForms fills requests with random values, and decodes each JSON form that protojson can produce.
func TestDecodesAllProtoJSONForms(t *testing.T) {
	random := rand.New(rand.NewPCG(7, 7))
	for range 20 {
		for _, m := range []proto.Message{
			&pb.EnqueueRequest{}, &pb.EnqueueGraphRequest{}, &pb.PutScheduleRequest{}, &pb.CreateBatchRequest{}, &pb.SetQueueRequest{}, &pb.StartOperationRequest{},
			&pb.OpenSessionRequest{}, &pb.HeartbeatRequest{}, &pb.CompleteRequest{}, &pb.FailRequest{}, &pb.ListTasksRequest{}, &pb.RescheduleTaskRequest{},
		} {
			fill(random, m.ProtoReflect(), 3)
			for _, form := range []protojson.MarshalOptions{{}, {UseProtoNames: true}, {Multiline: true, EmitDefaultValues: true}, {UseEnumNumbers: true}} {
				if _, selects := m.(selecting); selects && form.EmitDefaultValues {
					continue // an empty criterion is refused
				}
				text, err := form.Marshal(m)
				if err != nil {
					t.Fatal(err)
				}
				got := m.ProtoReflect().New().Interface()
				if decode(t, string(text), got); !proto.Equal(got, m) {
					t.Errorf("%s\nbecame\n%v", text, got)
				}
			}
		}
	}
}

// fill sets random fields of a message, including nested messages up to the given depth.
func fill(random *rand.Rand, m protoreflect.Message, depth int) {
	for i := range m.Descriptor().Fields().Len() {
		field := m.Descriptor().Fields().Get(i)
		if random.IntN(3) == 0 || strings.HasSuffix(string(field.Name()), "_json") || field.Message() != nil && !field.IsMap() && depth == 0 {
			continue
		}
		switch {
		case field.IsMap():
			m.Mutable(field).Map().Set(protoreflect.ValueOfString("k\"").MapKey(), randomly(random, field.MapValue(), m.Mutable(field).Map().NewValue, depth))
		case field.IsList():
			for range 1 + random.IntN(2) {
				m.Mutable(field).List().Append(randomly(random, field, m.Mutable(field).List().NewElement, depth))
			}
		default:
			m.Set(field, randomly(random, field, func() protoreflect.Value { return m.NewField(field) }, depth))
		}
	}
}

func randomly(random *rand.Rand, field protoreflect.FieldDescriptor, fresh func() protoreflect.Value, depth int) protoreflect.Value {
	switch field.Kind() {
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(random.IntN(2) == 0)
	case protoreflect.StringKind:
		return protoreflect.ValueOfString([]string{"a", "ü\n😀\\", "", "{\"[,", "\x00\x7f<&>\u2028"}[random.IntN(5)])
	case protoreflect.BytesKind:
		b, _ := base64.StdEncoding.DecodeString([]string{"+/8=", "AA==", "AAAA"}[random.IntN(3)])
		return protoreflect.ValueOfBytes(b)
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(field.Enum().Values().Get(random.IntN(field.Enum().Values().Len())).Number())
	case protoreflect.DoubleKind:
		return protoreflect.ValueOfFloat64([]float64{0.1, 1e300, 12, -3.5, 1e-7, 1e-6, 1e21, math.Inf(1), math.Inf(-1), math.NaN()}[random.IntN(10)])
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOfUint32(random.Uint32())
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return protoreflect.ValueOfUint64(random.Uint64())
	case protoreflect.Int32Kind:
		return protoreflect.ValueOfInt32(int32(random.Uint32()))
	case protoreflect.Int64Kind:
		return protoreflect.ValueOfInt64(int64(random.Uint64()))
	}
	v := fresh()
	if stamp, ok := v.Message().Interface().(*timestamppb.Timestamp); ok {
		unit := int32(math.Pow10(random.IntN(10)))
		stamp.Seconds, stamp.Nanos = random.Int64N(1e10), random.Int32N(1e9)/unit*unit
	} else {
		fill(random, v.Message(), depth-1)
	}
	return v
}

func FuzzGatewayJSON(f *testing.F) {
	f.Add([]byte(`{"tasks": [{"queue": "q", "payload_json": {"a": [1, null]}}]}`))
	f.Add([]byte(`{"tasks": [{"queue": "q", "run_at": "2030-01-01T00:00:00Z", "labels": {"a": "b"}}]}`))
	f.Add([]byte(`{"tasks": 5}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		var req pb.EnqueueRequest
		if err := decodeBody(string(body), &req); err != nil {
			if strings.Contains(err.Error(), "\u00a0") {
				t.Errorf("the error has a no-break space: %q", err)
			}
			return
		}
		tasks, err := message.NewTasks(req.GetTasks())
		if err != nil {
			return
		}
		for len(tasks) > 0 {
			n := message.NextPart(tasks)
			if n < 1 {
				t.Fatal("an empty part")
			}
			tasks = tasks[n:]
		}
	})
}
