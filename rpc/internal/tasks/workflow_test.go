package tasks_test

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func workflows(m *rpctest.Member) pb.WorkflowServiceClient {
	return pb.NewWorkflowServiceClient(m.Conn)
}

// step returns a task of a graph. Each parent is a ref. The prefix ! waits for the parent to fail, and ? for any outcome.
func step(ref string, parents ...string) *pb.NewTask {
	t := &pb.NewTask{Queue: "g", Ref: ref}
	for _, p := range parents {
		d := &pb.Dependency{Ref: strings.TrimLeft(p, "!?")}
		switch p[0] {
		case '!':
			d.When = pb.Dependency_failure
		case '?':
			d.When = pb.Dependency_any
		}
		t.Dependencies = append(t.Dependencies, d)
	}
	return t
}

func graph(m *rpctest.Member, tasks ...*pb.NewTask) *pb.EnqueueGraphResponse {
	m.T.Helper()
	out, err := workflows(m).EnqueueGraph(m.Ctx(), &pb.EnqueueGraphRequest{Name: "test", Tasks: tasks})
	m.Check(err)
	return out
}

// One invalid task rejects the whole graph. The error names its ref, the field and the allowed values.
func TestInvalidGraphsAreRejected(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Must(m.Queues.DrainQueue(m.Ctx(), &pb.DrainQueueRequest{Name: "drained"}))
		taken := m.Enqueue(&pb.NewTask{Queue: "g", UniqueKey: "k"})[0]
		many := make([]*pb.NewTask, 1001)
		for i := range many {
			many[i] = step(fmt.Sprintf("t%d", i))
		}
		with := func(t *pb.NewTask, change func(*pb.NewTask)) *pb.NewTask { change(t); return t }
		large := func(ref string, n int) *pb.NewTask {
			return with(step(ref), func(t *pb.NewTask) { t.Payload = make([]byte, n) })
		}
		labels := map[string]string{}
		for i := range 30 {
			labels[fmt.Sprintf("label-%d", i)] = strings.Repeat("x", 250)
		}
		heavy := func() (list []*pb.NewTask) {
			for i := range 300 {
				list = append(list, with(step(fmt.Sprint("t", i)), func(t *pb.NewTask) { t.Labels = labels }))
			}
			return list
		}
		for name, x := range map[string]struct {
			code  codes.Code
			want  string
			tasks []*pb.NewTask
		}{
			"empty":         {codes.InvalidArgument, "tasks is required", nil},
			"too many":      {codes.InvalidArgument, "tasks has 1001 tasks, but a graph may have at most 1000", many},
			"payloads":      {codes.InvalidArgument, "a graph may have at most 1048576 in total", []*pb.NewTask{large("a", 1e6), large("b", 100_000)}},
			"bytes":         {codes.InvalidArgument, "a graph may take at most 1228800", heavy()},
			"no ref":        {codes.InvalidArgument, "tasks[1].ref is required", []*pb.NewTask{step("a"), step("")}},
			"nil":           {codes.InvalidArgument, "tasks[0].ref is required", []*pb.NewTask{nil}},
			"bad ref":       {codes.InvalidArgument, `tasks[0].ref "a b" is not a valid name`, []*pb.NewTask{step("a b")}},
			"duplicate ref": {codes.InvalidArgument, `tasks[2].ref "a" duplicates that of tasks[0]`, []*pb.NewTask{step("a"), step("b"), step("a")}},
			"unknown ref":   {codes.InvalidArgument, `task "b": dependencies[1].ref "x" is not a task in the graph`, []*pb.NewTask{step("a"), step("b", "a", "x")}},
			"debounced": {codes.InvalidArgument, `task "a": unique_mode debounce is not allowed in a graph`, []*pb.NewTask{
				{Ref: "a", Queue: "q", UniqueKey: "k", UniqueMode: pb.UniqueMode_debounce, DelaySeconds: 1},
			}},
			"itself": {codes.InvalidArgument, `task "a": dependencies form a cycle: a -> a`, []*pb.NewTask{step("a", "a")}},
			"cycle":  {codes.InvalidArgument, "a -> b -> c -> a", []*pb.NewTask{step("x"), step("a", "c"), step("b", "a", "x"), step("c", "b")}},
			"twice":  {codes.InvalidArgument, `task "b": dependencies[1] lists a a second time`, []*pb.NewTask{step("a"), step("b", "a", "!a")}},
			"field":  {codes.InvalidArgument, `task "b": max_attempts must be at most 10000`, []*pb.NewTask{step("a"), with(step("b"), func(t *pb.NewTask) { t.MaxAttempts = 10_001 })}},
			"queue":  {codes.InvalidArgument, `task "a": queue "?" is not a valid queue name`, []*pb.NewTask{with(step("a"), func(t *pb.NewTask) { t.Queue = "?" })}},
			"when": {codes.InvalidArgument, `task "b": dependencies[0].when 9 is unknown: success, failure or any`,
				[]*pb.NewTask{step("a"), with(step("b", "a"), func(t *pb.NewTask) { t.Dependencies[0].When = 9 })}},
			"policy": {codes.InvalidArgument, `task "a": on_parent_failure 9 is unknown`, []*pb.NewTask{with(step("a"), func(t *pb.NewTask) { t.OnParentFailure = 9 })}},
			"both": {codes.InvalidArgument, `task "b": dependencies[0] has both task_id and ref`,
				[]*pb.NewTask{step("a"), with(step("b", "a"), func(t *pb.NewTask) { t.Dependencies[0].TaskId = taken })}},
			"neither": {codes.InvalidArgument, `task "a": dependencies[0].task_id is required`,
				[]*pb.NewTask{with(step("a"), func(t *pb.NewTask) { t.Dependencies = []*pb.Dependency{{}} })}},
			"no ID": {codes.InvalidArgument, `task "a": dependencies[0].task_id "zz" is not a task ID`,
				[]*pb.NewTask{with(step("a"), func(t *pb.NewTask) { t.Dependencies = []*pb.Dependency{{TaskId: "zz"}} })}},
			"same key": {codes.InvalidArgument, `task "b": unique_key "n" duplicates that of task "a"`,
				[]*pb.NewTask{with(step("a"), func(t *pb.NewTask) { t.UniqueKey = "n" }), with(step("b"), func(t *pb.NewTask) { t.UniqueKey = "n" })}},
			"unknown parent": {codes.NotFound, `task "b": dependencies[0].task_id: no task 0000000000ZZZ`,
				[]*pb.NewTask{step("a"), with(step("b"), func(t *pb.NewTask) { t.Dependencies = []*pb.Dependency{{TaskId: "0000000000ZZZ"}} })}},
			"no batch": {codes.NotFound, `task "b": batch_id: no such batch`,
				[]*pb.NewTask{step("a"), with(step("b", "a"), func(t *pb.NewTask) { t.BatchId = missingID })}},
			"draining": {codes.FailedPrecondition, `task "b": queue: the queue is being drained`,
				[]*pb.NewTask{step("a"), with(step("b", "a"), func(t *pb.NewTask) { t.Queue = "drained" })}},
			"key taken": {codes.AlreadyExists, `task "b": unique_key: the unique key is taken by task ` + taken,
				[]*pb.NewTask{step("a"), with(step("b", "a"), func(t *pb.NewTask) { t.UniqueKey = "k" })}},
			"replaces its parent": {codes.FailedPrecondition, `task "b": unique_key, which the graph depends on and would replace`,
				[]*pb.NewTask{with(step("a"), func(t *pb.NewTask) { t.DependsOn = []string{taken} }),
					with(step("b", "a"), func(t *pb.NewTask) { t.UniqueKey, t.UniqueMode = "k", pb.UniqueMode_replace })}},
		} {
			_, err := workflows(m).EnqueueGraph(m.Ctx(), &pb.EnqueueGraphRequest{Tasks: x.tasks})
			if status.Code(err) != x.code || !strings.Contains(err.Error(), x.want) {
				t.Errorf("%s is refused with %v, want %v %q", name, err, x.code, x.want)
			}
		}
		if n := m.Enqueued("g"); n != 1 {
			t.Errorf("refused graphs made %d tasks", n-1)
		}
		out, err := workflows(m).ListWorkflows(m.Ctx(), &pb.ListWorkflowsRequest{})
		if err != nil || len(out.GetWorkflows()) != 0 {
			t.Errorf("refused graphs made %v, %v", out, err)
		}
	})
}

// Refs are not allowed outside a graph, and dependencies must be valid and distinct.
func TestInvalidDependenciesAreRejected(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		for want, x := range map[string]*pb.NewTask{
			"ref is only allowed in a graph":                   step("a"),
			"dependencies[0].ref is only allowed in a graph":   step("", "a"),
			"dependencies and depends_on have 101 tasks":       {Queue: "g", Dependencies: make([]*pb.Dependency, 101)},
			"dependencies[0].task_id is not a valid task ID":   {Queue: "g", Dependencies: []*pb.Dependency{{TaskId: "0000000000000"}}},
			"dependencies[0] lists 0000000000001 a second tim": {Queue: "g", DependsOn: []string{"0000000000001"}, Dependencies: []*pb.Dependency{{TaskId: "0000000000001"}}},
		} {
			_, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: []*pb.NewTask{x}})
			if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), want) {
				t.Errorf("%v is refused with %v, want %q", x, err, want)
			}
		}
	})
}

// A graph's tasks keep their order, except that parents come first.
func TestGraphOrder(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		out := graph(m, step("d", "b", "c"), step("x"), step("b", "a"), step("c", "a"), step("a"))
		var last string
		for _, ref := range []string{"a", "b", "c", "d", "x"} {
			if id := out.GetTaskIds()[ref]; id <= last {
				t.Errorf("%s is %s, not after %s", ref, id, last)
			} else {
				last = id
			}
		}
		if out.GetWorkflowId() != out.GetTaskIds()["a"] {
			t.Errorf("the workflow is %s, its first task %s", out.GetWorkflowId(), out.GetTaskIds()["a"])
		}
	})
}

// runGraph leases the pending tasks and completes each with a result that includes its ref. The task named in fail is failed permanently
// instead. It returns the parent outcomes that each task received.
func runGraph(m *rpctest.Member, session uint64, fail ...string) map[string][]string {
	m.T.Helper()
	got := map[string][]string{}
	for _, l := range leaseAll(m, session) {
		task := m.Get(l.GetId())
		parents := []string{}
		for _, p := range l.GetRelated().GetParents() {
			parents = append(parents, fmt.Sprintf("%s %v %s", p.GetRef(), p.GetState(), p.GetResult()))
		}
		got[task.GetRef()] = parents
		var err error
		if len(fail) > 0 && fail[0] == task.GetRef() {
			_, err = m.Workers.Fail(m.Ctx(), &pb.FailRequest{TaskId: l.GetId(), Token: l.GetToken(), Failure: &pb.Failure{Message: "no", Permanent: true}})
		} else {
			_, err = m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: l.GetId(), Token: l.GetToken(), Result: []byte("did " + task.GetRef())})
		}
		m.Check(err)
	}
	return got
}

func leaseAll(m *rpctest.Member, session uint64) []*pb.LeasedTask {
	m.T.Helper()
	out, err := m.Workers.Lease(m.Ctx(), &pb.LeaseRequest{SessionId: session, MaxTasks: 100, WaitSeconds: 60})
	m.Check(err)
	return out.GetTasks()
}

func workflow(m *rpctest.Member, id string) *pb.Workflow {
	m.T.Helper()
	out, err := workflows(m).GetWorkflow(m.Ctx(), &pb.GetWorkflowRequest{Id: id})
	m.Check(err)
	return out.GetWorkflow()
}

// Results flow through a diamond, and compensation runs only on failure.
func TestGraphRuns(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		s := m.Session("g")
		id := graph(m, step("a"), step("b", "a"), step("c", "a"), step("d", "b", "c"), step("undo", "!d")).GetWorkflowId()
		ran := map[string][]string{}
		for len(ran) < 4 {
			for ref, parents := range runGraph(m, s) {
				ran[ref] = parents
			}
		}
		want := "map[a:[] b:[a completed did a] c:[a completed did a] d:[b completed did b c completed did c]]"
		if got := fmt.Sprint(ran); got != want {
			t.Errorf("ran %s, want %s", got, want)
		}
		m.Until("the workflow is completed", func() bool { return workflow(m, id).GetState() == pb.Workflow_completed })
		if w := workflow(m, id); w.GetCounts().GetCompleted() != 4 || w.GetCounts().GetCancelled() != 1 || w.GetEndedAt() == nil {
			t.Errorf("the workflow ended as %v", w)
		}

		out := graph(m, step("a"), step("b", "a"), step("c", "b"), step("undo", "!b"), step("always", "?c"))
		runGraph(m, s)
		runGraph(m, s, "b")
		ran = map[string][]string{}
		for len(ran) < 2 {
			for ref, parents := range runGraph(m, s) {
				ran[ref] = parents
			}
		}
		if got, want := fmt.Sprint(ran), "map[always:[c dead_letter ] undo:[b dead_letter ]]"; got != want {
			t.Errorf("after a failure ran %s, want %s", got, want)
		}
		m.Until("the workflow has failed", func() bool { return workflow(m, out.GetWorkflowId()).GetState() == pb.Workflow_failed })
		why, err := m.Tasks.ExplainTask(m.Ctx(), &pb.ExplainTaskRequest{Id: out.GetTaskIds()["c"]})
		if want := fmt.Sprintf(`depends on task %s "b" (dead_letter) and has been a dead letter since`, out.GetTaskIds()["b"]); err != nil || !strings.Contains(why.GetSummary(), want) {
			t.Errorf("explained as %q, %v", why.GetSummary(), err)
		}
		list, err := workflows(m).ListWorkflows(m.Ctx(), &pb.ListWorkflowsRequest{Limit: 1})
		if err != nil || len(list.GetWorkflows()) != 1 || list.GetWorkflows()[0].GetId() != out.GetWorkflowId() || list.GetNextCursor() == "" {
			t.Fatalf("the newest workflow is %v, %v", list, err)
		}
		list, err = workflows(m).ListWorkflows(m.Ctx(), &pb.ListWorkflowsRequest{Cursor: list.GetNextCursor()})
		if err != nil || len(list.GetWorkflows()) != 1 || list.GetWorkflows()[0].GetId() != id {
			t.Errorf("the next page is %v, %v", list, err)
		}
	})
}

// A retried request is applied once, a blocked task's explanation names its parents, and a cancelled workflow ends.
func TestWorkflowCancel(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, rpctest.WithIDsFromOne)
		req := &pb.EnqueueGraphRequest{RequestId: "once", Tasks: []*pb.NewTask{step("a"), step("b"), step("c", "a", "!b")}}
		var ids []string
		for range 2 {
			out, err := workflows(m).EnqueueGraph(m.Ctx(), req)
			m.Check(err)
			ids = append(ids, out.GetWorkflowId(), out.GetTaskIds()["c"])
		}
		if ids[0] != ids[2] || ids[1] != ids[3] {
			t.Errorf("a repeated call made %v", ids)
		}
		why, err := m.Tasks.ExplainTask(m.Ctx(), &pb.ExplainTaskRequest{Id: ids[1]})
		if want := `is waiting for task 0000000000001 "a" to complete (it is pending), task 0000000000002 "b" to fail (it is pending).`; err != nil || !strings.HasSuffix(why.GetSummary(), want) {
			t.Errorf("explained as %q, %v", why.GetSummary(), err)
		}
		cancelled, err := workflows(m).CancelWorkflow(m.Ctx(), &pb.CancelWorkflowRequest{Id: ids[0]})
		if err != nil || cancelled.GetTasks() != 3 {
			t.Fatalf("cancelled %v, %v", cancelled, err)
		}
		m.Until("the workflow is cancelled", func() bool { return workflow(m, ids[0]).GetState() == pb.Workflow_cancelled })
		out, err := workflows(m).GetWorkflow(m.Ctx(), &pb.GetWorkflowRequest{Id: ids[0], WithTasks: true})
		if err != nil || len(out.GetTasks()) != 3 || out.GetTasks()[2].GetReason() != "cancelled" || len(out.GetTasks()[2].GetDependencies()) != 2 {
			t.Errorf("its tasks are %v, %v", out, err)
		}
		for name, call := range map[string]func() error{
			"get": func() error {
				_, err := workflows(m).GetWorkflow(m.Ctx(), &pb.GetWorkflowRequest{Id: ids[1]})
				return err
			},
			"cancel": func() error {
				_, err := workflows(m).CancelWorkflow(m.Ctx(), &pb.CancelWorkflowRequest{Id: ids[1]})
				return err
			},
		} {
			if err := call(); status.Code(err) != codes.NotFound || !strings.Contains(err.Error(), "has the ID of its first task") {
				t.Errorf("%s of a workflow that isn't: %v", name, err)
			}
		}
	})
}

// A task that is enqueued after its parent has finished still gets the parent's result.
func TestChildGetsResultOfFinishedParent(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		s := m.Session("g")
		graph(m, step("a"))
		parent := leaseAll(m, s)[0]
		m.Must(m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: parent.GetId(), Token: parent.GetToken(), Result: []byte("late")}))
		m.Enqueue(&pb.NewTask{Queue: "g", DependsOn: []string{parent.GetId()}})
		child := leaseAll(m, s)[0]
		if p := child.GetRelated().GetParents(); len(p) != 1 || string(p[0].GetResult()) != "late" || p[0].GetRef() != "a" || p[0].GetState() != pb.Task_completed {
			t.Errorf("the child's parents are %v", p)
		}
	})
}

// A follower forwards the requests that enqueue, lease and cancel a graph.
func TestGraphAtFollower(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := servertest.StartGroup(t, 2)
		m := group[1]
		out := graph(m, step("a"), step("b", "a"))
		s := m.Session("g")
		if ran := runGraph(m, s); len(ran) != 1 {
			t.Errorf("ran %v", ran)
		}
		if ran := runGraph(m, s); len(ran["b"]) != 1 || ran["b"][0] != "a completed did a" {
			t.Errorf("ran %v", ran)
		}
		m.Until("the workflow is completed", func() bool { return workflow(m, out.GetWorkflowId()).GetState() == pb.Workflow_completed })
		cancelled, err := workflows(m).CancelWorkflow(m.Ctx(), &pb.CancelWorkflowRequest{Id: out.GetWorkflowId()})
		if err != nil || cancelled.GetTasks() != 0 {
			t.Errorf("cancelled %v, %v", cancelled, err)
		}
		group[0].Until("the follower has it", func() bool {
			got, err := workflows(m).GetWorkflow(m.Ctx(), &pb.GetWorkflowRequest{Id: out.GetWorkflowId(), Stale: true})
			return err == nil && got.GetLag() != nil && got.GetWorkflow().GetCounts().GetCompleted() == 2
		})
	})
}
