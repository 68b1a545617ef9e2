package queues_test

import (
	"fmt"
	"net/http"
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

func keyTarget(key string) *pb.HoldTarget {
	return &pb.HoldTarget{Target: &pb.HoldTarget_FairKey{FairKey: key}}
}

// keys pages through the keys of queue q, and describes each as name:pending.
func keys(m *rpctest.Member, only string) (list []string) {
	m.T.Helper()
	for req := (&pb.ListKeysRequest{Name: "q", Only: only, Limit: 2}); ; {
		page, err := m.Queues.ListKeys(m.Ctx(), req)
		m.Check(err)
		for _, k := range page.GetKeys() {
			list = append(list, fmt.Sprintf("%s:%d", k.GetKey(), k.GetPending()))
		}
		if req.Cursor = page.GetNextCursor(); req.GetCursor() == "" {
			return list
		}
	}
}

func TestHeldTasksWaitUntilTheHoldEnds(t *testing.T) {
	for target, text := range map[string]string{
		`{"fair_key":"acme"}`: `the fair key "acme"`, `{"kind":"mail"}`: `the kind "mail"`, `{"whole_queue":true}`: "all tasks of queue q",
	} {
		waits := func(t *testing.T, m *rpctest.Member) {
			w, began := m.Work(rpctest.Hello("q"), 10), time.Now()
			m.JSON(http.MethodPost, "/v1/queues/q:hold", `{"target":`+target+`, "for_seconds":3, "reason":"outage"}`)
			m.JSON(http.MethodPost, "/v1/queues/q:hold", `{"target":`+target+`, "for_seconds":1, "reason":"shorter"}`)
			id := m.Enqueue(&pb.NewTask{Queue: "q", FairKey: "acme", Kind: "mail"})[0]
			m.Must(m.Queues.ResumeQueue(m.Ctx(), &pb.ResumeQueueRequest{Name: "q"}))
			m.Must(m.Queues.SetQueue(m.Ctx(), &pb.SetQueueRequest{Name: "q", Fields: []string{"key_max_running", "key_rate"}}))
			r := m.FirstReason(id)
			if r.GetCode() != "held" || r.GetUntil() == nil || !strings.Contains(r.GetMessage(), text) || !strings.Contains(r.GetMessage(), "outage") {
				t.Errorf("%s: got %v, want held, with the target, the end and the reason", target, r)
			}
			q, err := m.Queues.GetQueue(m.Ctx(), &pb.GetQueueRequest{Name: "q"})
			m.Check(err)
			if q := q.GetQueue(); q.GetHeld() != 1 || q.GetOldestPendingAt() != nil || q.GetHealth().GetUnhealthy() {
				t.Errorf("%s: got %v, want a healthy queue with one held task and no oldest task", target, q)
			}
			all := rpctest.Series(t, m.Registry)
			got := []float64{all["task_queue_size q"], all["rowlock_queue_tasks q pending"], all["rowlock_queue_tasks q held"]}
			if want := []float64{0, 0, 1}; !slices.Equal(got, want) {
				t.Errorf("%s: size, pending and held in the metrics: got %v, want %v", target, got, want)
			}
			w.Until(func() bool { return len(w.Tasks) == 1 })
			if waited := time.Since(began); waited < 3*time.Second || waited > 3500*time.Millisecond || w.Tasks[0].GetAttempt() != 1 {
				t.Errorf("%s: attempt %d started after %v, want the first after 3s", target, w.Tasks[0].GetAttempt(), waited)
			}
			if n := m.LateWakeups(); n != 0 {
				t.Errorf("%g wake-ups came late, want 0", n)
			}
		}
		t.Run(text, func(t *testing.T) { servertest.Simulate(t, waits) })
	}
}

func TestHandlerHoldsItsKeyDespiteAFullQuota(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		acme := &pb.NewTask{Queue: "q", FairKey: "acme"}
		ids, w := m.Enqueue(acme, acme, acme), m.Work(rpctest.Hello("q"), 2)
		w.Until(func() bool { return len(w.Tasks) == 2 })
		other := m.Enqueue(&pb.NewTask{Queue: "q", FairKey: "other"})[0]
		m.SetQuota("q", &pb.QuotaLimits{MemoryBytes: 1})
		for _, leased := range slices.Backward(slices.Clone(w.Tasks)) {
			w.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{{
				TaskId: leased.GetId(), Token: leased.GetToken(), Result: &pb.Outcome_SnoozedSeconds{SnoozedSeconds: 3600}, HoldKey: &pb.KeyHold{},
			}}})
		}
		w.Until(func() bool { return len(w.Tasks) == 3 && len(w.Acked) == 2 })
		if got := w.Tasks[2].GetId(); got != other {
			t.Fatalf("task %s started during the hold, want the other key's task %s", got, other)
		}
		if r := m.FirstReason(ids[2]); r.GetCode() != "held" || !strings.Contains(r.GetMessage(), "on worker w1") {
			t.Errorf("got %v, want the hold of a handler on w1", r)
		}
		w.Send(&pb.WorkRequest{Capacity: new(uint32(4))})
		lifted, err := m.Queues.LiftHold(m.Ctx(), &pb.LiftHoldRequest{Name: "q", Target: keyTarget("acme")})
		m.Check(err)
		w.Until(func() bool { return len(w.Tasks) == 6 })
		for i, leased := range w.Tasks[3:] {
			if leased.GetId() != ids[i] || leased.GetAttempt() != 1 || !lifted.GetLifted() {
				t.Errorf("after the lift (%v), start %d is attempt %d of task %s, want the first of %s", lifted, i, leased.GetAttempt(), leased.GetId(), ids[i])
			}
		}
	})
}

func TestHeldTaskDoesNotWaitForItsTurn(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Must(m.Queues.HoldTasks(m.Ctx(), &pb.HoldTasksRequest{Name: "q", Target: keyTarget("acme")}))
		acme := &pb.NewTask{Queue: "q", FairKey: "acme"}
		ids, w := m.Enqueue(acme, acme, &pb.NewTask{Queue: "q", FairKey: "other"}), m.Work(rpctest.Hello("q"), 1)
		w.Until(func() bool { return len(w.Tasks) == 1 })
		out, err := m.Tasks.ExplainTask(m.Ctx(), &pb.ExplainTaskRequest{Id: ids[1]})
		m.Check(err)
		if got := out.GetReasons(); len(got) != 1 || got[0].GetCode() != "held" {
			t.Errorf("got %v, want only the hold", got)
		}
	})
}

func TestTaskBehindAHeldOrderedTaskIsNotStuck(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Must(m.Queues.HoldTasks(m.Ctx(), &pb.HoldTasksRequest{Name: "q", Target: keyTarget("acme")}))
		ids := m.Enqueue(&pb.NewTask{Queue: "q", FairKey: "acme", SingletonKey: "s", Ordered: true}, &pb.NewTask{Queue: "q", SingletonKey: "s", Ordered: true})
		if r := m.FirstReason(ids[1]); r.GetCode() != "held" || !strings.Contains(r.GetMessage(), ids[0]) {
			t.Errorf("got %v, want held, with the task ahead", r)
		}
		q, err := m.Queues.GetQueue(m.Ctx(), &pb.GetQueueRequest{Name: "q"})
		m.Check(err)
		if health := q.GetQueue().GetHealth(); health.GetUnhealthy() {
			t.Errorf("got %v, want a healthy queue although it has no worker", health)
		}
	})
}

func TestKeysHaveTheirOwnLimits(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Must(m.Queues.SetQueue(m.Ctx(), &pb.SetQueueRequest{Name: "q", Settings: &pb.QueueSettings{KeyMaxRunning: 1}}))
		m.JSON(http.MethodPost, "/v1/queues/q:limit", `{"keys":[{"fair_key":"large", "max_running":3}, {"fair_key":"idle", "max_running":2}]}`)
		m.JSON(http.MethodPost, "/v1/queues/q:limit", `{"keys":[{"fair_key":"large", "rate":{"tasks":100}}, {"fair_key":"gone", "rate":{}}]}`)
		m.Must(m.Queues.HoldTasks(m.Ctx(), &pb.HoldTasksRequest{Name: "q", Target: keyTarget("")}))
		var last string
		for _, key := range []string{"", "small", "small", "small", "large", "large", "large", "large"} {
			last = m.Enqueue(&pb.NewTask{Queue: "q", FairKey: key})[0]
		}
		w := m.Work(rpctest.Hello("q"), 10)
		w.Until(func() bool { return len(w.Tasks) == 4 })
		for only, want := range map[string][]string{"": {"small:2", ":1", "large:1", "idle:0"}, "held": {":1"}, "limited": {"idle:0", "large:1"}} {
			if got := keys(m, only); !slices.Equal(got, want) {
				t.Errorf("keys with only=%q: got %v, want %v", only, got, want)
			}
		}
		if r := m.FirstReason(last); r.GetCode() != "key_limit" || !strings.Contains(r.GetMessage(), "3 tasks") {
			t.Errorf("got %v, want the key's own limit", r)
		}
		one, err := m.Queues.ListKeys(m.Ctx(), &pb.ListKeysRequest{Name: "q", FairKey: new("large")})
		m.Check(err)
		if k := one.GetKeys()[0]; k.GetRunning() != 3 || k.GetMaxRunning() != 3 || k.GetRate().GetTasks() != 100 {
			t.Errorf("got %v, want 3 running tasks and both limits", k)
		}
		m.JSON(http.MethodPost, "/v1/queues/q:limit", `{"keys":[{"fair_key":"large", "max_running":4}]}`)
		w.Until(func() bool { return len(w.Tasks) == 5 })
	})
}

func TestQuotaIsChargedForHoldsAndKeyLimits(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		limit := func(key string, running uint32) error {
			_, err := m.Queues.SetKeyLimits(m.Ctx(), &pb.SetKeyLimitsRequest{Name: "q", Keys: []*pb.KeyLimits{{FairKey: key, MaxRunning: &running}}})
			return err
		}
		hold := func(key string) error {
			_, err := m.Queues.HoldTasks(m.Ctx(), &pb.HoldTasksRequest{Name: "q", Target: keyTarget(key)})
			return err
		}
		fill := func(add func(key string) error) (n int) {
			var err error
			for ; err == nil && n < 100; n++ {
				err = add(fmt.Sprint("k", n))
			}
			if rpctest.ReasonOf(err) != "quota_exceeded" {
				t.Fatalf("request %d: got %v, want quota_exceeded", n, err)
			}
			return n - 1
		}
		m.SetQuota("q", &pb.QuotaLimits{MemoryBytes: 16_000})
		fill(func(key string) error { return limit(key, 1) })
		if n := fill(hold); n == 0 {
			t.Error("a quota that has just become full refuses a hold")
		}
		m.Check(limit("k0", 2))
		m.Check(limit("k1", 0))
		m.Check(hold("k0"))
		m.Must(m.Queues.DeleteQueue(m.Ctx(), &pb.DeleteQueueRequest{Name: "q"}))
		if used := m.QuotaUse("q").GetMemoryBytes(); used != 0 {
			t.Errorf("the deleted queue uses %d bytes, want 0", used)
		}
	})
}

func TestBadHoldsAndKeyLimitsAreRefused(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		long := strings.Repeat("x", 257)
		for _, c := range [][3]string{
			{"hold", `{}`, "target is required"},
			{"hold", `{"target":{"whole_queue":false}}`, "target is required"},
			{"hold", `{"target":{"kind":"k"}, "for_seconds":0}`, "for_seconds must be above 0"},
			{"hold", `{"target":{"kind":"k"}, "for_seconds":-1}`, "for_seconds"},
			{"hold", `{"target":{"kind":"k"}, "reason":"` + long + `"}`, "reason"},
			{"hold", `{"target":{"fair_key":"` + long + `"}}`, "target.fair_key"},
			{"lift", `{"target":{}}`, "target is required"},
			{"limit", `{}`, "keys is required"},
			{"limit", `{"keys":[{"max_running":1}]}`, "keys[0].fair_key is required"},
			{"limit", `{"keys":[{"fair_key":"k"}]}`, "max_running or rate is required"},
			{"limit", `{"keys":[{"fair_key":"k", "rate":{"per_seconds":1}}]}`, "keys[0].rate.tasks"},
			{"limit", `{"keys":[{"fair_key":"k", "max_running":1}, {"fair_key":"k", "max_running":2}]}`, "twice"},
		} {
			if code, text := m.Call(http.MethodPost, "/v1/queues/q:"+c[0], c[1]); code != http.StatusBadRequest || !strings.Contains(text, c[2]) {
				t.Errorf("%s %.60s: got %d %s, want 400 with %q", c[0], c[1], code, text, c[2])
			}
		}
		if _, err := m.Queues.ListKeys(m.Ctx(), &pb.ListKeysRequest{Name: "q"}); status.Code(err) != codes.NotFound {
			t.Errorf("keys of a queue that no request has created: got %v, want NotFound", err)
		}
	})
}
