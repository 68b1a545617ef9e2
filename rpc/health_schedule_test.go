package rpc

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/internal/diagnosis"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// skewedClock is a clock that a test moves, to make it wrong or to skip more time than it is worth simulating.
type skewedClock struct{ ahead atomic.Int64 }

func (c *skewedClock) now() time.Time { return time.Now().Add(time.Duration(c.ahead.Load())) }

// examined is a member whose API clock can be moved ahead.
type examined struct {
	*member
	skewedClock
}

func startExamined(t *testing.T, options ...memberOption) *examined {
	t.Helper()
	m := &examined{}
	m.member = start(t, append(options, func(_ *raftfsm.Config, c *Config) { c.Now = m.now })...)
	return m
}

// putEverySecond stores a schedule whose queue has the schedule's name.
func (m *member) putEverySecond(req *pb.PutScheduleRequest) {
	m.t.Helper()
	req.Spec = &pb.ScheduleSpec{Expression: "@every 1s"}
	if req.GetTask() == nil {
		req.Task = &pb.NewTask{}
	}
	req.Task.Queue = req.GetName()
	m.must(m.schedules().PutSchedule(m.ctx(), req))
}

func (m *member) trigger(name string) {
	m.t.Helper()
	m.must(m.schedules().TriggerSchedule(m.ctx(), &pb.TriggerScheduleRequest{Name: name}))
}

func (m *member) kill(l *pb.LeasedTask, text string) {
	m.t.Helper()
	failure := &pb.Failure{Message: text, Permanent: true}
	m.must(m.workers.Fail(m.ctx(), &pb.FailRequest{TaskId: l.GetId(), Token: l.GetToken(), Failure: failure}))
}

func (m *member) health(name string) *pb.ScheduleHealth {
	m.t.Helper()
	out, err := m.schedules().GetSchedule(m.ctx(), &pb.GetScheduleRequest{Name: name})
	m.must(out, err)
	return out.GetSchedule().GetHealth()
}

// hasHealth checks a schedule's verdict and a part of its reason.
func (m *member) hasHealth(name, verdict, says string) *pb.ScheduleHealth {
	m.t.Helper()
	h := m.health(name)
	if h.GetVerdict() != verdict || !strings.Contains(h.GetReason(), says) {
		m.t.Fatalf("schedule %s is %s: %q, want %s and %q", name, h.GetVerdict(), h.GetReason(), verdict, says)
	}
	return h
}

func (m *member) awaitHealth(name, verdict, says string) *pb.ScheduleHealth {
	m.t.Helper()
	var h *pb.ScheduleHealth
	m.until(fmt.Sprintf("%s to be %s because of %q", name, verdict, says), func() bool {
		h = m.health(name)
		return h.GetVerdict() == verdict && strings.Contains(h.GetReason(), says)
	})
	return h
}

func strip(h *pb.ScheduleHealth) string {
	var outcomes []string
	for _, r := range h.GetRecentRuns() {
		outcomes = append(outcomes, r.GetOutcome())
	}
	return strings.Join(outcomes, " ")
}

// TestScheduleHealthFollowsItsRuns takes a schedule through the ways in which a run can wait, fail and recover.
func TestScheduleHealthFollowsItsRuns(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, withTTL(time.Hour))
		put := daily("nightly")
		put.Task.Backoff = &pb.Backoff{DelaysSeconds: []float64{3600}}
		m.must(m.schedules().PutSchedule(m.ctx(), put))
		m.hasHealth("nightly", "new", "has not run yet")
		m.trigger("nightly")
		m.hasHealth("nightly", "new", "No worker that serves queue reports")
		time.Sleep(time.Minute)
		m.hasHealth("nightly", "no_worker", "No worker that serves queue reports")
		session := m.session("reports")
		l := m.leaseNext(session)
		m.hasHealth("nightly", "new", "has not ended")
		m.failWith(l, "disk full")
		time.Sleep(time.Minute)
		m.hasHealth("nightly", "failing", "disk full")
		m.must(m.tasks.RetryTasks(m.ctx(), &pb.RetryTasksRequest{Ids: []string{l.GetId()}}))
		m.completeWith(m.leaseNext(session), nil)
		m.hasHealth("nightly", "ok", "on a retry")

		m.trigger("nightly")
		l = m.leaseNext(session)
		m.kill(l, "Traceback (most recent call last):\n  File \"job.py\", line 1\nKeyError: no such table")
		if h := m.health("nightly"); !strings.HasPrefix(h.GetReason(), "KeyError: no such table") || h.GetSince() == nil {
			t.Errorf("got %v, want a reason that leads with the exception, and a time", h)
		}
		if h := m.hasHealth("nightly", "failing", "no such table"); h.GetTaskId() != l.GetId() || !h.GetUnhealthy() {
			t.Errorf("got %v, want it to be unhealthy because of task %s", h, l.GetId())
		}
		m.must(m.tasks.RetryTasks(m.ctx(), &pb.RetryTasksRequest{Ids: []string{l.GetId()}}))
		m.completeWith(m.leaseNext(session), nil)
		m.hasHealth("nightly", "ok", "on a retry")

		for range 2 {
			m.trigger("nightly")
			m.cancelAll(m.health("nightly").GetLastRun().GetTaskId())
			m.hasHealth("nightly", "unknown", "cancelled")
		}
		m.must(m.schedules().PauseSchedule(m.ctx(), &pb.PauseScheduleRequest{Name: "nightly"}))
		if got, want := strip(m.hasHealth("nightly", "paused", "")), "cancelled cancelled succeeded succeeded"; got != want {
			t.Errorf("the recent runs are %q, want %q", got, want)
		}
	})
}

func (m *member) scheduleWatch() *diagnosis.Watch { return m.server.metrics.schedules.watch }

func TestScheduleHealthOfTicks(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, withTTL(time.Hour))
		hung, failed, cut := m.session("hung"), m.session("failed"), m.session("cut")
		m.must(m.queues.DrainQueue(m.ctx(), &pb.DrainQueueRequest{Name: "refused"}))
		m.putEverySecond(&pb.PutScheduleRequest{Name: "refused"})
		m.putEverySecond(&pb.PutScheduleRequest{Name: "hung"})
		m.putEverySecond(&pb.PutScheduleRequest{Name: "failed", MaxFailures: 1})
		m.putEverySecond(&pb.PutScheduleRequest{Name: "cut", Overlap: pb.Overlap_terminate})
		m.putEverySecond(&pb.PutScheduleRequest{Name: "once", MaxRuns: 1})
		m.putEverySecond(&pb.PutScheduleRequest{Name: "patient", DeadlineSeconds: 3600})
		m.putEverySecond(&pb.PutScheduleRequest{Name: "stale", MaxRuns: 1, Task: &pb.NewTask{TtlSeconds: 1}})
		l := m.leaseNext(hung)
		m.kill(m.leaseNext(failed), "boom")
		m.leaseNext(cut)
		m.completeWith(m.leaseNext(m.session("once")), nil)

		m.hasHealth("failed", "stopped", "boom")
		m.hasHealth("once", "finished", "")
		time.Sleep(5 * time.Second)
		for _, name := range []string{"refused", "cut", "hung"} {
			if h := m.health(name); h.GetUnhealthy() {
				t.Errorf("%s is %v after five seconds, want it to have a minute", name, h)
			}
		}
		time.Sleep(time.Minute)
		m.hasHealth("refused", "overdue", "was refused")
		m.hasHealth("cut", "overdue", "a later tick cancelled it")
		h := m.hasHealth("hung", "blocked", "has been running on worker w1")
		if h.GetTaskId() != l.GetId() || h.GetLostTicks() == 0 || strip(h) != "skipped running" {
			t.Errorf("got %v, want ticks that were skipped because of task %s", h, l.GetId())
		}
		m.hasHealth("patient", "new", "skipped")
		m.awaitHealth("stale", "no_worker", "time to live expired")
		m.hasHealth("stale", "no_worker", "No worker that serves queue stale")
		m.session("stale")
		m.hasHealth("stale", "failing", "did not start")
		problems, err := m.scheduleWatch().Unhealthy(m.ctx())
		var reported []string
		for _, p := range problems {
			reported = append(reported, p.Name)
		}
		if want := []string{"cut", "failed", "hung", "refused", "stale"}; err != nil || !slices.Equal(reported, want) {
			t.Errorf("alerts get %v and error %v, want %v", reported, err, want)
		}
	})
}

func TestScheduleHealthOfMissedTicks(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := startExamined(t)
		noon := time.Now().Add(-12 * time.Hour).UTC().Truncate(time.Hour)
		m.must(m.node.Propose(m.ctx(), &task.PutSchedule{ // as after an outage that covered its tick
			Name: "late", Spec: task.ScheduleSpec{Expression: fmt.Sprintf("0 %d * * *", noon.Hour())}, Template: task.NewTask{Queue: "q"},
			Policy: task.SchedulePolicy{Misfire: task.MisfireSkip, Grace: time.Minute.Microseconds()}, Next: noon.UnixMicro(), Due: noon.UnixMicro(),
		}))
		if h := m.awaitHealth("late", "overdue", "missed 1 tick"); h.GetLastRun() != nil || strip(h) != "missed" {
			t.Errorf("got %v, want one missed tick and no run", h)
		}
		m.trigger("late")
		m.completeWith(m.leaseNext(m.session("q")), nil)
		m.hasHealth("late", "ok", "")
		m.ahead.Store(int64(13 * time.Hour))
		m.hasHealth("late", "overdue", "has not fired")
	})
}

func TestScheduleDeadlineAndSlowRun(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := startExamined(t)
		put := daily("nightly")
		put.DeadlineSeconds = 0.5
		if _, err := m.schedules().PutSchedule(m.ctx(), put); status.Code(err) != codes.InvalidArgument {
			t.Errorf("a deadline of half a second: got %v, want InvalidArgument", err)
		}
		put.DeadlineSeconds = 7200
		stored, err := m.schedules().PutSchedule(m.ctx(), put)
		m.must(stored, err)
		m.must(m.schedules().PutSchedule(m.ctx(), &pb.PutScheduleRequest{Name: "nightly", Schedule: stored.GetSchedule()}))
		session := m.session("reports")
		for range 3 { // enough for a usual duration
			m.trigger("nightly")
			m.completeWith(m.leaseNext(session), nil)
		}
		m.trigger("nightly")
		l := m.leaseNext(session)
		if h := m.hasHealth("nightly", "ok", ""); h.GetSlow() || h.GetUsualSeconds() == 0 {
			t.Errorf("got %v, want a usual duration and no slow run", h)
		}
		m.ahead.Store(int64(time.Hour))
		if h := m.hasHealth("nightly", "ok", ""); !h.GetSlow() || !h.GetLastRun().GetSlow() {
			t.Errorf("after an hour: got %v, want a slow run", h)
		}
		m.ahead.Store(int64(3 * time.Hour))
		m.hasHealth("nightly", "overdue", "the deadline has passed")
		m.cancelAll(l.GetId())
		m.hasHealth("nightly", "unknown", "cancelled")
		m.trigger("nightly")
		m.completeWith(m.leaseNext(session), nil)
		m.hasHealth("nightly", "ok", "")
	})
}

func TestScheduleHealthOfGroups(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, withTTL(time.Hour))
		for name, put := range map[string]*pb.PutScheduleRequest{
			"flow":  {Workflow: &pb.ScheduledWorkflow{Tasks: []*pb.NewTask{{Queue: "flow.a", Ref: "a"}, {Queue: "flow.b", Ref: "b"}}}},
			"batch": {Batch: &pb.ScheduledBatch{Tasks: []*pb.NewTask{{Queue: "batch.a"}, {Queue: "batch.b"}}}},
		} {
			put.Name, put.Spec = name, onceADay()
			m.must(m.schedules().PutSchedule(m.ctx(), put))
			a := m.session(name + ".a")
			m.trigger(name)
			time.Sleep(time.Minute)
			m.hasHealth(name, "no_worker", "queue "+name+".b")
			b := m.session(name + ".b")
			dead := m.leaseNext(b)
			m.kill(dead, "boom")
			m.hasHealth(name, "failing", "boom")
			m.completeWith(m.leaseNext(a), nil)
			if h := m.hasHealth(name, "failing", "boom"); h.GetTaskId() != dead.GetId() || h.GetLastRun().GetTaskId() != "" {
				t.Errorf("%s: got %v, want the group as its run, and its task %s", name, h, dead.GetId())
			}
			m.must(m.tasks.RetryTasks(m.ctx(), &pb.RetryTasksRequest{Ids: []string{dead.GetId()}}))
			m.completeWith(m.leaseNext(b), nil)
			m.hasHealth(name, "ok", "on a retry")

			m.trigger(name)
			m.cancelAll(m.leaseNext(a).GetId(), m.leaseNext(b).GetId())
			m.hasHealth(name, "unknown", "cancelled")
		}
	})
}

// TestScheduledBatchThatGrows checks that a run ends with a task that one of its own tasks added, and that the state can then be loaded.
func TestScheduledBatchThatGrows(t *testing.T) {
	simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		m := startIn(t, dir)
		m.must(m.schedules().PutSchedule(m.ctx(), &pb.PutScheduleRequest{
			Name: "crawl", Spec: onceADay(), Batch: &pb.ScheduledBatch{Tasks: []*pb.NewTask{{Queue: "q"}}},
		}))
		m.trigger("crawl")
		session := m.session("q")
		l := m.leaseNext(session)
		batch := m.health("crawl").GetLastRun().GetBatchId()
		m.record(l, &pb.JournalWrite{Kind: pb.JournalEntry_child, Name: "more", Child: &pb.NewTask{Queue: "q", BatchId: batch}})
		m.completeWith(l, nil)
		m.completeWith(m.leaseNext(session), nil)
		m.hasHealth("crawl", "ok", "")
		m.stop()
		startIn(t, dir).hasHealth("crawl", "ok", "")
	})
}

// TestLastSuccessOutlivesHistory checks that neither the ledger, the recorded runs nor a restart limit how far back a success is known.
func TestLastSuccessOutlivesHistory(t *testing.T) {
	simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		m := startIn(t, dir)
		put := daily("nightly")
		put.HistoryTicks = 1
		m.must(m.schedules().PutSchedule(m.ctx(), put))
		session := m.session("reports")
		m.trigger("nightly")
		good := m.leaseNext(session)
		m.completeWith(good, nil)
		for range 2 * task.KeptRuns {
			m.trigger("nightly")
			m.kill(m.leaseNext(session), "boom")
		}
		m.stop()
		h := startIn(t, dir).hasHealth("nightly", "failing", "boom")
		if h.GetLastSuccess().GetTaskId() != good.GetId() || strip(h) != strings.TrimSpace(strings.Repeat("failed ", task.KeptRuns)) {
			t.Errorf("the last success is %v and the runs are %q, want task %s and only failures", h.GetLastSuccess(), strip(h), good.GetId())
		}
	})
}

// TestScheduleHealthOfEarlierLevel checks runs that ended at level 5, whose outcomes are known only while their tasks are kept.
func TestScheduleHealthOfEarlierLevel(t *testing.T) {
	simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		m := startIn(t, dir, func(n *raftfsm.Config, _ *Config) { n.SupportedLevel = task.LevelScheduleHealth - 1 })
		session, last := m.session("reports"), map[string]*pb.LeasedTask{}
		for _, name := range []string{"good", "bad", "gone"} {
			m.must(m.schedules().PutSchedule(m.ctx(), daily(name)))
			m.trigger(name)
			last[name] = m.leaseNext(session)
		}
		m.completeWith(last["good"], nil)
		m.kill(last["bad"], "boom")
		m.kill(last["gone"], "boom")
		m.delete(last["gone"].GetId())
		m.stop()
		m = startIn(t, dir)
		if h := m.hasHealth("good", "ok", ""); h.GetLastSuccess().GetTaskId() != last["good"].GetId() {
			t.Errorf("the last success is %v, want task %s", h.GetLastSuccess(), last["good"].GetId())
		}
		m.hasHealth("bad", "failing", "boom")
		m.hasHealth("gone", "unknown", "no longer known")
		m.must(m.tasks.RetryTasks(m.ctx(), &pb.RetryTasksRequest{Ids: []string{last["bad"].GetId()}}))
		m.completeWith(m.leaseNext(m.session("reports")), nil)
		m.hasHealth("bad", "ok", "on a retry")
	})
}

// TestUnhealthyAmongManySchedules checks the filter across pages, and that metrics with few labels still count every unhealthy schedule.
func TestUnhealthyAmongManySchedules(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, func(_ *raftfsm.Config, c *Config) { c.MetricQueues = 2 })
		var puts errgroup.Group
		puts.SetLimit(64)
		c, ctx := m.schedules(), m.ctx()
		for i := range 2*diagnosis.ExaminedAtOnce + 50 {
			puts.Go(func() error { _, err := c.PutSchedule(ctx, daily(fmt.Sprintf("s%03d", i))); return err })
		}
		m.check(puts.Wait())
		want := []string{"s007", "s099", "s100", "s249"}
		for _, name := range want {
			m.trigger(name)
		}
		time.Sleep(time.Minute)
		var got []string
		for req, more := (&pb.ListSchedulesRequest{Limit: 3, Unhealthy: true}), true; more; more = req.GetCursor() != "" {
			page, err := c.ListSchedules(m.ctx(), req)
			m.must(page, err)
			for _, s := range page.GetSchedules() {
				got = append(got, s.GetName()+strings.TrimPrefix(strip(s.GetHealth()), "waiting"))
			}
			req.Cursor = page.GetNextCursor()
		}
		if !slices.Equal(got, want) {
			t.Errorf("the unhealthy schedules are %v, want %v", got, want)
		}
		values := series(t, m.registry)
		for name, want := range map[string]float64{
			"rowlock_schedules_by_verdict no_worker": 4, "rowlock_schedules_by_verdict new": 246, "rowlock_schedule_unhealthy _other": 2,
			"rowlock_schedule_alerting _other": 2, "rowlock_schedule_alerting s007": 1,
			"rowlock_schedule_unhealthy s007": 1, "rowlock_schedule_verdict s099 no_worker": 1, "rowlock_schedule_verdict s000 new": 0,
		} {
			if values[name] != want {
				t.Errorf("%s is %v, want %v", name, values[name], want)
			}
		}
	})
}

// TestWebhookAndMetricAgreeOnABriefProblem has two failed attempts that each last a moment, and that only one of the two observes.
func TestWebhookAndMetricAgreeOnABriefProblem(t *testing.T) {
	h := newHook(t)
	simulate(t, func(t *testing.T) {
		m := start(t, withTTL(time.Hour))
		put := &pb.PutAlertRequest{Name: "a", Schedules: []string{"*"}, Format: "pagerduty", Url: h.URL + "?routing_key=k"}
		m.must(pb.NewAlertServiceClient(m.conn).PutAlert(m.ctx(), put))
		session := m.session("reports")
		for name, observe := range map[string]func(){"scraped": func() { series(t, m.registry) }, "evaluated": m.look} {
			m.must(m.schedules().PutSchedule(m.ctx(), daily(name)))
			m.trigger(name)
			l := m.leaseNext(session)
			time.Sleep(time.Minute)
			m.failWith(l, "busy") // the first failure has a minute of its own
			m.must(m.tasks.RetryTasks(m.ctx(), &pb.RetryTasksRequest{Ids: []string{l.GetId()}}))
			l = m.leaseNext(session)
			m.look()
			m.failWith(l, "busy")
			observe()
			m.must(m.tasks.RetryTasks(m.ctx(), &pb.RetryTasksRequest{Ids: []string{l.GetId()}}))
			m.completeWith(m.leaseNext(session), nil)
			m.look()
			events, value := h.events(), series(t, m.registry)["rowlock_schedule_alerting "+name]
			if !slices.Equal(events, []string{"trigger a/schedule/" + name}) || value != 1 {
				t.Errorf("%s: got the events %q and the value %v, want one trigger and 1", name, events, value)
			}
		}
	})
}

func TestScheduleAlert(t *testing.T) {
	full, brief := newHook(t), newHook(t)
	simulate(t, func(t *testing.T) {
		m := start(t, withTTL(time.Hour))
		alerts := pb.NewAlertServiceClient(m.conn)
		m.must(alerts.PutAlert(m.ctx(), &pb.PutAlertRequest{Name: "full", Schedules: []string{"night*"}, Url: full.URL}))
		m.must(alerts.PutAlert(m.ctx(), &pb.PutAlertRequest{Name: "brief", Schedules: []string{"night*"}, Url: brief.URL, OmitOutput: true}))
		expect := func(step, want string, messages int) {
			t.Helper()
			m.look()
			if got, n := full.last(); got != want || n != messages {
				t.Fatalf("%s: the last of %d messages says %q, want %d, %q: %v", step, n, got, messages, want, full.got())
			}
		}
		m.must(m.schedules().PutSchedule(m.ctx(), daily("nightly")))
		m.must(m.schedules().PutSchedule(m.ctx(), daily("other")))
		m.trigger("nightly")
		expect("a worker may still start", "", 0)
		session := m.session("reports")
		l := m.leaseNext(session)
		m.trigger("other")
		m.kill(m.leaseNext(session), "boom")
		expect("another schedule fails", "", 0)

		data := []byte("first\n" + strings.Repeat("line\n", 20) + "password rejected\n")
		m.write(&pb.OutputChunk{TaskId: l.GetId(), Queue: "reports", Token: l.GetToken(), Attempt: 1, Sequence: 1, Data: data})
		m.kill(l, "exit status 3")
		expect("the run fails", "firing", 1)
		text := fmt.Sprint(full.got()[0]["text"])
		parts := map[string]bool{"schedule nightly: failing": true, "exit status 3": true, "password rejected": true, "first": false}
		for part, want := range parts {
			if strings.Contains(text, part) != want {
				t.Errorf("the message has %q: got %t, want %t: %s", part, !want, want, text)
			}
		}
		list, err := alerts.ListAlerts(m.ctx(), &pb.ListAlertsRequest{})
		m.must(list, err)
		for _, text := range []string{fmt.Sprint(brief.got()), list.String()} {
			if !strings.Contains(text, "nightly") || strings.Contains(text, "password") || strings.Contains(text, "exit status") {
				t.Errorf("got %s, want the schedule without its error and output", text)
			}
		}
		m.trigger("nightly")
		m.completeWith(m.leaseNext(session), nil)
		time.Sleep(resolveDelay)
		expect("the next run succeeds", "resolved", 2)
	})
}
