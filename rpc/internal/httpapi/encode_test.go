package httpapi

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestEncodeEqualsProtoJSON compares the two encodings of random responses to every route, byte for byte.
func TestEncodeEqualsProtoJSON(t *testing.T) {
	for _, byMethod := range routes() {
		for _, route := range byMethod {
			random := rand.New(rand.NewPCG(1, 0))
			for i := range 40 {
				response := route.response.New()
				fill(random, response, i%5)
				if count, ok := response.Interface().(*pb.CountOperationResponse); ok {
					count.Selection = nil // it omits its empty criteria
				}
				checkEncoding(t, response.Interface())
			}
		}
	}
	checkEncoding(t, &pb.ExchangeResponse{Tasks: []*pb.LeasedTask{nil, {Kind: "a\xff\xfe", Labels: map[string]string{"b": "\xc3", "a\xff": "", "c": ""}}}})
	checkEncoding(t, &pb.Task{State: 99})
	if text, err := encode(nil, &pb.LeasedTask{EnqueuedAt: &timestamppb.Timestamp{Seconds: 1 << 40}}); err == nil {
		t.Errorf("got %s, want an error for a year above 9999", text)
	}
}

func checkEncoding(t *testing.T, response proto.Message) {
	t.Helper()
	got, err := encode(nil, response)
	if err != nil {
		t.Fatal(err)
	}
	spaced, err := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}.Marshal(message.WithValidUTF8(response))
	var want bytes.Buffer
	if err != nil || json.Compact(&want, spaced) != nil || string(got) != strings.ReplaceAll(want.String(), `,"former_kinds":[]`, "") {
		t.Fatalf("%T:\ngot  %s\nwant %s (%v)", response, got, &want, err)
	}
}

// TestResponsesEmbedJSONVerbatim checks that JSON payloads and results are returned byte for byte, unless some parsers could not read them.
func TestResponsesEmbedJSONVerbatim(t *testing.T) {
	deep := strings.Repeat("[", 101) + strings.Repeat("]", 101)
	for data, want := range map[string]bool{
		`{"b": 9007199254740993, "a": [1.50, "<\u00e9> \" ü"]}`: true, `null`: true, ` "x" `: true, strings.Repeat("[", 100) + strings.Repeat("]", 100): true,
		"": false, "hello": false, "{\"a\"": false, "\"\xff\"": false, deep: false, strings.Repeat("1", 1001): false,
	} {
		text, err := encode(nil, &pb.LeaseResponse{Tasks: []*pb.LeasedTask{{Payload: []byte("1")}, {
			Payload: []byte(data), Related: &pb.Related{Parents: []*pb.ParentOutcome{{Result: []byte(data)}}},
		}}})
		if err != nil {
			t.Fatal(err)
		}
		var got struct {
			Tasks []struct {
				PayloadJSON json.RawMessage `json:"payload_json"`
				Related     struct {
					Parents []struct {
						ResultJSON json.RawMessage `json:"result_json"`
					} `json:"parents"`
				} `json:"related"`
			} `json:"tasks"`
		}
		if err := json.Unmarshal(text, &got); err != nil {
			t.Fatalf("%v in %.300s", err, text)
		}
		if !want {
			data = ""
		}
		second := got.Tasks[1]
		if data = strings.TrimSpace(data); string(second.PayloadJSON) != data || string(second.Related.Parents[0].ResultJSON) != data || string(got.Tasks[0].PayloadJSON) != "1" {
			t.Errorf("want %.60q in %.300s", data, text)
		}
	}
}

func BenchmarkEncode(b *testing.B) {
	response := &pb.ExchangeResponse{}
	for i := range uint64(100) {
		response.Acked = append(response.Acked, i)
		response.Tasks = append(response.Tasks, &pb.LeasedTask{Id: "0000000000ZZZ", Token: i, Queue: "q", Payload: make([]byte, 200), EnqueuedAt: timestamppb.Now()})
	}
	var buffer []byte
	for b.Loop() {
		buffer, _ = encode(buffer[:0], response)
	}
}
