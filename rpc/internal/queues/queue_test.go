package queues_test

import (
	"fmt"
	"math"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestQueues(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		for i := range 5 {
			m.Enqueue(rpctest.Some(i+1, fmt.Sprint("q", i))...)
		}
		var names []string
		req := &pb.ListQueuesRequest{Limit: 2}
		for {
			out, err := m.Queues.ListQueues(m.Ctx(), req)
			m.Check(err)
			for i, q := range out.GetQueues() {
				names = append(names, q.GetName())
				if int(q.GetPending()) != len(names) {
					t.Errorf("queue %d: %v", i, q)
				}
			}
			if req.Cursor = out.GetNextCursor(); req.Cursor == "" {
				break
			}
		}
		if strings.Join(names, " ") != "q0 q1 q2 q3 q4" {
			t.Errorf("queues %v", names)
		}
		set := func(req *pb.SetQueueRequest) *pb.QueueSettings {
			req.Name = "q0"
			out, err := m.Queues.SetQueue(m.Ctx(), req)
			m.Check(err)
			return out.GetQueue().GetSettings()
		}
		got := set(&pb.SetQueueRequest{Settings: &pb.QueueSettings{MaxAttempts: 3, TimeoutSeconds: 2.5, Backoff: &pb.Backoff{InitialSeconds: 1}}})
		if got.GetMaxAttempts() != 3 || got.GetTimeoutSeconds() != 2.5 || got.GetBackoff().GetInitialSeconds() != 1 {
			t.Errorf("settings %v", got)
		}
		if got = set(&pb.SetQueueRequest{Fields: []string{"timeout_seconds"}, Settings: &pb.QueueSettings{MaxAttempts: 9}}); got.GetTimeoutSeconds() != 0 || got.GetMaxAttempts() != 3 {
			t.Errorf("settings %v", got)
		}
		if _, err := m.Queues.SetQueue(m.Ctx(), &pb.SetQueueRequest{Name: "q0", Fields: []string{"nope"}}); status.Code(err) != codes.InvalidArgument {
			t.Errorf("an unknown field: %v, want InvalidArgument", err)
		}
		for name, call := range map[string]func() error{
			"get":   func() error { _, err := m.Queues.GetQueue(m.Ctx(), &pb.GetQueueRequest{Name: "no"}); return err },
			"purge": func() error { _, err := m.Queues.PurgeQueue(m.Ctx(), &pb.PurgeQueueRequest{Name: "no"}); return err },
			"resume": func() error {
				_, err := m.Queues.ResumeQueue(m.Ctx(), &pb.ResumeQueueRequest{Name: "no"})
				return err
			},
		} {
			if err := call(); status.Code(err) != codes.NotFound {
				t.Errorf("%s of a queue that isn't there: %v, want NotFound", name, err)
			}
		}
	})
}

func TestQueueModes(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ctx := m.Ctx()
		m.Must(m.Queues.PauseQueue(ctx, &pb.PauseQueueRequest{Name: "q"}))
		w := m.Work(rpctest.Hello("q"), 10)
		m.Enqueue(rpctest.Some(3, "q")...)
		if out, err := m.Queues.GetQueue(ctx, &pb.GetQueueRequest{Name: "q"}); err != nil || !out.GetQueue().GetPaused() || out.GetQueue().GetPending() != 3 {
			t.Fatalf("paused: %v, %v", out, err)
		}
		m.Must(m.Queues.ResumeQueue(ctx, &pb.ResumeQueueRequest{Name: "q"}))
		w.Until(func() bool { return len(w.Tasks) == 3 })
		m.Must(m.Queues.DrainQueue(ctx, &pb.DrainQueueRequest{Name: "q"}))
		out, err := m.Tasks.Enqueue(ctx, &pb.EnqueueRequest{Tasks: rpctest.Some(1, "q")})
		if err != nil || out.GetResults()[0].GetError().GetReason() != "draining" {
			t.Errorf("a draining queue: %v, %v", out, err)
		}
		w.Send(&pb.WorkRequest{Goodbye: true})
		w.End()
		purged, err := m.Queues.PurgeQueue(ctx, &pb.PurgeQueueRequest{Name: "q"})
		if err != nil || purged.GetTasks() != 3 {
			t.Errorf("purge: %v, %v", purged, err)
		}
		m.Until("the queue is empty", func() bool {
			out, err := m.Queues.GetQueue(ctx, &pb.GetQueueRequest{Name: "q"})
			return err == nil && out.GetQueue().GetPending() == 0
		})
		if n := m.LateWakeups(); n != 0 {
			t.Errorf("%v late wake-ups, want 0", n)
		}
	})
}

func TestQuotas(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.SetQueue("q", &pb.QueueSettings{MaxTasks: 2, MaxBytes: 100})
		out, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: append(rpctest.Some(3, "q"), rpctest.Some(1, "other")...), RequestId: "r"})
		m.Check(err)
		for i, r := range out.GetResults() {
			if full := r.GetError().GetReason() == "queue_full"; full != (i == 2) {
				t.Errorf("task %d: %v", i, r)
			}
		}
		refusal := out.GetResults()[2]
		if e := refusal.GetError(); e.GetCode() != int32(codes.ResourceExhausted) || refusal.GetTaskId() != "" ||
			e.GetMessage() != `queue "q" is full: it has 2 of at most 2 tasks (max_tasks) and 18 of at most 100 bytes of payloads (max_bytes); `+
				"wait for tasks to finish, or raise the limit with 'rowlock queue set'" {
			t.Errorf("refused: %v", refusal)
		}
		q, err := m.Queues.GetQueue(m.Ctx(), &pb.GetQueueRequest{Name: "q"})
		if err != nil || q.GetQueue().GetLiveBytes() != 18 || q.GetQueue().GetSettings().GetMaxTasks() != 2 || q.GetQueue().GetPending() != 2 {
			t.Errorf("got %v, error %v", q, err)
		}
		m.Must(m.Queues.SetQueue(m.Ctx(), &pb.SetQueueRequest{Name: "q", Fields: []string{"max_tasks", "max_bytes"}}))
		m.Enqueue(rpctest.Some(1, "q")...)
	})
}

func TestDeadLetterQueue(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		for text, s := range map[string]*pb.QueueSettings{
			"must be another queue": {DeadLetterQueue: "mail"}, "is not a valid queue name": {DeadLetterQueue: "a b"},
		} {
			_, err := m.Queues.SetQueue(m.Ctx(), &pb.SetQueueRequest{Name: "mail", Settings: s})
			if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), text) {
				t.Errorf("%v: %v", s, err)
			}
		}
		if q := m.SetQueue("mail", &pb.QueueSettings{DeadLetterQueue: "mail-dead"}); q.GetSettings().GetDeadLetterQueue() != "mail-dead" {
			t.Errorf("got %v", q)
		}
		id := m.Enqueue(&pb.NewTask{Queue: "mail"})[0]
		leased := m.Lease(&pb.LeaseRequest{SessionId: m.Session("mail")})
		m.Must(m.Workers.Fail(m.Ctx(), &pb.FailRequest{TaskId: id, Token: leased[0].GetToken(), Failure: &pb.Failure{Permanent: true}}))
		if got := m.Get(id); got.GetQueue() != "mail-dead" || got.GetOriginQueue() != "mail" || got.GetState() != pb.Task_dead_letter {
			t.Errorf("dead: %v", got)
		}
		why, err := m.Tasks.ExplainTask(m.Ctx(), &pb.ExplainTaskRequest{Id: id})
		if err != nil || !strings.Contains(why.GetSummary(), "it failed in queue mail") {
			t.Errorf("got %v, error %v", why.GetSummary(), err)
		}
		m.Must(m.Tasks.RetryTasks(m.Ctx(), &pb.RetryTasksRequest{Ids: []string{id}}))
		if got := m.Get(id); got.GetQueue() != "mail" || got.GetOriginQueue() != "" || got.GetState() != pb.Task_pending {
			t.Errorf("retried: %v", got)
		}
	})
}

func TestInvalidQueueLimitsAreRejected(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		many := map[string]uint32{}
		for i := range 1001 {
			many[fmt.Sprint(i)] = 1
		}
		for want, s := range map[string]*pb.QueueSettings{
			"settings.rate.tasks must be 1 to 1000000, not 0":             {Rate: &pb.Rate{PerSeconds: 1}},
			"settings.key_rate.tasks must be 1 to 1000000, not 1000001":   {KeyRate: &pb.Rate{Tasks: 1_000_001}},
			"settings.rate.per_seconds must be 0.001 to 86400, not -1":    {Rate: &pb.Rate{Tasks: 1, PerSeconds: -1}},
			"settings.rate.per_seconds must be 0.001 to 86400, not NaN":   {Rate: &pb.Rate{Tasks: 1, PerSeconds: math.NaN()}},
			"settings.rate.burst must be at most 1000000, not 1000001":    {Rate: &pb.Rate{Tasks: 1, Burst: 1_000_001}},
			"exceeds one per microsecond":                                 {Rate: &pb.Rate{Tasks: 1_000_000, PerSeconds: 0.5}},
			`settings.fair_weights["acme"] must be 1 to 1000, not 0`:      {FairWeights: map[string]uint32{"acme": 0}},
			"settings.fair_weights.key has 129 bytes":                     {FairWeights: map[string]uint32{strings.Repeat("x", 129): 1}},
			"settings.fair_weights has 1001 keys, but may have at most":   {FairWeights: many},
			"settings.priority_aging_seconds must not be negative, not -": {PriorityAgingSeconds: -1},
		} {
			_, err := m.Queues.SetQueue(m.Ctx(), &pb.SetQueueRequest{Name: "q", Settings: s})
			if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), strings.TrimSuffix(want, ", not -")) {
				t.Errorf("%v is refused with %v, want %q", s, err, want)
			}
		}
		if q, err := m.Queues.GetQueue(m.Ctx(), &pb.GetQueueRequest{Name: "q"}); status.Code(err) != codes.NotFound {
			t.Errorf("a refused setting made %v, %v, want NotFound", q, err)
		}
	})
}

// TestQueueLimitsDelayTasks checks that a task held back by a limit waits, is explained correctly, and runs when the limit allows.
func TestQueueLimitsDelayTasks(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		set := func(s *pb.QueueSettings, fields ...string) {
			t.Helper()
			m.Must(m.Queues.SetQueue(m.Ctx(), &pb.SetQueueRequest{Name: "q", Settings: s, Fields: fields}))
		}
		reason := func(id string) *pb.Reason {
			t.Helper()
			out, err := m.Tasks.ExplainTask(m.Ctx(), &pb.ExplainTaskRequest{Id: id})
			m.Check(err)
			return out.GetReasons()[0]
		}
		w := m.Work(rpctest.Hello("q"), 10)
		running := func(n int) func() bool { return func() bool { return len(w.Tasks) == n } }

		set(&pb.QueueSettings{MaxRunning: 1})
		ids := m.Enqueue(rpctest.Some(2, "q")...)
		w.Until(running(1))
		if r := reason(ids[1]); r.GetCode() != "queue_limit" || !strings.Contains(r.GetMessage(), "1 task of queue q") {
			t.Errorf("at the queue's limit: got %v, want queue_limit", r)
		}
		set(nil, "max_running")
		w.Until(running(2))
		set(&pb.QueueSettings{MaxRunning: 1}) // below the number of running tasks
		ids = m.Enqueue(rpctest.Some(1, "q")...)
		if r := reason(ids[0]); r.GetCode() != "queue_limit" || !strings.Contains(r.GetMessage(), "1 task of queue q") {
			t.Errorf("with a limit below the running tasks: got %v, want queue_limit", r)
		}
		m.Must(m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: ids}))
		set(nil, "max_running")

		set(&pb.QueueSettings{KeyMaxRunning: 1})
		ids = m.Enqueue(&pb.NewTask{Queue: "q", FairKey: "a"}, &pb.NewTask{Queue: "q", FairKey: "a"}, &pb.NewTask{Queue: "q", FairKey: "b"})
		w.Until(running(4))
		if r := reason(ids[1]); r.GetCode() != "key_limit" || !strings.Contains(r.GetMessage(), `"a"`) {
			t.Errorf("at its key's limit: got %v, want key_limit", r)
		}
		first := w.Tasks[2]
		w.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{rpctest.Completed(first, "")}})
		w.Until(running(5))

		set(&pb.QueueSettings{Rate: &pb.Rate{Tasks: 1, PerSeconds: 3600}})
		ids = m.Enqueue(rpctest.Some(2, "q")...)
		w.Until(running(6))
		if r := reason(ids[1]); r.GetCode() != "queue_rate" || !r.GetUntil().AsTime().After(time.Now()) {
			t.Errorf("at the queue's rate limit: got %v, want queue_rate", r)
		}
		set(nil, "rate")
		w.Until(running(7))
		set(&pb.QueueSettings{Rate: &pb.Rate{Tasks: 1, PerSeconds: 0.5}})
		m.Enqueue(rpctest.Some(2, "q")...)
		w.Until(running(9)) // the rate limit releases them without further requests
		set(nil, "rate")

		ids = m.Enqueue(&pb.NewTask{Queue: "q", SingletonKey: "s"}, &pb.NewTask{Queue: "q", SingletonKey: "s"})
		w.Until(running(10))
		if r := reason(ids[1]); r.GetCode() != "singleton" || !strings.Contains(r.GetMessage(), ids[0]) {
			t.Errorf("with its singleton key in use: got %v, want singleton", r)
		}
		picky := m.Enqueue(&pb.NewTask{Queue: "q", Require: map[string]string{"gpu": "yes"}})[0]
		if r := reason(picky); r.GetCode() != "no_capable_worker" || !strings.Contains(r.GetMessage(), "gpu=yes") {
			t.Errorf("without a worker that has its labels: %v", r)
		}
		h := rpctest.Hello("q")
		h.Worker.Labels = map[string]string{"gpu": "yes"}
		capable := m.Work(h, 1)
		capable.Until(func() bool { return len(capable.Tasks) == 1 && capable.Tasks[0].GetId() == picky })
		if n := m.LateWakeups(); n != 0 {
			t.Errorf("%g wake-ups came late, want 0", n)
		}
	})
}

// TestDeleteQueue checks that a queue can be deleted once it has only finished tasks, which are deleted with it.
func TestDeleteQueue(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id := m.JSON(http.MethodPost, "/v1/tasks", `{"tasks":[{"queue":"once"}]}`)["results"].([]any)[0].(map[string]any)["task_id"].(string)
		code, text := m.Call(http.MethodDelete, "/v1/queues/once", "")
		if code != http.StatusBadRequest || !strings.Contains(text, "queue_in_use") || !strings.Contains(text, "purge it") {
			t.Errorf("with a task: %d %s", code, text)
		}
		m.JSON(http.MethodPost, "/v1/tasks/"+id+":cancel", "{}")
		m.JSON(http.MethodDelete, "/v1/queues/once", "")
		for _, path := range []string{"/v1/queues/once", "/v1/tasks/" + id} {
			if code, text := m.Call(http.MethodGet, path, ""); code != http.StatusNotFound {
				t.Errorf("%s is there: %d %s", path, code, text)
			}
		}
	})
}

func TestDeleteQueueWaitsForItsPurge(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		for range 6 {
			m.Enqueue(rpctest.Some(1000, "big")...)
		}
		m.JSON(http.MethodPost, "/v1/queues/big:purge", "{}")
		if code, text := m.Call(http.MethodDelete, "/v1/queues/big", ""); code != http.StatusOK {
			t.Errorf("%d %s", code, text)
		}
	})
}

func TestDeletingAQueueNamesItsSchedules(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		for i := range 101 { // more than a page
			m.PutManual(fmt.Sprintf("s%03d", i), &pb.NewTask{Queue: "many"})
		}
		batch := &pb.ScheduledBatch{Tasks: rpctest.Some(1, "other"), OnSuccess: &pb.NewTask{Queue: "callback"}}
		m.Must(m.Schedules().PutSchedule(m.Ctx(), &pb.PutScheduleRequest{Name: "z", Spec: rpctest.OnceADay(), Batch: batch}))
		for queue, want := range map[string]string{"many": "s009 and 91 more)", "callback": "1 schedule (z)", "unused": ""} {
			m.Delete(m.Enqueue(&pb.NewTask{Queue: queue})[0])
			resp, err := m.Queues.DeleteQueue(m.Ctx(), &pb.DeleteQueueRequest{Name: queue})
			m.Check(err)
			if !strings.Contains(resp.GetWarning(), want) || (resp.Warning == nil) != (want == "") {
				t.Errorf("%s: got %v, want %q", queue, resp, want)
			}
		}
	})
}
