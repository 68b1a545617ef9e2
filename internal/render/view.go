package render

import (
	"encoding/hex"
	"encoding/json"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/internal/base/view"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// rules are what package view needs to convert between the API's messages and their output forms.
var rules = view.NewRules(
	view.Convert(stamp), view.Convert(stampOf), view.Convert((*timestamppb.Timestamp).AsTime),
	view.Convert(func(b []byte) json.RawMessage { return Bytes(b).asJSON() }),
	view.Convert(func(b []byte) Base64 { return Bytes(b).asBase64() }),
	view.Convert(hex.EncodeToString), view.Convert(newDigest), view.Convert(Digest.number), view.Convert(NewStatus),
	view.Convert(NewHoldTarget),

	view.Complete((*Alert).complete), view.Complete((*GroupTask).complete), view.Complete((*Node).complete),
	view.Complete((*QueueWeight).complete), view.Complete((*Schedule).complete), view.Complete((*Task).complete),
	view.Complete((*TaskError).complete), view.Complete((*Template).complete), view.Complete((*Worker).complete),
	view.Complete(completeHealth[rowlockv1.QueueHealth]), view.Complete(completeHealth[rowlockv1.ScheduleHealth]),
)

// one converts a message to its output form V.
func one[V, M any](m *M) (v V) {
	view.Copy(rules, &v, m)
	return v
}

// all converts a list of messages. The result is never nil.
func all[V, M any](list []*M) []V {
	out := []V{}
	view.Copy(rules, &out, list)
	return out
}
