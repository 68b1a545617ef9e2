package rpc

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestUnchangedScheduleWritesNothing(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		spec := &pb.ScheduleSpec{Expression: "@every 1m", EndAt: timestamppb.New(time.Now().Add(90 * time.Second))}
		template := &pb.NewTask{Queue: "q", Ref: "a", Labels: map[string]string{"a": "1", "b": "2", "c": "3"}}
		declared := []*pb.PutScheduleRequest{
			{Name: "task", Spec: spec, Task: &pb.NewTask{Queue: "q", Labels: template.GetLabels()}},
			{Name: "paused", Spec: spec, Task: &pb.NewTask{Queue: "q"}, Paused: true},
			{Name: "workflow", Spec: spec, Workflow: &pb.ScheduledWorkflow{Tasks: []*pb.NewTask{template}}},
		}
		for _, req := range declared {
			m.must(m.schedules().PutSchedule(m.ctx(), req))
		}
		for _, wait := range []time.Duration{0, 5 * time.Minute} { // before and after the end
			time.Sleep(wait)
			audited := len(m.auditCounts("put schedule"))
			for _, req := range declared {
				req.RequestId = req.GetName() + wait.String()
				out, err := m.schedules().PutSchedule(m.ctx(), req)
				if err != nil || out.GetSchedule().GetRevision() != 1 {
					t.Errorf("%s after %v: got revision %d and %v, want revision 1", req.GetName(), wait, out.GetSchedule().GetRevision(), err)
				}
			}
			if got, ids := len(m.auditCounts("put schedule")), m.storedRequestIDs(); got != audited || audited == 0 || ids != 0 {
				t.Errorf("after %v: got %d audit records and %d request IDs, want %d and none", wait, got, ids, audited)
			}
		}
	})
}

func TestEveryChangeOfAScheduleIsStored(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		req := &pb.PutScheduleRequest{Name: "s"}
		for i, change := range []*pb.PutScheduleRequest{
			{Spec: &pb.ScheduleSpec{Expression: "@daily"}, Task: &pb.NewTask{Queue: "q"}},
			{Spec: &pb.ScheduleSpec{TimeZone: "Asia/Tokyo"}},
			{Task: &pb.NewTask{Payload: []byte("1")}},
			{HistoryTicks: 5},
			{DeadlineSeconds: 60},
			{Paused: true},
		} {
			proto.Merge(req, change)
			out, err := m.schedules().PutSchedule(m.ctx(), req)
			if got := out.GetSchedule().GetRevision(); err != nil || got != uint64(i+1) {
				t.Errorf("%v: got revision %d and %v, want revision %d", change, got, err, i+1)
			}
		}
	})
}
