package rpc

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/raftfsm"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

func (m *member) acknowledge(name string, seen *pb.ScheduleHealth) error {
	return second(m.schedules().AcknowledgeSchedule(m.ctx(), &pb.AcknowledgeScheduleRequest{
		Name: name, SeenAt: seen.GetLatestProblemAt(), Reason: "known",
	}))
}

func TestAcknowledgementLastsUntilTheNextFailure(t *testing.T) {
	h, dir := newHook(t), t.TempDir()
	simulate(t, func(t *testing.T) {
		m := startIn(t, dir, withTTL(24*time.Hour))
		put := &pb.PutAlertRequest{Name: "a", Schedules: []string{"*"}, Format: "pagerduty", Url: h.URL + "?routing_key=k"}
		m.must(pb.NewAlertServiceClient(m.conn).PutAlert(m.ctx(), put))
		m.putManual("s", &pb.NewTask{Queue: "q"})
		session := m.session("q")
		fail := func() {
			time.Sleep(time.Second)
			m.trigger("s")
			m.kill(m.leaseNext(session), "boom")
		}
		expect := func(step string, alerting float64, events ...string) {
			t.Helper()
			m.look()
			got, value := h.events(), series(t, m.registry)["rowlock_schedule_alerting s"]
			if !slices.Equal(got, events) || value != alerting {
				t.Fatalf("%s: got %q and the metric %v, want %q and %v", step, got, value, events, alerting)
			}
		}
		const trigger, resolve = "trigger a/schedule/s", "resolve a/schedule/s"
		fail()
		seen := m.health("s")
		fail()
		if err := m.acknowledge("s", seen); status.Code(err) != codes.FailedPrecondition {
			t.Fatalf("after a failure that the operator has not seen: got %v, want FailedPrecondition", err)
		}
		expect("two failures", 1, trigger)
		m.check(m.acknowledge("s", m.health("s")))
		fail()
		expect("another failure before the next evaluation", 1, trigger)
		m.check(m.acknowledge("s", m.health("s")))
		expect("an acknowledgement", 0, resolve)

		m.putManual("s", &pb.NewTask{Queue: "q", Kind: "changed"})
		m.stop()
		m = startIn(t, dir, withTTL(24*time.Hour))
		seen = m.hasHealth("s", "failing", "It was acknowledged (known).")
		if !seen.GetUnhealthy() || seen.GetAcknowledgement().GetReason() != "known" {
			t.Errorf("after a put and a restart: got %v, want an unhealthy schedule with its acknowledgement", seen)
		}
		m.check(m.acknowledge("s", seen))
		expect("a put, a restart and the same acknowledgement", 0)

		m.must(m.tasks.RetryTasks(m.ctx(), &pb.RetryTasksRequest{Ids: []string{seen.GetTaskId()}}))
		m.kill(m.leaseNext(session), "boom")
		expect("the retry of the dead letter fails", 1, trigger)
		m.check(m.acknowledge("s", m.health("s")))
		m.delete(seen.GetTaskId())
		expect("the dead letter is deleted", 0, resolve)
		m.trigger("s")
		m.completeWith(m.leaseNext(session), nil)
		expect("a success", 0)
		fail()
		expect("the next failure", 1, trigger)
	})
}

// TestAcknowledgementDoesNotCoverLaterProblemsOfOlderRuns has a run that was fine when a newer run's failure was acknowledged.
func TestAcknowledgementDoesNotCoverLaterProblemsOfOlderRuns(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, withTTL(time.Hour))
		for name, deadline := range map[string]float64{"late": 100, "stuck": 0} {
			put := daily(name)
			put.Task.Queue, put.Overlap, put.DeadlineSeconds = name, pb.Overlap_allow, deadline
			m.must(m.schedules().PutSchedule(m.ctx(), put))
			session := m.session(name)
			m.trigger(name)
			m.leaseNext(session)
			time.Sleep(70 * time.Second)
			m.trigger(name)
			m.kill(m.leaseNext(session), "boom")
			m.check(m.acknowledge(name, m.health(name)))
			m.hasHealth(name, "failing", "acknowledged")
			m.must(m.workers.CloseSession(m.ctx(), &pb.CloseSessionRequest{SessionId: session}))
			time.Sleep(65 * time.Second)
			if h := m.hasHealth(name, "no_worker", ""); h.GetAcknowledgement() != nil {
				t.Errorf("%s: got %v, want no acknowledgement", name, h)
			}
			m.check(m.acknowledge(name, m.health(name)))
			time.Sleep(time.Minute)
			m.hasHealth(name, "no_worker", "acknowledged")
		}
	})
}

// TestAcknowledgementCoversTheRetriesOfItsRun also has an older run that was fine at the acknowledgement.
func TestAcknowledgementCoversTheRetriesOfItsRun(t *testing.T) {
	h, dir := newHook(t), t.TempDir()
	simulate(t, func(t *testing.T) {
		m := startIn(t, dir, withTTL(24*time.Hour))
		m.must(pb.NewAlertServiceClient(m.conn).PutAlert(m.ctx(), &pb.PutAlertRequest{Name: "a", Schedules: []string{"*"}, Url: h.URL}))
		put := daily("s")
		put.Overlap, put.Task.Queue, put.Task.Backoff = pb.Overlap_allow, "q", &pb.Backoff{DelaysSeconds: []float64{20}}
		m.must(m.schedules().PutSchedule(m.ctx(), put))
		session := m.session("q")
		expect := func(step, want string) {
			t.Helper()
			m.look()
			if got := h.texts(); !strings.HasPrefix(got, want) || (got == "") != (want == "") {
				t.Fatalf("%s: got %q, want %q", step, got, want)
			}
		}
		retry := func(times int) {
			for range times {
				m.failWith(m.leaseNext(session), "the vendor is down")
			}
		}
		const acknowledged = "Rowlock alert a is acknowledged, but the problem continues:\n- schedule s: failing. Acknowledged (known): "
		m.trigger("s")
		older := m.leaseNext(session)
		m.trigger("s")
		retry(5)
		expect("five failures", "Rowlock alert a fires:")
		m.check(m.acknowledge("s", m.health("s")))
		expect("an acknowledgement", acknowledged)
		m.stop()
		m = startIn(t, dir, withTTL(24*time.Hour))
		retry(15)
		expect("a restart and more failures than a task records", "")
		m.kill(m.leaseNext(session), "the vendor is down")
		expect("the dead letter", "Rowlock alert a fires:")
		m.check(m.acknowledge("s", m.health("s")))
		expect("another acknowledgement", acknowledged)
		m.failWith(older, "the disk is full")
		retry(1)
		expect("the failures of the older run", "Rowlock alert a fires:")
	})
}

// TestAcknowledgedRunHasADeadlinePerAttempt has default retries, and other tasks that succeed in the same queue.
func TestAcknowledgedRunHasADeadlinePerAttempt(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, withTTL(time.Hour))
		put := &pb.PutScheduleRequest{Name: "s", Spec: &pb.ScheduleSpec{Expression: "@every 25s"}, Task: &pb.NewTask{Queue: "q"}}
		m.must(m.schedules().PutSchedule(m.ctx(), put))
		session := m.session("q")
		attempt := m.leaseNext(session)
		created := time.Now()
		failUntil := func(age time.Duration) {
			for time.Since(created) < age {
				m.enqueue(&pb.NewTask{Queue: "q"})
				m.completeWith(m.leaseNext(session), nil)
				m.failWith(attempt, "the database is down")
				attempt = m.leaseNext(session)
			}
		}
		expect := func(step string, alerting float64) {
			t.Helper()
			h := m.health("s")
			got := series(t, m.registry)["rowlock_schedule_alerting s"]
			if got != alerting || !h.GetUnhealthy() || (h.GetAcknowledgement() == nil) != (alerting == 1) {
				t.Fatalf("%s: got the metric %v and %q, want %v", step, got, h.GetReason(), alerting)
			}
		}
		failUntil(30 * time.Second)
		time.Sleep(70*time.Second - time.Since(created))
		m.check(m.acknowledge("s", m.health("s")))
		failUntil(4 * time.Minute)
		expect("retries beyond the default deadline of 85 seconds", 0)
		time.Sleep(80 * time.Second)
		expect("an attempt within that deadline", 0)
		for range 2 {
			time.Sleep(time.Minute)
			expect("an attempt that hangs", 1)
		}
		m.check(m.acknowledge("s", m.hasHealth("s", "blocked", "an attempt has been running for 3m")))
		failUntil(10 * time.Minute)
		expect("retries after the hang was acknowledged", 0)

		put.DeadlineSeconds = 12 * 60
		m.must(m.schedules().PutSchedule(m.ctx(), put))
		failUntil(13 * time.Minute)
		expect("a deadline that the user set", 1)
	})
}

func TestPauseKeepsItsReason(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		pause := func(reason string) error {
			return second(m.schedules().PauseSchedule(m.ctx(), &pb.PauseScheduleRequest{Name: "b", Reason: reason}))
		}
		for _, name := range []string{"a", "b", "c"} {
			m.must(m.schedules().PutSchedule(m.ctx(), daily(name)))
		}
		if err := pause(strings.Repeat("x", 257)); status.Code(err) != codes.InvalidArgument {
			t.Errorf("a long reason: got %v, want InvalidArgument", err)
		}
		for _, reason := range []string{"first", "100% broken", ""} {
			m.check(pause(reason))
		}
		put := daily("b")
		put.Paused, put.Task.Kind = true, "changed"
		m.must(m.schedules().PutSchedule(m.ctx(), put))
		m.hasHealth("b", "paused", "The schedule is paused (100% broken).")
		list, err := m.schedules().ListSchedules(m.ctx(), &pb.ListSchedulesRequest{Paused: true})
		m.check(err)
		if got := list.GetSchedules(); len(got) != 1 || got[0].GetHealth().GetPause().GetReason() != "100% broken" {
			t.Errorf("got the paused schedules %v, want b with its reason", got)
		}
		m.must(m.schedules().ResumeSchedule(m.ctx(), &pb.ResumeScheduleRequest{Name: "b"}))
		if got := m.health("b").GetPause(); got != nil {
			t.Errorf("after a resume: got %v, want no note", got)
		}
	})
}

func TestScheduleNotesAtEarlierLevel(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, func(n *raftfsm.Config, _ *Config) { n.SupportedLevel = task.LevelUnreached })
		m.putManual("s", &pb.NewTask{Queue: "q"})
		m.trigger("s")
		m.kill(m.leaseNext(m.session("q")), "boom")
		if err := m.acknowledge("s", m.health("s")); err == nil || m.health("s").GetAcknowledgement() != nil {
			t.Errorf("got %v, want a refusal", err)
		}
		m.must(m.schedules().PauseSchedule(m.ctx(), &pb.PauseScheduleRequest{Name: "s", Reason: "why"}))
		m.hasHealth("s", "paused", "The schedule is paused.")
	})
}
