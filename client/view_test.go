package client

import (
	"encoding/json"
	"testing"

	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/internal/test/apifields"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestNoFieldIsLost fails when the API gains a field that this package's structs do not show.
func TestNoFieldIsLost(t *testing.T) {
	type omitted = apifields.Omitted
	c := &Client{config: Config{Codec: &keyring.Keyring{}}}
	task := func(p *pb.Task) *TaskInfo { return c.task(t.Context(), p) }
	apifields.Check(t, task, omitted{
		"only a lease has them":  "Journal.version Journal.unchanged",
		"StepCount implies it":   "Journal.more",
		"only a request sets it": "Dependency.ref",
	})
	apifields.Check(t, func(p *pb.Task) *pb.Task { return task(p).proto() }, omitted{
		"TaskInfo omits them": "Journal.version Journal.unchanged Journal.more Dependency.ref",
		"an import ignores them": `Task.heartbeat_at Task.nominal_at Task.progress Task.result Task.interruptions
			Task.waiting_for Task.redacted Task.worker_id Task.fingerprint Task.schedule Task.workflow_id Task.ref Task.batch_id
			Task.callback_of Task.callback Task.token Task.unreceived Task.step_retry_at Task.missed_steps Task.running_step`,
	})
	apifields.Check(t, func(p *pb.Backoff) *pb.Backoff { return convert[BackoffPolicy](p).proto() }, nil)
	apifields.Check(t, func(p *pb.QueueSettings) []byte { text, _ := json.Marshal(convert[QueueSettings](p)); return text }, nil)

	apifields.Check(t, convert[Backfilled, pb.BackfillResult], nil)
	apifields.Check(t, convert[BatchInfo, pb.Batch], nil)
	apifields.Check(t, convert[DeadLetterGroups, pb.ListDeadLetterGroupsResponse], omitted{"only by_schedule requests it": "DeadLetterGroup.schedule"})
	apifields.Check(t, convert[Event, pb.Event], nil)
	apifields.Check(t, convert[Explanation, pb.ExplainTaskResponse], omitted{"Explain decodes it": "ExplainTaskResponse.task"})
	apifields.Check(t, convert[Imported, pb.ImportResult], omitted{"Imported must stay comparable": "ImportResult.missing_parent_ids"})
	apifields.Check(t, convert[KeyPage, pb.ListKeysResponse], omitted{"the caller chose a stale read": "ListKeysResponse.lag"})
	apifields.Check(t, convert[OperationCount, pb.CountOperationResponse], omitted{
		"it is checked above":            "CountOperationResponse.examples",
		"the client does not ask for it": "CountOperationResponse.selection",
	})
	apifields.Check(t, convert[OperationInfo, pb.Operation], omitted{
		"the message explains the failure": "Status.code Status.reason",
		"it is true for every retry":       "Selection.keep_dependencies",
		"only a request has them":          "Selection.exclude_ids",
	})
	apifields.Check(t, convert[Output, pb.OutputChunk], omitted{
		"the caller chose the task": "OutputChunk.task_id OutputChunk.queue",
		"pieces arrive in order":    "OutputChunk.sequence",
	})
	apifields.Check(t, convert[QueueInfo, pb.Queue], omitted{"only 'rowlock apply' reads them": "Declaration.fields Declaration.owns_pause"})
	apifields.Check(t, convert[Quota, pb.Quota], omitted{
		"Quota must stay comparable": "Quota.reached Quota.refusing Quota.memory_parts Quota.payload_parts",
		"it qualifies refusing":      "Quota.steps_take_turns",
		"ManagedBy is its owner":     "Quota.declared",
	})
	apifields.Check(t, convert[ScheduleInfo, pb.Schedule], omitted{"only 'rowlock apply' reads them": "Declaration.fields Declaration.owns_pause"})
	apifields.Check(t, convert[ScheduleTick, pb.ScheduleTick], omitted{"the message says it": "ScheduleTick.replaced_run"})
	apifields.Check(t, convert[SignalReceipt, pb.SignalTaskResponse], omitted{"the client hides its retries": "SignalTaskResponse.replayed"})
	apifields.Check(t, convert[Status, pb.GetStatusResponse], omitted{
		"members use them to form a cluster": "GetStatusResponse.founded GetStatusResponse.self Member.server_id",
		"they diagnose servers, which is the command line's job": `GetStatusResponse.timeline GetStatusResponse.archive
			GetStatusResponse.condition GetStatusResponse.wall_time GetStatusResponse.problems GetStatusResponse.time_zone_data
			Member.problem Member.replaced`,
	})
	apifields.Check(t, convert[WorkerInfo, pb.Worker], omitted{"Workers lists only open sessions": "Worker.lost_at Worker.lost_reason"})
	apifields.Check(t, convert[WorkflowInfo, pb.Workflow], nil)
}

// TestRequestsHaveEveryField fails when a request gains a field that its struct cannot set.
func TestRequestsHaveEveryField(t *testing.T) {
	type omitted = apifields.Omitted
	apifields.Check(t, roundTrip[KeyQuery, pb.ListKeysRequest], omitted{"Keys sets it": "ListKeysRequest.name"})
	apifields.Check(t, roundTrip[Query, pb.ListTasksRequest], nil)
	apifields.Check(t, roundTrip[QueueSettings, pb.QueueSettings], nil)
	apifields.Check(t, roundTrip[QuotaLimits, pb.QuotaLimits], nil)
	apifields.Check(t, roundTrip[Selection, pb.Selection], omitted{
		"it has no effect":                      "Selection.keep_dependencies",
		"it is for the dashboard's check boxes": "Selection.exclude_ids",
	})
	apifields.Check(t, roundTrip[Correction, pb.Correction], omitted{"it is for HTTP clients": "Correction.payload_json"})
	apifields.Check(t, roundTrip[WatchQuery, pb.WatchRequest], omitted{"the servers' default serves": "WatchRequest.heartbeat_seconds"})
	apifields.Check(t, roundTrip[Schedule, pb.RescheduleTaskRequest], omitted{
		"Reschedule sets them":      "RescheduleTaskRequest.id RescheduleTaskRequest.request_id",
		"RescheduleByKey sets them": "RescheduleTaskRequest.queue RescheduleTaskRequest.unique_key",
	})
}

func roundTrip[V, M any](m *M) *M { return convert[M](convert[V](m)) }
