package featurelevel

import (
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/rowlock/rowlock/internal/base/protocol"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestEveryConditionHasAGate finds the requests by their fields, so that it also covers new ones.
func TestEveryConditionHasAGate(t *testing.T) {
	found := 0
	protoregistry.GlobalTypes.RangeMessages(func(kind protoreflect.MessageType) bool {
		for _, name := range []protoreflect.Name{"etag", "declared"} {
			field := kind.Descriptor().Fields().ByName(name)
			if field == nil || kind.Descriptor().ParentFile().Package() != "rowlock.v1" {
				continue
			}
			found++
			request := kind.New()
			setField(request, fieldPath{field})
			if got, _ := Required(request.Interface()); got != protocol.LevelETags {
				t.Errorf("%s requires level %d, want %d", field.FullName(), got, protocol.LevelETags)
			}
		}
		return true
	})
	if found == 0 {
		t.Error("no message has a condition")
	}
}

func TestConfigurationOptionsHaveGates(t *testing.T) {
	for request, want := range map[any]uint32{
		&rowlockv1.SetQueueRequest{DryRun: true}:                                     protocol.LevelETags,
		&rowlockv1.SetQuotaRequest{DryRun: true}:                                     protocol.LevelETags,
		&rowlockv1.PutAlertRequest{DryRun: true}:                                     protocol.LevelETags,
		&rowlockv1.PutScheduleRequest{Schedule: &rowlockv1.Schedule{Etag: new("a")}}: protocol.LevelETags,
		&rowlockv1.ListSchedulesRequest{Owner: new("")}:                              protocol.LevelETags,
		&rowlockv1.ListSchedulesRequest{Definitions: true}:                           protocol.LevelETags,

		&rowlockv1.PutScheduleRequest{DryRun: true, Schedule: &rowlockv1.Schedule{}}: 0,
		&rowlockv1.SetQuotaRequest{ManagedBy: new("helm")}:                           0,
		&rowlockv1.ListSchedulesRequest{Prefix: "a"}:                                 0,
	} {
		if got, _ := Required(request); got != want {
			t.Errorf("%T %v requires level %d, want %d", request, request, got, want)
		}
	}
}
