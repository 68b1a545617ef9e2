package schedules_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func acknowledge(m *rpctest.Member, name string, seen *pb.ScheduleHealth) error {
	return second(m.Schedules().AcknowledgeSchedule(m.Ctx(), &pb.AcknowledgeScheduleRequest{
		Name: name, SeenAt: seen.GetLatestProblemAt(), Reason: "known",
	}))
}

func TestAcknowledgementLastsUntilTheNextFailure(t *testing.T) {
	h, dir := rpctest.NewHook(t), t.TempDir()
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.StartIn(t, dir, rpctest.WithTTL(24*time.Hour))
		put := &pb.PutAlertRequest{Name: "a", Schedules: []string{"*"}, Format: "pagerduty", Url: h.URL + "?routing_key=k"}
		m.Must(pb.NewAlertServiceClient(m.Conn).PutAlert(m.Ctx(), put))
		m.PutManual("s", &pb.NewTask{Queue: "q"})
		session := m.Session("q")
		fail := func() {
			time.Sleep(time.Second)
			m.Trigger("s")
			m.Kill(m.LeaseNext(session), "boom")
		}
		expect := func(step string, alerting float64, events ...string) {
			t.Helper()
			m.AwaitAlerts()
			got, value := h.Events(), rpctest.Series(t, m.Registry)["rowlock_schedule_alerting s"]
			if !slices.Equal(got, events) || value != alerting {
				t.Fatalf("%s: got %q and the metric %v, want %q and %v", step, got, value, events, alerting)
			}
		}
		const trigger, resolve = "trigger a/schedule/s", "resolve a/schedule/s"
		fail()
		seen := m.Health("s")
		fail()
		if err := acknowledge(m, "s", seen); status.Code(err) != codes.FailedPrecondition {
			t.Fatalf("after a failure that the operator has not seen: got %v, want FailedPrecondition", err)
		}
		expect("two failures", 1, trigger)
		m.Check(acknowledge(m, "s", m.Health("s")))
		fail()
		expect("another failure before the next evaluation", 1, trigger)
		m.Check(acknowledge(m, "s", m.Health("s")))
		expect("an acknowledgement", 0, resolve)

		m.PutManual("s", &pb.NewTask{Queue: "q", Kind: "changed"})
		m.Stop()
		m = servertest.StartIn(t, dir, rpctest.WithTTL(24*time.Hour))
		seen = m.HasHealth("s", "failing", "It was acknowledged (known).")
		if !seen.GetUnhealthy() || seen.GetAcknowledgement().GetReason() != "known" {
			t.Errorf("after a put and a restart: got %v, want an unhealthy schedule with its acknowledgement", seen)
		}
		m.Check(acknowledge(m, "s", seen))
		expect("a put, a restart and the same acknowledgement", 0)

		m.Must(m.Tasks.RetryTasks(m.Ctx(), &pb.RetryTasksRequest{Ids: []string{seen.GetTaskId()}}))
		m.Kill(m.LeaseNext(session), "boom")
		expect("the retry of the dead letter fails", 1, trigger)
		m.Check(acknowledge(m, "s", m.Health("s")))
		m.Delete(seen.GetTaskId())
		expect("the dead letter is deleted", 0, resolve)
		m.Trigger("s")
		m.CompleteWith(m.LeaseNext(session), nil)
		expect("a success", 0)
		fail()
		expect("the next failure", 1, trigger)
	})
}

// TestAcknowledgementDoesNotCoverLaterProblemsOfOlderRuns has a run that was fine when a newer run's failure was acknowledged.
func TestAcknowledgementDoesNotCoverLaterProblemsOfOlderRuns(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, rpctest.WithTTL(time.Hour))
		for name, deadline := range map[string]float64{"late": 100, "stuck": 0} {
			put := rpctest.Daily(name)
			put.Task.Queue, put.Overlap, put.DeadlineSeconds = name, pb.Overlap_allow, deadline
			m.Must(m.Schedules().PutSchedule(m.Ctx(), put))
			session := m.Session(name)
			m.Trigger(name)
			m.LeaseNext(session)
			time.Sleep(70 * time.Second)
			m.Trigger(name)
			m.Kill(m.LeaseNext(session), "boom")
			m.Check(acknowledge(m, name, m.Health(name)))
			m.HasHealth(name, "failing", "acknowledged")
			m.Must(m.Workers.CloseSession(m.Ctx(), &pb.CloseSessionRequest{SessionId: session}))
			time.Sleep(65 * time.Second)
			if h := m.HasHealth(name, "no_worker", ""); h.GetAcknowledgement() != nil {
				t.Errorf("%s: got %v, want no acknowledgement", name, h)
			}
			m.Check(acknowledge(m, name, m.Health(name)))
			time.Sleep(time.Minute)
			m.HasHealth(name, "no_worker", "acknowledged")
		}
	})
}

// TestAcknowledgementCoversTheRetriesOfItsRun also has an older run that was fine at the acknowledgement.
func TestAcknowledgementCoversTheRetriesOfItsRun(t *testing.T) {
	h, dir := rpctest.NewHook(t), t.TempDir()
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.StartIn(t, dir, rpctest.WithTTL(24*time.Hour))
		m.Must(pb.NewAlertServiceClient(m.Conn).PutAlert(m.Ctx(), &pb.PutAlertRequest{Name: "a", Schedules: []string{"*"}, Url: h.URL}))
		put := rpctest.Daily("s")
		put.Overlap, put.Task.Queue, put.Task.Backoff = pb.Overlap_allow, "q", &pb.Backoff{DelaysSeconds: []float64{20}}
		m.Must(m.Schedules().PutSchedule(m.Ctx(), put))
		session := m.Session("q")
		expect := func(step, want string) {
			t.Helper()
			m.AwaitAlerts()
			if got := h.Texts(); !strings.HasPrefix(got, want) || (got == "") != (want == "") {
				t.Fatalf("%s: got %q, want %q", step, got, want)
			}
		}
		retry := func(times int) {
			for range times {
				m.FailWith(m.LeaseNext(session), "the vendor is down")
			}
		}
		const acknowledged = "Rowlock alert a is acknowledged, but the problem continues:\n- schedule s: failing. Acknowledged (known): "
		m.Trigger("s")
		older := m.LeaseNext(session)
		m.Trigger("s")
		retry(5)
		expect("five failures", "Rowlock alert a fires:")
		m.Check(acknowledge(m, "s", m.Health("s")))
		expect("an acknowledgement", acknowledged)
		m.Stop()
		m = servertest.StartIn(t, dir, rpctest.WithTTL(24*time.Hour))
		retry(15)
		expect("a restart and more failures than a task records", "")
		m.Kill(m.LeaseNext(session), "the vendor is down")
		expect("the dead letter", "Rowlock alert a fires:")
		m.Check(acknowledge(m, "s", m.Health("s")))
		expect("another acknowledgement", acknowledged)
		m.FailWith(older, "the disk is full")
		retry(1)
		expect("the failures of the older run", "Rowlock alert a fires:")
	})
}

// TestAcknowledgedRunHasADeadlinePerAttempt has default retries, and other tasks that succeed in the same queue.
func TestAcknowledgedRunHasADeadlinePerAttempt(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, rpctest.WithTTL(time.Hour))
		put := &pb.PutScheduleRequest{Name: "s", Spec: &pb.ScheduleSpec{Expression: "@every 25s"}, Task: &pb.NewTask{Queue: "q"}}
		m.Must(m.Schedules().PutSchedule(m.Ctx(), put))
		session := m.Session("q")
		attempt := m.LeaseNext(session)
		created := time.Now()
		failUntil := func(age time.Duration) {
			for time.Since(created) < age {
				m.Enqueue(&pb.NewTask{Queue: "q"})
				m.CompleteWith(m.LeaseNext(session), nil)
				m.FailWith(attempt, "the database is down")
				attempt = m.LeaseNext(session)
			}
		}
		expect := func(step string, alerting float64) {
			t.Helper()
			h := m.Health("s")
			got := rpctest.Series(t, m.Registry)["rowlock_schedule_alerting s"]
			if got != alerting || !h.GetUnhealthy() || (h.GetAcknowledgement() == nil) != (alerting == 1) {
				t.Fatalf("%s: got the metric %v and %q, want %v", step, got, h.GetReason(), alerting)
			}
		}
		failUntil(30 * time.Second)
		time.Sleep(70*time.Second - time.Since(created))
		m.Check(acknowledge(m, "s", m.Health("s")))
		failUntil(4 * time.Minute)
		expect("retries beyond the default deadline of 85 seconds", 0)
		time.Sleep(80 * time.Second)
		expect("an attempt within that deadline", 0)
		for range 2 {
			time.Sleep(time.Minute)
			expect("an attempt that hangs", 1)
		}
		m.Check(acknowledge(m, "s", m.HasHealth("s", "blocked", "an attempt has been running for 3m")))
		failUntil(10 * time.Minute)
		expect("retries after the hang was acknowledged", 0)

		put.DeadlineSeconds = 12 * 60
		m.Must(m.Schedules().PutSchedule(m.Ctx(), put))
		failUntil(13 * time.Minute)
		expect("a deadline that the user set", 1)
	})
}

func TestPauseKeepsItsReason(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		pause := func(reason string) error {
			return second(m.Schedules().PauseSchedule(m.Ctx(), &pb.PauseScheduleRequest{Name: "b", Reason: reason}))
		}
		for _, name := range []string{"a", "b", "c"} {
			m.Must(m.Schedules().PutSchedule(m.Ctx(), rpctest.Daily(name)))
		}
		if err := pause(strings.Repeat("x", 257)); status.Code(err) != codes.InvalidArgument {
			t.Errorf("a long reason: got %v, want InvalidArgument", err)
		}
		for _, reason := range []string{"first", "100% broken", ""} {
			m.Check(pause(reason))
		}
		put := rpctest.Daily("b")
		put.Paused, put.Task.Kind = true, "changed"
		m.Must(m.Schedules().PutSchedule(m.Ctx(), put))
		m.HasHealth("b", "paused", "The schedule is paused (100% broken).")
		list, err := m.Schedules().ListSchedules(m.Ctx(), &pb.ListSchedulesRequest{Paused: true})
		m.Check(err)
		if got := list.GetSchedules(); len(got) != 1 || got[0].GetHealth().GetPause().GetReason() != "100% broken" {
			t.Errorf("got the paused schedules %v, want b with its reason", got)
		}
		m.Must(m.Schedules().ResumeSchedule(m.Ctx(), &pb.ResumeScheduleRequest{Name: "b"}))
		if got := m.Health("b").GetPause(); got != nil {
			t.Errorf("after a resume: got %v, want no note", got)
		}
	})
}
