package work_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/rpc/work"
	"github.com/rowlock/rowlock/task"
)

func held(tasks ...*pb.LeasedTask) (list []*pb.HeldLease) {
	for _, t := range tasks {
		list = append(list, &pb.HeldLease{TaskId: t.GetId(), Token: t.GetToken()})
	}
	return list
}

func digestOf(tasks ...*pb.LeasedTask) (d uint64) {
	for _, t := range tasks {
		d ^= task.LeaseDigest(t.GetToken())
	}
	return d
}

func TestWorkStream(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		w := m.Work(rpctest.Hello("q"), 10)
		ids := m.Enqueue(rpctest.Some(3, "q")...)
		w.Until(func() bool { return len(w.Tasks) == 3 })
		if got := w.Tasks[0]; got.GetId() != ids[0] || string(got.GetPayload()) != "payload 0" || got.GetAttempt() != 1 || got.GetKind() != "k" {
			t.Fatalf("leased %v", got)
		}
		w.Send(&pb.WorkRequest{
			Started:  []uint64{w.Tasks[0].GetToken()},
			Progress: []*pb.LeaseProgress{{TaskId: ids[2], Token: w.Tasks[2].GetToken(), Percent: 40, Message: "on it"}},
			Outcomes: []*pb.Outcome{
				rpctest.Completed(w.Tasks[0], "done"),
				{TaskId: ids[1], Token: w.Tasks[1].GetToken(), Result: &pb.Outcome_Failed{Failed: &pb.Failure{Message: "no", Permanent: true}}},
			},
		})
		w.Until(func() bool { return len(w.Acked) == 2 })
		if got := m.Get(ids[0]); got.GetState() != pb.Task_completed || string(got.GetResult()) != "done" || got.GetWorkerId() != "w1" {
			t.Errorf("completed: %v", got)
		}
		if got := m.Get(ids[1]); got.GetState() != pb.Task_dead_letter || got.GetReason() != "failed" || got.GetErrors()[0].GetMessage() != "no" {
			t.Errorf("failed: %v", got)
		}
		m.Until("progress is recorded", func() bool { return m.Get(ids[2]).GetProgress().GetPercent() == 40 })
		w.Send(&pb.WorkRequest{Goodbye: true})
		if s := w.End(); s != nil {
			t.Errorf("after goodbye the stream ended with %v, want nil", s)
		}
		if got := m.Get(ids[2]); got.GetState() != pb.Task_pending || got.GetAttempt() != 0 {
			t.Errorf("after goodbye: %v", got)
		}
		if n := m.LateWakeups(); n != 0 {
			t.Errorf("%v late wake-ups, want 0", n)
		}
	})
}

// A resent outcome is acknowledged again. An outcome with a different token is refused.
func TestResentOutcome(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		w := m.Work(rpctest.Hello("q"), 10)
		ids := m.Enqueue(rpctest.Some(3, "q")...)
		w.Until(func() bool { return len(w.Tasks) == 3 })
		failed := &pb.Outcome{TaskId: ids[1], Token: w.Tasks[1].GetToken(), Result: &pb.Outcome_Failed{Failed: &pb.Failure{RetryAfterSeconds: 60}}}
		snoozed := &pb.Outcome{TaskId: ids[2], Token: w.Tasks[2].GetToken(), Result: &pb.Outcome_SnoozedSeconds{SnoozedSeconds: 60}}
		for range 2 {
			w.Acked = nil
			w.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{rpctest.Completed(w.Tasks[0], "done"), failed, snoozed}})
			w.Until(func() bool { return len(w.Acked) == 3 })
		}
		if got := m.Get(ids[1]); got.GetRetryCount() != 1 {
			t.Errorf("a failure that was sent twice counts %d times, want 1", got.GetRetryCount())
		}
		for name, o := range map[string]*pb.Outcome{
			"another token":           {TaskId: ids[0], Token: w.Tasks[0].GetToken() + 100, Result: &pb.Outcome_Completed{}},
			"another outcome":         {TaskId: ids[2], Token: w.Tasks[2].GetToken(), Result: &pb.Outcome_Completed{}},
			"failure of what is done": {TaskId: ids[0], Token: w.Tasks[0].GetToken(), Result: &pb.Outcome_Failed{Failed: &pb.Failure{}}},
		} {
			w.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{o}})
			w.Until(func() bool { return w.Refused[o.GetToken()] != nil })
			if s := w.Refused[o.GetToken()]; codes.Code(s.GetCode()) != codes.FailedPrecondition || s.GetReason() != "stale_token" {
				t.Errorf("%s: %v", name, s)
			}
			delete(w.Refused, o.GetToken())
		}
	})
}

func TestInvalidOutcomesAreRefused(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		w := m.Work(rpctest.Hello("q"), 10)
		ids := m.Enqueue(rpctest.Some(1, "q")...)
		w.Until(func() bool { return len(w.Tasks) == 1 })
		token := w.Tasks[0].GetToken()
		for name, o := range map[string]*pb.Outcome{
			"no task ID":     {Token: token, Result: &pb.Outcome_Released{}},
			"bad task ID":    {TaskId: "x", Token: token, Result: &pb.Outcome_Released{}},
			"no result":      {TaskId: ids[0], Token: token},
			"large result":   {TaskId: ids[0], Token: token, Result: &pb.Outcome_Completed{Completed: make([]byte, 1<<20+1)}},
			"negative delay": {TaskId: ids[0], Token: token, Result: &pb.Outcome_SnoozedSeconds{SnoozedSeconds: -1}},
		} {
			w.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{o}})
			w.Until(func() bool { return w.Refused[token] != nil })
			if s := w.Refused[token]; codes.Code(s.GetCode()) != codes.InvalidArgument {
				t.Errorf("%s: %v", name, s)
			}
			delete(w.Refused, token)
		}
		w.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{rpctest.Completed(w.Tasks[0], "")}})
		w.Until(func() bool { return slices.Contains(w.Acked, token) })
	})
}

func TestCapacity(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		w := m.Work(rpctest.Hello("q"), 2)
		m.Enqueue(rpctest.Some(20, "q")...)
		w.Until(func() bool { return len(w.Tasks) == 2 })
		q := func() *pb.Queue {
			out, err := m.Queues.GetQueue(m.Ctx(), &pb.GetQueueRequest{Name: "q"})
			m.Check(err)
			return out.GetQueue()
		}
		if got := q(); got.GetRunning() != 2 || got.GetPending() != 18 || got.GetWorkers() != 1 {
			t.Fatalf("with a capacity of 2: %v", got)
		}
		w.Send(&pb.WorkRequest{Capacity: proto.Uint32(5)})
		w.Until(func() bool { return len(w.Tasks) == 5 })
		w.Send(&pb.WorkRequest{Capacity: proto.Uint32(3), Outcomes: []*pb.Outcome{rpctest.Completed(w.Tasks[0], ""), rpctest.Completed(w.Tasks[1], "")}})
		w.Until(func() bool { return len(w.Acked) == 2 })
		w.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{rpctest.Completed(w.Tasks[2], "")}})
		w.Until(func() bool { return len(w.Tasks) == 6 })
		if got := q(); got.GetRunning() != 3 {
			t.Errorf("with a capacity of 3: %v", got)
		}
		w.Send(&pb.WorkRequest{Capacity: proto.Uint32(0)})
		for _, l := range w.Tasks[3:] {
			w.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{rpctest.Completed(l, "")}})
		}
		w.Until(func() bool { return len(w.Acked) == 6 })
		if got := q(); got.GetRunning() != 0 || got.GetPending() != 14 || len(w.Tasks) != 6 {
			t.Errorf("with no capacity: %v", got)
		}
		w.Send(&pb.WorkRequest{Capacity: proto.Uint32(100)})
		w.Until(func() bool { return len(w.Tasks) == 20 })
	})
}

// A worker that reconnects resumes its session, and its list determines which leases it keeps.
func TestResumeReconcilesLeases(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		w := m.Work(rpctest.Hello("q"), 3)
		ids := m.Enqueue(rpctest.Some(3, "q")...)
		w.Until(func() bool { return len(w.Tasks) == 3 })
		w.Cancel()

		h := rpctest.Hello("q")
		h.SessionId = w.Welcome.GetSessionId()
		gone := &pb.HeldLease{TaskId: ids[0], Token: w.Tasks[0].GetToken() + 1000}
		h.Held = append(held(w.Tasks[0], w.Tasks[1]), gone) // the third was lost with the stream
		again := m.Work(h, 2)
		if again.Welcome.GetFresh() || again.Welcome.GetSessionId() != h.GetSessionId() {
			t.Fatalf("welcomed with %v", again.Welcome)
		}
		again.Until(func() bool { return again.Revoked[gone.GetToken()] == "unknown" })
		m.Until("the lost lease is released", func() bool {
			got := m.Get(ids[2])
			return got.GetState() == pb.Task_pending && got.GetAttempt() == 0
		})
		again.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{rpctest.Completed(w.Tasks[0], "a"), rpctest.Completed(w.Tasks[1], "b")}})
		again.Until(func() bool { return len(again.Acked) == 2 && len(again.Tasks) == 1 })
		if again.Tasks[0].GetId() != ids[2] || again.Tasks[0].GetAttempt() != 1 {
			t.Errorf("then leased %v", again.Tasks[0])
		}
	})
}

func TestResumeUnknownSession(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		h := rpctest.Hello("q")
		h.SessionId = 12345
		h.Held = []*pb.HeldLease{{TaskId: "0000000000001", Token: 7}}
		w := m.Work(h, 1)
		if !w.Welcome.GetFresh() || w.Welcome.GetSessionId() == 12345 {
			t.Errorf("welcomed with %v", w.Welcome)
		}
	})
}

func TestNewerStreamWins(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		w := m.Work(rpctest.Hello("q"), 1)
		h := rpctest.Hello("q")
		h.SessionId = w.Welcome.GetSessionId()
		newer := m.Work(h, 1)
		if s := w.End(); s.Code() != codes.Aborted {
			t.Errorf("the older stream ended with %v, want Aborted", s)
		}
		m.Enqueue(rpctest.Some(1, "q")...)
		newer.Until(func() bool { return len(newer.Tasks) == 1 })
	})
}

// A lease that the worker does not list is released after UnlistedFor, without counting an attempt.
func TestUnlistedLease(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		w := m.Work(rpctest.Hello("q"), 2)
		ids := m.Enqueue(rpctest.Some(2, "q")...)
		w.Until(func() bool { return len(w.Tasks) == 2 })
		beat := func(sequence uint64, list bool) *pb.BeatAck {
			b := &pb.Beat{Sequence: sequence, Digest: digestOf(w.Tasks[0])}
			if list {
				b.HasList, b.Held = true, held(w.Tasks[0])
			}
			n := len(w.Beats)
			w.Send(&pb.WorkRequest{Beat: b})
			w.Until(func() bool { return len(w.Beats) > n })
			return w.Beats[n]
		}
		if ack := beat(1, false); !ack.GetWantList() || ack.GetSequence() != 1 {
			t.Fatalf("with different digests: got %v, want a request for the list", ack)
		}
		if ack := beat(2, true); ack.GetWantList() {
			t.Fatalf("after sending the list: got %v, want no request for it", ack)
		}
		if got := m.Get(ids[1]); got.GetState() != pb.Task_running {
			t.Fatalf("released at once: %v", got)
		}
		time.Sleep(work.UnlistedFor)
		beat(3, true)
		m.Until("the lease is released", func() bool {
			return m.Get(ids[1]).GetState() != pb.Task_running || m.Get(ids[1]).GetToken() != w.Tasks[1].GetToken()
		})
		w.Until(func() bool { return len(w.Tasks) == 3 })
		if got := w.Tasks[2]; got.GetId() != ids[1] || got.GetAttempt() != 1 {
			t.Errorf("leased again: %v", got)
		}
		if got := m.Get(ids[0]); got.GetState() != pb.Task_running {
			t.Errorf("the listed lease: %v", got)
		}
	})
}

func TestDigestsAgree(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		w := m.Work(rpctest.Hello("q"), 5)
		m.Enqueue(rpctest.Some(5, "q")...)
		w.Until(func() bool { return len(w.Tasks) == 5 })
		w.Send(&pb.WorkRequest{Beat: &pb.Beat{Sequence: 9, Digest: digestOf(w.Tasks...)}})
		w.Until(func() bool { return len(w.Beats) == 1 })
		if ack := w.Beats[0]; ack.GetWantList() || ack.GetSequence() != 9 {
			t.Errorf("got %v, want sequence 9 and no request for the list", ack)
		}
	})
}

func TestRevocations(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		w := m.Work(rpctest.Hello("q"), 5)
		short := &pb.NewTask{Queue: "q", TimeoutSeconds: 0.2}
		ids := m.Enqueue(&pb.NewTask{Queue: "q"}, &pb.NewTask{Queue: "q"}, short)
		w.Until(func() bool { return len(w.Tasks) == 3 })
		m.Must(m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: ids[:1]}))
		w.Until(func() bool { return w.Revoked[w.Tasks[0].GetToken()] == "cancelled" })
		w.Send(&pb.WorkRequest{Capacity: proto.Uint32(0)})
		m.Must(m.Tasks.ResetTasks(m.Ctx(), &pb.ResetTasksRequest{Ids: ids[1:2]}))
		w.Until(func() bool { return w.Revoked[w.Tasks[1].GetToken()] == "reset" })
		w.Until(func() bool { return w.Revoked[w.Tasks[2].GetToken()] == "timeout" })
		w.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{rpctest.Completed(w.Tasks[0], "")}})
		w.Until(func() bool { return w.Refused[w.Tasks[0].GetToken()] != nil })
	})
}

// A worker that is silent for longer than its TTL loses its session. Only its started tasks count a worker death.
func TestSilentSessionExpires(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		w := m.Work(rpctest.Hello("q"), 2)
		ids := m.Enqueue(rpctest.Some(2, "q")...)
		w.Until(func() bool { return len(w.Tasks) == 2 })
		w.Send(&pb.WorkRequest{Started: []uint64{w.Tasks[0].GetToken()}})
		silent := time.Now()
		if s := w.End(); s.Code() != codes.FailedPrecondition || rpctest.Since(silent).Truncate(time.Second) != 30*time.Second {
			t.Errorf("the stream of an expired session ended with %v after %s, want FailedPrecondition after 30 s", s, rpctest.Since(silent))
		}
		if got := m.Get(ids[0]); got.GetWorkerDeaths() != 1 || got.GetState() != pb.Task_pending {
			t.Errorf("the started task: %v", got)
		}
		if got := m.Get(ids[1]); got.GetWorkerDeaths() != 0 || got.GetAttempt() != 0 || got.GetState() != pb.Task_pending {
			t.Errorf("the other task: %v", got)
		}
	})
}

func TestInvalidHelloIsRejected(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		for name, req := range map[string]*pb.WorkRequest{
			"no hello":  {Capacity: proto.Uint32(1)},
			"no worker": {Hello: &pb.Hello{}},
			"no queue":  {Hello: rpctest.Hello()},
			"bad queue": {Hello: rpctest.Hello("a b")},
			"bad held":  {Hello: &pb.Hello{Worker: rpctest.Hello("q").GetWorker(), Held: []*pb.HeldLease{{TaskId: "?"}}}},
		} {
			stream, err := m.Workers.Work(m.Ctx())
			m.Check(err)
			m.Check(stream.Send(req))
			if _, err := stream.Recv(); status.Code(err) != codes.InvalidArgument {
				t.Errorf("%s: %v, want InvalidArgument", name, err)
			}
		}
	})
}

// A server that stops ends its workers' streams with Unavailable.
func TestShutdownEndsWorkStreams(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		w := m.Work(rpctest.Hello("q"), 5)
		done := make(chan *status.Status, 1)
		go func() { done <- w.End() }()
		m.Stop()
		if s := <-done; s.Code() != codes.Unavailable {
			t.Errorf("the stream ended with %v, want Unavailable", s)
		}
	})
}

// TestOverlapCancel checks that the worker of a schedule's task is asked to stop, again with each heartbeat and on a new stream, and keeps
// its lease meanwhile. The queued tick creates its task only after the worker has stopped.
func TestOverlapCancel(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		c := cancelling(m)
		trigger := func() *pb.TriggerScheduleResponse {
			t.Helper()
			out, err := c.TriggerSchedule(m.Ctx(), &pb.TriggerScheduleRequest{Name: "s"})
			m.Check(err)
			return out
		}
		if waiting, next := trigger(), trigger(); m.Get(waiting.GetTaskId()).GetState() != pb.Task_cancelled || next.GetQueued() {
			t.Errorf("a task that waits isn't cancelled at once: %v", next)
		}
		w := m.Work(rpctest.Hello("q"), 1)
		w.Until(func() bool { return len(w.Tasks) == 1 })
		first := w.Tasks[0]
		if out := trigger(); !out.GetQueued() {
			t.Errorf("the tick doesn't wait: %v", out)
		}
		w.Until(func() bool { return w.Stopping[first.GetToken()] == 1 })
		w.Send(&pb.WorkRequest{Beat: &pb.Beat{Sequence: 1, HasList: true, Held: held(first)}})
		w.Until(func() bool { return len(w.Beats) == 1 })
		if w.Stopping[first.GetToken()] != 2 || len(w.Revoked) > 0 || m.Get(first.GetId()).GetState() != pb.Task_running {
			t.Errorf("after a beat: asked %d times, revoked %v, the task is %v", w.Stopping[first.GetToken()], w.Revoked, m.Get(first.GetId()))
		}

		h := rpctest.Hello("q")
		h.SessionId, h.Held = w.Welcome.GetSessionId(), held(first)
		again := m.Work(h, 1)
		again.Until(func() bool { return again.Stopping[first.GetToken()] == 1 })
		again.Send(&pb.WorkRequest{Outcomes: []*pb.Outcome{{
			TaskId: first.GetId(), Token: first.GetToken(), Result: &pb.Outcome_Failed{Failed: &pb.Failure{Message: "stopped"}},
		}}, Capacity: proto.Uint32(1)})
		again.Until(func() bool { return len(again.Acked) == 1 && len(again.Tasks) == 1 })
		if got := m.Get(first.GetId()); got.GetState() != pb.Task_cancelled {
			t.Errorf("the task that was stopped: %v", got)
		}
	})
}

// TestHeartbeatCarriesStopRequests checks that a worker without a stream receives stop requests in the heartbeat response.
func TestHeartbeatCarriesStopRequests(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		c := cancelling(m)
		s := m.Session("q")
		for range 2 { // the second tick waits for the first tick's task
			m.Must(c.TriggerSchedule(m.Ctx(), &pb.TriggerScheduleRequest{Name: "s"}))
			m.Lease(&pb.LeaseRequest{SessionId: s, MaxTasks: 1})
		}
		held := m.ListAll(&pb.ListTasksRequest{Queue: "q", States: []pb.Task_State{pb.Task_running}})
		if len(held) != 1 {
			t.Fatalf("running: %v", held)
		}
		if why, err := m.Tasks.ExplainTask(m.Ctx(), &pb.ExplainTaskRequest{Id: held[0]}); err != nil ||
			!strings.Contains(why.GetSummary(), "; a later tick of schedule s has asked it to stop") {
			t.Errorf("explained: %v, %v", why, err)
		}
		lease := m.Get(held[0])
		out, err := m.Workers.Heartbeat(m.Ctx(), &pb.HeartbeatRequest{
			SessionId: s, Held: []*pb.HeldLease{{TaskId: held[0], Token: lease.GetToken(), Started: true}},
		})
		if err != nil || len(out.GetStopping()) != 1 || out.GetStopping()[0].GetToken() != lease.GetToken() || len(out.GetRevoked()) > 0 {
			t.Errorf("the heartbeat: %v, %v", out, err)
		}
	})
}

// cancelling creates schedule s, which enqueues to queue q with the overlap policy cancel.
func cancelling(m *rpctest.Member) pb.ScheduleServiceClient {
	m.T.Helper()
	c := m.Schedules()
	req := rpctest.Daily("s")
	req.Task.Queue, req.Overlap = "q", pb.Overlap_cancel
	m.Must(c.PutSchedule(m.Ctx(), req))
	return c
}
