package rpc

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

func (m *member) quotas() pb.QuotaServiceClient { return pb.NewQuotaServiceClient(m.conn) }

func (m *member) setQuota(pattern string, limits *pb.QuotaLimits) {
	m.t.Helper()
	m.must(m.quotas().SetQuota(m.ctx(), &pb.SetQuotaRequest{Pattern: pattern, Limits: limits}))
}

func (m *member) quotaUse(pattern string) *pb.QuotaUse {
	m.t.Helper()
	out, err := m.quotas().GetQuota(m.ctx(), &pb.GetQuotaRequest{Pattern: pattern})
	m.check(err)
	return out.GetQuota().GetUse()
}

// offer enqueues tasks, and returns the IDs of the accepted ones and the last refusal.
func (m *member) offer(n int, of func(i int) *pb.NewTask) (ids []string, refusal *pb.Status) {
	m.t.Helper()
	req := &pb.EnqueueRequest{}
	for i := range n {
		req.Tasks = append(req.Tasks, of(i))
	}
	out, err := m.tasks.Enqueue(m.ctx(), req)
	m.check(err)
	for _, r := range out.GetResults() {
		if r.GetError() != nil {
			refusal = r.GetError()
		} else {
			ids = append(ids, r.GetTaskId())
		}
	}
	return ids, refusal
}

func in(queue string) func(int) *pb.NewTask {
	return func(int) *pb.NewTask { return &pb.NewTask{Queue: queue} }
}

// writeOne applies one write under a lease, and returns its result.
func (m *member) writeOne(l *pb.LeasedTask, w *pb.JournalWrite) *pb.JournalWriteResult {
	m.t.Helper()
	w.TaskId, w.Token = l.GetId(), l.GetToken()
	out, err := m.steps().WriteJournal(m.ctx(), &pb.WriteJournalRequest{Writes: []*pb.JournalWrite{w}})
	m.check(err)
	return out.GetResults()[0]
}

func reasonOfError(err error) string { return fault.Reason(status.Convert(err)) }

func retryDelayOf(err error) (seconds float64) {
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.RetryInfo); ok {
			return info.GetRetryDelay().AsDuration().Seconds()
		}
	}
	return 0
}

func TestQuotaBoundsEachKindOfProducer(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, func(node *raftfsm.Config, api *Config) { node.Registerer = api.Registerer })
		const limit = 200_000
		for team, of := range map[string]func(i int) *pb.NewTask{
			"plain":   func(int) *pb.NewTask { return &pb.NewTask{} },
			"keys":    func(i int) *pb.NewTask { return &pb.NewTask{FairKey: fmt.Sprint(i)} },
			"kinds":   func(i int) *pb.NewTask { return &pb.NewTask{Kind: fmt.Sprint("k", i)} },
			"labels":  func(int) *pb.NewTask { return &pb.NewTask{Labels: map[string]string{"a": strings.Repeat("x", 250)}} },
			"queues":  func(i int) *pb.NewTask { return &pb.NewTask{Queue: fmt.Sprint(i)} },
			"expired": func(int) *pb.NewTask { return &pb.NewTask{TtlSeconds: 0.001} },
		} {
			m.setQuota(team+".*", &pb.QuotaLimits{MemoryBytes: limit})
			settings := &pb.QueueSettings{DeadLetterQueue: "shared"}
			m.must(m.queues.SetQueue(m.ctx(), &pb.SetQueueRequest{Name: team + ".q", Settings: settings}))
			for round := range 4 {
				ids, refusal := m.offer(2001, func(i int) *pb.NewTask {
					n := of(2000*round + i)
					if n.Queue = team + ".q" + n.GetQueue(); i == 2000 {
						n.Queue = "other"
					}
					return n
				})
				if last := m.get(ids[len(ids)-1]); last.GetQueue() != "other" {
					t.Errorf("%s: the last accepted task is in %s, want the request's task for another team", team, last.GetQueue())
				}
				if want := fmt.Sprintf(`quota "%s.*" has `, team); refusal.GetReason() != "quota_exceeded" ||
					!strings.HasPrefix(refusal.GetMessage(), want) || !strings.Contains(refusal.GetMessage(), "of at most 200000 bytes of memory") {
					t.Fatalf("%s: got %v, want quota_exceeded with the quota, its limit and its use", team, refusal)
				}
				if team == "expired" {
					m.until("the tasks have expired", func() bool { return len(ids) < 2 || m.get(ids[len(ids)-2]).GetQueue() == "shared" })
				}
			}
			if used := m.quotaUse(team + ".*").GetMemoryBytes(); used < limit*9/10 || used > limit*13/10 {
				t.Errorf("%s: uses %d bytes, want about %d", team, used, limit)
			}
		}
		if n := m.metric("rowlock_quota_refusals_total"); n == 0 {
			t.Error("rowlock_quota_refusals_total is 0, want the refusals")
		}
	})
}

func TestFullQuotaRefusesGrowthAndAllowsRemoval(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		own := m.enqueue(&pb.NewTask{Queue: "a.q", UniqueKey: "k", Payload: []byte("12")}, &pb.NewTask{Queue: "a.q", Payload: []byte("12")})
		outside := m.enqueue(&pb.NewTask{Queue: "b"})
		schedules, ctx, task := pb.NewScheduleServiceClient(m.conn), m.ctx(), &pb.NewTask{Queue: "a.q"}
		put := func(name, expression string) error {
			_, err := schedules.PutSchedule(ctx, &pb.PutScheduleRequest{Name: name, Spec: &pb.ScheduleSpec{Expression: expression}, Task: task})
			return err
		}
		m.check(put("ticking", "@yearly"))
		m.setQuota("a.*", &pb.QuotaLimits{MemoryBytes: 1, PayloadBytes: 1})

		last := func(_ any, err error) error { return err }
		for what, err := range map[string]error{
			"workflow": last(pb.NewWorkflowServiceClient(m.conn).EnqueueGraph(ctx, &pb.EnqueueGraphRequest{Tasks: []*pb.NewTask{{Queue: "a.q", Ref: "r"}}})),
			"batch":    last(pb.NewBatchServiceClient(m.conn).CreateBatch(ctx, &pb.CreateBatchRequest{OnSuccess: task})),
			"schedule": put("new", "@every 1h"),
			"trigger":  last(schedules.TriggerSchedule(ctx, &pb.TriggerScheduleRequest{Name: "ticking"})),
			"move":     last(m.tasks.MoveTasks(ctx, &pb.MoveTasksRequest{Ids: outside, Queue: "a.q"})),
			"queue":    last(m.queues.PauseQueue(ctx, &pb.PauseQueueRequest{Name: "a.new"})),
			"signal":   last(m.steps().SignalTask(ctx, &pb.SignalTaskRequest{TaskId: own[0], Name: "s"})),
			"start":    last(m.steps().SignalTask(ctx, &pb.SignalTaskRequest{Queue: "a.q", UniqueKey: "new", Name: "s", Start: &pb.NewTask{}})),
			"edit":     last(m.tasks.EditTasks(ctx, &pb.EditTasksRequest{Corrections: []*pb.Correction{{Id: own[1], Payload: []byte("123")}}})),
		} {
			if reasonOfError(err) != "quota_exceeded" || retryDelayOf(err) != 0 {
				t.Errorf("%s: got %v, want quota_exceeded without a retry delay", what, err)
			}
		}
		m.enqueue(&pb.NewTask{Queue: "a.q", UniqueKey: "k", UniqueMode: pb.UniqueMode_debounce, DelaySeconds: 0.001, Payload: []byte("1")})
		if _, refusal := m.offer(1, func(int) *pb.NewTask {
			return &pb.NewTask{Queue: "a.q", UniqueKey: "k", UniqueMode: pb.UniqueMode_debounce, DelaySeconds: 0.001, Payload: []byte("12")}
		}); refusal == nil {
			t.Error("a debounce with a larger payload: got success, want a refusal")
		}

		again := m.enqueue(&pb.NewTask{Queue: "a.q", UniqueKey: "k", UniqueMode: pb.UniqueMode_return})
		if again[0] != own[0] {
			t.Errorf("a duplicate: got %s, want the existing task %s", again[0], own[0])
		}
		before := m.quotaUse("a.*").GetMemoryBytes()
		m.completeWith(m.leaseNext(m.session("a.q")), nil)
		_, err := m.workers.OpenSession(ctx, &pb.OpenSessionRequest{Worker: &pb.WorkerInfo{WorkerId: "w", Queues: []*pb.QueueWeight{{Queue: "a.*"}}}})
		if reasonOfError(err) != "too_many_sessions" {
			t.Errorf("a second session: got %v, want too_many_sessions", err)
		}
		for what, err := range map[string]error{
			"move within": last(m.tasks.MoveTasks(ctx, &pb.MoveTasksRequest{Ids: own[1:], Queue: "a.q"})),
			"cancel":      last(m.tasks.CancelTasks(ctx, &pb.CancelTasksRequest{Ids: own})),
			"delete":      last(schedules.DeleteSchedule(ctx, &pb.DeleteScheduleRequest{Name: "ticking"})),
			"purge":       last(m.queues.PurgeQueue(ctx, &pb.PurgeQueueRequest{Name: "a.q"})),
		} {
			if err != nil {
				t.Errorf("%s: got %v, want success", what, err)
			}
		}
		if use := m.quotaUse("a.*"); use.GetPayloadBytes() != 0 || use.GetSchedules() != 0 || use.GetMemoryBytes() >= before {
			t.Errorf("after the removals: got %v, want no payloads, no schedules and less memory than %d", use, before)
		}
	})
}

func TestQuotaLimitsQueuesAndSchedules(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		m.setQuota("a.*", &pb.QuotaLimits{Queues: 3, Schedules: 1})
		ids, refusal := m.offer(10, func(i int) *pb.NewTask { return &pb.NewTask{Queue: fmt.Sprint("a.", i%5)} })
		if len(ids) != 6 || !strings.Contains(refusal.GetMessage(), "of at most 3 queues") {
			t.Errorf("tasks for five queues: got %d and %v, want 6 and the limit of 3 queues", len(ids), refusal)
		}
		var reasons []string
		for _, s := range [][2]string{{"one", "a.0"}, {"one", "a.1"}, {"two", "a.0"}, {"two", "b"}, {"two", "a.0"}} {
			_, err := pb.NewScheduleServiceClient(m.conn).PutSchedule(m.ctx(), &pb.PutScheduleRequest{
				Name: s[0], Spec: &pb.ScheduleSpec{Expression: "@every 1h"}, Task: &pb.NewTask{Queue: s[1]},
			})
			reasons = append(reasons, reasonOfError(err))
		}
		if want := []string{"", "", "quota_exceeded", "", "quota_exceeded"}; !slices.Equal(reasons, want) {
			t.Errorf("schedules: got %q, want %q", reasons, want)
		}
	})
}

func TestQuotaRateCountsTasks(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		parent := m.enqueue(&pb.NewTask{Queue: "a.q"})
		m.completeWith(m.leaseNext(m.session("a.q")), nil)
		m.setQuota("a.*", &pb.QuotaLimits{Rate: &pb.Rate{Tasks: 10, PerSeconds: 3600}})
		// The finished parent makes the server propose the request twice.
		first := &pb.EnqueueRequest{RequestId: "r", Tasks: slices.Repeat([]*pb.NewTask{{Queue: "a.q", DependsOn: parent}}, 20)}
		for range 2 { // a retry gets its recorded response
			m.must(m.tasks.Enqueue(m.ctx(), first))
		}
		_, err := m.tasks.Enqueue(m.ctx(), &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "a.other"}}})
		if wait := retryDelayOf(err); reasonOfError(err) != "rate_limited" || wait < 10*360 || wait > 11*360 {
			t.Errorf("after 20 tasks: got %v and a delay of %g s, want rate_limited for the time of 11 tasks", err, wait)
		}
		if r := m.writeOne(m.leaseNext(m.session("a.q")), childIn("a.q", "c")); r.GetError() != nil {
			t.Errorf("a child: got %v, want success", r)
		}
		m.enqueue(&pb.NewTask{Queue: "b"})
	})
}

// TestJournalsTakeTurnsWithinALimit fills a limit with journals. One task at a time must still be able to finish, with its child.
func TestJournalsTakeTurnsWithinALimit(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const reason = "quota_exceeded"
		m := start(t)
		m.setQuota("a.*", &pb.QuotaLimits{MemoryBytes: 20_000})
		m.offer(4, in("a.q"))
		m.offer(1, in("b"))
		session := m.session("a.q")
		holder, small, waiting, other := m.leaseNext(session), m.leaseNext(session), m.leaseNext(session), m.leaseNext(m.session("b"))
		var steps []*pb.JournalWrite
		for i := range 1000 {
			steps = append(steps, stepOf(fmt.Sprint(i, strings.Repeat("x", 200)), nil))
		}
		m.record(holder, steps[:200]...)
		m.record(small, stepOf("is within the pace", nil))
		m.record(holder, steps[200:]...)
		m.record(holder, stepOf("takes the turn", nil), childIn("a.q", "first"))
		m.record(other, stepOf("unaffected", nil))
		if r := m.writeOne(waiting, stepOf("had started", nil)); r.GetError() != nil || r.GetPauseSeconds() == 0 {
			t.Errorf("a step that had started: got %v, want it to be recorded with a pause", r)
		}
		if r := m.writeOne(waiting, stepOf("s", nil)); r.GetError().GetReason() != reason {
			t.Errorf("a step that ignores the pause: got %v, want %s", r, reason)
		}
		if _, refusal := m.offer(1, in("a.q")); refusal.GetReason() != reason {
			t.Errorf("a new task: got %v, want %s", refusal, reason)
		}
		if root, child := m.leaseNext(session), m.leaseNext(session); root.GetPauseSeconds() == 0 || child.GetPauseSeconds() != 0 {
			t.Errorf("pauses of a new task and a child: got %g and %g s, want only the first", root.GetPauseSeconds(), child.GetPauseSeconds())
		}
		m.must(m.workers.Snooze(m.ctx(), &pb.SnoozeRequest{TaskId: waiting.GetId(), Token: waiting.GetToken(), DelaySeconds: 3600}))
		why, err := m.tasks.ExplainTask(m.ctx(), &pb.ExplainTaskRequest{Id: waiting.GetId()})
		if text := why.String(); !strings.Contains(text, "quota_full") || !strings.Contains(text, holder.GetId()+" has the largest journal") {
			t.Errorf("explanation: got %v and %v, want the reason quota_full with task %s", why, err, holder.GetId())
		}
		m.completeWith(holder, nil)
		m.enqueue(&pb.NewTask{Queue: "a.q"})
	})
}

// TestMaxBytesIgnoresJournals checks that a queue's max_bytes refuses no step, because a refused step would run again.
func TestMaxBytesIgnoresJournals(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		m.set("q", &pb.QueueSettings{MaxBytes: 1000})
		m.setQuota("other", &pb.QuotaLimits{MemoryBytes: 20_000})
		session := m.session("q")
		for range 4 {
			m.enqueue(&pb.NewTask{Queue: "q", Payload: []byte("1")})
			l := m.leaseNext(session)
			for _, name := range []string{"fetch", "charge", "ship"} {
				if r := m.writeOne(l, stepOf(name, make([]byte, 2000))); r.GetError() != nil || r.GetPauseSeconds() != 0 {
					t.Fatalf("step %s: got error %v and a pause of %g s, want neither", name, r.GetError(), r.GetPauseSeconds())
				}
			}
		}
	})
}

func TestFullQuotaShortensOnlyItsOwnErrors(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		m.enqueue(&pb.NewTask{Queue: "a.q"}, &pb.NewTask{Queue: "b"})
		m.setQuota("a.*", &pb.QuotaLimits{MemoryBytes: 1})
		for queue, whole := range map[string]bool{"a.q": false, "b": true} {
			l, text := m.leaseNext(m.session(queue)), strings.Repeat("e", 4000)
			m.failWith(l, text)
			if got := m.get(l.GetId()).GetErrors()[0].GetMessage(); (got == text) != whole {
				t.Errorf("queue %s: the error has %d bytes, want it to be whole: %v", queue, len(got), whole)
			}
		}
	})
}

func TestQuotaAccess(t *testing.T) {
	simulate(t, func(t *testing.T) {
		group, root := startGuarded(t, 1)
		m := group[0]
		admin, access := withToken(m.ctx(), root), pb.NewAccessServiceClient(m.conn)
		token, err := access.CreateToken(admin, &pb.CreateTokenRequest{Name: "a", Grants: []*pb.Grant{{Role: "operator", Queues: []string{"a.*"}}}})
		m.check(err)
		team, limits := withToken(m.ctx(), token.GetSecret()), &pb.QuotaLimits{Queues: 1}
		for _, pattern := range []string{"*", "a.*", "a.x", "b.*"} {
			m.must(m.quotas().SetQuota(admin, &pb.SetQuotaRequest{Pattern: pattern, Limits: limits}))
		}
		var seen []string
		for req := (&pb.ListQuotasRequest{Limit: 2}); len(seen) == 0 || req.GetCursor() != ""; {
			page, err := m.quotas().ListQuotas(team, req)
			m.check(err)
			for _, q := range page.GetQuotas() {
				seen = append(seen, q.GetPattern())
			}
			req.Cursor = page.GetNextCursor()
		}
		if want := []string{"*", "a.*", "a.x"}; !slices.Equal(seen, want) {
			t.Errorf("the team sees %q, want %q", seen, want)
		}
		_, get := m.quotas().GetQuota(team, &pb.GetQuotaRequest{Pattern: "b.*"})
		_, set := m.quotas().SetQuota(team, &pb.SetQuotaRequest{Pattern: "a.*", Fields: []string{"queues"}})
		_, remove := m.quotas().DeleteQuota(team, &pb.DeleteQuotaRequest{Pattern: "a.*"})
		for _, err := range []error{get, set, remove} {
			if status.Code(err) != codes.PermissionDenied {
				t.Errorf("got %v, want a denial", err)
			}
		}
		for id, want := range [][2]any{{"r", codes.OK}, {"r", codes.OK}, {"s", codes.NotFound}} {
			if _, err := m.quotas().DeleteQuota(admin, &pb.DeleteQuotaRequest{Pattern: "b.*", RequestId: fmt.Sprint(want[0])}); status.Code(err) != want[1] {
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
			targets = append(targets, r.GetTarget())
		}
		if want := []string{"quota a.*", "quota a.x"}; !slices.Equal(slices.Sorted(slices.Values(targets)), want) {
			t.Errorf("the team's audit log: got %q and %v, want %q", targets, err, want)
		}
	})
}

func TestTokenRateCountsChildrenSessionsAndWatches(t *testing.T) {
	simulate(t, func(t *testing.T) {
		group, root := startGuarded(t, 1)
		m := group[0]
		token, err := pb.NewAccessServiceClient(m.conn).CreateToken(withToken(m.ctx(), root), &pb.CreateTokenRequest{
			Name: "slow", MaxRate: 0.001, Grants: []*pb.Grant{{Role: "producer", Queues: []string{"q"}}, {Role: "worker", Queues: []string{"q"}}},
		})
		m.check(err)
		slow, worker := withToken(m.ctx(), token.GetSecret()), &pb.WorkerInfo{WorkerId: "w", Queues: []*pb.QueueWeight{{Queue: "q"}}}
		_, _ = m.tasks.Enqueue(withToken(m.ctx(), root), &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "q"}}})
		session, _ := m.workers.OpenSession(slow, &pb.OpenSessionRequest{Worker: worker}) // uses up the burst
		leased, err := m.workers.Lease(slow, &pb.LeaseRequest{SessionId: session.GetSessionId()})
		m.check(err)
		writes := []*pb.JournalWrite{stepOf("s", nil), childIn("q", "c")}
		for _, w := range writes {
			w.TaskId, w.Token = leased.GetTasks()[0].GetId(), leased.GetTasks()[0].GetToken()
		}
		out, err := m.steps().WriteJournal(slow, &pb.WriteJournalRequest{Writes: writes})
		if err != nil || out.GetResults()[0].GetError() != nil || out.GetResults()[1].GetError().GetReason() != "rate_limited" {
			t.Errorf("a step and a child: got %v and %v, want only the child to be rate_limited", out, err)
		}
		_, opened := m.workers.OpenSession(slow, &pb.OpenSessionRequest{Worker: worker})
		work, _ := m.workers.Work(slow)
		_ = work.Send(&pb.WorkRequest{Hello: &pb.Hello{Worker: worker}})
		_, worked := work.Recv()
		watch, _ := pb.NewWatchServiceClient(m.conn).Watch(slow, &pb.WatchRequest{})
		_, watched := watch.Recv()
		for what, err := range map[string]error{"OpenSession": opened, "Work": worked, "Watch": watched} {
			if reasonOfError(err) != "rate_limited" {
				t.Errorf("%s: got %v, want rate_limited", what, err)
			}
		}
	})
}

// TestQuotaReportsRefusals checks that a limit that is not reached is reported after it has refused a large task, until the quota changes.
func TestQuotaReportsRefusals(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		set := func(req *pb.SetQuotaRequest) *pb.Quota {
			req.Pattern = "a*"
			out, err := m.quotas().SetQuota(m.ctx(), req)
			m.check(err)
			return out.GetQuota()
		}
		set(&pb.SetQuotaRequest{Limits: &pb.QuotaLimits{PayloadBytes: 100}, ManagedBy: new("helm/a/b")})
		large := &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "a", Payload: make([]byte, 101)}}}
		m.must(pb.NewTaskServiceClient(m.conn).Enqueue(m.ctx(), large))
		out, err := m.quotas().GetQuota(m.ctx(), &pb.GetQuotaRequest{Pattern: "a*"})
		if q := out.GetQuota(); err != nil || len(q.GetReached()) != 0 || !slices.Equal(q.GetRefusing(), []string{"payload_bytes"}) {
			t.Errorf("got %v and error %v, want payload_bytes refusing but not reached", q, err)
		}
		if q := set(&pb.SetQuotaRequest{Limits: &pb.QuotaLimits{PayloadBytes: 200}}); len(q.GetRefusing()) != 0 || q.GetManagedBy() != "helm/a/b" {
			t.Errorf("after raising the limit, got %v, want nothing refusing and the same managed_by", q)
		}
		if q := set(&pb.SetQuotaRequest{ManagedBy: new("")}); q.GetManagedBy() != "" || q.GetLimits().GetPayloadBytes() != 200 {
			t.Errorf("got %v, want no managed_by and the same limit", q)
		}
		_, err = m.quotas().SetQuota(m.ctx(), &pb.SetQuotaRequest{Pattern: "a*", ManagedBy: new("a\x1b")})
		if status.Code(err) != codes.InvalidArgument {
			t.Errorf("for a control character in managed_by, got %v, want InvalidArgument", err)
		}
	})
}

// TestFollowUpsWaitWithoutUsingAttempts changes the leader between the refusals and the failures that they cause.
func TestFollowUpsWaitWithoutUsingAttempts(t *testing.T) {
	simulate(t, func(t *testing.T) {
		group := startGroup(t, 2)
		m := group[0]
		created, err := pb.NewBatchServiceClient(m.conn).CreateBatch(m.ctx(), &pb.CreateBatchRequest{})
		m.check(err)
		batch := created.GetBatch().GetId()
		m.offer(3, func(int) *pb.NewTask {
			return &pb.NewTask{Queue: "a.q", BatchId: batch, MaxAttempts: 1, Payload: []byte("1")}
		})
		m.setQuota("a.*", &pb.QuotaLimits{PayloadBytes: 1})
		add := func(l *pb.LeasedTask, want string) {
			t.Helper()
			n := &pb.NewTask{Queue: "a.next", BatchId: batch, Payload: make([]byte, 500_000)}
			n.AddedBy = &pb.BatchMember{TaskId: l.GetId(), Token: l.GetToken()}
			out, err := m.tasks.Enqueue(m.ctx(), &pb.EnqueueRequest{Tasks: []*pb.NewTask{n, n}})
			got := reasonOfError(err)
			if err == nil {
				got = out.GetResults()[1].GetError().GetReason()
			}
			if got != want {
				t.Fatalf("got the reason %q, want %q", got, want)
			}
		}
		session, next := m.session("a.q"), m.session("a.next")
		first, second, unaffected := m.leaseNext(session), m.leaseNext(session), m.leaseNext(session)
		add(&pb.LeasedTask{Id: first.GetId(), Token: second.GetToken()}, "quota_exceeded") // without the lease, it is a producer
		add(first, "")
		add(first, "rate_limited")
		add(second, "quota_exceeded")
		m.completeWith(m.leaseNext(next), nil)
		m.completeWith(m.leaseNext(next), nil)
		add(first, "")
		m = m.handOver(group)
		for l, want := range map[*pb.LeasedTask]bool{first: true, second: false, unaffected: true} {
			m.failWith(l, "failed")
			if got := m.get(l.GetId()).GetState(); (got == pb.Task_dead_letter) != want {
				t.Errorf("task %s is %v, want a dead letter: %v", l.GetId(), got, want)
			}
		}
	})
}

func TestScheduleThatWaitsForAQuotaIsOverdue(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		m.setQuota("q", &pb.QuotaLimits{MemoryBytes: 1})
		noon := time.Now().Add(-12 * time.Hour).UTC().Truncate(time.Hour)
		m.must(m.node.Propose(m.ctx(), &task.PutSchedule{
			Name: "held", Spec: task.ScheduleSpec{Expression: fmt.Sprintf("0 %d * * *", noon.Hour())}, Template: task.NewTask{Queue: "q"},
			Policy: task.SchedulePolicy{Grace: time.Minute.Microseconds()}, Next: noon.UnixMicro(),
		}))
		time.Sleep(time.Minute) // which a new leader has to fire late ticks
		m.awaitHealth("held", "overdue", "quota has delayed")
	})
}
