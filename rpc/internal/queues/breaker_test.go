package queues_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc"
	"github.com/rowlock/rowlock/rpc/externalscaler"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

const outageError = "password hunter2 was refused"

// outage is a member whose queue q has breakers, and a worker for the kind mail that fails.
type outage struct {
	*rpctest.Member
	worker uint64
}

func newOutage(m *rpctest.Member, mode pb.QueueSettings_BreakerMode) outage {
	m.SetQueue("q", &pb.QueueSettings{Breaker: &mode})
	info := rpctest.Hello("q").GetWorker()
	info.Kinds = []string{"mail"}
	opened, err := m.Workers.OpenSession(m.Ctx(), &pb.OpenSessionRequest{Worker: info})
	m.Check(err)
	return outage{m, opened.GetSessionId()}
}

// simulateModes runs a test for each mode of the breakers.
func simulateModes(t *testing.T, test func(*testing.T, pb.QueueSettings_BreakerMode)) {
	for _, mode := range []pb.QueueSettings_BreakerMode{pb.QueueSettings_kind, pb.QueueSettings_key} {
		t.Run(mode.String(), func(t *testing.T) {
			rpctest.Simulate(t, func(t *testing.T) { test(t, mode) })
		})
	}
}

func simulateOutage(t *testing.T, test func(*testing.T, outage)) {
	simulateModes(t, func(t *testing.T, mode pb.QueueSettings_BreakerMode) {
		test(t, newOutage(servertest.Start(t, rpctest.WithTTL(time.Hour)), mode))
	})
}

func mailTo(key string) *pb.NewTask { return &pb.NewTask{Queue: "q", Kind: "mail", FairKey: key} }

func (o outage) add(count int, template *pb.NewTask) []string {
	return o.Enqueue(slices.Repeat([]*pb.NewTask{template}, count)...)
}

func (o outage) next() *pb.LeasedTask {
	return o.Lease(&pb.LeaseRequest{SessionId: o.worker, WaitSeconds: 60})[0]
}

// open opens the breaker of a key's tasks with five dead letters.
func (o outage) open(key string) {
	template := mailTo(key)
	template.MaxAttempts = 1
	for range o.add(5, template) {
		o.FailWith(o.next(), outageError)
	}
}

// probeFor fails every probe for a period. It calls check during each probe and pause, and when a
// probe may be due.
func (o outage) probeFor(period time.Duration, check func()) {
	for end := time.Now().Add(period); time.Now().Before(end); {
		probe := o.next()
		check()
		o.FailWith(probe, outageError)
		check()
		time.Sleep(31 * time.Second) // fixed wait: in fake time
		check()
	}
}

func TestBreakerShowsTheCauseAtTheEndOfATraceback(t *testing.T) {
	simulateOutage(t, func(t *testing.T, o outage) {
		const cause = "ConnectionRefusedError: mail is down"
		o.open("acme")
		o.add(1, mailTo("acme"))
		o.FailWith(o.next(), "Traceback:\n"+strings.Repeat("  File \"mail.py\", line 1\n", 20)+cause)

		got, err := o.Queues.GetQueue(o.Ctx(), &pb.GetQueueRequest{Name: "q"})
		o.Check(err)
		queue := got.GetQueue()
		lastError := queue.GetOpenBreakers().GetFirst()[0].GetLastError()
		if reason := queue.GetHealth().GetReason(); lastError != cause || !strings.Contains(reason, cause) {
			t.Errorf("got the error %q and the reason %q, want %q", lastError, reason, cause)
		}
	})
}

func TestExplainAnOpenBreaker(t *testing.T) {
	simulateOutage(t, func(t *testing.T, o outage) {
		o.open("acme")
		delayed := mailTo("acme")
		delayed.DelaySeconds = 3600
		ids := o.Enqueue(mailTo("acme"), mailTo("acme"), delayed, &pb.NewTask{Queue: "q"})
		for i, want := range []string{"breaker_open", "breaker_open", "delayed breaker_open", "no_worker_for_kind"} {
			why, err := o.Tasks.ExplainTask(o.Ctx(), &pb.ExplainTaskRequest{Id: ids[i]})
			o.Check(err)
			var codes []string
			for _, reason := range why.GetReasons() {
				codes = append(codes, reason.GetCode())
			}
			if got := strings.Join(codes, " "); got != want {
				t.Errorf("task %d: got %q, want %q", i, got, want)
			}
		}
	})
}

func TestOpenBreakersOfKeysAreListedAndOnlyCounted(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, rpctest.WithTTL(time.Hour), rpctest.WithAPI(func(c *rpc.Config) { c.MetricQueues = 1 }))
		o := newOutage(m, pb.QueueSettings_key)
		var want []string
		for _, key := range strings.Fields("a b c d e f g h i j k") {
			o.open(key)
			want = append(want, key+":0")
		}
		o.add(1, mailTo("healthy"))
		o.CompleteWith(o.next(), nil)
		o.Enqueue(rpctest.Some(200, "larger")...)
		time.Sleep(16 * time.Minute)

		o.add(1, mailTo("healthy"))
		if got := keys(o.Member, "breaker"); !slices.Equal(got, want) {
			t.Errorf("got the keys %v, want %v", got, want)
		}
		got, err := o.Queues.GetQueue(o.Ctx(), &pb.GetQueueRequest{Name: "q"})
		o.Check(err)
		open := got.GetQueue().GetOpenBreakers()
		if open.GetCount() != 11 || len(open.GetFirst()) != 10 || got.GetQueue().GetHealth().BreakerWarning != nil {
			t.Errorf("got %v, want 10 of 11 breakers and no warning", got)
		}
		values := rpctest.Series(t, o.Registry)
		count, age := values["rowlock_queue_open_breakers _other"], values["rowlock_queue_breaker_open_seconds _other"]
		if count != 11 || age != 0 {
			t.Errorf("the metrics have %v breakers and %v seconds, want 11 and 0", count, age)
		}
	})
}

func TestViewerCannotReadTheErrorOfABreaker(t *testing.T) {
	simulateModes(t, func(t *testing.T, mode pb.QueueSettings_BreakerMode) {
		group, root := servertest.StartGuarded(t, 1, rpctest.WithTTL(time.Hour))
		m := group[0]
		anonymous := m.Life
		m.Life = rpctest.WithToken(anonymous, root)
		request := &pb.CreateTokenRequest{Name: "v", Grants: []*pb.Grant{{Role: "viewer"}}}
		viewer, err := pb.NewAccessServiceClient(m.Conn).CreateToken(m.Ctx(), request)
		m.Check(err)

		o := newOutage(m, mode)
		o.open("acme")
		time.Sleep(16 * time.Minute)
		o.PutManual("s", mailTo("acme"))
		o.Trigger("s")
		id := o.Enqueue(mailTo("acme"))[0]

		for token, reads := range map[string]bool{root: true, viewer.GetSecret(): false} {
			check := func(response proto.Message, err error) {
				t.Helper()
				m.Check(err)
				text := fmt.Sprint(response)
				if !strings.Contains(text, "breaker") || strings.Contains(text, "hunter2") != reads {
					t.Errorf("%s: got %s, want a breaker (with its error: %t)", mode, text, reads)
				}
			}
			ctx := rpctest.WithToken(anonymous, token)
			check(m.Queues.GetQueue(ctx, &pb.GetQueueRequest{Name: "q"}))
			check(m.Queues.ListQueues(ctx, &pb.ListQueuesRequest{}))
			check(m.Queues.ListKeys(ctx, &pb.ListKeysRequest{Name: "q"}))
			check(m.Tasks.ExplainTask(ctx, &pb.ExplainTaskRequest{Id: id}))
			check(m.Schedules().GetSchedule(ctx, &pb.GetScheduleRequest{Name: "s"}))
		}
	})
}

func TestBreakerHidesNoVerdict(t *testing.T) {
	ordered := mailTo("acme")
	ordered.SingletonKey = "account"
	ordered.Ordered = true
	for want, tasks := range map[string][]*pb.NewTask{
		"limited breaker_open":     {mailTo("acme")},
		"stuck no_worker_for_kind": append(slices.Repeat([]*pb.NewTask{mailTo("acme")}, 30), &pb.NewTask{Queue: "q"}),
		"stuck singleton":          {ordered, ordered},
	} {
		t.Run(want, func(t *testing.T) {
			simulateOutage(t, func(_ *testing.T, o outage) {
				o.open("acme")
				o.Enqueue(tasks...)
				o.probeFor(time.Minute, func() {})
				o.probeFor(90*time.Second, func() { o.HasVerdict("q", want) })
			})
		})
	}
}

func TestBreakerWhoseProbesCannotStart(t *testing.T) {
	simulateOutage(t, func(_ *testing.T, o outage) {
		o.open("acme")
		o.add(30, mailTo("acme"))
		o.probeFor(3*time.Minute, func() { o.HasVerdict("q", "limited breaker_open") })
		time.Sleep(time.Minute)
		o.HasVerdict("q", "stuck workers_busy")
		o.FailWith(o.next(), outageError)
		o.Must(o.Workers.CloseSession(o.Ctx(), &pb.CloseSessionRequest{SessionId: o.worker}))
		o.HasVerdict("q", "no_worker no_worker")
	})
}

func TestRunBehindABreakerIsFailing(t *testing.T) {
	simulateOutage(t, func(_ *testing.T, o outage) {
		o.open("acme")
		o.PutManual("s", mailTo("acme"))
		o.Trigger("s")
		time.Sleep(70 * time.Second)
		o.HasHealth("s", "failing", "circuit breaker")
		o.probeFor(time.Minute, func() { o.HasHealth("s", "failing", outageError) })
		o.CompleteWith(o.next(), nil)
		o.HasHealth("s", "ok", "succeeded")
	})
}

func TestAlertsDuringAnOutageWithABreaker(t *testing.T) {
	all, private := rpctest.NewHook(t), rpctest.NewHook(t)
	rpctest.Simulate(t, func(t *testing.T) {
		o := newOutage(servertest.Start(t, rpctest.WithTTL(time.Hour)), pb.QueueSettings_kind)
		alerts := pb.NewAlertServiceClient(o.Conn)
		for _, request := range []*pb.PutAlertRequest{
			{Name: "all", Url: all.URL, QueueWarnings: true, OmitOutput: new(false), FailureRate: new(0.5), AgeSeconds: new(60.0)},
			{Name: "private", Url: private.URL, QueueWarnings: true},
		} {
			o.Must(alerts.PutAlert(o.Ctx(), request))
		}
		o.open("acme")
		o.add(30, mailTo("acme"))
		for range 4 { // too few attempts for a failure rate
			if got := private.Got(); len(got) > 0 {
				t.Errorf("got %v, want no warning before 15 minutes", got)
			}
			probe := o.next()
			time.Sleep(290 * time.Second)
			o.FailWith(probe, outageError)
		}

		stored, err := alerts.ListAlerts(o.Ctx(), &pb.ListAlertsRequest{})
		o.Check(err)
		for _, condition := range []string{"breaker_open_seconds", "failing_seconds", "failure_rate", "age_seconds"} {
			if !strings.Contains(fmt.Sprint(stored), `"`+condition+`"`) {
				t.Errorf("got %v, want it to fire for %s", stored, condition)
			}
		}
		if text := fmt.Sprint(stored, private.Got()); strings.Contains(text, "hunter2") {
			t.Errorf("the error was stored, or sent despite omit_output: %s", text)
		}
		const want = "`rowlock queue lift q --kind mail` to close it now. Last error: " + outageError
		if got := all.Texts(); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	})
}

func TestScalerSeesOneTaskForAnOpenBreaker(t *testing.T) {
	simulateOutage(t, func(t *testing.T, o outage) {
		scaler := externalscaler.NewExternalScalerClient(o.Conn)
		trigger := &externalscaler.ScaledObjectRef{ScalerMetadata: map[string]string{"queues": "q"}}
		expect := func(step string, want float64) {
			out, err := scaler.GetMetrics(o.Ctx(), &externalscaler.GetMetricsRequest{ScaledObjectRef: trigger})
			o.Check(err)
			if got := out.GetMetricValues()[0].GetMetricValueFloat(); got != want {
				t.Errorf("%s: got a demand of %v, want %v", step, got, want)
			}
		}
		o.open("acme")
		expect("no tasks", 0)
		o.add(50, mailTo("acme"))
		expect("a pause", 1)
		time.Sleep(time.Second)
		expect("a probe is due", 1)
		o.Enqueue(rpctest.Some(3, "q")...)
		expect("other tasks", 4)
		o.CompleteWith(o.next(), nil)
		expect("closed", 52)
	})
}
