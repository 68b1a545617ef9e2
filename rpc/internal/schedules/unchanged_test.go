package schedules_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestUnchangedScheduleWritesNothing(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		spec := &pb.ScheduleSpec{Expression: "@every 1m", EndAt: timestamppb.New(time.Now().Add(90 * time.Second))}
		template := &pb.NewTask{Queue: "q", Ref: "a", Labels: map[string]string{"a": "1", "b": "2", "c": "3"}}
		declared := []*pb.PutScheduleRequest{
			{Name: "task", Spec: spec, Task: &pb.NewTask{Queue: "q", Labels: template.GetLabels()}},
			{Name: "paused", Spec: spec, Task: &pb.NewTask{Queue: "q"}, Paused: true},
			{Name: "workflow", Spec: spec, Workflow: &pb.ScheduledWorkflow{Tasks: []*pb.NewTask{template}}},
		}
		for _, req := range declared {
			m.Must(m.Schedules().PutSchedule(m.Ctx(), req))
		}
		for _, wait := range []time.Duration{0, 5 * time.Minute} { // before and after the end
			time.Sleep(wait)
			audited := len(m.AuditCounts("put schedule"))
			for _, req := range declared {
				req.RequestId = req.GetName() + wait.String()
				out, err := m.Schedules().PutSchedule(m.Ctx(), req)
				if err != nil || out.GetSchedule().GetRevision() != 1 {
					t.Errorf("%s after %v: got revision %d and %v, want revision 1", req.GetName(), wait, out.GetSchedule().GetRevision(), err)
				}
			}
			if got, ids := len(m.AuditCounts("put schedule")), m.StoredRequestIDs(); got != audited || audited == 0 || ids != 0 {
				t.Errorf("after %v: got %d audit records and %d request IDs, want %d and none", wait, got, ids, audited)
			}
		}
	})
}

func TestEveryChangeOfAScheduleIsStored(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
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
			out, err := m.Schedules().PutSchedule(m.Ctx(), req)
			if got := out.GetSchedule().GetRevision(); err != nil || got != uint64(i+1) {
				t.Errorf("%v: got revision %d and %v, want revision %d", change, got, err, i+1)
			}
		}
	})
}

func TestOnlyAnEndedScheduleThatIsMissingIsSkipped(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		in := func(d time.Duration) *timestamppb.Timestamp { return timestamppb.New(time.Now().Add(d)) }
		put := func(name string, spec *pb.ScheduleSpec, skip, dryRun bool) (*pb.PutScheduleResponse, error) {
			return m.Schedules().PutSchedule(m.Ctx(),
				&pb.PutScheduleRequest{Name: name, Spec: spec, Task: &pb.NewTask{Queue: "q"}, SkipIfEnded: skip, DryRun: dryRun})
		}
		ended := &pb.ScheduleSpec{Expression: "@every 1m", EndAt: in(90 * time.Second)}
		m.Must(put("stored", ended, true, false))
		m.Must(put("firing", &pb.ScheduleSpec{Expression: "@daily"}, true, false))
		time.Sleep(5 * time.Minute)
		audited := len(m.AuditCounts("put schedule"))
		for _, tt := range []struct {
			name             string
			spec             *pb.ScheduleSpec
			skip             bool
			skipped, refused bool
		}{
			{name: "missing", spec: ended, skip: true, skipped: true},
			{name: "past-year", spec: &pb.ScheduleSpec{Expression: "0 0 9 * * * 1995", TimeZone: "Europe/Berlin"}, skip: true, skipped: true},
			{name: "last-tick-passed", spec: &pb.ScheduleSpec{Expression: "0 0 1 7 *", EndAt: in(time.Hour)}, skip: true, skipped: true},
			{name: "stored", spec: ended, skip: true},
			{name: "firing", spec: ended, skip: true, refused: true},
			{name: "plain-put", spec: ended, refused: true},
			{name: "no-tick-ever", spec: &pb.ScheduleSpec{Expression: "0 0 1 7 *", StartAt: in(time.Hour), EndAt: in(2 * time.Hour)}, skip: true, refused: true},
		} {
			for _, dryRun := range []bool{true, false} {
				out, err := put(tt.name, tt.spec, tt.skip, dryRun)
				if out.GetSkipped() != tt.skipped || (len(out.GetWarnings()) > 0) != tt.skipped || (status.Code(err) == codes.InvalidArgument) != tt.refused {
					t.Errorf("%s, dry run %v: got %v and %v", tt.name, dryRun, out, err)
				}
				if strings.HasSuffix(status.Convert(err).Message(), "delete it") != (tt.name == "firing") {
					t.Errorf("%s: got %v, want the advice to delete only for a schedule that exists", tt.name, err)
				}
			}
			if tt.skipped && len(m.AuditCounts("put schedule")) != audited {
				t.Errorf("%s: a skipped schedule has an audit record", tt.name)
			}
		}
		if list, err := m.Schedules().ListSchedules(m.Ctx(), &pb.ListSchedulesRequest{}); err != nil || len(list.GetSchedules()) != 2 {
			t.Errorf("got %v and %v, want only the first two schedules", list, err)
		}
	})
}
