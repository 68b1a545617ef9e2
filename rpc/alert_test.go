package rpc

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/alert"
	"github.com/rowlock/rowlock/rpc/internal/diagnosis"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestAlertFiresAndResolves checks that a webhook gets one notification when an alert starts firing for a queue and one when it is
// resolved, even across a restart, and that a failed notification is resent.
func TestAlertFiresAndResolves(t *testing.T) {
	h, dir := rpctest.NewHook(t), t.TempDir()
	rpctest.Simulate(t, func(t *testing.T) {
		m := startIn(t, dir)
		alerts := pb.NewAlertServiceClient(m.Conn)
		dead := uint64(0)
		put := &pb.PutAlertRequest{Name: "dead", Queues: []string{"mail*"}, DeadLetters: &dead, Url: h.URL + "/secret"}
		response, err := alerts.PutAlert(m.Ctx(), put)
		if err != nil || response.GetAlert().GetWebhook() != h.URL+"/…" {
			t.Fatalf("got %v, error %v", response, err)
		}
		expect := func(step, want string, messages int) {
			t.Helper()
			m.AwaitAlerts()
			if status, n := h.Last(); status != want || n != messages {
				t.Fatalf("%s: the last of %d messages says %q, want %d, %q: %v", step, n, status, messages, want, h.Got())
			}
		}
		expect("nothing is wrong", "", 0)
		m.DeadLetter("other", m.Session("other"), "x")
		expect("another queue's dead letter", "", 0)
		ids := m.DeadLetter("mail", m.Session("mail"), "x")
		expect("a dead letter", "firing", 1)
		expect("the same", "firing", 1)
		put.Url = "" // keep the current URL
		m.Must(alerts.PutAlert(m.Ctx(), put))
		expect("put again", "firing", 1)
		m.Stop()
		m = startIn(t, dir)
		alerts = pb.NewAlertServiceClient(m.Conn)
		expect("the next leader", "firing", 1)

		h.Broken.Store(true)
		more := m.DeadLetter("mail2", m.Session("mail2"), "x")
		expect("a second queue", "firing", 2)
		if got := m.Metric("rowlock_alerts_undelivered"); got != 1 {
			t.Errorf("got %v undelivered alerts, want 1", got)
		}
		list, err := alerts.ListAlerts(m.Ctx(), &pb.ListAlertsRequest{})
		if err != nil || len(list.GetAlerts()) != 1 || !strings.Contains(list.GetAlerts()[0].GetProblem(), "500") || len(list.GetAlerts()[0].GetCauses()) != 2 {
			t.Fatalf("got %v, error %v", list, err)
		}
		h.Broken.Store(false)
		expect("it is sent again", "firing", 3)
		if h.Got()[1]["id"] != h.Got()[2]["id"] || h.Got()[0]["id"] == h.Got()[1]["id"] {
			t.Errorf("the messages are %v, %v and %v", h.Got()[0]["id"], h.Got()[1]["id"], h.Got()[2]["id"])
		}

		m.Delete(ids...)
		time.Sleep(rpctest.ResolveDelay - 2*alert.LookEvery)
		expect("it may come back", "firing", 3)
		expect("one cause is over", "firing", 4)
		want := "Rowlock alert dead no longer fires for:\n- dead_letters mail\nRowlock alert dead still fires:\n- mail2: 1 dead letters"
		if got := h.Got()[3]["text"]; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		m.Delete(more...)
		time.Sleep(rpctest.ResolveDelay - alert.LookEvery)
		expect("it is over", "resolved", 5)
		expect("and stays so", "resolved", 5)
		if _, err := alerts.TestAlert(m.Ctx(), &pb.TestAlertRequest{Name: "dead"}); err != nil {
			t.Error(err)
		}
		if status, n := h.Last(); status != "test" || n != 6 {
			t.Errorf("the last of %d messages says %q", n, status)
		}
		if _, err := alerts.DeleteAlert(m.Ctx(), &pb.DeleteAlertRequest{Name: "dead"}); err != nil {
			t.Error(err)
		}
		if _, err := alerts.TestAlert(m.Ctx(), &pb.TestAlertRequest{Name: "dead"}); status.Code(err) != codes.NotFound {
			t.Errorf("an alert that was deleted: %v, want NotFound", err)
		}
	})
}

// TestAlertConditions checks the age and failure rate conditions. The failure rate requires a minimum number of attempts.
func TestAlertConditions(t *testing.T) {
	h := rpctest.NewHook(t)
	simulateMember(t, func(t *testing.T, m *member) {
		alerts := pb.NewAlertServiceClient(m.Conn)
		age, rate := 60.0, 0.5
		m.Must(alerts.PutAlert(m.Ctx(), &pb.PutAlertRequest{Name: "a", AgeSeconds: &age, FailureRate: &rate, Url: h.URL}))
		poll := func(want int) {
			t.Helper()
			m.AwaitAlerts()
			if _, n := h.Last(); n != want {
				t.Fatalf("%d messages, want %d: %v", n, want, h.Got())
			}
		}
		m.Enqueue(rpctest.Some(1, "old")...)
		time.Sleep(time.Minute - alert.LookEvery)
		poll(0)
		poll(1)
		session := m.Session("fails")
		m.DeadLetter("fails", session, "1", "2", "3")
		poll(1)
		m.DeadLetter("fails", session, "1", "2", "3", "4", "5", "6", "7", "8", "9")
		poll(2)
		causes, _ := json.Marshal(h.Got()[1]["causes"])
		if !strings.Contains(string(causes), `"failure_rate/fails"`) || !strings.Contains(string(causes), `"age_seconds/old"`) {
			t.Errorf("it fires for %s", causes)
		}
	})
}

// TestInvalidAlertsAreRejected checks that errors name the invalid field and do not quote the URL's secret.
func TestInvalidAlertsAreRejected(t *testing.T) {
	h := rpctest.NewHook(t)
	simulateMember(t, func(t *testing.T, m *member) {
		alerts := pb.NewAlertServiceClient(m.Conn)
		rate, age, dead := 5.0, 1.0, uint64(1)
		for want, req := range map[string]*pb.PutAlertRequest{
			"name":         {DeadLetters: &dead, Url: h.URL + "/secret"},
			"a condition":  {Name: "a", Url: h.URL + "/secret"},
			"failure_rate": {Name: "a", FailureRate: &rate, Url: h.URL + "/secret"},
			"age_seconds":  {Name: "a", AgeSeconds: &age, Url: h.URL + "/secret"},
			"url is":       {Name: "a", DeadLetters: &dead},
			"url:":         {Name: "a", DeadLetters: &dead, Url: "ftp" + h.URL[4:] + "/secret"},
			"format":       {Name: "a", DeadLetters: &dead, Format: "xml", Url: h.URL + "/secret"},
			"queues":       {Name: "a", DeadLetters: &dead, Queues: []string{"a b"}, Url: h.URL + "/secret"},
		} {
			_, err := alerts.PutAlert(m.Ctx(), req)
			if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
				t.Errorf("%s: %v", want, err)
			}
		}
	})
}

// TestBackupAlert checks that broken backups fire the alerts that cover all queues, and that an unknown verdict does not resolve them.
func TestBackupAlert(t *testing.T) {
	all, some := rpctest.NewHook(t), rpctest.NewHook(t)
	rpctest.Simulate(t, func(t *testing.T) {
		var backups atomic.Pointer[BackupStatus]
		backups.Store(&BackupStatus{})
		m := start(t, rpctest.WithAPI(func(c *Config) { c.Backups = func() BackupStatus { return *backups.Load() } }))
		alerts := pb.NewAlertServiceClient(m.Conn)
		m.Must(alerts.PutAlert(m.Ctx(), &pb.PutAlertRequest{Name: "all", Schedules: []string{"*"}, Url: all.URL}))
		m.Must(alerts.PutAlert(m.Ctx(), &pb.PutAlertRequest{Name: "some", Schedules: []string{"*"}, Queues: []string{"mail"}, Url: some.URL}))
		working := BackupStatus{Listed: true, Checked: true, Last: time.Now(), Every: time.Hour}
		for i, step := range []struct {
			backups  BackupStatus
			messages int
			text     string
		}{
			{BackupStatus{}, 0, ""},
			{BackupStatus{Problem: "no space"}, 1, "no space"},
			{BackupStatus{}, 1, "no space"},
			{working, 2, "is over"},
			{BackupStatus{Listed: true, Checked: true, Last: time.Now(), Every: time.Minute}, 3, "A backup is due every 1m"},
		} {
			backups.Store(&step.backups)
			time.Sleep(rpctest.ResolveDelay)
			m.AwaitAlerts()
			if n := len(all.Got()); n != step.messages || n > 0 && !strings.Contains(fmt.Sprint(all.Got()[n-1]["text"]), step.text) {
				t.Fatalf("step %d: got %v, want %d messages, the last with %q", i, all.Got(), step.messages, step.text)
			}
		}
		if len(some.Got()) != 0 {
			t.Errorf("an alert for one queue got %v, want nothing", some.Got())
		}
	})
}

// TestNotificationListsCurrentCauses checks that a notification omits repaired schedules, and has one cause for each of the others.
func TestNotificationListsCurrentCauses(t *testing.T) {
	h := rpctest.NewHook(t)
	rpctest.Simulate(t, func(t *testing.T) {
		m := start(t, rpctest.WithTTL(time.Hour))
		alerts := pb.NewAlertServiceClient(m.Conn)
		problems := m.fixProblems()
		m.Must(alerts.PutAlert(m.Ctx(), &pb.PutAlertRequest{Name: "cron", Schedules: []string{"*"}, Url: h.URL}))
		session := m.Session("reports")
		fail := func(name string) {
			m.Trigger(name)
			m.Kill(m.LeaseNext(session), "boom")
		}
		for _, name := range []string{"a", "b"} {
			m.Must(m.Schedules().PutSchedule(m.Ctx(), rpctest.Daily(name)))
		}
		expect := func(want string) {
			t.Helper()
			m.AwaitAlerts()
			var last struct{ Causes []alert.Cause }
			text, _ := json.Marshal(h.Got()[len(h.Got())-1])
			m.Check(json.Unmarshal(text, &last))
			if len(last.Causes) != 1 || last.Causes[0].Schedule+" "+last.Causes[0].Verdict != want {
				t.Fatalf("got the causes %+v, want only %s", last.Causes, want)
			}
		}
		fail("a")
		expect("a failing")
		m.Trigger("a")
		m.CompleteWith(m.LeaseNext(session), nil)
		fail("b")
		expect("b failing")
		for _, verdict := range []string{"stopped", "failing"} {
			problems.list.Store(&[]alert.ScheduleProblem{{Name: "b", Verdict: verdict, Queues: []string{"reports"}}})
			expect("b " + verdict)
		}
	})
}

// fixedProblems reports the unhealthy schedules that a test chooses, and until then the real ones.
type fixedProblems struct {
	real *diagnosis.Watch
	list atomic.Pointer[[]alert.ScheduleProblem]
}

// fixProblems must be called before the first alert is created.
func (m *member) fixProblems() *fixedProblems {
	f := &fixedProblems{real: m.server.diagnoser}
	m.server.alerts.WatchSchedules(f)
	return f
}

func (f *fixedProblems) Unhealthy(ctx context.Context) ([]alert.ScheduleProblem, error) {
	if list := f.list.Load(); list != nil {
		return *list, nil
	}
	return f.real.Unhealthy(ctx)
}

func (*fixedProblems) Evidence(context.Context, string) (lastError, output string) { return "", "" }

// TestEndedCauseIsNotFiring also checks that the receiver is still told of the cause.
func TestEndedCauseIsNotFiring(t *testing.T) {
	h := rpctest.NewHook(t)
	rpctest.Simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		m := startIn(t, dir)
		alerts := pb.NewAlertServiceClient(m.Conn)
		expectNow := func(step string, firing, ended int) {
			t.Helper()
			list, err := alerts.ListAlerts(m.Ctx(), &pb.ListAlertsRequest{})
			m.Check(err)
			if a := list.GetAlerts()[0]; len(a.GetCauses()) != firing || len(a.GetEndedCauses()) != ended {
				t.Fatalf("%s: got %v, want %d firing and %d ended causes", step, a, firing, ended)
			}
		}
		expect := func(step string, firing, ended int) {
			t.Helper()
			m.AwaitAlerts()
			expectNow(step, firing, ended)
		}
		h.Broken.Store(true)
		m.Must(alerts.PutAlert(m.Ctx(), &pb.PutAlertRequest{Name: "dead", DeadLetters: new(uint64(0)), Url: h.URL}))
		ids := m.DeadLetter("mail", m.Session("mail"), "x")
		expect("a dead letter", 1, 0)
		m.Delete(ids...)
		expect("it is deleted", 0, 1)
		ids = m.DeadLetter("mail", m.Session("mail"), "x")
		expect("another one", 1, 0)
		m.Delete(ids...)
		time.Sleep(2 * rpctest.ResolveDelay)
		expect("long after", 0, 1)

		_, failed := h.Last()
		h.Broken.Store(false)
		expect("the webhook works again", 0, 1)
		ids = m.DeadLetter("mail", m.Session("mail"), "x")
		expect("it returns before its resolution", 1, 0)
		m.Delete(ids...)
		expect("it ends while the webhook works", 0, 1)
		m.Stop()
		m = startIn(t, dir)
		alerts = pb.NewAlertServiceClient(m.Conn)
		expectNow("the next leader has yet to look", 0, 1)
		time.Sleep(2 * rpctest.ResolveDelay)
		expect("delivered", 0, 0)
		if got := h.Got()[failed:]; len(got) != 2 || got[0]["status"] != "firing" || got[1]["status"] != "resolved" {
			t.Errorf("the receiver got %v, want the cause and its resolution", got)
		}
		if text := fmt.Sprint(h.Got()); strings.Contains(text, "ended:") {
			t.Errorf("a notification has the record's flag: %s", text)
		}
	})
}

func TestAlertShowsItsPresentValues(t *testing.T) {
	h := rpctest.NewHook(t)
	rpctest.Simulate(t, func(t *testing.T) {
		group := startGroup(t, 2)
		m := group[0]
		put := &pb.PutAlertRequest{Name: "a", DeadLetters: new(uint64(0)), FailureRate: new(0.1), Url: h.URL}
		m.Must(pb.NewAlertServiceClient(m.Conn).PutAlert(m.Ctx(), put))
		expect := func(m *member, want string) {
			t.Helper()
			m.AwaitAlerts()
			list, err := pb.NewAlertServiceClient(m.Conn).ListAlerts(m.Ctx(), &pb.ListAlertsRequest{})
			m.Check(err)
			var got []string
			for _, c := range list.GetAlerts()[0].GetCauses() {
				got = append(got, fmt.Sprintf("%s %g → %g", c.GetCondition(), c.GetValue(), c.GetCurrent().GetValue()))
				if age := time.Since(c.GetCurrent().GetAt().AsTime()); age > alert.LookEvery {
					t.Errorf("the reading of %s is %s old", c.GetCondition(), age)
				}
			}
			if text := strings.Join(got, ", "); text != want {
				t.Errorf("got %s, want %s", text, want)
			}
		}

		m.AwaitAlerts() // the rate counts from the first sample
		session := m.Session("q")
		m.DeadLetter("q", session, slices.Repeat([]string{"x"}, 10)...)
		expect(m, "failure_rate 1 → 1, dead_letters 10 → 10")

		m.DeadLetter("q", session, "x", "x")
		for range 4 {
			m.Enqueue(rpctest.Some(1, "q")...)
			m.CompleteWith(m.LeaseNext(session), nil)
		}
		const now = "failure_rate 1 → 0.75, dead_letters 10 → 12"
		expect(m, now)
		expect(group[1], now)
		expect(m.handOver(group), now)
	})
}
