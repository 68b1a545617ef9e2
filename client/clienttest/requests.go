package clienttest

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// accepted lists the requests that a Memory supports, the messages inside them, and their fields. Anything else is refused, so that a new
// option is never ignored silently. A Memory runs no tasks, so the options that control attempts and dispatch are only stored.
var accepted = map[protoreflect.Name]string{
	"OpenProducerRequest": "name",
	"EnqueueRequest":      "tasks producer_id sequence acked_below request_id first_sent_at",
	"GetTaskRequest":      "id stale omit_payload",
	"CancelTasksRequest":  "ids request_id grace_seconds",
	"EnqueueGraphRequest": "name tasks request_id",
	"CreateBatchRequest":  "name on_success on_death on_complete request_id idle_timeout_seconds",
	"GetBatchRequest":     "id stale",
	"CloseBatchRequest":   "id request_id",
	"SignalTaskRequest":   "task_id queue unique_key name payload request_id message_id start",
	"ListStepsRequest":    "task_id stale omit_values",
	"NewTask": `queue kind payload priority delay_seconds run_at max_attempts max_worker_deaths timeout_seconds ttl_seconds unique_key
		unique_mode unique_window_seconds debounce_max_seconds fair_key labels trace_context backoff depends_on dependencies
		on_parent_failure singleton_key ordered require sticky_key ref batch_id added_by`,
	"Backoff":    "initial_seconds maximum_seconds multiplier delays_seconds",
	"Dependency": "task_id ref when",
}

// screen refuses the requests and fields that are not accepted.
func screen(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	m, ok := req.(proto.Message)
	if !ok || accepted[m.ProtoReflect().Descriptor().Name()] == "" {
		return nil, unimplemented(info.FullMethod)
	}
	if name := refusedField(m.ProtoReflect()); name != "" {
		return nil, unimplemented(fmt.Sprintf("the field %s of %s", name, info.FullMethod))
	}
	return handler(ctx, req)
}

// refusedField returns the name of a field that is set in m, or in a message inside it, and is not accepted. It returns "" if there is none.
func refusedField(m protoreflect.Message) (name protoreflect.Name) {
	fields, listed := accepted[m.Descriptor().Name()]
	if !listed {
		return ""
	}
	names := strings.Fields(fields)
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case !slices.Contains(names, string(f.Name())):
			name = f.Name()
		case f.Message() == nil || f.IsMap():
		case f.IsList():
			for i := 0; i < v.List().Len() && name == ""; i++ {
				name = refusedField(v.List().Get(i).Message())
			}
		default:
			name = refusedField(v.Message())
		}
		return name == ""
	})
	return name
}

func unimplemented(what string) error {
	return status.Error(codes.Unimplemented, fmt.Sprintf("clienttest.Memory supports only enqueueing: to test %s, "+
		"use a server from clienttest.Start", what))
}

// invalid returns why the servers would refuse a task's combination of options, or "".
func invalid(t *rowlockv1.NewTask) string {
	debounced, delay, limit := t.GetUniqueMode() == rowlockv1.UniqueMode_debounce, t.GetDelaySeconds(), t.GetDebounceMaxSeconds()
	for _, rule := range []struct {
		broken  bool
		message string
	}{
		{t.GetPriority() > 9, fmt.Sprintf("priority must be 0 to 9, not %d", t.GetPriority())},
		{delay != 0 && t.GetRunAt() != nil, "delay_seconds and run_at are mutually exclusive"},
		{debounced && delay == 0, "delay_seconds is required with unique_mode debounce"},
		{debounced && t.GetUniqueWindowSeconds() != 0, "unique_window_seconds cannot be combined with unique_mode debounce"},
		{limit != 0 && !debounced, "debounce_max_seconds requires unique_mode debounce"},
		{limit != 0 && limit < delay, "debounce_max_seconds must not be below delay_seconds"},
		{
			t.GetUniqueKey() == "" && (t.GetUniqueMode() != rowlockv1.UniqueMode_unique_default || t.GetUniqueWindowSeconds() != 0),
			"unique_key is required with unique_mode or unique_window_seconds",
		},
		{t.GetOrdered() && t.GetSingletonKey() == "", "singleton_key is required with ordered"},
		{t.GetOrdered() && t.GetStickyKey() != "", "ordered cannot be combined with sticky_key"},
	} {
		if rule.broken {
			return rule.message
		}
	}
	return ""
}
