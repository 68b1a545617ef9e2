package rpc

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/alert"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// TestAlertIsRepeatedForAlertmanager checks that a firing alert is sent once a minute, so that it never reaches its end time.
func TestAlertIsRepeatedForAlertmanager(t *testing.T) {
	var got, endsAt atomic.Int64
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var alerts []struct{ EndsAt time.Time }
		if err := json.NewDecoder(r.Body).Decode(&alerts); err != nil || len(alerts) != 1 {
			t.Errorf("got %+v and %v, want one alert", alerts, err)
			return
		}
		got.Add(1)
		endsAt.Store(alerts[0].EndsAt.Unix())
	}))
	t.Cleanup(hook.Close)
	simulateMember(t, func(t *testing.T, m *member) {
		dead := uint64(0)
		put := &pb.PutAlertRequest{Name: "a", Queues: []string{"mail"}, DeadLetters: &dead, Format: "alertmanager", Url: hook.URL}
		m.Must(pb.NewAlertServiceClient(m.Conn).PutAlert(m.Ctx(), put))
		m.DeadLetter("mail", m.Session("mail"), "x")
		for i := range 3 * time.Minute / alert.LookEvery {
			m.AwaitAlerts()
			left := time.Until(time.Unix(endsAt.Load(), 0))
			if want := 1 + int64(i*alert.LookEvery/time.Minute); got.Load() != want || left < 5*time.Minute {
				t.Fatalf("got %d messages and an end in %s, want %d and at least 5 minutes", got.Load(), left, want)
			}
		}
	})
}

// TestPagerDutyIncidentsAreResolved covers the incident of 0.4.0, a test, and more and larger causes than a record can hold.
func TestPagerDutyIncidentsAreResolved(t *testing.T) {
	h := rpctest.NewHook(t)
	simulateMember(t, func(t *testing.T, m *member) {
		problems := m.fixProblems()
		expect := func(count int, last ...string) {
			t.Helper()
			for begun := time.Now(); len(h.Got()) == 0 && rpctest.Since(begun) <= rpctest.ResolveDelay; {
				m.AwaitAlerts()
			}
			if got := h.Events(); len(got) != count || !slices.Equal(got[count-len(last):], last) {
				t.Fatalf("got %q, want %d events that end with %q", got, count, last)
			}
		}
		old := `{"schedules":["*"],"format":"pagerduty","url":"` + h.URL + `?routing_key=k","changed_at":"2026-12-27T10:00:00Z","causes":[` +
			`{"queue":"q","condition":"schedule","value":1,"since":"2026-12-27T10:00:10Z","schedule":"old","verdict":"failing"}]}`
		m.Must(m.Node.Propose(m.Ctx(), &task.PutDocument{Space: task.SpaceAlert, Name: "a", Body: []byte(old)}))
		expect(2, "trigger a/schedule/old", "resolve a")
		expect(1, "resolve a/schedule/old")
		m.Must(pb.NewAlertServiceClient(m.Conn).TestAlert(m.Ctx(), &pb.TestAlertRequest{Name: "a"}))
		expect(1, "trigger a/test")
		expect(1, "resolve a/test")
		var list []alert.ScheduleProblem
		for i := range 51 {
			list = append(list, alert.ScheduleProblem{Name: fmt.Sprint(i), Reason: strings.Repeat("<", 999), Queues: []string{"q"}})
		}
		problems.list.Store(&list)
		expect(51)
		problems.list.Store(new(list[1:]))
		expect(1, "resolve a/schedule/0")
		problems.list.Store(new(list[1:50]))
		expect(1) // the group of the last cause is resolved
	})
}

// TestCauseThatStaysIsRepeated has a job that fails every ten seconds and then stays failed, and one that failed once.
func TestCauseThatStaysIsRepeated(t *testing.T) {
	pager, chat, plain := rpctest.NewHook(t), rpctest.NewHook(t), rpctest.NewHook(t)
	rpctest.Simulate(t, func(t *testing.T) {
		var apiClock rpctest.SkewedClock
		withDashboard := rpctest.WithAPI(func(c *Config) { c.DashboardURL = "https://ops.test/rowlock/#/tasks" })
		m := start(t, rpctest.WithClock(&apiClock), rpctest.WithTTL(24*time.Hour), withDashboard)
		for format, url := range map[string]string{"pagerduty": pager.URL + "?routing_key=k", "slack": chat.URL, "json": plain.URL} {
			put := &pb.PutAlertRequest{Name: format, Schedules: []string{"*"}, Queues: []string{"reports"}, Format: format, Url: url}
			put.OmitOutput = new(false)
			m.Must(pb.NewAlertServiceClient(m.Conn).PutAlert(m.Ctx(), put))
		}
		session := m.Session("reports")
		fail := func(name, text string) {
			m.Trigger(name)
			m.Kill(m.LeaseNext(session), text)
			m.AwaitAlerts()
		}
		for _, name := range []string{"once", "often"} {
			put := rpctest.Daily(name)
			put.Spec.StartAt = timestamppb.New(time.Now().AddDate(0, 0, 1))
			m.Must(m.Schedules().PutSchedule(m.Ctx(), put))
			fail(name, "the lock is held")
		}
		for i := range 7 {
			fail("often", fmt.Sprint("error ", i))
		}
		time.Sleep(5 * time.Minute)
		if last := fmt.Sprint(pager.Got()[len(pager.Got())-1]); !strings.Contains(last, "error 6") || !strings.Contains(last, "#/tasks/") {
			t.Errorf("the last event is %s, want the last error and a link", last)
		}
		const once, often = "trigger pagerduty/schedule/once", "trigger pagerduty/schedule/often"
		expect := func(step string, messages int, events ...string) {
			t.Helper()
			if got := pager.Events(); !slices.Equal(got, events) || len(chat.Got()) != messages || len(plain.Got()) != messages {
				t.Fatalf("%s: got the events %q, and %d and %d messages, want %q and %d", step, got, len(chat.Got()), len(plain.Got()), events, messages)
			}
		}
		expect("the failures", 2, once, often, often, often, often)
		for _, step := range []time.Duration{235 * time.Minute / 2, 220 * time.Minute / 2} {
			apiClock.Ahead.Add(int64(step))
			m.AwaitAlerts()
			expect("within four hours", 2)
		}
		apiClock.Ahead.Add(int64(15 * time.Minute))
		m.AwaitAlerts()
		m.AwaitAlerts()
		expect("after four hours", 3, once, often)

		const details = "\nDetails: https://ops.test/rowlock/#/"
		second := fmt.Sprint(chat.Got()[1]["text"])
		if !strings.Contains(second, "\n  https://ops.test/rowlock/#/tasks/") || !strings.HasSuffix(second, " still fires for: schedule once"+details) {
			t.Errorf("the second message is %q, want a link, and only the name of the first cause", second)
		}
		if got, want := chat.Got()[2]["text"], "Rowlock alert slack still fires for: schedule once, schedule often"+details; got != want {
			t.Errorf("the reminder is %q, want %q", got, want)
		}
	})
}

// TestAbandonedIncidentsAreResolved checks that a receiver's incidents end when their alert is deleted or gets another receiver.
func TestAbandonedIncidentsAreResolved(t *testing.T) {
	first, second := rpctest.NewHook(t), rpctest.NewHook(t)
	simulateMember(t, func(t *testing.T, m *member) {
		alerts := pb.NewAlertServiceClient(m.Conn)
		put := func(h *rpctest.Hook) {
			m.Must(alerts.PutAlert(m.Ctx(), &pb.PutAlertRequest{Name: "a", DeadLetters: new(uint64), Format: "pagerduty", Url: h.URL + "?routing_key=k"}))
		}
		expect := func(h *rpctest.Hook, want ...string) {
			t.Helper()
			m.AwaitAlerts()
			if got := h.Events(); !slices.Equal(got, want) {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
		m.DeadLetter("q", m.Session("q"), "x")
		put(first)
		expect(first, "trigger a/dead_letters/q")
		put(first)
		expect(first)
		put(second)
		expect(first, "resolve a/dead_letters/q")
		m.Must(alerts.DeleteAlert(m.Ctx(), &pb.DeleteAlertRequest{Name: "a"}))
		put(second)
		expect(second, "trigger a/dead_letters/q", "resolve a/dead_letters/q", "trigger a/dead_letters/q")

		m.Must(alerts.TestAlert(m.Ctx(), &pb.TestAlertRequest{Name: "a"}))
		m.Must(alerts.DeleteAlert(m.Ctx(), &pb.DeleteAlertRequest{Name: "a"}))
		second.Broken.Store(true)
		expect(second, "trigger a/test", "resolve a/dead_letters/q", "resolve a/test")
		second.Broken.Store(false)
		expect(second, "resolve a/dead_letters/q", "resolve a/test")
		expect(second)
	})
}

// TestAbandonedIncidentsDoNotWaitForOtherReceivers has two receivers, each of which responds only once the other has its resolution too.
func TestAbandonedIncidentsDoNotWaitForOtherReceivers(t *testing.T) {
	both := make(chan struct{})
	var arrived, resolved atomic.Int32
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); !strings.Contains(string(body), `"resolve"`) {
			return
		}
		if arrived.Add(1) == 2 {
			close(both)
		}
		select {
		case <-both:
			resolved.Add(1)
		case <-time.After(rpctest.Timeout):
		}
	}))
	t.Cleanup(hook.Close)
	simulateMember(t, func(t *testing.T, m *member) {
		alerts, names := pb.NewAlertServiceClient(m.Conn), []string{"a", "b"}
		m.DeadLetter("q", m.Session("q"), "x")
		for _, name := range names {
			m.Must(alerts.PutAlert(m.Ctx(), &pb.PutAlertRequest{Name: name, DeadLetters: new(uint64), Format: "pagerduty", Url: hook.URL + "?routing_key=" + name}))
		}
		m.AwaitAlerts()
		for _, name := range names {
			m.Must(alerts.DeleteAlert(m.Ctx(), &pb.DeleteAlertRequest{Name: name}))
		}
		m.AwaitAlerts()
		if got := resolved.Load(); got != 2 {
			t.Errorf("got %d resolutions, want 2", got)
		}
	})
}

// fate is what happens to a run in four stages: at once, after 90 seconds, before its deadline, and after it.
type fate struct {
	script [4]string
	// due is the stage from which the run is bad, with the default deadline and with a declared one. It is -1 for a good run.
	due [2]int
}

var fates = []fate{
	{[4]string{"start succeed"}, [2]int{-1, -1}},
	{[4]string{"start", "another", "succeed"}, [2]int{-1, -1}},
	{[4]string{"", "", "start succeed"}, [2]int{-1, -1}}, // the worker is busy
	{[4]string{"start cancel", "another"}, [2]int{-1, -1}},
	{[4]string{"start", "", "", "succeed"}, [2]int{3, 3}},
	{[4]string{"start", "another"}, [2]int{3, 3}}, // it hangs
	{[4]string{"start cancel"}, [2]int{-1, -1}},
	{[4]string{"start fail", "trigger start fail"}, [2]int{0, 0}},
	{[4]string{"start fail another"}, [2]int{0, 0}},
	{[4]string{"start another", "fail"}, [2]int{1, 1}},
	{[4]string{"start" + strings.Repeat(" another", task.KeptRuns), "", "fail"}, [2]int{2, 2}},
	{[4]string{"start fail" + strings.Repeat(" another", 2*task.KeptRuns), strings.Repeat(" another", task.KeptRuns)}, [2]int{0, 0}},
	{[4]string{"disconnect", "", "connect start succeed"}, [2]int{1, -1}},
	{[4]string{"disconnect", "", "", "connect"}, [2]int{1, 3}},
	{[4]string{"down", "down", "down", "up start succeed"}, [2]int{1, 3}},
}

// TestEveryBadRunIsReportedOnce gives random schedules random fates, while the webhook fails and three members change their leader.
// A bad run must open one incident as soon as the webhook works, and a good run none. Every incident must be resolved.
func TestEveryBadRunIsReportedOnce(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			h := rpctest.NewHook(t)
			rpctest.Simulate(t, func(t *testing.T) { checkFates(t, h, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func checkFates(t *testing.T, h *rpctest.Hook, random *rand.Rand) {
	var clock rpctest.SkewedClock
	began, options := time.Now(), []rpctest.Option{rpctest.WithTTL(time.Hour), func(c *rpctest.Config) { c.Node.Now, c.Now = clock.Now, clock.Now }}
	m := start(t, options...)
	m.Must(pb.NewAlertServiceClient(m.Conn).PutAlert(m.Ctx(), &pb.PutAlertRequest{
		Name: "a", Schedules: []string{"*"}, Queues: []string{"job*"}, Format: "pagerduty", Url: h.URL + "?routing_key=k",
	}))
	jobs, due, order := make([]rpctest.FatedJob, len(fates)), map[string]int{}, random.Perm(len(fates))
	for _, i := range order {
		name, declared := fmt.Sprint("job", i), random.IntN(2)
		m.Must(m.Schedules().PutSchedule(m.Ctx(), &pb.PutScheduleRequest{
			Name: name, Task: &pb.NewTask{Queue: name, TimeoutSeconds: 7200}, Overlap: pb.Overlap_allow,
			Spec:            &pb.ScheduleSpec{Expression: fmt.Sprintf("@every %dm", 10+random.IntN(10)), StartAt: timestamppb.New(began.AddDate(0, 0, 1))},
			DeadlineSeconds: float64(declared * (600 + random.IntN(600))),
		}))
		jobs[i], due[name] = rpctest.FatedJob{Member: m.Member, Name: name}, fates[i].due[declared]
		jobs[i].Do("connect trigger")
	}
	var got []string
	failover := 1 + random.IntN(4)
	for stage, seconds := range []time.Duration{0, 90, 60, 1500, 1, 180, 180} {
		h.Broken.Store(stage < 5 && random.IntN(3) == 0)
		clock.Ahead.Add(int64(seconds * time.Second))
		now := m.server.cfg.Now()
		m.Until("the cluster follows the clock", func() bool { return m.Node.Now().After(now) })
		var followers []*member // only for one stage, because a jump of several clocks can move the leadership at any time
		if stage == failover {
			group := m.grow(3, options...)
			m = m.handOver(group)
			followers = slices.DeleteFunc(group, func(f *member) bool { return f == m })
		}
		for _, i := range order {
			j := &jobs[i]
			j.Member = m.Member
			if stage < 4 {
				j.Do(fates[i].script[stage])
			} else if health := m.Health(j.Name); stage == 4 && health.GetUnhealthy() {
				if health.GetVerdict() == "overdue" && health.GetTaskId() != "" {
					m.CancelAll(health.GetTaskId())
				}
				j.Do("another")
			}
		}
		for _, f := range followers {
			f.AwaitAlerts() // it must send nothing
			m.Check(m.Node.Remove(m.Ctx(), f.Node.Status().NodeID))
			f.Stop()
		}
		m.AwaitAlerts()
		events := h.Events()
		if h.Broken.Load() {
			continue
		}
		got = append(got, events...)
		for name, from := range due {
			if paged, want := slices.Contains(got, "trigger a/schedule/"+name), from >= 0 && stage >= from; paged != want {
				t.Fatalf("stage %d: %s has been reported: got %t, want %t: %s", stage, name, paged, want, m.Health(name).GetReason())
			}
		}
	}
	for name, from := range due {
		own := slices.DeleteFunc(slices.Clone(got), func(e string) bool { return !strings.HasSuffix(e, name) })
		own = slices.Compact(own) // another problem triggers the same incident
		if want := []string{"trigger a/schedule/" + name, "resolve a/schedule/" + name}; from >= 0 && !slices.Equal(own, want) {
			t.Errorf("got %q, want %q", own, want)
		}
	}
}

// TestAlertHasOnlyWhatAViewerSees checks each format of an alert that was put without omit_output.
func TestAlertHasOnlyWhatAViewerSees(t *testing.T) {
	var bodies sync.Map // by format
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies.Store(r.URL.Path[1:], string(body))
	}))
	defer hook.Close()
	rpctest.Simulate(t, func(t *testing.T) {
		m := start(t, rpctest.WithTTL(time.Hour), rpctest.WithAPI(func(c *Config) { c.DashboardURL = "https://ops.test" }))
		for _, format := range alert.Formats {
			put := &pb.PutAlertRequest{Name: format, Schedules: []string{"*"}, Format: format, Url: hook.URL + "/" + format + "?routing_key=k"}
			m.Must(pb.NewAlertServiceClient(m.Conn).PutAlert(m.Ctx(), put))
		}
		m.Must(m.Schedules().PutSchedule(m.Ctx(), rpctest.Daily("nightly")))
		m.Trigger("nightly")
		l := m.LeaseNext(m.Session("reports"))
		m.WriteOutput(&pb.OutputChunk{TaskId: l.GetId(), Queue: "reports", Token: l.GetToken(), Attempt: 1, Sequence: 1, Data: []byte("hunter2")})
		m.Kill(l, "cannot sign in with hunter2")
		m.AwaitAlerts()
		for _, format := range alert.Formats {
			body, _ := bodies.Load(format)
			if got := fmt.Sprint(body); strings.Contains(got, "hunter2") || !strings.Contains(got, "https://ops.test/#/tasks/"+l.GetId()) {
				t.Errorf("%s: got %s, want a link to the task, without its error and output", format, got)
			}
		}
	})
}
