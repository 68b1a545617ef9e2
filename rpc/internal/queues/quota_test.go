package queues_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

func in(queue string) func(int) *pb.NewTask {
	return func(int) *pb.NewTask { return &pb.NewTask{Queue: queue} }
}

// writeOne applies one write under a lease, and returns its result.
func writeOne(m *rpctest.Member, l *pb.LeasedTask, w *pb.JournalWrite) *pb.JournalWriteResult {
	m.T.Helper()
	w.TaskId, w.Token = l.GetId(), l.GetToken()
	out, err := m.Steps().WriteJournal(m.Ctx(), &pb.WriteJournalRequest{Writes: []*pb.JournalWrite{w}})
	m.Check(err)
	return out.GetResults()[0]
}

func retryDelayOf(err error) (seconds float64) {
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.RetryInfo); ok {
			return info.GetRetryDelay().AsDuration().Seconds()
		}
	}
	return 0
}

func TestQuotaBoundsEachKindOfProducer(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, func(c *rpctest.Config) { c.Node.Registerer = c.Registry })
		const limit = 200_000
		for team, of := range map[string]func(i int) *pb.NewTask{
			"plain":   func(int) *pb.NewTask { return &pb.NewTask{} },
			"keys":    func(i int) *pb.NewTask { return &pb.NewTask{FairKey: fmt.Sprint(i)} },
			"kinds":   func(i int) *pb.NewTask { return &pb.NewTask{Kind: fmt.Sprint("k", i)} },
			"labels":  func(int) *pb.NewTask { return &pb.NewTask{Labels: map[string]string{"a": strings.Repeat("x", 250)}} },
			"queues":  func(i int) *pb.NewTask { return &pb.NewTask{Queue: fmt.Sprint(i)} },
			"expired": func(int) *pb.NewTask { return &pb.NewTask{TtlSeconds: 0.001} },
		} {
			m.SetQuota(team+".*", &pb.QuotaLimits{MemoryBytes: limit})
			settings := &pb.QueueSettings{DeadLetterQueue: "shared"}
			m.Must(m.Queues.SetQueue(m.Ctx(), &pb.SetQueueRequest{Name: team + ".q", Settings: settings}))
			for round := range 4 {
				ids, refusal := m.Offer(2001, func(i int) *pb.NewTask {
					n := of(2000*round + i)
					if n.Queue = team + ".q" + n.GetQueue(); i == 2000 {
						n.Queue = "other"
					}
					return n
				})
				if last := m.Get(ids[len(ids)-1]); last.GetQueue() != "other" {
					t.Errorf("%s: the last accepted task is in %s, want the request's task for another team", team, last.GetQueue())
				}
				if want := fmt.Sprintf(`quota "%s.*" has `, team); refusal.GetReason() != "quota_exceeded" ||
					!strings.HasPrefix(refusal.GetMessage(), want) || !strings.Contains(refusal.GetMessage(), "of at most 200000 bytes of memory") {
					t.Fatalf("%s: got %v, want quota_exceeded with the quota, its limit and its use", team, refusal)
				}
				if team == "expired" {
					m.Until("the tasks have expired", func() bool { return len(ids) < 2 || m.Get(ids[len(ids)-2]).GetQueue() == "shared" })
				}
			}
			if used := m.QuotaUse(team + ".*").GetMemoryBytes(); used < limit*9/10 || used > limit*13/10 {
				t.Errorf("%s: uses %d bytes, want about %d", team, used, limit)
			}
		}
		if n := m.Metric("rowlock_quota_refusals_total"); n == 0 {
			t.Error("rowlock_quota_refusals_total is 0, want the refusals")
		}
	})
}

func TestFullQuotaRefusesGrowthAndAllowsRemoval(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		own := m.Enqueue(&pb.NewTask{Queue: "a.q", UniqueKey: "k", Payload: []byte("12")}, &pb.NewTask{Queue: "a.q", Payload: []byte("12")})
		outside := m.Enqueue(&pb.NewTask{Queue: "b"})
		schedules, ctx, task := pb.NewScheduleServiceClient(m.Conn), m.Ctx(), &pb.NewTask{Queue: "a.q"}
		put := func(name, expression string) error {
			_, err := schedules.PutSchedule(ctx, &pb.PutScheduleRequest{Name: name, Spec: &pb.ScheduleSpec{Expression: expression}, Task: task})
			return err
		}
		m.Check(put("ticking", "@yearly"))
		m.SetQuota("a.*", &pb.QuotaLimits{MemoryBytes: 1, PayloadBytes: 1})

		last := func(_ any, err error) error { return err }
		for what, err := range map[string]error{
			"workflow": last(pb.NewWorkflowServiceClient(m.Conn).EnqueueGraph(ctx, &pb.EnqueueGraphRequest{Tasks: []*pb.NewTask{{Queue: "a.q", Ref: "r"}}})),
			"batch":    last(pb.NewBatchServiceClient(m.Conn).CreateBatch(ctx, &pb.CreateBatchRequest{OnSuccess: task})),
			"schedule": put("new", "@every 1h"),
			"trigger":  last(schedules.TriggerSchedule(ctx, &pb.TriggerScheduleRequest{Name: "ticking"})),
			"move":     last(m.Tasks.MoveTasks(ctx, &pb.MoveTasksRequest{Ids: outside, Queue: "a.q"})),
			"queue":    last(m.Queues.PauseQueue(ctx, &pb.PauseQueueRequest{Name: "a.new"})),
			"signal":   last(m.Steps().SignalTask(ctx, &pb.SignalTaskRequest{TaskId: own[0], Name: "s"})),
			"start":    last(m.Steps().SignalTask(ctx, &pb.SignalTaskRequest{Queue: "a.q", UniqueKey: "new", Name: "s", Start: &pb.NewTask{}})),
			"edit":     last(m.Tasks.EditTasks(ctx, &pb.EditTasksRequest{Corrections: []*pb.Correction{{Id: own[1], Payload: []byte("123")}}})),
		} {
			if rpctest.ReasonOf(err) != "quota_exceeded" || retryDelayOf(err) != 0 {
				t.Errorf("%s: got %v, want quota_exceeded without a retry delay", what, err)
			}
		}
		m.Enqueue(&pb.NewTask{Queue: "a.q", UniqueKey: "k", UniqueMode: pb.UniqueMode_debounce, DelaySeconds: 0.001, Payload: []byte("1")})
		if _, refusal := m.Offer(1, func(int) *pb.NewTask {
			return &pb.NewTask{Queue: "a.q", UniqueKey: "k", UniqueMode: pb.UniqueMode_debounce, DelaySeconds: 0.001, Payload: []byte("12")}
		}); refusal == nil {
			t.Error("a debounce with a larger payload: got success, want a refusal")
		}

		again := m.Enqueue(&pb.NewTask{Queue: "a.q", UniqueKey: "k", UniqueMode: pb.UniqueMode_return})
		if again[0] != own[0] {
			t.Errorf("a duplicate: got %s, want the existing task %s", again[0], own[0])
		}
		before := m.QuotaUse("a.*").GetMemoryBytes()
		m.CompleteWith(m.LeaseNext(m.Session("a.q")), nil)
		_, err := m.Workers.OpenSession(ctx, &pb.OpenSessionRequest{Worker: &pb.WorkerInfo{WorkerId: "w", Queues: []*pb.QueueWeight{{Queue: "a.*"}}}})
		if rpctest.ReasonOf(err) != "too_many_sessions" {
			t.Errorf("a second session: got %v, want too_many_sessions", err)
		}
		for what, err := range map[string]error{
			"move within": last(m.Tasks.MoveTasks(ctx, &pb.MoveTasksRequest{Ids: own[1:], Queue: "a.q"})),
			"cancel":      last(m.Tasks.CancelTasks(ctx, &pb.CancelTasksRequest{Ids: own})),
			"delete":      last(schedules.DeleteSchedule(ctx, &pb.DeleteScheduleRequest{Name: "ticking"})),
			"purge":       last(m.Queues.PurgeQueue(ctx, &pb.PurgeQueueRequest{Name: "a.q"})),
		} {
			if err != nil {
				t.Errorf("%s: got %v, want success", what, err)
			}
		}
		if use := m.QuotaUse("a.*"); use.GetPayloadBytes() != 0 || use.GetSchedules() != 0 || use.GetMemoryBytes() >= before {
			t.Errorf("after the removals: got %v, want no payloads, no schedules and less memory than %d", use, before)
		}
	})
}

func TestQuotaLimitsQueuesAndSchedules(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.SetQuota("a.*", &pb.QuotaLimits{Queues: 3, Schedules: 1})
		ids, refusal := m.Offer(10, func(i int) *pb.NewTask { return &pb.NewTask{Queue: fmt.Sprint("a.", i%5)} })
		if len(ids) != 6 || !strings.Contains(refusal.GetMessage(), "of at most 3 queues") {
			t.Errorf("tasks for five queues: got %d and %v, want 6 and the limit of 3 queues", len(ids), refusal)
		}
		var reasons []string
		for _, s := range [][2]string{{"one", "a.0"}, {"one", "a.1"}, {"two", "a.0"}, {"two", "b"}, {"two", "a.0"}} {
			_, err := pb.NewScheduleServiceClient(m.Conn).PutSchedule(m.Ctx(), &pb.PutScheduleRequest{
				Name: s[0], Spec: &pb.ScheduleSpec{Expression: "@every 1h"}, Task: &pb.NewTask{Queue: s[1]},
			})
			reasons = append(reasons, rpctest.ReasonOf(err))
		}
		if want := []string{"", "", "quota_exceeded", "", "quota_exceeded"}; !slices.Equal(reasons, want) {
			t.Errorf("schedules: got %q, want %q", reasons, want)
		}
	})
}

func TestQuotaRateCountsTasks(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		parent := m.Enqueue(&pb.NewTask{Queue: "a.q"})
		m.CompleteWith(m.LeaseNext(m.Session("a.q")), nil)
		m.SetQuota("a.*", &pb.QuotaLimits{Rate: &pb.Rate{Tasks: 10, PerSeconds: 3600}})
		// The finished parent makes the server propose the request twice.
		first := &pb.EnqueueRequest{RequestId: "r", Tasks: slices.Repeat([]*pb.NewTask{{Queue: "a.q", DependsOn: parent}}, 20)}
		for range 2 { // a retry gets its recorded response
			m.Must(m.Tasks.Enqueue(m.Ctx(), first))
		}
		_, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "a.other"}}})
		if wait := retryDelayOf(err); rpctest.ReasonOf(err) != "rate_limited" || wait < 10*360 || wait > 11*360 {
			t.Errorf("after 20 tasks: got %v and a delay of %g s, want rate_limited for the time of 11 tasks", err, wait)
		}
		if r := writeOne(m, m.LeaseNext(m.Session("a.q")), rpctest.ChildIn("a.q", "c")); r.GetError() != nil {
			t.Errorf("a child: got %v, want success", r)
		}
		m.Enqueue(&pb.NewTask{Queue: "b"})
	})
}

// TestJournalsTakeTurnsWithinALimit fills a limit with journals. One task at a time must still be able to finish, with its child.
func TestJournalsTakeTurnsWithinALimit(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		const reason = "quota_exceeded"
		m := servertest.Start(t)
		m.SetQuota("a.*", &pb.QuotaLimits{MemoryBytes: 20_000})
		m.Offer(4, in("a.q"))
		m.Offer(1, in("b"))
		session := m.Session("a.q")
		holder, small, waiting, other := m.LeaseNext(session), m.LeaseNext(session), m.LeaseNext(session), m.LeaseNext(m.Session("b"))
		var steps []*pb.JournalWrite
		for i := range 1000 {
			steps = append(steps, rpctest.StepOf(fmt.Sprint(i, strings.Repeat("x", 200)), nil))
		}
		m.Record(holder, steps[:200]...)
		m.Record(small, rpctest.StepOf("is within the pace", nil))
		m.Record(holder, steps[200:]...)
		m.Record(holder, rpctest.StepOf("takes the turn", nil), rpctest.ChildIn("a.q", "first"))
		m.Record(other, rpctest.StepOf("unaffected", nil))
		if r := writeOne(m, waiting, rpctest.StepOf("had started", nil)); r.GetError() != nil || r.GetPauseSeconds() == 0 {
			t.Errorf("a step that had started: got %v, want it to be recorded with a pause", r)
		}
		if r := writeOne(m, waiting, rpctest.StepOf("s", nil)); r.GetError().GetReason() != reason {
			t.Errorf("a step that ignores the pause: got %v, want %s", r, reason)
		}
		if _, refusal := m.Offer(1, in("a.q")); refusal.GetReason() != reason {
			t.Errorf("a new task: got %v, want %s", refusal, reason)
		}
		if root, child := m.LeaseNext(session), m.LeaseNext(session); root.GetPauseSeconds() == 0 || child.GetPauseSeconds() != 0 {
			t.Errorf("pauses of a new task and a child: got %g and %g s, want only the first", root.GetPauseSeconds(), child.GetPauseSeconds())
		}
		m.Must(m.Workers.Snooze(m.Ctx(), &pb.SnoozeRequest{TaskId: waiting.GetId(), Token: waiting.GetToken(), DelaySeconds: 3600}))
		why, err := m.Tasks.ExplainTask(m.Ctx(), &pb.ExplainTaskRequest{Id: waiting.GetId()})
		if text := why.String(); !strings.Contains(text, "quota_full") || !strings.Contains(text, holder.GetId()+" has the largest journal") {
			t.Errorf("explanation: got %v and %v, want the reason quota_full with task %s", why, err, holder.GetId())
		}
		m.CompleteWith(holder, nil)
		m.Enqueue(&pb.NewTask{Queue: "a.q"})
	})
}

// TestMaxBytesIgnoresJournals checks that a queue's max_bytes refuses no step, because a refused step would run again.
func TestMaxBytesIgnoresJournals(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.SetQueue("q", &pb.QueueSettings{MaxBytes: 1000})
		m.SetQuota("other", &pb.QuotaLimits{MemoryBytes: 20_000})
		session := m.Session("q")
		for range 4 {
			m.Enqueue(&pb.NewTask{Queue: "q", Payload: []byte("1")})
			l := m.LeaseNext(session)
			for _, name := range []string{"fetch", "charge", "ship"} {
				if r := writeOne(m, l, rpctest.StepOf(name, make([]byte, 2000))); r.GetError() != nil || r.GetPauseSeconds() != 0 {
					t.Fatalf("step %s: got error %v and a pause of %g s, want neither", name, r.GetError(), r.GetPauseSeconds())
				}
			}
		}
	})
}

func TestFullQuotaShortensOnlyItsOwnErrors(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Enqueue(&pb.NewTask{Queue: "a.q"}, &pb.NewTask{Queue: "b"})
		m.SetQuota("a.*", &pb.QuotaLimits{MemoryBytes: 1})
		for queue, whole := range map[string]bool{"a.q": false, "b": true} {
			l, text := m.LeaseNext(m.Session(queue)), strings.Repeat("e", 4000)
			m.FailWith(l, text)
			if got := m.Get(l.GetId()).GetErrors()[0].GetMessage(); (got == text) != whole {
				t.Errorf("queue %s: the error has %d bytes, want it to be whole: %v", queue, len(got), whole)
			}
		}
	})
}

func TestQuotaAccess(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := servertest.StartGuarded(t, 1)
		m := group[0]
		admin, access := rpctest.WithToken(m.Ctx(), root), pb.NewAccessServiceClient(m.Conn)
		token, err := access.CreateToken(admin, &pb.CreateTokenRequest{Name: "a", Grants: []*pb.Grant{{Role: "operator", Queues: []string{"a.*"}}}})
		m.Check(err)
		team, limits := rpctest.WithToken(m.Ctx(), token.GetSecret()), &pb.QuotaLimits{Queues: 1}
		for _, pattern := range []string{"*", "a.*", "a.x", "b.*"} {
			m.Must(m.Quotas().SetQuota(admin, &pb.SetQuotaRequest{Pattern: pattern, Limits: limits}))
		}
		var seen []string
		for req := (&pb.ListQuotasRequest{Limit: 2}); len(seen) == 0 || req.GetCursor() != ""; {
			page, err := m.Quotas().ListQuotas(team, req)
			m.Check(err)
			for _, q := range page.GetQuotas() {
				seen = append(seen, q.GetPattern())
			}
			req.Cursor = page.GetNextCursor()
		}
		if want := []string{"*", "a.*", "a.x"}; !slices.Equal(seen, want) {
			t.Errorf("the team sees %q, want %q", seen, want)
		}
		_, get := m.Quotas().GetQuota(team, &pb.GetQuotaRequest{Pattern: "b.*"})
		_, set := m.Quotas().SetQuota(team, &pb.SetQuotaRequest{Pattern: "a.*", Fields: []string{"queues"}})
		_, remove := m.Quotas().DeleteQuota(team, &pb.DeleteQuotaRequest{Pattern: "a.*"})
		for _, err := range []error{get, set, remove} {
			if status.Code(err) != codes.PermissionDenied {
				t.Errorf("got %v, want a denial", err)
			}
		}
		for id, want := range [][2]any{{"r", codes.OK}, {"r", codes.OK}, {"s", codes.NotFound}} {
			if _, err := m.Quotas().DeleteQuota(admin, &pb.DeleteQuotaRequest{Pattern: "b.*", RequestId: fmt.Sprint(want[0])}); status.Code(err) != want[1] {
				t.Errorf("deletion %d: got %v, want %v", id, err, want[1])
			}
		}
		audit, err := access.ListAudit(admin, &pb.ListAuditRequest{})
		if text := audit.String(); !strings.Contains(text, "set quota") || !strings.Contains(text, "delete quota") || !strings.Contains(text, "quota b.*") {
			t.Errorf("audit log: got %v and %v, want the changes of quota b.*", audit, err)
		}
		audit, err = access.ListAudit(team, &pb.ListAuditRequest{})
		var targets []string
		for _, r := range audit.GetRecords() {
			targets = append(targets, task.AuditTargetText(r.GetTarget()))
		}
		if want := []string{"quota a.*", "quota a.x"}; !slices.Equal(slices.Sorted(slices.Values(targets)), want) {
			t.Errorf("the team's audit log: got %q and %v, want %q", targets, err, want)
		}
	})
}

func TestTokenRateCountsChildrenSessionsAndWatches(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := servertest.StartGuarded(t, 1)
		m := group[0]
		token, err := pb.NewAccessServiceClient(m.Conn).CreateToken(rpctest.WithToken(m.Ctx(), root), &pb.CreateTokenRequest{
			Name: "slow", MaxRate: 0.001, Grants: []*pb.Grant{{Role: "producer", Queues: []string{"q"}}, {Role: "worker", Queues: []string{"q"}}},
		})
		m.Check(err)
		slow, worker := rpctest.WithToken(m.Ctx(), token.GetSecret()), &pb.WorkerInfo{WorkerId: "w", Queues: []*pb.QueueWeight{{Queue: "q"}}}
		_, _ = m.Tasks.Enqueue(rpctest.WithToken(m.Ctx(), root), &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "q"}}})
		session, _ := m.Workers.OpenSession(slow, &pb.OpenSessionRequest{Worker: worker}) // uses up the burst
		leased, err := m.Workers.Lease(slow, &pb.LeaseRequest{SessionId: session.GetSessionId()})
		m.Check(err)
		writes := []*pb.JournalWrite{rpctest.StepOf("s", nil), rpctest.ChildIn("q", "c")}
		for _, w := range writes {
			w.TaskId, w.Token = leased.GetTasks()[0].GetId(), leased.GetTasks()[0].GetToken()
		}
		out, err := m.Steps().WriteJournal(slow, &pb.WriteJournalRequest{Writes: writes})
		if err != nil || out.GetResults()[0].GetError() != nil || out.GetResults()[1].GetError().GetReason() != "rate_limited" {
			t.Errorf("a step and a child: got %v and %v, want only the child to be rate_limited", out, err)
		}
		_, opened := m.Workers.OpenSession(slow, &pb.OpenSessionRequest{Worker: worker})
		work, _ := m.Workers.Work(slow)
		_ = work.Send(&pb.WorkRequest{Hello: &pb.Hello{Worker: worker}})
		_, worked := work.Recv()
		watch, _ := pb.NewWatchServiceClient(m.Conn).Watch(slow, &pb.WatchRequest{})
		_, watched := watch.Recv()
		for what, err := range map[string]error{"OpenSession": opened, "Work": worked, "Watch": watched} {
			if rpctest.ReasonOf(err) != "rate_limited" {
				t.Errorf("%s: got %v, want rate_limited", what, err)
			}
		}
	})
}

// TestQuotaReportsRefusals checks that a limit that is not reached is reported after it has refused a large task, until the quota changes.
func TestQuotaReportsRefusals(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		set := func(req *pb.SetQuotaRequest) *pb.Quota {
			req.Pattern = "a*"
			out, err := m.Quotas().SetQuota(m.Ctx(), req)
			m.Check(err)
			return out.GetQuota()
		}
		set(&pb.SetQuotaRequest{Limits: &pb.QuotaLimits{PayloadBytes: 100}, ManagedBy: new("helm/a/b")})
		large := &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "a", Payload: make([]byte, 101)}}}
		m.Must(pb.NewTaskServiceClient(m.Conn).Enqueue(m.Ctx(), large))
		out, err := m.Quotas().GetQuota(m.Ctx(), &pb.GetQuotaRequest{Pattern: "a*"})
		if q := out.GetQuota(); err != nil || len(q.GetReached()) != 0 || !slices.Equal(q.GetRefusing(), []string{"payload_bytes"}) {
			t.Errorf("got %v and error %v, want payload_bytes refusing but not reached", q, err)
		}
		if q := set(&pb.SetQuotaRequest{Limits: &pb.QuotaLimits{PayloadBytes: 200}}); len(q.GetRefusing()) != 0 || q.GetManagedBy() != "helm/a/b" {
			t.Errorf("after raising the limit, got %v, want nothing refusing and the same managed_by", q)
		}
		if q := set(&pb.SetQuotaRequest{ManagedBy: new("")}); q.GetManagedBy() != "" || q.GetLimits().GetPayloadBytes() != 200 {
			t.Errorf("got %v, want no managed_by and the same limit", q)
		}
		_, err = m.Quotas().SetQuota(m.Ctx(), &pb.SetQuotaRequest{Pattern: "a*", ManagedBy: new("a\x1b")})
		if status.Code(err) != codes.InvalidArgument {
			t.Errorf("for a control character in managed_by, got %v, want InvalidArgument", err)
		}
	})
}

// TestFollowUpsWaitWithoutUsingAttempts changes the leader between the refusals and the failures that they cause.
func TestFollowUpsWaitWithoutUsingAttempts(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := servertest.StartGroup(t, 2)
		m := group[0]
		created, err := pb.NewBatchServiceClient(m.Conn).CreateBatch(m.Ctx(), &pb.CreateBatchRequest{})
		m.Check(err)
		batch := created.GetBatch().GetId()
		m.Offer(3, func(int) *pb.NewTask {
			return &pb.NewTask{Queue: "a.q", BatchId: batch, MaxAttempts: 1, Payload: []byte("1")}
		})
		m.SetQuota("a.*", &pb.QuotaLimits{PayloadBytes: 1})
		add := func(l *pb.LeasedTask, want string) {
			t.Helper()
			n := &pb.NewTask{Queue: "a.next", BatchId: batch, Payload: make([]byte, 500_000)}
			n.AddedBy = &pb.BatchMember{TaskId: l.GetId(), Token: l.GetToken()}
			out, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: []*pb.NewTask{n, n}})
			got := rpctest.ReasonOf(err)
			if err == nil {
				got = out.GetResults()[1].GetError().GetReason()
			}
			if got != want {
				t.Fatalf("got the reason %q, want %q", got, want)
			}
		}
		session, next := m.Session("a.q"), m.Session("a.next")
		first, second, unaffected := m.LeaseNext(session), m.LeaseNext(session), m.LeaseNext(session)
		add(&pb.LeasedTask{Id: first.GetId(), Token: second.GetToken()}, "quota_exceeded") // without the lease, it is a producer
		add(first, "")
		add(first, "rate_limited")
		add(second, "quota_exceeded")
		m.CompleteWith(m.LeaseNext(next), nil)
		m.CompleteWith(m.LeaseNext(next), nil)
		add(first, "")
		m = m.HandOver(group)
		for l, want := range map[*pb.LeasedTask]bool{first: true, second: false, unaffected: true} {
			m.FailWith(l, "failed")
			if got := m.Get(l.GetId()).GetState(); (got == pb.Task_dead_letter) != want {
				t.Errorf("task %s is %v, want a dead letter: %v", l.GetId(), got, want)
			}
		}
	})
}

func TestScheduleThatWaitsForAQuotaIsOverdue(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.SetQuota("q", &pb.QuotaLimits{MemoryBytes: 1})
		noon := time.Now().Add(-12 * time.Hour).UTC().Truncate(time.Hour)
		m.Must(m.Node.Propose(m.Ctx(), &task.PutSchedule{
			Name: "held", Spec: task.ScheduleSpec{Expression: fmt.Sprintf("0 %d * * *", noon.Hour())}, Template: task.NewTask{Queue: "q"},
			Policy: task.SchedulePolicy{Grace: time.Minute.Microseconds()}, Next: noon.UnixMicro(),
		}))
		time.Sleep(time.Minute) // which a new leader has to fire late ticks
		m.AwaitHealth("held", "overdue", "quota has delayed")
	})
}
