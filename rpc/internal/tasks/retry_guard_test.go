package tasks_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// failedOrder enqueues a workflow whose charge fails, and returns the IDs by ref. The receipt is cancelled, and the rest are dead letters.
func failedOrder(m *rpctest.Member) map[string]string {
	m.T.Helper()
	charge := step("charge")
	charge.Kind = "charge"
	receipt := step("receipt", "charge")
	receipt.OnParentFailure = pb.ParentFailure_cancel
	ids := graph(m, charge, step("ship", "charge"), step("notify", "ship"), receipt).GetTaskIds()
	runGraph(m, m.Session("g"), "charge")
	m.Until("the failure has spread", func() bool { return m.Get(ids["notify"]).GetState() == pb.Task_dead_letter })
	m.CancelAll(ids["receipt"])
	return ids
}

func TestCountPredictsKeptDependencies(t *testing.T) {
	for where, skipped := range map[string]uint64{"": 0, `kind != "charge"`: 2, `kind == "charge"`: 0} {
		t.Run(where, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
				failedOrder(m)
				sel := &pb.Selection{Where: where}
				count, err := m.Operations().CountOperation(m.Ctx(), &pb.CountOperationRequest{Action: pb.Operation_retry, Selection: sel, FailedOnly: true})
				if err != nil || count.GetDependencyFailed() != skipped || !count.GetComplete() {
					t.Fatalf("%q: got %v, error %v", where, count, err)
				}
				out, err := m.Operations().StartOperation(m.Ctx(), &pb.StartOperationRequest{Action: pb.Operation_retry, Selection: count.GetSelection()})
				m.Check(err)
				op := m.AwaitOperation(out.GetOperation().GetId())
				if op.GetDependencyFailed() != skipped || op.GetChanged() != count.GetMatched()-skipped || !op.GetSelection().GetKeepDependencies() {
					t.Errorf("%q: got %v", where, op)
				}
			})
		})
	}
}

// The parent and most of its dependents are in different portions of the scan, and in different steps.
func TestKeptDependenciesAcrossSteps(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		const n = task.MaxOperationStep + 10
		tasks := []*pb.NewTask{step("charge")}
		for i := range n {
			tasks = append(tasks, step(fmt.Sprint("ship", i), "charge"))
		}
		ids := graph(m, tasks...).GetTaskIds()
		runGraph(m, m.Session("g"), "charge")
		m.Until("the failure has spread", func() bool { return m.Get(ids[tasks[n].GetRef()]).GetState() == pb.Task_dead_letter })
		for _, c := range []struct {
			where   string
			skipped uint64
		}{{`reason == "dependency_failed"`, n}, {"", 0}} {
			sel := &pb.Selection{Where: c.where}
			count, err := m.Operations().CountOperation(m.Ctx(), &pb.CountOperationRequest{Action: pb.Operation_retry, Selection: sel})
			m.Check(err)
			out, err := m.Operations().StartOperation(m.Ctx(), &pb.StartOperationRequest{Action: pb.Operation_retry, Selection: sel})
			m.Check(err)
			if op := m.AwaitOperation(out.GetOperation().GetId()); op.GetDependencyFailed() != c.skipped || count.GetDependencyFailed() != c.skipped {
				t.Errorf("%q: %d were predicted and %d skipped, want %d", c.where, count.GetDependencyFailed(), op.GetDependencyFailed(), c.skipped)
			}
		}
	})
}

// lateOrder enqueues a workflow whose shipment and refund expire while they are blocked, and returns the IDs by ref. Then the charge fails,
// and the delivery completes.
func lateOrder(m *rpctest.Member) map[string]string {
	m.T.Helper()
	ship, refund := step("ship", "charge"), step("refund", "!deliver")
	ship.Kind, ship.TtlSeconds = "late", 1
	refund.Kind, refund.GiveUpAfterSeconds = "late", new(1.0)
	ids := graph(m, step("charge"), step("deliver"), ship, refund).GetTaskIds()
	m.Until("both have expired", func() bool {
		return m.Get(ids["ship"]).GetReason() == "expired" && m.Get(ids["refund"]).GetReason() == "expired"
	})
	runGraph(m, m.Session("g"), "charge")
	return ids
}

func TestCountPredictsTasksThatExpiredWhileBlocked(t *testing.T) {
	for where, skipped := range map[string]uint64{`kind == "late"`: 2, "": 1} {
		t.Run(where, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
				lateOrder(m)
				sel := &pb.Selection{Where: where}
				count, err := m.Operations().CountOperation(m.Ctx(), &pb.CountOperationRequest{Action: pb.Operation_retry, Selection: sel})
				m.Check(err)
				if op := retryAll(m, sel, nil); op.GetDependencyFailed() != skipped || count.GetDependencyFailed() != skipped {
					t.Errorf("%d were predicted and %d skipped, want %d", count.GetDependencyFailed(), op.GetDependencyFailed(), skipped)
				}
			})
		})
	}
}

// The other cluster has used the same IDs, so the imported tasks get new ones.
func TestImportKeepsTheGuardOfAnExpiredTask(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		from, to := servertest.Start(t, rpctest.WithIDsFromOne), servertest.Start(t, rpctest.WithIDsFromOne)
		own := &pb.NewTask{Queue: "own"}
		to.Enqueue(own, own, own, own)
		ids := lateOrder(from)
		results := to.Import(&pb.ImportTasksRequest{Tasks: []*pb.Task{from.Get(ids["charge"]), from.Get(ids["ship"])}})

		if r := retryOne(to, results[1].GetNewId()); r.GetError().GetReason() != "dependency_failed" {
			t.Errorf("got %v after the import %v", r, results)
		}
	})
}

// The import drops the edge to the charge, which it does not find.
func TestImportWithoutTheParentKeepsTheGuard(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		from, to := servertest.Start(t), servertest.Start(t)
		ship := from.Get(failedOrder(from)["ship"])
		imported := to.Import(&pb.ImportTasksRequest{Tasks: []*pb.Task{ship}})[0]
		wantRefusal(t, retryOne(to, cmp.Or(imported.GetNewId(), ship.GetId())), "keep_dependencies")
	})
}

// retryOptions are the options that override the guard.
type retryOptions struct {
	request                          string
	keepDependencies, unfinishedOnly *bool
}

// retryFunc retries tasks by ID.
type retryFunc func(o retryOptions, ids ...string) []*pb.TaskResult

// eachRetry runs a test for both methods that retry tasks by ID.
func eachRetry(t *testing.T, test func(t *testing.T, m *rpctest.Member, retry retryFunc)) {
	for name, method := range map[string]func(*rpctest.Member, retryOptions, ...string) []*pb.TaskResult{
		"retry": retryWith, "correct": correctWith,
	} {
		t.Run(name, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
				test(t, m, func(o retryOptions, ids ...string) []*pb.TaskResult { return method(m, o, ids...) })
			})
		})
	}
}

func retryWith(m *rpctest.Member, o retryOptions, ids ...string) []*pb.TaskResult {
	m.T.Helper()
	out, err := m.Tasks.RetryTasks(m.Ctx(), &pb.RetryTasksRequest{
		Ids: ids, RequestId: o.request, KeepDependencies: o.keepDependencies, UnfinishedOnly: o.unfinishedOnly,
	})
	m.Check(err)
	return out.GetResults()
}

func correctWith(m *rpctest.Member, o retryOptions, ids ...string) []*pb.TaskResult {
	m.T.Helper()
	req := &pb.CorrectTasksRequest{RequestId: o.request, KeepDependencies: o.keepDependencies, UnfinishedOnly: o.unfinishedOnly}
	for _, id := range ids {
		req.Corrections = append(req.Corrections, &pb.Correction{Id: id, Payload: []byte("new")})
	}
	out, err := m.Tasks.CorrectTasks(m.Ctx(), req)
	m.Check(err)
	return out.GetResults()
}

// retryAll runs a bulk retry to its end.
func retryAll(m *rpctest.Member, sel *pb.Selection, canary *pb.Canary) *pb.Operation {
	m.T.Helper()
	out, err := m.Operations().StartOperation(m.Ctx(), &pb.StartOperationRequest{Action: pb.Operation_retry, Selection: sel, Canary: canary})
	m.Check(err)
	return m.AwaitOperation(out.GetOperation().GetId())
}

func wantState(m *rpctest.Member, id string, want pb.Task_State) {
	m.T.Helper()
	if got := m.Get(id); got.GetState() != want {
		m.T.Errorf("task %s (%s) is %v, want %v", id, got.GetRef(), got.GetState(), want)
	}
}

// wantRefusal checks that a task was refused, and that the refusal names the option that overrides it.
func wantRefusal(t *testing.T, r *pb.TaskResult, override string) {
	t.Helper()
	reason := map[string]string{"keep_dependencies": "dependency_failed", "unfinished_only": "wrong_state"}[override]
	if e := r.GetError(); e.GetReason() != reason || !strings.Contains(e.GetMessage(), override+"=false") || r.GetNewId() != "" {
		t.Errorf("got %v, want a refusal that names %s", r, override)
	}
}

func wantRetried(t *testing.T, r *pb.TaskResult) {
	t.Helper()
	if r.GetError() != nil {
		t.Errorf("got %v, want no refusal", r)
	}
}

func TestRetryByIDKeepsDependencies(t *testing.T) {
	eachRetry(t, func(t *testing.T, m *rpctest.Member, retry retryFunc) {
		ids := failedOrder(m)
		for _, keep := range []*bool{nil, new(true)} {
			for _, r := range retry(retryOptions{keepDependencies: keep}, ids["ship"], ids["notify"], ids["receipt"]) {
				wantRefusal(t, r, "keep_dependencies")
				if len(m.Get(r.GetId()).GetPayload()) > 0 {
					t.Errorf("the refused task %s was corrected", r.GetId())
				}
			}
		}
		retry(retryOptions{}, ids["ship"], ids["charge"])
		wantState(m, ids["ship"], pb.Task_blocked)
	})
}

// Support has charged the customer by hand. If the shipment then fails, its retry needs the override again.
func TestOverrideShipsAnOrderThatWasChargedByHand(t *testing.T) {
	eachRetry(t, func(t *testing.T, m *rpctest.Member, retry retryFunc) {
		ids := failedOrder(m)
		anyway := retryOptions{keepDependencies: new(false)}
		wantRetried(t, retry(anyway, ids["ship"])[0])
		runGraph(m, m.Session("g"), "ship")
		wantRefusal(t, retry(retryOptions{}, ids["ship"])[0], "keep_dependencies")

		for _, r := range retry(anyway, ids["ship"], ids["receipt"]) {
			wantState(m, cmp.Or(r.GetNewId(), r.GetId()), pb.Task_pending)
		}
	})
}

// failedRefund returns an order whose shipment and refund are dead letters. The refund has recorded the step "look up", and its step
// "pay" has failed.
func failedRefund(m *rpctest.Member) (ship, refund string) {
	m.T.Helper()
	ids := graph(m, step("ship"), step("refund", "!ship")).GetTaskIds()
	s := m.Session("g")
	runGraph(m, s, "ship")
	l := leaseAll(m, s)[0]
	m.Record(l, rpctest.StepOf("look up", nil), &pb.JournalWrite{Kind: pb.JournalEntry_step, Name: "pay", Error: "503"})
	m.Kill(l, "503")
	return ids["ship"], ids["refund"]
}

// needlessRefund is failedRefund after the shipment has been retried and has completed.
func needlessRefund(m *rpctest.Member) string {
	m.T.Helper()
	ship, refund := failedRefund(m)
	retryOne(m, ship)
	runGraph(m, m.Session("g"))
	return refund
}

func TestShippedOrderIsNotRefunded(t *testing.T) {
	eachRetry(t, func(t *testing.T, m *rpctest.Member, retry retryFunc) {
		refund := needlessRefund(m)
		wantRefusal(t, retry(retryOptions{}, refund)[0], "keep_dependencies")
		retryAll(m, nil, nil)
		wantState(m, refund, pb.Task_dead_letter)

		m.CancelAll(refund) // it was not waiting for the shipment any more
		wantRefusal(t, retry(retryOptions{}, refund)[0], "keep_dependencies")
	})
}

func TestRepairOfStepsIsGuarded(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		refund := needlessRefund(m)
		rewind := &pb.RetryFromStepRequest{TaskId: refund, Name: "look up"}
		if _, err := m.Steps().RetryFromStep(m.Ctx(), rewind); !strings.Contains(fmt.Sprint(err), "keep_dependencies=false") {
			t.Errorf("retry from a step: got %v", err)
		}

		// The result is recorded, but the task does not start.
		m.Must(m.Steps().CompleteStep(m.Ctx(), &pb.CompleteStepRequest{TaskId: refund, Name: "pay"}))
		wantState(m, refund, pb.Task_dead_letter)

		rewind.KeepDependencies = new(false)
		m.Must(m.Steps().RetryFromStep(m.Ctx(), rewind))
		wantState(m, refund, pb.Task_pending)
	})
}

// The shipment is the canary, and has completed by the time that the operation reaches the refund.
func TestCanaryDoesNotRefundAShippedOrder(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		_, refund := failedRefund(m)
		out, err := m.Operations().StartOperation(m.Ctx(), &pb.StartOperationRequest{Action: pb.Operation_retry, Canary: &pb.Canary{}})
		m.Check(err)
		runGraph(m, m.Session("g"))
		if op := m.AwaitOperation(out.GetOperation().GetId()); op.GetChanged() != 1 {
			t.Errorf("got %v", op)
		}
		wantState(m, refund, pb.Task_dead_letter)
	})
}

// deadFailureTask returns a dead letter and its failure task, which is a dead letter too.
func deadFailureTask(m *rpctest.Member) (original, report string) {
	m.T.Helper()
	original = m.Enqueue(&pb.NewTask{Queue: "q", Kind: "charge", OnFailure: &pb.FailureHandler{Kind: "apologize"}})[0]
	worker := &pb.WorkerInfo{WorkerId: "w", Queues: []*pb.QueueWeight{{Queue: "q"}}, Kinds: []string{"charge", "apologize"}}
	opened, err := m.Workers.OpenSession(m.Ctx(), &pb.OpenSessionRequest{Worker: worker})
	m.Check(err)
	m.Kill(m.LeaseNext(opened.GetSessionId()), "declined")
	l := m.LeaseNext(opened.GetSessionId())
	m.Kill(l, "the mail server is down")
	return original, l.GetId()
}

func TestFailureTaskIsRetriedOnlyWhileItsOriginalIsDead(t *testing.T) {
	eachRetry(t, func(t *testing.T, m *rpctest.Member, retry retryFunc) {
		original, report := deadFailureTask(m)
		results := retry(retryOptions{}, report, original)
		wantRefusal(t, results[0], "keep_dependencies")
		wantRetried(t, results[1])
		m.CancelAll(report, original)
		wantRefusal(t, retry(retryOptions{}, report)[0], "keep_dependencies")

		_, report = deadFailureTask(m)
		wantRetried(t, retry(retryOptions{}, report)[0])
		m.CancelAll(report)
		wantRetried(t, retry(retryOptions{}, report)[0])
	})
}

func TestBulkRetrySkipsFailureTaskOfRetriedOriginal(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		original, report := deadFailureTask(m)
		count, err := m.Operations().CountOperation(m.Ctx(), &pb.CountOperationRequest{Action: pb.Operation_retry})
		if err != nil || count.GetDependencyFailed() != 1 {
			t.Errorf("the count: got %v, error %v", count, err)
		}
		retryAll(m, nil, nil)
		wantState(m, original, pb.Task_pending)
		wantState(m, report, pb.Task_dead_letter)
	})
}

func cancelWorkflow(m *rpctest.Member, id string) uint32 {
	m.T.Helper()
	out, err := workflows(m).CancelWorkflow(m.Ctx(), &pb.CancelWorkflowRequest{Id: id})
	m.Check(err)
	m.Until("the cancellation ends", func() bool { return !workflow(m, id).GetCancelling() })
	return out.GetTasks()
}

func TestCopiesOfACancelledWorkflowKeepTheirOrder(t *testing.T) {
	eachRetry(t, func(t *testing.T, m *rpctest.Member, retry retryFunc) {
		ids := graph(m, step("build"), step("publish", "build"), step("roll-back", "!build"), step("clean-up", "?build")).GetTaskIds()
		cancelWorkflow(m, ids["build"])
		results := retry(retryOptions{}, ids["publish"], ids["roll-back"], ids["clean-up"], ids["build"])
		for _, r := range results[:3] {
			wantRefusal(t, r, "keep_dependencies")
		}
		wantState(m, results[3].GetNewId(), pb.Task_pending)
	})
}

func TestCancelledTaskIsCopiedOnceItsParentsHaveEnded(t *testing.T) {
	eachRetry(t, func(t *testing.T, m *rpctest.Member, retry retryFunc) {
		ids := graph(m, step("build"), step("publish", "build"), step("announce", "build")).GetTaskIds()
		m.CancelAll(ids["publish"])
		wantRefusal(t, retry(retryOptions{}, ids["publish"])[0], "keep_dependencies")
		runGraph(m, m.Session("g"))
		m.Until("the child is ready", func() bool { return m.Get(ids["announce"]).GetState() == pb.Task_pending })
		m.CancelAll(ids["announce"])
		wantRetried(t, retry(retryOptions{}, ids["publish"])[0])

		// Without the parent's record, only a task that had stopped waiting is known to be safe.
		m.Delete(ids["build"])
		wantRefusal(t, retry(retryOptions{}, ids["publish"])[0], "keep_dependencies")
		wantRetried(t, retry(retryOptions{}, ids["announce"])[0])
	})
}

func TestCancelWorkflowCancelsItsDeadLetters(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		later := step("remind")
		later.DelaySeconds = 3600
		ids := graph(m, step("charge"), later).GetTaskIds()
		runGraph(m, m.Session("g"), "charge")
		if n := cancelWorkflow(m, ids["charge"]); n != 2 {
			t.Errorf("%d tasks were cancelled, want 2", n)
		}
		wantState(m, ids["charge"], pb.Task_cancelled)
	})
}

func TestCancelFailedWorkflow(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ids := failedOrder(m)
		cancelWorkflow(m, ids["charge"])
		if w := workflow(m, ids["charge"]); w.GetState() != pb.Workflow_cancelled || w.GetCounts().GetCancelled() != 4 {
			t.Errorf("got %v", w)
		}
		wantRefusal(t, retryOne(m, ids["ship"]), "keep_dependencies")
	})
}

func TestSecondRetryDoesNotRepeatACompletedTask(t *testing.T) {
	eachRetry(t, func(t *testing.T, m *rpctest.Member, retry retryFunc) {
		s := m.Session("q")
		id := m.DeadLetter("q", s, "declined")[0]
		retry(retryOptions{request: "first"}, id)
		m.CompleteWith(m.LeaseNext(s), nil)
		wantRetried(t, retry(retryOptions{request: "first"}, id)[0]) // repeated after a lost response
		wantRefusal(t, retry(retryOptions{request: "second"}, id)[0], "unfinished_only")
		_, err := m.Steps().RetryFromStep(m.Ctx(), &pb.RetryFromStepRequest{TaskId: id, Name: "charge"})
		if !strings.Contains(fmt.Sprint(err), "unfinished_only=false") {
			t.Errorf("retry from a step: got %v", err)
		}
		if live := m.ListAll(&pb.ListTasksRequest{Queue: "q"}); len(live) > 0 {
			t.Errorf("got the copies %v", live)
		}

		wantState(m, retry(retryOptions{unfinishedOnly: new(false)}, id)[0].GetNewId(), pb.Task_pending)
	})
}

func TestUnfinishedOnlyRefusesACancelledTask(t *testing.T) {
	eachRetry(t, func(t *testing.T, m *rpctest.Member, retry retryFunc) {
		id := m.Enqueue(&pb.NewTask{Queue: "q"})[0]
		m.CancelAll(id)
		wantRefusal(t, retry(retryOptions{unfinishedOnly: new(true)}, id)[0], "unfinished_only")
		wantState(m, retry(retryOptions{}, id)[0].GetNewId(), pb.Task_pending)
	})
}

func TestBulkRetryWithoutStatesTakesOnlyFailedTasks(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		dead := m.DeadLetter("q", m.Session("q"), "declined")[0]
		reminder := m.Enqueue(&pb.NewTask{Queue: "q", DelaySeconds: 3600})[0]
		retryAll(m, &pb.Selection{Queue: "q"}, nil)
		wantState(m, dead, pb.Task_pending)
		wantState(m, reminder, pb.Task_scheduled)

		retryAll(m, &pb.Selection{Queue: "q", States: []pb.Task_State{pb.Task_scheduled}}, nil)
		wantState(m, reminder, pb.Task_pending)
	})
}

func TestBulkRetryCannotOverrideTheGuard(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ship := failedOrder(m)["ship"]
		for _, path := range []string{"/v1/operations", "/v1/operations:count"} {
			m.ExpectCall("POST", path, `{"action": "retry", "selection": {"keep_dependencies": false}}`, "retry them by ID")
			m.ExpectCall("POST", path, `{"action": "retry", "selection": {"unfinished_only": false}}`, "unknown field")
		}
		wantState(m, ship, pb.Task_dead_letter)
	})
}
