package rpc

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// postpone snoozes a task as 'worker --http' does. unreached is empty for a 429.
func (m *member) postpone(l *pb.LeasedTask, delay time.Duration, unreached string) {
	m.t.Helper()
	m.must(m.workers.Snooze(m.ctx(), &pb.SnoozeRequest{TaskId: l.GetId(), Token: l.GetToken(), DelaySeconds: delay.Seconds(), Unreached: unreached}))
}

// hasVerdict checks that the API and the metrics have the same verdict and code for a queue.
func (m *member) hasVerdict(queue, want string) *pb.QueueHealth {
	m.t.Helper()
	out, err := m.queues.GetQueue(m.ctx(), &pb.GetQueueRequest{Name: queue})
	m.must(out, err)
	h := out.GetQueue().GetHealth()
	metric := series(m.t, m.registry)[fmt.Sprintf("rowlock_queue_verdict %s %s %s", h.GetCode(), queue, h.GetVerdict())]
	if got := strings.TrimSpace(h.GetVerdict() + " " + h.GetCode()); got != want || metric != 1 {
		m.t.Errorf("queue %s: got %q and the metric %v, want %q and 1", queue, got, metric, want)
	}
	return h
}

// TestDeadApplicationIsReportedEverywhere checks the verdict, the metric and an age alert while no task is pending.
func TestDeadApplicationIsReportedEverywhere(t *testing.T) {
	h := newHook(t)
	simulate(t, func(t *testing.T) {
		m := start(t, withTTL(time.Hour))
		put := &pb.PutAlertRequest{Name: "a", AgeSeconds: new(90.0), Format: "pagerduty", Url: h.URL + "?routing_key=k"}
		m.must(pb.NewAlertServiceClient(m.conn).PutAlert(m.ctx(), put))
		expect := func(step string, want ...string) {
			t.Helper()
			m.look()
			if got := h.events(); !slices.Equal(got, want) {
				t.Errorf("%s: got the events %q, want %q", step, got, want)
			}
		}
		m.enqueue(&pb.NewTask{Queue: "down"}, &pb.NewTask{Queue: "limited"}, &pb.NewTask{Queue: "restarted", DelaySeconds: 120})
		down, restarted := m.session("down"), m.session("restarted")
		m.postpone(m.leaseNext(down), 6*time.Minute, "the endpoint responded with 503")
		m.postpone(m.leaseNext(m.session("limited")), time.Hour, "")
		m.hasVerdict("down", "ok")
		time.Sleep(121 * time.Second)
		m.postpone(m.leaseNext(restarted), 20*time.Second, "the endpoint responded with 503")
		time.Sleep(21 * time.Second)
		m.completeWith(m.leaseNext(restarted), nil)
		expect("the outage", "trigger a/age_seconds/down")
		if got := m.hasVerdict("down", "stuck handler_unreached"); !got.GetUnhealthy() || !strings.Contains(got.GetReason(), "503") {
			t.Errorf("got %v, want an unhealthy queue and the status", got)
		}
		m.hasVerdict("limited", "ok")
		m.must(m.queues.PauseQueue(m.ctx(), &pb.PauseQueueRequest{Name: "down"}))
		m.hasVerdict("down", "paused queue_paused")
		m.must(m.queues.ResumeQueue(m.ctx(), &pb.ResumeQueueRequest{Name: "down"}))
		time.Sleep(4 * time.Minute)
		expect("the outage continues")
		m.completeWith(m.leaseNext(down), nil)
		m.hasVerdict("down", "ok")
		time.Sleep(resolveDelay)
		expect("the recovery", "resolve a/age_seconds/down")
	})
}

func TestDueSecondsExcludeDelaysAndPauses(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		m.enqueue(&pb.NewTask{Queue: "delayed", DelaySeconds: 100}, &pb.NewTask{Queue: "paused"})
		m.must(m.queues.PauseQueue(m.ctx(), &pb.PauseQueueRequest{Name: "paused"}))
		time.Sleep(130 * time.Second)
		values := series(t, m.registry)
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
	simulate(t, func(t *testing.T) {
		m := start(t, withTTL(time.Hour))
		acme := &pb.NewTask{Queue: "down", FairKey: "acme"}
		m.enqueue(acme, acme, &pb.NewTask{Queue: "unserved", FairKey: "acme"})
		m.postpone(m.leaseNext(m.session("down")), time.Hour, "the endpoint responded with 503")
		time.Sleep(time.Minute)
		m.hasVerdict("down", "stuck handler_unreached")
		target := &pb.HoldTarget{Target: &pb.HoldTarget_FairKey{FairKey: "acme"}}
		for _, queue := range []string{"down", "unserved"} {
			m.must(m.queues.HoldTasks(m.ctx(), &pb.HoldTasksRequest{Name: queue, Target: target}))
			m.hasVerdict(queue, "limited held")
			if due := series(t, m.registry)["rowlock_queue_due_seconds "+queue]; due != 0 {
				t.Errorf("the tasks of %s have been due for %v s, want 0", queue, due)
			}
		}
		m.must(m.queues.LiftHold(m.ctx(), &pb.LiftHoldRequest{Name: "down", Target: target}))
		m.hasVerdict("down", "stuck handler_unreached")
	})
}

func TestStuckQueueGetsAMetricLabel(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, withTTL(time.Hour), func(_ *raftfsm.Config, c *Config) { c.MetricQueues = 1 })
		m.enqueue(some(9, "large")...)
		m.enqueue(&pb.NewTask{Queue: "down"}, &pb.NewTask{Queue: "small"})
		m.postpone(m.leaseNext(m.session("down")), time.Hour, "the endpoint responded with 503")
		time.Sleep(time.Minute)
		m.hasVerdict("down", "stuck handler_unreached")
		values := series(t, m.registry)
		if n, due := values["rowlock_queue_verdict no_worker _other no_worker"], values["rowlock_queue_due_seconds _other"]; n != 2 || due < 60 {
			t.Errorf("got %v other queues without workers, due for %v s, want 2 and a minute", n, due)
		}
	})
}

func TestSchedulesWithoutALabelAreCountedByQueue(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, func(_ *raftfsm.Config, c *Config) { c.MetricQueues = 2 })
		fail := func(name, queue string) {
			put := daily(name)
			put.Task.Queue = queue
			m.must(m.schedules().PutSchedule(m.ctx(), put))
			m.trigger(name)
			m.kill(m.leaseNext(m.session(queue)), "boom")
		}
		for i := range 5 {
			fail(fmt.Sprint("customer-", i), "sync")
		}
		fail("payroll", "pay")
		values := series(t, m.registry)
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
	simulate(t, func(t *testing.T) {
		m := start(t, withTTL(time.Hour), func(_ *raftfsm.Config, c *Config) { c.MetricQueues = 1 })
		fail := func(name string) {
			put := daily(name)
			put.Task.Queue = name
			m.must(m.schedules().PutSchedule(m.ctx(), put))
			m.trigger(name)
			m.kill(m.leaseNext(m.session(name)), "boom")
		}
		pause := func(name string) {
			m.must(m.schedules().PauseSchedule(m.ctx(), &pb.PauseScheduleRequest{Name: name}))
		}
		expect := func(when string, want ...string) {
			t.Helper()
			values := series(t, m.registry)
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
		m.must(m.schedules().ResumeSchedule(m.ctx(), &pb.ResumeScheduleRequest{Name: "b"}))
		expect("b fails while a label is free", "b", "_other")
	})
}
