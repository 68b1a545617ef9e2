package rpctest

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/internal/base/zoneinfo"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Schedules returns a client of the schedule service.
func (m *Member) Schedules() pb.ScheduleServiceClient { return pb.NewScheduleServiceClient(m.Conn) }

// OnceADay returns a daily spec that does not fire during a test. Its time is hours away, and
// avoids daylight saving transitions.
func OnceADay() *pb.ScheduleSpec {
	berlin, err := zoneinfo.Load("Europe/Berlin")
	if err != nil {
		panic(err)
	}
	hour := time.Now().In(berlin).Add(12 * time.Hour).Hour()
	if hour == 2 || hour == 3 {
		hour = 5
	}
	return &pb.ScheduleSpec{Expression: fmt.Sprintf("30 %d * * *", hour), TimeZone: berlin.String()}
}

// Daily returns a request for a schedule of the queue "reports" that does not fire during a test.
func Daily(name string) *pb.PutScheduleRequest {
	return &pb.PutScheduleRequest{
		Name: name, Spec: OnceADay(),
		Task: &pb.NewTask{Queue: "reports", Kind: "build", Payload: []byte("{{schedule}}")},
	}
}

// PutEverySecond stores a schedule whose queue has the schedule's name.
func (m *Member) PutEverySecond(req *pb.PutScheduleRequest) {
	m.T.Helper()
	req.Spec = &pb.ScheduleSpec{Expression: "@every 1s"}
	if req.GetTask() == nil {
		req.Task = &pb.NewTask{}
	}
	req.Task.Queue = req.GetName()
	m.Must(m.Schedules().PutSchedule(m.Ctx(), req))
}

// Trigger starts a run of a schedule.
func (m *Member) Trigger(name string) {
	m.T.Helper()
	m.Must(m.Schedules().TriggerSchedule(m.Ctx(), &pb.TriggerScheduleRequest{Name: name}))
}

// Health returns a schedule's health.
func (m *Member) Health(name string) *pb.ScheduleHealth {
	m.T.Helper()
	out, err := m.Schedules().GetSchedule(m.Ctx(), &pb.GetScheduleRequest{Name: name})
	m.Must(out, err)
	return out.GetSchedule().GetHealth()
}

// HasHealth checks a schedule's verdict and a part of its reason.
func (m *Member) HasHealth(name, verdict, says string) *pb.ScheduleHealth {
	m.T.Helper()
	h := m.Health(name)
	if h.GetVerdict() != verdict || !strings.Contains(h.GetReason(), says) {
		m.T.Fatalf("schedule %s is %s: %q, want %s and %q", name, h.GetVerdict(), h.GetReason(), verdict, says)
	}
	return h
}

// AwaitHealth waits until a schedule has a verdict, and its reason contains says.
func (m *Member) AwaitHealth(name, verdict, says string) *pb.ScheduleHealth {
	m.T.Helper()
	var h *pb.ScheduleHealth
	m.Until(fmt.Sprintf("%s to be %s because of %q", name, verdict, says), func() bool {
		h = m.Health(name)
		return h.GetVerdict() == verdict && strings.Contains(h.GetReason(), says)
	})
	return h
}

// RecentOutcomes returns the outcomes of a schedule's recent runs, separated by spaces.
func RecentOutcomes(h *pb.ScheduleHealth) string {
	var outcomes []string
	for _, r := range h.GetRecentRuns() {
		outcomes = append(outcomes, r.GetOutcome())
	}
	return strings.Join(outcomes, " ")
}

// FatedJob is a schedule with its own queue and worker.
type FatedJob struct {
	*Member
	Name    string
	session uint64
	Lease   *pb.LeasedTask
}

// Do performs the actions in a script.
func (j *FatedJob) Do(script string) {
	j.T.Helper()
	for action := range strings.FieldsSeq(script) {
		switch action {
		case "connect":
			j.session = j.Member.Session(j.Name)
		case "disconnect":
			j.Must(j.Workers.CloseSession(j.Ctx(), &pb.CloseSessionRequest{SessionId: j.session}))
		case "down":
			j.Node.Sessions().SetPause(j.session, "the endpoint is failing", false)
		case "up":
			j.Node.Sessions().SetPause(j.session, "", false)
		case "trigger":
			j.Trigger(j.Name)
		case "start":
			j.Lease = j.LeaseNext(j.session)
		case "succeed":
			j.CompleteWith(j.Lease, nil)
		case "fail":
			j.Kill(j.Lease, "boom")
		case "cancel":
			j.CancelAll(j.Lease.GetId())
		case "another":
			j.Trigger(j.Name)
			j.CompleteWith(j.LeaseNext(j.session), nil)
		default:
			j.T.Fatalf("unknown action %q", action)
		}
	}
}

// PutManual stores a schedule that runs only when it is triggered.
func (m *Member) PutManual(name string, template *pb.NewTask) {
	m.T.Helper()
	spec := &pb.ScheduleSpec{Expression: "@daily", StartAt: timestamppb.New(time.Now().AddDate(1, 0, 0))}
	m.Must(m.Schedules().PutSchedule(m.Ctx(), &pb.PutScheduleRequest{Name: name, Spec: spec, Task: template}))
}
