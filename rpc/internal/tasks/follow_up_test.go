package tasks_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func addedBy(l *pb.LeasedTask) *pb.BatchMember {
	return &pb.BatchMember{TaskId: l.GetId(), Token: l.GetToken()}
}

// refusalOf sends a request, and returns the reason for which it or its last task was refused, or "".
func refusalOf(ctx context.Context, m *rpctest.Member, req *pb.EnqueueRequest) string {
	out, err := m.Tasks.Enqueue(ctx, req)
	if err != nil {
		return rpctest.ReasonOf(err)
	}
	return out.GetResults()[len(req.GetTasks())-1].GetError().GetReason()
}

func addFollowUp(m *rpctest.Member, l *pb.LeasedTask, queue string, size int) (refusal string) {
	return refusalOf(m.Ctx(), m, &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: queue, Payload: make([]byte, size), AddedBy: addedBy(l)}}})
}

// TestChainDrainsAFullQuota gives each task one attempt. The follow-ups are so large that some must wait for the second stage.
func TestChainDrainsAFullQuota(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.SetQuota("a.*", &pb.QuotaLimits{PayloadBytes: 10_000})
		ids, refusal := m.Offer(20, func(int) *pb.NewTask { return &pb.NewTask{Queue: "a.in", MaxAttempts: 1, Payload: make([]byte, 1000)} })
		if len(ids) != 10 || refusal.GetReason() != "quota_exceeded" {
			t.Fatalf("got %d tasks and %v, want a quota that is full with 10", len(ids), refusal)
		}
		first, second := m.Session("a.in"), m.Session("a.next")
		completed, drained, delayed := 0, 0, 0
		for completed < len(ids) {
			l := m.LeaseNext(first)
			if addFollowUp(m, l, "a.next", 100_000) == "" {
				completed++
				m.CompleteWith(l, nil)
				continue
			}
			delayed++
			if m.FailWith(l, "refused"); m.Get(l.GetId()).GetState() == pb.Task_dead_letter {
				t.Fatalf("task %s is a dead letter after %d tasks have completed", l.GetId(), completed)
			}
			for ; drained < completed; drained++ {
				m.CompleteWith(m.LeaseNext(second), nil)
			}
		}
		if delayed == 0 {
			t.Error("no follow-up was delayed")
		}
	})
}

func TestOnlyTheCallersLiveLeaseMakesAFollowUp(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := servertest.StartGuarded(t, 2)
		m, follower := group[0], group[1]
		admin := rpctest.WithToken(m.Ctx(), root)
		caller := func(name string, grants ...*pb.Grant) context.Context {
			token, err := pb.NewAccessServiceClient(m.Conn).CreateToken(admin, &pb.CreateTokenRequest{Name: name, Grants: grants})
			m.Check(err)
			return rpctest.WithToken(m.Ctx(), token.GetSecret())
		}
		team := caller("a", &pb.Grant{Role: "producer", Queues: []string{"a.*"}}, &pb.Grant{Role: "worker", Queues: []string{"a.*"}})
		lease := func(queue string) *pb.BatchMember {
			m.Must(m.Tasks.Enqueue(admin, &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: queue}}}))
			session, err := m.Workers.OpenSession(admin, &pb.OpenSessionRequest{Worker: rpctest.Hello(queue).GetWorker()})
			m.Check(err)
			out, err := m.Workers.Lease(admin, &pb.LeaseRequest{SessionId: session.GetSessionId(), WaitSeconds: 5})
			m.Check(err)
			return addedBy(out.GetTasks()[0])
		}
		own, foreign, ended := lease("a.in"), lease("b.in"), lease("a.done")
		m.Must(m.Workers.Complete(admin, &pb.CompleteRequest{TaskId: ended.GetTaskId(), Token: ended.GetToken()}))
		batches := pb.NewBatchServiceClient(follower.Conn)
		open, err := batches.CreateBatch(team, &pb.CreateBatchRequest{})
		m.Check(err)
		m.Must(m.Quotas().SetQuota(admin, &pb.SetQuotaRequest{Pattern: "a.*", Limits: &pb.QuotaLimits{MemoryBytes: 1}}))

		for _, c := range []struct {
			name   string
			caller context.Context
			lease  *pb.BatchMember
			want   string
		}{
			{"its own lease", team, own, ""},
			{"an administrator", admin, own, ""},
			{"no lease", team, nil, "quota_exceeded"},
			{"an ended lease", admin, ended, "quota_exceeded"},
			{"another token", team, &pb.BatchMember{TaskId: own.GetTaskId(), Token: foreign.GetToken()}, "quota_exceeded"},
			{"an unknown task", team, &pb.BatchMember{TaskId: missingID, Token: own.GetToken()}, "quota_exceeded"},
			{"a malformed ID", team, &pb.BatchMember{TaskId: "test", Token: own.GetToken()}, "quota_exceeded"},
			{"another team's lease", team, foreign, "quota_exceeded"},
			{"a producer of all queues", caller("p", &pb.Grant{Role: "producer"}), own, "quota_exceeded"},
		} {
			enqueue := func(batch string) string {
				return refusalOf(c.caller, follower, &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "a.in", BatchId: batch, AddedBy: c.lease}}})
			}
			_, graph := pb.NewWorkflowServiceClient(follower.Conn).EnqueueGraph(c.caller, &pb.EnqueueGraphRequest{Tasks: []*pb.NewTask{
				{Queue: "a.in", Ref: "child", Dependencies: []*pb.Dependency{{Ref: "parent"}}, AddedBy: c.lease},
				{Queue: "a.in", Ref: "parent", AddedBy: c.lease},
			}})
			_, batch := batches.CreateBatch(c.caller, &pb.CreateBatchRequest{OnDeath: &pb.NewTask{Queue: "a.in"}, AddedBy: c.lease})
			_, start := follower.Steps().SignalTask(c.caller, &pb.SignalTaskRequest{
				Queue: "a.in", UniqueKey: c.name, Name: "inbox", MessageId: "1", Start: &pb.NewTask{AddedBy: c.lease},
			})
			for what, got := range map[string]string{
				"a task": enqueue(""), "a task in a batch": enqueue(open.GetBatch().GetId()),
				"a workflow": rpctest.ReasonOf(graph), "a batch": rpctest.ReasonOf(batch), "a task that a message starts": rpctest.ReasonOf(start),
			} {
				if got != c.want {
					t.Errorf("%s with %s: got the reason %q, want %q", what, c.name, got, c.want)
				}
			}
		}
	})
}

func TestRunawayHandlerIsPaced(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Enqueue(&pb.NewTask{Queue: "a.in"})
		m.SetQuota("a.*", &pb.QuotaLimits{PayloadBytes: 1})
		session := m.Session("a.in")
		l := m.LeaseNext(session)
		const size, pacePerMinute = 20_000, 4 << 20 / 60
		for range 100 {
			if got := addFollowUp(m, l, "a.next", size); got != "" && got != "rate_limited" {
				t.Fatalf("got the reason %q, want the handler to wait", got)
			}
			time.Sleep(100 * time.Millisecond)
		}
		// The burst is two minutes. The first task begins the pace, and the last one exceeds it.
		if got := m.QuotaUse("a.*").GetPayloadBytes(); got < 2*pacePerMinute || got > 2*pacePerMinute+pacePerMinute/6+2*size {
			t.Errorf("got %d bytes after 10 seconds, want the burst and the pace of %d per minute", got, pacePerMinute)
		}
	})
}

// TestFollowUpsThatShareARequest sends the tasks of several handlers together, as the clients do.
func TestFullQuotasThatFeedEachOtherDrain(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		const size = 50_000
		other := map[string]string{"a.in": "b.out", "b.in": "a.out"}
		for queue := range other {
			for range 4 {
				m.Enqueue(&pb.NewTask{Queue: queue, Payload: make([]byte, size)})
			}
			m.SetQuota(queue[:2]+"*", &pb.QuotaLimits{PayloadBytes: size})
		}
		refusals := 0
		for range 4 {
			for _, queue := range []string{"a.in", "b.in"} {
				for round := 0; ; round++ {
					if round == 100 {
						t.Fatalf("the follow-up of a task in %s was refused for 50 minutes", queue)
					}
					l := m.LeaseNext(m.Session(queue))
					if addFollowUp(m, l, other[queue], 3*size) == "" {
						m.CompleteWith(l, nil)
						break
					}
					refusals++
					m.FailWith(l, "refused")
					if got := m.Get(l.GetId()); got.GetAttempt() != 0 {
						t.Fatalf("got %d attempts after a refusal, want 0", got.GetAttempt())
					}
					time.Sleep(30 * time.Second)
				}
			}
		}
		if refusals == 0 {
			t.Error("no follow-up had to wait")
		}
	})
}

func TestFollowUpsThatShareARequest(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Offer(3, func(int) *pb.NewTask { return &pb.NewTask{Queue: "in", MaxAttempts: 1} })
		m.SetQuota("a.*", &pb.QuotaLimits{PayloadBytes: 1})
		session := m.Session("in")
		large, outside, absent := m.LeaseNext(session), m.LeaseNext(session), m.LeaseNext(session)
		shared := &pb.EnqueueRequest{Tasks: []*pb.NewTask{
			{Queue: "b", AddedBy: addedBy(outside)},
			{Queue: "a.next", Payload: make([]byte, 500_000), AddedBy: addedBy(large)},
			{Queue: "a.next", Payload: []byte("from a producer")},
		}}
		for _, want := range []string{"quota_exceeded", "quota_exceeded", "rate_limited"} { // the pace begins with the second request
			if got := refusalOf(m.Ctx(), m, shared); got != want {
				t.Fatalf("got the reason %q, want %q", got, want)
			}
		}
		for l, want := range map[*pb.LeasedTask]bool{large: false, outside: false, absent: true} {
			m.FailWith(l, "failed")
			if got := m.Get(l.GetId()).GetState(); (got == pb.Task_dead_letter) != want {
				t.Errorf("task %s is %v, want a dead letter: %v", l.GetId(), got, want)
			}
		}
	})
}

func TestRetriedFollowUpIsAppliedOnce(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Enqueue(&pb.NewTask{Queue: "a.in"})
		m.SetQuota("a.*", &pb.QuotaLimits{PayloadBytes: 1})
		session := m.Session("a.in")
		var want []string
		send := func(by *pb.BatchMember) {
			t.Helper()
			req := &pb.EnqueueRequest{RequestId: "fan-out"}
			for range 3 {
				req.Tasks = append(req.Tasks, &pb.NewTask{Queue: "a.next", Payload: make([]byte, 500_000), AddedBy: by})
			}
			out, err := m.Tasks.Enqueue(m.Ctx(), req)
			m.Check(err)
			var got []string
			for _, r := range out.GetResults() {
				got = append(got, cmp.Or(r.GetTaskId(), fmt.Sprint(r.GetError())))
			}
			if want == nil {
				want = got
			}
			if use := m.QuotaUse("a.*").GetPayloadBytes(); !slices.Equal(got, want) || use != 1_500_000 {
				t.Fatalf("got %v and %d bytes, want %v and three payloads", got, use, want)
			}
		}
		first := m.LeaseNext(session)
		send(addedBy(first))
		send(addedBy(first))
		m.Must(m.Workers.Release(m.Ctx(), &pb.ReleaseRequest{TaskId: first.GetId(), Token: first.GetToken()}))
		send(addedBy(first))
		send(addedBy(m.LeaseNext(session)))
		send(nil)
	})
}
