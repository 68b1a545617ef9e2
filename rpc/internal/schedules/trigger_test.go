package schedules_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestTriggerNamesFailedRuns checks that a trigger names a failed run until its dead letter is retried, even if the schedule is not reported
// as unhealthy.
func TestTriggerNamesFailedRuns(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		for name, put := range map[string]*pb.PutScheduleRequest{
			"task":     {Task: &pb.NewTask{Queue: "task"}},
			"workflow": {Workflow: &pb.ScheduledWorkflow{Tasks: []*pb.NewTask{{Queue: "workflow", Ref: "a"}}}},
			"batch":    {Batch: &pb.ScheduledBatch{Tasks: rpctest.Some(2, "batch")}}, // still open when its first task fails
		} {
			put.Name, put.Spec, put.Overlap, put.Paused = name, rpctest.OnceADay(), pb.Overlap_allow, true
			m.Must(m.Schedules().PutSchedule(m.Ctx(), put))
			trigger := func() *pb.TriggerScheduleResponse {
				time.Sleep(time.Second)
				resp, err := m.Schedules().TriggerSchedule(m.Ctx(), &pb.TriggerScheduleRequest{Name: name})
				m.Check(err)
				return resp
			}
			first, dead := trigger(), m.LeaseNext(m.Session(name))
			m.Kill(dead, "boom")
			want := &pb.FailedRun{
				NominalAt: m.Health(name).GetLastRun().GetNominalAt(),
				TaskId:    dead.GetId(), WorkflowId: first.GetWorkflowId(), BatchId: first.GetBatchId(),
			}
			if got := trigger().GetFailedRuns(); len(got) != 1 || !proto.Equal(got[0], want) {
				t.Errorf("%s: got %v, want %v", name, got, want)
			}
			m.Must(m.Tasks.RetryTasks(m.Ctx(), &pb.RetryTasksRequest{Ids: []string{dead.GetId()}}))
			if got := trigger().GetFailedRuns(); len(got) != 0 {
				t.Errorf("%s: after a retry, got %v, want none", name, got)
			}
		}
	})
}
