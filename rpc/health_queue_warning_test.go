package rpc

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/raftfsm"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// breakQueues gives the queue "failing" three dead letters, and the queue "hung" a running and a pending task.
func (m *member) breakQueues() {
	m.t.Helper()
	m.enqueue(append(some(3, "failing"), some(2, "hung")...)...)
	m.leaseNext(m.session("hung"))
	failing := m.session("failing")
	for range 3 {
		l := m.leaseNext(failing)
		m.must(m.workers.Fail(m.ctx(), &pb.FailRequest{TaskId: l.GetId(), Token: l.GetToken(), Failure: &pb.Failure{Message: "no password", Permanent: true}}))
	}
}

// hasWarnings checks which of the two queues have their warning, and returns the texts.
func (m *member) hasWarnings(step string, failing, hung bool) (texts string) {
	m.t.Helper()
	for queue, want := range map[string][2]bool{"failing": {failing, false}, "hung": {false, hung}} {
		out, err := m.queues.GetQueue(m.ctx(), &pb.GetQueueRequest{Name: queue, Stale: true})
		m.check(err)
		h := out.GetQueue().GetHealth()
		if got := [2]bool{h.GetFailingWarning() != "", h.GetHungWarning() != ""}; got != want || h.GetUnhealthy() {
			m.t.Errorf("%s: queue %s has the health %v, want a healthy verdict and the warnings %v", step, queue, h, want)
		}
		texts += h.GetFailingWarning() + h.GetHungWarning()
	}
	return texts
}

// hasAges checks the metrics of the two warnings, in whole minutes. -1 means that a metric is absent.
func (m *member) hasAges(step, failingQueue, hungQueue string, failing, hung int) {
	m.t.Helper()
	values := series(m.t, m.registry)
	for name, want := range map[string]int{"rowlock_queue_failing_seconds " + failingQueue: failing, "rowlock_queue_hung_seconds " + hungQueue: hung} {
		if got, ok := values[name]; ok != (want >= 0) || ok && int(got/60) != want {
			m.t.Errorf("%s: %s is %v (exported: %t), want %d minutes", step, name, got, ok, want)
		}
	}
}

func TestQueueWarnings(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, withTTL(time.Hour), func(_ *raftfsm.Config, c *Config) { c.MetricQueues = 2 })
		m.enqueue(append(some(90, "large"), some(90, "larger")...)...)
		m.breakQueues()
		time.Sleep(15*time.Minute - time.Second)
		m.hasWarnings("too early", false, false)
		m.hasAges("too early", otherQueues, otherQueues, 14, 14)
		time.Sleep(15 * time.Minute)
		m.hasWarnings("too early for one", true, false)
		time.Sleep(2 * time.Second)
		if texts := m.hasWarnings("both", true, true); !strings.Contains(texts, "3 attempts of 3 tasks") || !strings.Contains(texts, "no password") {
			t.Errorf("got %q, want the count and the error", texts)
		}
		m.hasAges("both get a label", "failing", "hung", 30, 30)
		if got := series(t, m.registry)["rowlock_queue_failing_tasks failing"]; got != 3 {
			t.Errorf("got %v failing tasks, want 3", got)
		}

		for _, queue := range []string{"failing", "hung"} {
			m.must(m.queues.PauseQueue(m.ctx(), &pb.PauseQueueRequest{Name: queue}))
		}
		m.hasWarnings("paused", false, false)
		m.hasAges("paused", otherQueues, otherQueues, 0, 0)
		for _, queue := range []string{"failing", "hung"} {
			m.must(m.queues.ResumeQueue(m.ctx(), &pb.ResumeQueueRequest{Name: queue}))
		}
		m.hasWarnings("resumed", true, true)
		m.must(m.queues.PurgeQueue(m.ctx(), &pb.PurgeQueueRequest{Name: "hung"}))
		time.Sleep(time.Second)
		m.hasWarnings("no task is due", true, false)
	})
}

// TestQueueWarningsSurviveAFailover hands the leadership to a member that has joined after the problems began.
func TestQueueWarningsSurviveAFailover(t *testing.T) {
	simulate(t, func(t *testing.T) {
		old := start(t, withTTL(time.Hour))
		old.breakQueues()
		time.Sleep(30 * time.Minute)
		group := growGroup(t, old, 3, withTTL(time.Hour))
		lead := old.handOver(group)
		lead.hasWarnings("the new leader", true, true)
		lead.hasAges("the new leader", "failing", "hung", 30, 30)
		old.hasWarnings("a follower", true, true)
		old.hasAges("a follower", "failing", "hung", -1, -1)
	})
}

func TestAlertOnQueueWarnings(t *testing.T) {
	all, private, without := newHook(t), newHook(t), newHook(t)
	simulate(t, func(t *testing.T) {
		m := start(t, withTTL(time.Hour))
		alerts := pb.NewAlertServiceClient(m.conn)
		for _, req := range []*pb.PutAlertRequest{
			{Name: "all", Url: all.URL, QueueWarnings: true},
			{Name: "private", Url: private.URL, QueueWarnings: true, Queues: []string{"failing"}, OmitOutput: true},
			{Name: "without", Url: without.URL, Schedules: []string{"*"}},
		} {
			m.must(alerts.PutAlert(m.ctx(), req))
		}
		expect := func(h *hook, messages int, says string) {
			t.Helper()
			if got := h.got(); len(got) != messages || !strings.Contains(fmt.Sprint(got), says) {
				t.Fatalf("got %v, want %d messages with %q", got, messages, says)
			}
		}
		m.breakQueues()
		time.Sleep(14 * time.Minute)
		expect(all, 0, "")
		time.Sleep(2 * time.Minute)
		expect(all, 1, "Last error: no password")
		time.Sleep(15 * time.Minute)
		expect(all, 2, "hung: Tasks are due")
		expect(private, 1, "failing: 3 attempts of 3 tasks")
		expect(without, 0, "")
		stored, err := alerts.ListAlerts(m.ctx(), &pb.ListAlertsRequest{})
		m.check(err)
		if text := fmt.Sprint(stored, private.got()); strings.Contains(text, "no password") {
			t.Errorf("the error was stored, or sent despite omit_output: %s", text)
		}

		m.must(m.queues.PauseQueue(m.ctx(), &pb.PauseQueueRequest{Name: "failing"}))
		time.Sleep(resolveDelay + time.Minute)
		expect(private, 2, "status:resolved")
	})
}

func TestAlertOnQueueWarningsNeedsItsLevel(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, withSupportedLevel(task.LevelWarningAlerts-1))
		m.expectCall("PUT", "/v1/alerts/a", `{"queue_warnings":true}`, "feature_level")
	})
}

func TestFailingSecondsAreAbsentBelowLevel10(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, withTTL(time.Hour), func(n *raftfsm.Config, _ *Config) { n.SupportedLevel = 9 })
		m.breakQueues()
		time.Sleep(2 * time.Minute)
		m.hasAges("level 9", "failing", "hung", -1, 2)
	})
}

func TestDelayRequestedIsDroppedBelowItsLevel(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, withSupportedLevel(task.LevelFailureStreaks-1))
		l := m.leaseNew(m.session("q"))
		m.expectWrite(l, `"kind":"step","name":"a","error":"429","delay_requested":true`, "delay_requested requires attempt")
		m.expectWrite(l, `"kind":"step","name":"a","error":"429","delay_requested":true,"attempt":1`, `"failed"`)
	})
}
