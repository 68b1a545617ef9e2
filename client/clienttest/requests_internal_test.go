package clienttest

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestEveryFieldIsModelledOrRefused fails when a request gains a field. Model it and add it to accepted, or list it here.
func TestEveryFieldIsModelledOrRefused(t *testing.T) {
	refused := map[protoreflect.Name]string{
		"NewTask": "payload_json former_kinds", "SignalTaskRequest": "payload_json", "ListStepsRequest": "after",
		"EnqueueRequest": "digest request_ids",
	}
	for name, fields := range acceptedFields {
		message, err := protoregistry.GlobalTypes.FindMessageByName("rowlock.v1." + protoreflect.FullName(name))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		var want []string
		for all, i := message.Descriptor().Fields(), 0; i < all.Len(); i++ {
			want = append(want, string(all.Get(i).Name()))
		}
		slices.Sort(want)
		if got := slices.Sorted(strings.FieldsSeq(fields + " " + refused[name])); !slices.Equal(got, want) {
			t.Errorf("%s: the accepted and refused fields are %v, want %v", name, got, want)
		}
	}
}

func TestARefusedFieldIsNamed(t *testing.T) {
	req := &rowlockv1.EnqueueRequest{Tasks: []*rowlockv1.NewTask{{Queue: "q"}, {Queue: "q", PayloadJson: structpb.NewBoolValue(true)}}}
	_, err := screenRequest(t.Context(), req, &grpc.UnaryServerInfo{FullMethod: "Enqueue"}, nil)
	if err == nil || !strings.Contains(err.Error(), "the field payload_json of Enqueue") {
		t.Errorf("got %v, want an error that names payload_json", err)
	}
}
