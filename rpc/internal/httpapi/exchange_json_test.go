package httpapi

import (
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestExchangeJSON compares the handwritten encoder with protojson. It fails if a new field is missing from the encoder.
func TestExchangeJSON(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	texts := []string{"", "plain", `"\`, "\x00\n\x7f", "é😀\u2028<&>"}
	for range 500 {
		response, task := &pb.ExchangeResponse{}, &pb.LeasedTask{}
		fill(random, response.ProtoReflect(), 3)
		fill(random, task.ProtoReflect(), 3)
		task.Kind, task.Labels = texts[random.IntN(len(texts))], map[string]string{texts[random.IntN(len(texts))]: texts[2], "k": "v"}
		unit := []int32{1, 10, 1000, 100_000, 1_000_000, 100_000_000, 1_000_000_000}[random.IntN(7)]
		task.EnqueuedAt = &timestamppb.Timestamp{Seconds: random.Int64N(1 << 32), Nanos: random.Int32N(1e9) / unit * unit}
		response.Tasks = append(response.Tasks, task)
		for _, task := range response.GetTasks() {
			task.PayloadJson = nil // never set in an exchange
		}
		checkEncoding(t, response)
	}
}

func checkEncoding(t *testing.T, response proto.Message) {
	t.Helper()
	got, err := newMarshaler().Marshal(response)
	if err != nil {
		t.Fatal(err)
	}
	want, err := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}.Marshal(response)
	if err != nil {
		t.Fatal(err)
	}
	var gotValue, wantValue any
	if json.Unmarshal(got, &gotValue) != nil || json.Unmarshal(want, &wantValue) != nil || !reflect.DeepEqual(gotValue, wantValue) {
		t.Fatalf("got  %s\nwant %s", got, want)
	}
}
