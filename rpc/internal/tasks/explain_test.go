package tasks_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

func TestExplain(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		explain := func(id string) *pb.ExplainTaskResponse {
			t.Helper()
			out, err := m.Tasks.ExplainTask(m.Ctx(), &pb.ExplainTaskRequest{Id: id})
			m.Check(err)
			if !strings.HasPrefix(out.GetSummary(), "Task "+id) || !strings.HasSuffix(out.GetSummary(), ".") || strings.Contains(out.GetSummary(), "\n") {
				t.Errorf("summary %q", out.GetSummary())
			}
			return out
		}
		check := func(id string, codes ...string) {
			t.Helper()
			var got []string
			for _, r := range explain(id).GetReasons() {
				got = append(got, r.GetCode())
			}
			if strings.Join(got, " ") != strings.Join(codes, " ") {
				t.Errorf("reasons %v, want %v", got, codes)
			}
		}
		each := oneOfEach(m)
		check(each["completed"], "finished")
		check(each["cancelled"], "finished")
		check(each["dead"], "dead_letter")
		check(each["running"], "running")
		check(each["scheduled"], "delayed")
		if r := explain(each["scheduled"]).GetReasons()[0]; r.GetUntil().AsTime().Before(time.Now()) {
			t.Errorf("delayed until %v", r.GetUntil())
		}
		if s := explain(each["dead"]).GetSummary(); !strings.Contains(s, "broken") {
			t.Errorf("the dead letter's summary: %s", s)
		}
		check(each["pending"], "workers_busy")

		lonely := m.Enqueue(rpctest.Some(3, "lonely")...)
		check(lonely[0], "no_worker")
		h := rpctest.Hello("lonely")
		h.Worker.Kinds = []string{"other"}
		picky := m.Work(h, 5)
		check(lonely[0], "no_worker_for_kind")
		m.Work(rpctest.Hello("lonely"), 0)
		check(lonely[0], "workers_busy")
		check(lonely[2], "waits_for_turn", "workers_busy")
		if r := explain(lonely[2]).GetReasons()[0]; r.GetPosition() != 2 {
			t.Errorf("position %d, want 2", r.GetPosition())
		}
		m.Must(m.Queues.PauseQueue(m.Ctx(), &pb.PauseQueueRequest{Name: "lonely"}))
		check(lonely[0], "queue_paused")
		child := m.Enqueue(&pb.NewTask{Queue: "lonely", DependsOn: lonely[:2]})[0]
		check(child, "blocked")

		failing := m.Enqueue(&pb.NewTask{Queue: "lonely", Kind: "other"})[0]
		m.Must(m.Queues.ResumeQueue(m.Ctx(), &pb.ResumeQueueRequest{Name: "lonely"}))
		picky.Until(func() bool { return len(picky.Tasks) == 1 })
		picky.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{{
			TaskId: failing, Token: picky.Tasks[0].GetToken(), Result: &pb.Outcome_Failed{Failed: &pb.Failure{Message: "flaky", RetryAfterSeconds: 60}},
		}}})
		picky.Until(func() bool { return len(picky.Acked) == 1 })
		check(failing, "retry_backoff")
		if s := explain(failing).GetSummary(); !strings.Contains(s, "flaky") || !strings.Contains(s, "once") {
			t.Errorf("the retried task's summary: %s", s)
		}
		_, err := m.Tasks.ExplainTask(m.Ctx(), &pb.ExplainTaskRequest{Id: task.ID(1 << 50).String()})
		if status.Code(err) != codes.NotFound {
			t.Errorf("a task that isn't there: %v, want NotFound", err)
		}
	})
}

// TestExplainOrdered checks the explanation of a task that waits for the next attempt of another task with its ordered singleton key,
// including the time of that attempt.
func TestExplainOrdered(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ordered := func(kind string) *pb.NewTask {
			return &pb.NewTask{Queue: "q", Kind: kind, SingletonKey: "s", Ordered: true, Backoff: &pb.Backoff{DelaysSeconds: []float64{3600}}}
		}
		ids := m.Enqueue(ordered("a"), ordered("a"), ordered("b"))
		reason := func(id string) *pb.Reason {
			t.Helper()
			out, err := m.Tasks.ExplainTask(m.Ctx(), &pb.ExplainTaskRequest{Id: id})
			m.Check(err)
			return out.GetReasons()[0]
		}
		if r := reason(ids[2]); r.GetCode() != "singleton" || !strings.Contains(r.GetMessage(), ids[0]+" has the same ordered singleton key \"s\" and is ahead of it") {
			t.Errorf("after an older task of another kind: %v", r)
		}
		w := m.Work(rpctest.Hello("q"), 10)
		w.Until(func() bool { return len(w.Tasks) == 1 })
		w.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{{TaskId: w.Tasks[0].GetId(), Token: w.Tasks[0].GetToken(), Result: &pb.Outcome_Failed{Failed: &pb.Failure{Message: "oops"}}}}})
		m.Until("the failure", func() bool { return reason(ids[0]).GetCode() == "retry_backoff" })
		for _, id := range ids[1:] {
			if r := reason(id); r.GetCode() != "singleton" || !strings.Contains(r.GetMessage(), ids[0]) || !r.GetUntil().AsTime().After(time.Now()) {
				t.Errorf("after a task that backs off: %v", r)
			}
		}
		m.Must(m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: ids[:1]}))
		w.Until(func() bool { return len(w.Tasks) == 2 && w.Tasks[1].GetId() == ids[1] })
	})
}

func TestExplainFollowsTheSchedulingSettings(t *testing.T) {
	for name, tt := range map[string]struct {
		settings  *pb.QueueSettings
		says      string
		estimates bool
	}{
		"turns":        {&pb.QueueSettings{MaxAttempts: 1}, "2 keys take turns", true},
		"time":         {&pb.QueueSettings{Fairness: pb.QueueSettings_time.Enum()}, "2 keys share the workers' time in queue q; its key has 0 running", false},
		"time to live": {&pb.QueueSettings{TtlSeconds: 60}, "it expires unless it starts by", true},
		"time, rate":   {&pb.QueueSettings{Fairness: pb.QueueSettings_time.Enum(), Rate: &pb.Rate{Tasks: 100}}, "2 keys take turns", true},
		"begun first":  {&pb.QueueSettings{BegunFirst: new(true)}, "woken tasks go before the backlog", false},
	} {
		t.Run(name, func(t *testing.T) {
			rpctest.Simulate(t, func(t *testing.T) {
				m := servertest.Start(t, rpctest.WithSlowLog)
				m.SetQueue("q", tt.settings)
				m.Enqueue(rpctest.Some(3, "q")...)
				l := m.LeaseNext(m.Session("q"))
				m.Must(m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: l.GetId(), Token: l.GetToken()}))
				ids := m.Enqueue(&pb.NewTask{Queue: "q", FairKey: "a"}, &pb.NewTask{Queue: "q", FairKey: "a"})

				got := m.FirstReason(ids[1])
				if !strings.Contains(got.GetMessage(), tt.says) || (got.GetUntil() != nil) != tt.estimates {
					t.Errorf("got %v, want %q, with an estimate: %v", got, tt.says, tt.estimates)
				}
			})
		})
	}
}

// The recent pace says nothing about a task that must wait until the rate has covered a large cost.
func TestExplainEstimatesNoStartBeforeTheRateAllowsIt(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, rpctest.WithTTL(time.Hour))
		m.CancelAll(m.Enqueue(rpctest.Some(10, "q")...)...)
		time.Sleep(time.Second)
		session := m.Session("q")
		m.Enqueue(&pb.NewTask{Queue: "q", Cost: new(uint32(100_000))})
		last := m.Enqueue(rpctest.Some(2, "q")...)[1]
		m.Must(m.Queues.SetQueue(m.Ctx(), &pb.SetQueueRequest{
			Name: "q", Settings: &pb.QueueSettings{Rate: &pb.Rate{Tasks: 90, PerSeconds: 60}},
		}))
		expectExplanation(m, last, "at the recent rate")

		m.LeaseNext(session)
		out, err := m.Tasks.ExplainTask(m.Ctx(), &pb.ExplainTaskRequest{Id: last})
		m.Check(err)
		if text := out.String(); !strings.Contains(text, "(cost)") || strings.Contains(text, "at the recent rate") {
			t.Errorf("got %s, want the wait for the cost and no estimate", text)
		}
	})
}
