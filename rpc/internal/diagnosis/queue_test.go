package diagnosis_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestDeadApplicationIsReportedEverywhere checks the verdict, the metric and an age alert while no task is pending.
func TestDeadApplicationIsReportedEverywhere(t *testing.T) {
	h := rpctest.NewHook(t)
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, rpctest.WithTTL(time.Hour))
		put := &pb.PutAlertRequest{Name: "a", AgeSeconds: new(90.0), Format: "pagerduty", Url: h.URL + "?routing_key=k"}
		m.Must(pb.NewAlertServiceClient(m.Conn).PutAlert(m.Ctx(), put))
		expect := func(step string, want ...string) {
			t.Helper()
			m.AwaitAlerts()
			if got := h.Events(); !slices.Equal(got, want) {
				t.Errorf("%s: got the events %q, want %q", step, got, want)
			}
		}
		m.Enqueue(&pb.NewTask{Queue: "down"}, &pb.NewTask{Queue: "limited"}, &pb.NewTask{Queue: "restarted", DelaySeconds: 120})
		down, restarted := m.Session("down"), m.Session("restarted")
		m.Postpone(m.LeaseNext(down), 6*time.Minute, "the endpoint responded with 503")
		m.Postpone(m.LeaseNext(m.Session("limited")), time.Hour, "")
		m.HasVerdict("down", "ok")
		time.Sleep(121 * time.Second)
		m.Postpone(m.LeaseNext(restarted), 20*time.Second, "the endpoint responded with 503")
		time.Sleep(21 * time.Second)
		m.CompleteWith(m.LeaseNext(restarted), nil)
		expect("the outage", "trigger a/age_seconds/down")
		if got := m.HasVerdict("down", "stuck handler_unreached"); !got.GetUnhealthy() || !strings.Contains(got.GetReason(), "503") {
			t.Errorf("got %v, want an unhealthy queue and the status", got)
		}
		m.HasVerdict("limited", "ok")
		m.Must(m.Queues.PauseQueue(m.Ctx(), &pb.PauseQueueRequest{Name: "down"}))
		m.HasVerdict("down", "paused queue_paused")
		m.Must(m.Queues.ResumeQueue(m.Ctx(), &pb.ResumeQueueRequest{Name: "down"}))
		time.Sleep(4 * time.Minute)
		expect("the outage continues")
		m.CompleteWith(m.LeaseNext(down), nil)
		m.HasVerdict("down", "ok")
		time.Sleep(rpctest.ResolveDelay)
		expect("the recovery", "resolve a/age_seconds/down")
	})
}

func TestDueSecondsExcludeDelaysAndPauses(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Enqueue(&pb.NewTask{Queue: "delayed", DelaySeconds: 100}, &pb.NewTask{Queue: "paused"})
		m.Must(m.Queues.PauseQueue(m.Ctx(), &pb.PauseQueueRequest{Name: "paused"}))
		time.Sleep(130 * time.Second)
		values := rpctest.Series(t, m.Registry)
		for name, want := range map[string]float64{
			"rowlock_queue_due_seconds delayed": 30, "rowlock_queue_oldest_pending_seconds delayed": 130, "rowlock_queue_due_seconds paused": 0,
		} {
			if got, ok := values[name]; !ok || got < want-1 || got > want+1 {
				t.Errorf("%s is %v (exported: %t), want %v", name, got, ok, want)
			}
		}
	})
}

// TestHeldTasksAreNeitherStuckNorDue holds the tasks of an application that is down, as an operator would during its repair.
func TestHeldTasksAreNeitherStuckNorDue(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, rpctest.WithTTL(time.Hour))
		acme := &pb.NewTask{Queue: "down", FairKey: "acme"}
		m.Enqueue(acme, acme, &pb.NewTask{Queue: "unserved", FairKey: "acme"})
		m.Postpone(m.LeaseNext(m.Session("down")), time.Hour, "the endpoint responded with 503")
		time.Sleep(time.Minute)
		m.HasVerdict("down", "stuck handler_unreached")
		target := &pb.HoldTarget{Target: &pb.HoldTarget_FairKey{FairKey: "acme"}}
		for _, queue := range []string{"down", "unserved"} {
			m.Must(m.Queues.HoldTasks(m.Ctx(), &pb.HoldTasksRequest{Name: queue, Target: target}))
			m.HasVerdict(queue, "limited held")
			if due := rpctest.Series(t, m.Registry)["rowlock_queue_due_seconds "+queue]; due != 0 {
				t.Errorf("the tasks of %s have been due for %v s, want 0", queue, due)
			}
		}
		m.Must(m.Queues.LiftHold(m.Ctx(), &pb.LiftHoldRequest{Name: "down", Target: target}))
		m.HasVerdict("down", "stuck handler_unreached")
	})
}

func TestStuckQueueGetsAMetricLabel(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, rpctest.WithTTL(time.Hour), rpctest.WithAPI(func(c *rpc.Config) { c.MetricQueues = 1 }))
		m.Enqueue(rpctest.Some(9, "large")...)
		m.Enqueue(&pb.NewTask{Queue: "down"}, &pb.NewTask{Queue: "small"})
		m.Postpone(m.LeaseNext(m.Session("down")), time.Hour, "the endpoint responded with 503")
		time.Sleep(time.Minute)
		m.HasVerdict("down", "stuck handler_unreached")
		values := rpctest.Series(t, m.Registry)
		if n, due := values["rowlock_queue_verdict no_worker _other no_worker"], values["rowlock_queue_due_seconds _other"]; n != 2 || due < 60 {
			t.Errorf("got %v other queues without workers, due for %v s, want 2 and a minute", n, due)
		}
	})
}

func TestSchedulesWithoutALabelAreCountedByQueue(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, rpctest.WithAPI(func(c *rpc.Config) { c.MetricQueues = 2 }))
		fail := func(name, queue string) {
			put := rpctest.Daily(name)
			put.Task.Queue = queue
			m.Must(m.Schedules().PutSchedule(m.Ctx(), put))
			m.Trigger(name)
			m.Kill(m.LeaseNext(m.Session(queue)), "boom")
		}
		for i := range 5 {
			fail(fmt.Sprint("customer-", i), "sync")
		}
		fail("payroll", "pay")
		values := rpctest.Series(t, m.Registry)
		for name, want := range map[string]float64{
			"rowlock_schedules_alerting sync": 3, "rowlock_schedules_alerting pay": 1, "rowlock_schedules_alerting _other": 0,
			"rowlock_schedule_alerting customer-1": 1, "rowlock_schedule_alerting _other": 4,
		} {
			if got, ok := values[name]; !ok || got != want {
				t.Errorf("%s is %v (exported: %t), want %v", name, got, ok, want)
			}
		}
	})
}

// TestAlertingSchedulesKeepTheirLabels checks that the rules neither resolve a failing schedule nor fire for one that has recovered.
func TestAlertingSchedulesKeepTheirLabels(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, rpctest.WithTTL(time.Hour), rpctest.WithAPI(func(c *rpc.Config) { c.MetricQueues = 1 }))
		fail := func(name string) {
			put := rpctest.Daily(name)
			put.Task.Queue = name
			m.Must(m.Schedules().PutSchedule(m.Ctx(), put))
			m.Trigger(name)
			m.Kill(m.LeaseNext(m.Session(name)), "boom")
		}
		pause := func(name string) {
			m.Must(m.Schedules().PauseSchedule(m.Ctx(), &pb.PauseScheduleRequest{Name: name}))
		}
		expect := func(when string, want ...string) {
			t.Helper()
			values := rpctest.Series(t, m.Registry)
			var got []string
			for _, name := range []string{"a", "b", "c", "_other"} {
				if values["rowlock_schedule_alerting "+name] > 0 {
					got = append(got, name)
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: the alerting labels are %q, want %q", when, got, want)
			}
		}
		fail("c")
		expect("the first failure", "c")
		fail("a")
		fail("b")
		expect("two more failures", "c", "_other")
		pause("c")
		time.Sleep(90 * time.Second)
		expect("c has recovered recently", "c", "_other")
		pause("a")
		pause("b")
		time.Sleep(time.Minute)
		expect("a and b have recovered recently", "_other")
		m.Must(m.Schedules().ResumeSchedule(m.Ctx(), &pb.ResumeScheduleRequest{Name: "b"}))
		expect("b fails while a label is free", "b", "_other")
	})
}
