package render

import (
	"encoding/json"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/internal/test/apifields"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// checkJSON checks that the JSON of an output form has each field of its message.
func checkJSON[M proto.Message, V any](t *testing.T, convert func(M) V, omitted apifields.Omitted) {
	t.Helper()
	apifields.Check(t, func(m M) string {
		text, err := json.Marshal(convert(m))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}, omitted)
}

// TestNoFieldIsLost fails when the API gains a field that the command line's JSON does not show.
func TestNoFieldIsLost(t *testing.T) {
	type omitted = apifields.Omitted
	checkJSON(t, NewTask, omitted{
		"only a lease has them":  "Journal.version Journal.unchanged",
		"only a request sets it": "Dependency.ref",
		"only Python reads them": "Task.result_types",
	})
	const onlyApply = "only 'rowlock apply' reads them"
	checkJSON(t, NewAlert, omitted{onlyApply: "Declaration.fields Declaration.owns_pause Alert.url_digest"})
	checkJSON(t, NewBatch, omitted{"the error is a released string": "Status.code Status.reason"})
	checkJSON(t, NewCaller, nil)
	checkJSON(t, NewCluster, omitted{
		"members use them to form a cluster": "GetStatusResponse.founded GetStatusResponse.self",
		"degraded and problem describe them": "GetStatusResponse.problems Member.replaced",
	})
	checkJSON(t, NewExplanation, omitted{"'task get' shows it": "ExplainTaskResponse.task"})
	checkJSON(t, NewFairKey, nil)
	checkJSON(t, NewQueue, omitted{onlyApply: "Declaration.fields Declaration.owns_pause"})
	checkJSON(t, NewQuota, omitted{"managed_by is its owner": "Quota.declared"})
	checkJSON(t, NewSchedule, omitted{
		"the servers do not set them in a schedule": `NewTask.payload_json NewTask.run_at NewTask.depends_on NewTask.batch_id
			NewTask.added_by Dependency.task_id`,
		onlyApply: "Declaration.fields Declaration.owns_pause",
	})
	checkJSON(t, NewToken, nil)
	checkJSON(t, NewWorker, omitted{
		"the error is a released string": `TaskError.at TaskError.attempt TaskError.cause TaskError.worker_id TaskError.summary
			TaskError.step TaskError.step_attempt TaskError.detail TaskError.detail_dropped`,
	})
	checkJSON(t, NewWorkflow, nil)
	checkJSON(t, one[AuditRecord, pb.AuditRecord], omitted{"changed and changes have them": "AuditRecord.operation_id AuditRecord.changed_tasks"})
	checkJSON(t, one[Backfilled, pb.BackfillResult], nil)
	checkJSON(t, one[MemberState, pb.MemberState], omitted{"only a status has them": "Member.problem Member.replaced"})
	checkJSON(t, one[Result, pb.TaskResult], nil)
	checkJSON(t, one[Tick, pb.ScheduleTick], omitted{"the message says it": "ScheduleTick.replaced_run"})
}

// TestNoFieldIsLostInAnExport fails when a task gains a field that an import does not receive.
func TestNoFieldIsLostInAnExport(t *testing.T) {
	apifields.Check(t, func(p *pb.Task) *pb.Task {
		p, _ = NewRecord(p).Proto()
		return p
	}, apifields.Omitted{
		"the export omits them": `Journal.version Journal.unchanged Dependency.ref Task.interruptions Task.failing_step Task.step_retry_at
			Task.missed_steps Task.running_step TaskError.summary`,
		"an import derives it from the name, unless it is false": "JournalEntry.backoff",
		"an import ignores them": `Task.payload_bytes Task.heartbeat_at Task.nominal_at Task.progress Task.redacted Task.token Task.fingerprint
			Task.ref Task.callback_of Task.callback Task.result_types`,
	})
}
