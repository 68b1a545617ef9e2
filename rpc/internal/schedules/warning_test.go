package schedules_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// warnsOfPut stores a schedule after a dry run, and then again. All three responses and the health must contain the text, or have no
// warning if it is empty.
func warnsOfPut(m *rpctest.Member, put *pb.PutScheduleRequest, want string) {
	m.T.Helper()
	for _, dryRun := range []bool{true, false, false} {
		put.DryRun = dryRun
		resp, err := m.Schedules().PutSchedule(m.Ctx(), put)
		m.Check(err)
		got := strings.Join(resp.GetWarnings(), "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") || strings.Contains(got, "secret") {
			m.T.Fatalf("dry run %v: got the warnings %q, want %q", dryRun, got, want)
		}
	}
	if got := m.Health(put.GetName()).GetReason(); !strings.Contains(got, want) || want == "" && strings.Contains(got, "differs") {
		m.T.Fatalf("got the reason %q, want %q", got, want)
	}
}

func TestPutNamesAnOutdatedRun(t *testing.T) {
	const remedy = ": to keep its period, "
	unserved := func(*rpctest.Member) {}
	waiting := func(m *rpctest.Member) { m.Session("q") }
	running := func(m *rpctest.Member) { m.LeaseNext(m.Session("q")) }
	failed := func(m *rpctest.Member) { m.FailWith(m.LeaseNext(m.Session("q")), "boom") }
	newPayload := func(t *pb.NewTask) { t.Payload = []byte("new secret") }
	for _, tt := range []struct {
		name   string
		state  func(*rpctest.Member)
		change func(*pb.NewTask)
		want   string
	}{
		{"payload", failed, newPayload, "in its payload" + remedy + "run 'rowlock task retry ID --payload JSON'"},
		{"queue", unserved, func(t *pb.NewTask) { t.Queue = "new" }, "in its queue" + remedy + "run 'rowlock task retry ID --queue new'"},
		{"kind", failed, func(t *pb.NewTask) { t.Kind = "new" }, "'rowlock task cancel ID' and 'rowlock schedule backfill s --from TICK --to TICK'"},
		{"a run that a tick can replace", unserved, func(t *pb.NewTask) { t.Kind = "new" }, "the next tick may cancel it"},
		{"another option", failed, func(t *pb.NewTask) { t.Labels = map[string]string{"release": "2"} }, ""},
		{"a run that waits for its turn", waiting, newPayload, ""},
		{"a first attempt", running, newPayload, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			servertest.Simulate(t, func(_ *testing.T, m *rpctest.Member) {
				template := &pb.NewTask{Queue: "q", Payload: []byte("secret {{nominal_time}} {{nominal_date}}")}
				put := &pb.PutScheduleRequest{Name: "s", Spec: &pb.ScheduleSpec{Expression: "@every 10s"}, Task: template}
				warnsOfPut(m, put, "")
				m.Until("a tick", func() bool { return m.Health("s").GetLastRun() != nil })
				m.Enqueue(&pb.NewTask{Queue: "q", Kind: "unrelated"})
				tt.state(m)
				tt.change(template)
				run := m.Health("s").GetLastRun()
				values := strings.NewReplacer("ID", run.GetTaskId(), "TICK", run.GetNominalAt().AsTime().Format(time.RFC3339))
				warnsOfPut(m, put, values.Replace(tt.want))
			})
		})
	}
}

func TestPutNamesAnOutdatedTaskOfAWorkflowOrBatch(t *testing.T) {
	for _, group := range []string{"workflow", "batch"} {
		t.Run(group, func(t *testing.T) {
			servertest.Simulate(t, func(_ *testing.T, m *rpctest.Member) {
				failing := &pb.NewTask{Queue: "q", Payload: []byte("a")}
				other := &pb.NewTask{Queue: "q", Payload: []byte("b")}
				of := func(tasks ...*pb.NewTask) *pb.PutScheduleRequest {
					if group == "batch" {
						return &pb.PutScheduleRequest{Name: "s", Spec: rpctest.OnceADay(), Batch: &pb.ScheduledBatch{Tasks: tasks}}
					}
					failing.Ref = "failing"
					other.Ref = "other"
					return &pb.PutScheduleRequest{Name: "s", Spec: rpctest.OnceADay(), Workflow: &pb.ScheduledWorkflow{Tasks: tasks}}
				}
				warnsOfPut(m, of(failing, other), "")
				m.Trigger("s")
				lease := m.LeaseNext(m.Session("q"))
				m.FailWith(lease, "boom")
				other.Payload = []byte("changed")
				warnsOfPut(m, of(other, failing), "")
				failing.Payload = []byte("corrected")
				warnsOfPut(m, of(failing, other), "rowlock task retry "+lease.GetId()+" --payload")
				warnsOfPut(m, of(other), "let a worker finish it as it is, or run 'rowlock "+group+" cancel ") // a trigger cannot be backfilled
			})
		})
	}
}

func TestPutNamesAnOutdatedSecondDeadLetter(t *testing.T) {
	servertest.Simulate(t, func(_ *testing.T, m *rpctest.Member) {
		tasks := []*pb.NewTask{
			{Queue: "q", Payload: []byte("a"), MaxAttempts: 1},
			{Queue: "q", Payload: []byte("b"), MaxAttempts: 1},
			{Queue: "q", Payload: []byte("keeps the run open")},
		}
		put := &pb.PutScheduleRequest{Name: "s", Spec: rpctest.OnceADay(), Batch: &pb.ScheduledBatch{Tasks: tasks}}
		warnsOfPut(m, put, "")
		m.Trigger("s")
		session := m.Session("q")
		m.FailWith(m.LeaseNext(session), "boom")
		second := m.LeaseNext(session)
		m.FailWith(second, "boom")
		tasks[1].Payload = []byte("corrected")
		warnsOfPut(m, put, "rowlock task retry "+second.GetId()+" --payload")
	})
}

func TestPauseNamesARunThatKeepsRetrying(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		pause := func() *pb.PauseScheduleResponse {
			resp, err := m.Schedules().PauseSchedule(m.Ctx(), &pb.PauseScheduleRequest{Name: "s"})
			m.Check(err)
			return resp
		}
		put := rpctest.Daily("s")
		warnsOfPut(m, put, "")
		m.Trigger("s")
		session := m.Session("reports")
		lease := m.LeaseNext(session)
		m.Enqueue(&pb.NewTask{Queue: "reports"})
		m.FailWith(m.LeaseNext(session), "unrelated")
		if got := pause(); got.Warning != nil {
			t.Errorf("during the first attempt: got %v, want no warning", got)
		}
		m.FailWith(lease, "boom")
		want := "keeps retrying during the pause: to end it, run 'rowlock task cancel " + lease.GetId()
		if got := pause().GetWarning(); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		m.Must(m.Schedules().ResumeSchedule(m.Ctx(), &pb.ResumeScheduleRequest{Name: "s"}))
		warnsOfPut(m, put, "")
		put.Paused = true
		warnsOfPut(m, put, want)
	})
}

func TestSecondPauseNamesTheEarlierReason(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Must(m.Schedules().PutSchedule(m.Ctx(), rpctest.Daily("s")))
		for _, c := range []struct{ requestID, reason, want string }{
			{"first", "", ""},
			{"first", "", ""}, // A retry does not mistake its own pause for an earlier one.
			{"second", "legal hold", "it was already paused"},
			{"third", "", `it was already paused, with the reason "legal hold"`},
			{"fourth", "maintenance", `it was already paused, with the reason "legal hold"`},
			{"fifth", "", `it was already paused, with the reason "maintenance"`},
		} {
			resp, err := m.Schedules().PauseSchedule(m.Ctx(), &pb.PauseScheduleRequest{Name: "s", RequestId: c.requestID, Reason: c.reason})
			m.Check(err)
			if got := resp.GetWarning(); got != c.want {
				t.Errorf("the %s pause: got the warning %q, want %q", c.requestID, got, c.want)
			}
		}
	})
}
