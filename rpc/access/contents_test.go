package access_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// visibleText lists, by message, the text fields that a viewer receives. They are names, IDs and codes, or text that an operator or the
// server wrote. The server's sentences quote task contents only through permit.Quote and its users in package diagnosis.
var visibleText = map[protoreflect.Name]string{
	"ActivityGroup":               "name",
	"ArchiveStatus":               "destination problem",
	"BackupHealth":                "verdict reason destination",
	"Batch":                       "id name outcome outcome_reason failed_task_id",
	"BatchCallback":               "queue kind task_id",
	"BatchMember":                 "task_id",
	"Breaker":                     "task_id",
	"ClockStatus":                 "problem",
	"Condition":                   "degraded unfit",
	"Damage":                      "problem remedy",
	"DeadLetterGroup":             "fingerprint queue kind example_id example_reason schedule worker_labels",
	"Declaration":                 "owner fields",
	"Dependency":                  "task_id ref",
	"Event":                       "position task_id queue from_queue kind reason",
	"ExplainTaskResponse":         "summary",
	"FailedTask":                  "task_id kind queue reason waiting_for_queue",
	"FailureHandler":              "kind queue",
	"FairKey":                     "key",
	"GetBackupHealthResponse":     "verdict reason",
	"GetStatusResponse":           "cluster_id node_id role leader_id leader_address version degraded suspended_why http_address time_zone_data",
	"GetTaskResponse":             "position",
	"Grant":                       "role queues",
	"Hold":                        "set_by task_id",
	"HoldTarget":                  "fair_key kind",
	"Interruption":                "worker_id",
	"Journal":                     "version iterations",
	"JournalEntry":                "name child_id mailbox",
	"ListBatchesResponse":         "next_cursor",
	"ListKeysResponse":            "next_cursor",
	"ListOperationsResponse":      "next_cursor",
	"ListQueuesResponse":          "next_cursor",
	"ListQuotasResponse":          "next_cursor",
	"ListScheduleHistoryResponse": "next_cursor",
	"ListSchedulesResponse":       "next_cursor",
	"ListTasksResponse":           "next_cursor position",
	"ListWorkflowsResponse":       "next_cursor",
	"Member":                      "id address role server_id problem",
	"MemberProblem":               "code message",
	"MemberState":                 "problem api_address version",
	"MemoryStatus":                "limited_by",
	"NewTask": `queue kind unique_key fair_key labels trace_context depends_on singleton_key require sticky_key ref
		batch_id`,
	"Operation":           "id name message",
	"OperationError":      "task_id",
	"OperatorNote":        "by reason",
	"Queue":               "name etag",
	"QueueHealth":         "verdict reason task_id code failing_warning hung_warning breaker_warning batch_warning",
	"QueueSettings":       "fair_weights dead_letter_queue",
	"QueueWeight":         "queue",
	"Quota":               "pattern reached refusing managed_by memory_parts payload_parts etag",
	"Reason":              "code message",
	"RunningStep":         "name",
	"Schedule":            "name live_task_ids ended live_workflow_ids live_batch_ids description etag",
	"ScheduleFailures":    "name",
	"ScheduleHealth":      "verdict reason task_id",
	"ScheduleRun":         "outcome task_id workflow_id batch_id",
	"ScheduleSpec":        "expression time_zone",
	"ScheduleTick":        "outcome origin task_id reason message workflow_id batch_id",
	"ScheduledBatch":      "name",
	"ScheduledWorkflow":   "name",
	"SearchTasksResponse": "next_cursor",
	"Selection":           "queue kind exclude_ids",
	"SignInResponse":      "name secret",
	"Status":              "message reason",
	"Task": `id queue kind labels fair_key unique_key trace_context worker_id reason retry_of depends_on singleton_key
		require sticky_key schedule fingerprint origin_queue workflow_id ref batch_id callback_of callback
		spawned_by waiting_for key_prefix missed_steps predecessor`,
	"TaskError":        "cause worker_id step",
	"Timeline":         "id parent",
	"WaitTaskResponse": "position",
	"WatchResponse":    "position",
	"WhoAmIResponse":   "name token_id",
	"Worker":           "lost_reason",
	"WorkerFailures":   "worker_id labels",
	"WorkerInfo":       "worker_id kinds pool labels",
	"WorkerOutcomes":   "last_failed_task_id last_failed_queue",
	"Workflow":         "id name",
}

// TestEveryTextFieldIsClassified fails when a viewer can receive a text field that is neither redacted nor listed in visibleText.
func TestEveryTextFieldIsClassified(t *testing.T) {
	viewer := permit.Right{Patterns: []string{permit.AllQueues}}
	seen := map[string]bool{}
	for method, rule := range access.Rules() {
		if rule.Action != access.Observe || !strings.HasPrefix(method, "/rowlock.") {
			continue
		}
		name := protoreflect.FullName(strings.ReplaceAll(method[1:], "/", "."))
		output := must[protoreflect.Descriptor](t)(protoregistry.GlobalFiles.FindDescriptorByName(name)).(protoreflect.MethodDescriptor).Output()
		response := must[protoreflect.MessageType](t)(protoregistry.GlobalTypes.FindMessageByName(output.FullName()))
		for _, path := range textPaths(output, nil) {
			root := response.New()
			parent := setText(root, path)
			if hold, ok := parent.Interface().(*pb.Hold); ok {
				hold.TaskId = contentMarker // a handler's hold
			}
			if slices.Contains([]string{"named", "served", "listed"}, rule.Scope) { // the other methods have no permit
				p := &permit.Permit{Method: viewer, View: viewer}
				p.Scope()
				if err := p.Release(root.Interface()); err != nil {
					t.Fatal(err)
				}
			}

			field := path[len(path)-1]
			removed := !parent.Has(field) || parent.Get(field).String() == permit.Redacted
			listed := slices.Contains(strings.Fields(visibleText[field.Parent().Name()]), string(field.Name()))
			if removed == listed {
				seen[string(field.FullName())] = true
			}
		}
	}
	for _, field := range slices.Sorted(maps.Keys(seen)) {
		t.Errorf("%s must be either removed in permit/contents.go or listed in visibleText", field)
	}
}

// textPaths returns the paths from a message to all fields that can hold text.
func textPaths(message protoreflect.MessageDescriptor, prefix []protoreflect.FieldDescriptor) (paths [][]protoreflect.FieldDescriptor) {
	for i := range message.Fields().Len() {
		field := message.Fields().Get(i)
		path := append(slices.Clone(prefix), field)
		switch {
		case slices.Contains(prefix, field):
		case field.Kind() == protoreflect.StringKind, field.Kind() == protoreflect.BytesKind, field.IsMap():
			paths = append(paths, path)
		case field.Message() == nil:
		case field.Message().FullName() == "google.protobuf.Value":
			paths = append(paths, path)
		default:
			paths = append(paths, textPaths(field.Message(), path)...)
		}
	}
	return paths
}

// setText sets the field at the end of a path, and returns the message that has it.
func setText(message protoreflect.Message, path []protoreflect.FieldDescriptor) protoreflect.Message {
	for _, field := range path[:len(path)-1] {
		if field.IsList() {
			message = message.Mutable(field).List().AppendMutable().Message()
		} else {
			message = message.Mutable(field).Message()
		}
	}
	switch field := path[len(path)-1]; {
	case field.IsMap():
		entries := message.Mutable(field).Map()
		entries.Set(field.MapKey().Default().MapKey(), entries.NewValue())
	case field.IsList():
		elements := message.Mutable(field).List()
		elements.Append(elements.NewElement())
	case field.Message() != nil:
		message.Mutable(field)
	case field.Kind() == protoreflect.BytesKind:
		message.Set(field, protoreflect.ValueOfBytes([]byte(contentMarker)))
	default:
		message.Set(field, protoreflect.ValueOfString(contentMarker))
	}
	return message
}

// TestViewerSeesNoReasonOfAWorker covers the text that is outside tasks, and the sentences that quote it.
func TestViewerSeesNoReasonOfAWorker(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := start(t)
		run := func(queue string) string {
			c.do(c.root, "PutSchedule", `{"name":%q, "spec":{"expression":"@every 1m"}, "task":{"queue":%[1]q, "fair_key":"k"}}`, queue)
			c.do(c.root, "TriggerSchedule", `{"name":%q}`, queue)
			return c.do(c.root, "ListTasks", `{"queue":%q}`, queue).at("tasks", 0, "id")
		}
		snooze := func(queue, fields string) string {
			id := run(queue)
			session := c.do(c.root, "OpenSession", `{"worker":{"worker_id":%q, "queues":[{"queue":%[1]q}]}}`, queue).at("session_id")
			token := c.do(c.root, "Lease", `{"session_id":%q}`, session).at("tasks", 0, "token")
			c.do(c.root, "Snooze", `{"task_id":%q, "token":%q, "delay_seconds":3000, `+fields+`}`, id, token, contentMarker)
			return id
		}
		held := snooze("held", `"hold_key":{"reason":%q}`)
		unreached := snooze("unreached", `"unreached":%q`)
		waiting := run("paused")

		ctx := rpctest.WithToken(t.Context(), c.root)
		stream := must[pb.WorkerService_WorkClient](t)(pb.NewWorkerServiceClient(c.conn).Work(ctx))
		worker := &pb.WorkerInfo{WorkerId: "paused", Queues: []*pb.QueueWeight{{Queue: "paused"}}}
		if err := stream.Send(&pb.WorkRequest{Hello: &pb.Hello{Worker: worker}, PausedReason: new(contentMarker)}); err != nil {
			t.Fatal(err)
		}
		must[*pb.WorkResponse](t)(stream.Recv())
		time.Sleep(20 * time.Minute) // until the queues and schedules are unhealthy

		readers := []string{c.grant("reader", "reader:*"), c.grant("most", "viewer:*", "reader:held", "reader:unreached", "reader:paused")}
		viewers := []string{c.grant("viewer", "viewer:*"), c.grant("mixed", "viewer:*", "reader:other")}
		for _, request := range []string{
			`ListKeys {"name":"held"}`, `ListWorkers {}`, `GetWorker {"worker":"paused"}`, `ListQueues {}`, `ListSchedules {}`,
			`ExplainTask {"id":"` + held + `"}`, `ExplainTask {"id":"` + unreached + `"}`, `ExplainTask {"id":"` + waiting + `"}`,
			`GetQueue {"name":"unreached"}`, `GetQueue {"name":"paused"}`,
			`GetSchedule {"name":"held"}`, `GetSchedule {"name":"unreached"}`, `GetSchedule {"name":"paused"}`,
		} {
			method, body, _ := strings.Cut(request, " ")
			for _, token := range slices.Concat(readers, viewers) {
				out := string(c.do(token, method, "%s", body))
				if want := slices.Contains(readers, token); reveals(out, contentMarker) != want {
					t.Errorf("%s, as a reader: %t: %s", request, want, out)
				}
			}
		}

		c.do(c.root, "HoldTasks", `{"name":"paused", "target":{"whole_queue":true}, "reason":"a migration"}`)
		if reason := c.do(viewers[0], "ListKeys", `{"name":"paused"}`).at("holds", 0, "reason"); reason != "a migration" {
			t.Errorf("an operator's reason reads %q", reason)
		}
	})
}
