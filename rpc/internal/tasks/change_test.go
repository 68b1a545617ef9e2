package tasks_test

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	"github.com/rowlock/rowlock/rpc/internal/tasks"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// oneOfEach creates a task in each relevant state, and returns their IDs by name.
func oneOfEach(m *rpctest.Member) map[string]string {
	m.T.Helper()
	s := m.Session("each")
	names := []string{"completed", "dead", "running", "cancelled", "pending", "scheduled"}
	ids := map[string]string{}
	for _, name := range names {
		t := &pb.NewTask{Queue: "each", Kind: name, Payload: []byte(name), Labels: map[string]string{"name": name}}
		if name == "scheduled" {
			t.DelaySeconds = 3600
		}
		ids[name] = m.Enqueue(t)[0]
	}
	leased := m.Lease(&pb.LeaseRequest{SessionId: s, MaxTasks: 3})
	m.Must(m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: ids["completed"], Token: leased[0].GetToken()}))
	_, err := m.Workers.Fail(m.Ctx(), &pb.FailRequest{TaskId: ids["dead"], Token: leased[1].GetToken(), Failure: &pb.Failure{Message: "broken", Permanent: true}})
	m.Check(err)
	m.Must(m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: []string{ids["cancelled"]}}))
	ids["missing"] = task.ID(1 << 50).String()
	return ids
}

// TestChangesInEveryState checks the effect of each multi-task method on tasks in every state.
func TestChangesInEveryState(t *testing.T) {
	type outcome map[string]codes.Code
	ok, wrong, missing := codes.OK, codes.FailedPrecondition, codes.NotFound
	for name, c := range map[string]struct {
		call  func(m *rpctest.Member, ids []string, request string) ([]*pb.TaskResult, error)
		want  outcome
		after map[string]pb.Task_State
	}{
		"cancel": {
			func(m *rpctest.Member, ids []string, request string) ([]*pb.TaskResult, error) {
				out, err := m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: ids, RequestId: request})
				return out.GetResults(), err
			},
			outcome{"completed": wrong, "dead": ok, "running": ok, "cancelled": ok, "pending": ok, "scheduled": ok, "missing": missing},
			map[string]pb.Task_State{"running": pb.Task_cancelled, "pending": pb.Task_cancelled},
		},
		"retry": {
			func(m *rpctest.Member, ids []string, request string) ([]*pb.TaskResult, error) {
				out, err := m.Tasks.RetryTasks(m.Ctx(), &pb.RetryTasksRequest{Ids: ids, RequestId: request})
				return out.GetResults(), err
			},
			outcome{"completed": wrong, "dead": ok, "running": wrong, "cancelled": ok, "pending": ok, "scheduled": ok, "missing": missing},
			map[string]pb.Task_State{"completed": pb.Task_completed, "dead": pb.Task_pending, "scheduled": pb.Task_pending},
		},
		"move": {
			func(m *rpctest.Member, ids []string, request string) ([]*pb.TaskResult, error) {
				out, err := m.Tasks.MoveTasks(m.Ctx(), &pb.MoveTasksRequest{Ids: ids, Queue: "elsewhere", RequestId: request})
				return out.GetResults(), err
			},
			outcome{"completed": wrong, "dead": ok, "running": wrong, "cancelled": wrong, "pending": ok, "scheduled": ok, "missing": missing},
			map[string]pb.Task_State{"dead": pb.Task_dead_letter, "pending": pb.Task_pending},
		},
		"delete": {
			func(m *rpctest.Member, ids []string, request string) ([]*pb.TaskResult, error) {
				out, err := m.Tasks.DeleteTasks(m.Ctx(), &pb.DeleteTasksRequest{Ids: ids, RequestId: request})
				return out.GetResults(), err
			},
			outcome{"completed": ok, "dead": ok, "running": wrong, "cancelled": ok, "pending": ok, "scheduled": ok, "missing": missing},
			map[string]pb.Task_State{"running": pb.Task_running, "completed": pb.Task_unspecified, "pending": pb.Task_unspecified},
		},
		"delete dead letters": {
			func(m *rpctest.Member, ids []string, request string) ([]*pb.TaskResult, error) {
				out, err := m.Tasks.DeleteTasks(m.Ctx(), &pb.DeleteTasksRequest{
					Ids: ids, RequestId: request, OnlyState: pb.Task_dead_letter,
				})
				return out.GetResults(), err
			},
			outcome{"completed": wrong, "dead": ok, "running": wrong, "cancelled": wrong, "pending": wrong, "scheduled": wrong, "missing": missing},
			map[string]pb.Task_State{"dead": pb.Task_unspecified, "completed": pb.Task_completed, "pending": pb.Task_pending},
		},
		"reset": {
			func(m *rpctest.Member, ids []string, request string) ([]*pb.TaskResult, error) {
				out, err := m.Tasks.ResetTasks(m.Ctx(), &pb.ResetTasksRequest{Ids: ids, RequestId: request})
				return out.GetResults(), err
			},
			outcome{"completed": wrong, "dead": wrong, "running": ok, "cancelled": wrong, "pending": wrong, "scheduled": wrong, "missing": missing},
			map[string]pb.Task_State{"running": pb.Task_pending},
		},
	} {
		t.Run(name, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
				ids := oneOfEach(m)
				var list, names []string
				for name, id := range ids {
					list, names = append(list, id), append(names, name)
				}
				for round := range 2 { // the retry gets the same response
					results, err := c.call(m, list, "request")
					m.Check(err)
					for i, r := range results {
						if got := codes.Code(r.GetError().GetCode()); got != c.want[names[i]] || r.GetId() != list[i] {
							t.Errorf("round %d, %s: %v, want %v", round, names[i], r, c.want[names[i]])
						}
					}
				}
				for name, want := range c.after {
					out, err := m.Tasks.GetTask(m.Ctx(), &pb.GetTaskRequest{Id: ids[name]})
					if want == pb.Task_unspecified {
						if status.Code(err) != codes.NotFound {
							t.Errorf("%s is still there: %v, %v, want NotFound", name, out, err)
						}
					} else if out.GetTask().GetState() != want {
						t.Errorf("%s is %v, want %v", name, out.GetTask().GetState(), want)
					}
				}
			})
		})
	}
}

// A finished task is retried as a new task that refers to it, once per request ID.
func TestRetryFinished(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ids := oneOfEach(m)
		var first string
		for range 2 {
			out, err := m.Tasks.RetryTasks(m.Ctx(), &pb.RetryTasksRequest{Ids: []string{ids["completed"]}, RequestId: "again", UnfinishedOnly: new(false)})
			if err != nil || out.GetResults()[0].GetNewId() == "" {
				t.Fatalf("got %v, error %v", out, err)
			}
			if id := out.GetResults()[0].GetNewId(); first == "" {
				first = id
			} else if id != first {
				t.Errorf("the repeated call made a second task")
			}
		}
		got := m.Get(first)
		if got.GetState() != pb.Task_pending || got.GetRetryOf() != ids["completed"] || string(got.GetPayload()) != "completed" ||
			got.GetLabels()["name"] != "completed" {
			t.Errorf("the new task: %v", got)
		}
	})
}

// Tasks that are retried together keep their dependencies, in whatever order the request lists them.
func TestRetryChildFirst(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		s := m.Session("q")
		out, err := workflows(m).EnqueueGraph(m.Ctx(), &pb.EnqueueGraphRequest{Tasks: []*pb.NewTask{
			{Ref: "parent", Queue: "q"}, {Ref: "child", Queue: "q", Dependencies: []*pb.Dependency{{Ref: "parent"}}},
		}})
		m.Check(err)
		parent, child := out.GetTaskIds()["parent"], out.GetTaskIds()["child"]
		l := m.Lease(&pb.LeaseRequest{SessionId: s})[0]
		m.Must(m.Workers.Fail(m.Ctx(), &pb.FailRequest{TaskId: parent, Token: l.GetToken(), Failure: &pb.Failure{Permanent: true}}))
		m.Until("the child has died", func() bool { return m.Get(child).GetState() == pb.Task_dead_letter })
		retried, err := m.Tasks.RetryTasks(m.Ctx(), &pb.RetryTasksRequest{Ids: []string{child, parent}})
		if err != nil || retried.GetResults()[0].GetId() != child || retried.GetResults()[1].GetId() != parent {
			t.Fatalf("got %v, error %v", retried, err)
		}
		if got := m.Get(child); got.GetState() != pb.Task_blocked {
			t.Errorf("the child is %v", got.GetState())
		}
	})
}

// A finished task can be retried or corrected while its own unique window still holds the key. The new task inherits the rest of the
// window.
func TestRetryWithinWindow(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		s := m.Session("q")
		wanted := &pb.NewTask{Queue: "q", UniqueKey: "k", UniqueWindowSeconds: 3600, UniqueMode: pb.UniqueMode_return}
		last := m.Enqueue(wanted)[0]
		for _, again := range []func() ([]*pb.TaskResult, error){
			func() ([]*pb.TaskResult, error) {
				out, err := m.Tasks.RetryTasks(m.Ctx(), &pb.RetryTasksRequest{Ids: []string{last}, UnfinishedOnly: new(false)})
				return out.GetResults(), err
			},
			func() ([]*pb.TaskResult, error) {
				return correctWith(m, retryOptions{unfinishedOnly: new(false)}, last), nil
			},
		} {
			l := m.Lease(&pb.LeaseRequest{SessionId: s})[0]
			m.Must(m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: last, Token: l.GetToken()}))
			results, err := again()
			if err != nil || results[0].GetError().GetCode() != 0 || results[0].GetNewId() == "" {
				t.Fatalf("got %v, error %v", results, err)
			}
			last = results[0].GetNewId()
		}
		l := m.Lease(&pb.LeaseRequest{SessionId: s})[0]
		m.Must(m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: last, Token: l.GetToken()}))
		if got := m.Enqueue(wanted)[0]; got != last {
			t.Errorf("within the window the key is held by %s, want %s", got, last)
		}
	})
}

// A retried request returns the tasks that it created earlier, even if more of its tasks have become correctable since.
func TestCorrectRetryKeepsEarlierResults(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		// Commands are sorted by ID, and the running task's ID lies between these two.
		testCorrectRetryKeepsEarlierResults(t, "dead")
		testCorrectRetryKeepsEarlierResults(t, "cancelled")
	})
}

func testCorrectRetryKeepsEarlierResults(t *testing.T, other string) {
	m := servertest.Start(t)
	ids := oneOfEach(m)
	call := func() []*pb.TaskResult {
		t.Helper()
		out, err := m.Tasks.CorrectTasks(m.Ctx(), &pb.CorrectTasksRequest{RequestId: "again", Corrections: []*pb.Correction{
			{Id: ids["running"], Payload: []byte("1")}, {Id: ids[other], Payload: []byte("2")},
		}})
		m.Check(err)
		return out.GetResults()
	}
	first := call()
	m.Must(m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: []string{ids["running"]}}))
	second := call()
	if codes.Code(first[0].GetError().GetCode()) != codes.FailedPrecondition || first[1].GetNewId() == "" || second[1].GetNewId() != first[1].GetNewId() {
		t.Errorf("%v, and then %v", first, second)
	}
	if got := m.Get(second[0].GetNewId()); got.GetRetryOf() != ids["running"] || string(got.GetPayload()) != "1" {
		t.Errorf("what ran at first was corrected to %v", got)
	}
}

// A task that is leased while it is being corrected runs once, unchanged.
func TestCorrectRacesWithLease(t *testing.T) { rpctest.Simulate(t, testCorrectRacesWithLease) }

func testCorrectRacesWithLease(t *testing.T) {
	for _, ends := range []bool{false, true} {
		m := servertest.Start(t)
		session, id := m.Session("q"), m.Enqueue(&pb.NewTask{Queue: "q", Payload: []byte("old")})[0]
		var ran []string
		busy := &rpctest.BusyNode{Node: m.Node, Meanwhile: func() {
			for _, l := range m.Lease(&pb.LeaseRequest{SessionId: session, MaxTasks: 2}) {
				ran = append(ran, string(l.GetPayload()))
				if !ends {
					continue
				}
				if _, err := m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: l.GetId(), Token: l.GetToken()}); err != nil {
					t.Error(err)
				}
			}
		}}
		service := tasks.New(busy, m.WorkService, time.Now)
		correct := &pb.CorrectTasksRequest{Corrections: []*pb.Correction{{Id: id, Payload: []byte("new")}}}
		out, err := service.CorrectTasks(node.BeginCall(m.Ctx(), m.Node.Timeline()), correct)
		if err != nil || codes.Code(out.GetResults()[0].GetError().GetCode()) != codes.FailedPrecondition || out.GetResults()[0].GetNewId() != "" {
			t.Errorf("corrected although a worker has it: %v, %v", out, err)
		}
		for _, l := range m.Lease(&pb.LeaseRequest{SessionId: session}) {
			ran = append(ran, string(l.GetPayload()))
		}
		if !slices.Equal(ran, []string{"old"}) {
			t.Errorf("ended meanwhile: %v; what ran: %q", ends, ran)
		}
	}
}

// TestCorrectInWorkflowOrBatch checks that a task of a workflow or batch is corrected in place, and that the workflow or batch continues
// with it.
func TestCorrectInWorkflowOrBatch(t *testing.T) { rpctest.Simulate(t, testCorrectInWorkflowOrBatch) }

func testCorrectInWorkflowOrBatch(t *testing.T) {
	m := servertest.Start(t)
	b := createBatch(m, &pb.CreateBatchRequest{OnSuccess: &pb.NewTask{Queue: "ops", Kind: "report"}})
	row := m.Enqueue(&pb.NewTask{Queue: "q", Payload: []byte("bad"), BatchId: b.GetId(), MaxAttempts: 1})[0]
	graph, err := workflows(m).EnqueueGraph(m.Ctx(), &pb.EnqueueGraphRequest{Tasks: []*pb.NewTask{
		{Ref: "ship", Queue: "q", Payload: []byte("bad"), MaxAttempts: 1}, {Ref: "mail", Queue: "q", Dependencies: []*pb.Dependency{{Ref: "ship"}}},
	}})
	m.Check(err)
	m.Must(m.Batches.CloseBatch(m.Ctx(), &pb.CloseBatchRequest{Id: b.GetId()}))
	ship, session := graph.GetTaskIds()["ship"], m.Session("q", "r", "ops")
	for _, l := range m.Lease(&pb.LeaseRequest{SessionId: session, MaxTasks: 5}) {
		m.Must(m.Workers.Fail(m.Ctx(), &pb.FailRequest{TaskId: l.GetId(), Token: l.GetToken()}))
	}
	correct := &pb.CorrectTasksRequest{RequestId: "twice", Corrections: []*pb.Correction{
		{Id: row, Payload: []byte("good")}, {Id: ship, Payload: []byte("good"), Queue: "r", Priority: proto.Uint32(8), TimeoutSeconds: proto.Float64(7)},
	}}
	var leased []*pb.LeasedTask
	for range 2 { // at the retry, the tasks are running
		out, err := m.Tasks.CorrectTasks(m.Ctx(), correct)
		if err != nil || out.GetResults()[0].GetNewId() != row || out.GetResults()[1].GetNewId() != ship || out.GetResults()[0].GetError() != nil {
			t.Fatalf("got %v, error %v", out, err)
		}
		leased = append(leased, m.Lease(&pb.LeaseRequest{SessionId: session, MaxTasks: 5})...)
	}
	if got := m.Get(ship); got.GetQueue() != "r" || got.GetPriority() != 8 || got.GetTimeoutSeconds() != 7 || len(got.GetErrors()) != 1 {
		t.Errorf("the corrected step: %v", got)
	}
	m.Must(m.Tasks.RetryTasks(m.Ctx(), &pb.RetryTasksRequest{Ids: []string{graph.GetTaskIds()["mail"]}}))
	for _, l := range leased {
		if string(l.GetPayload()) != "good" {
			t.Errorf("runs with %q", l.GetPayload())
		}
		m.Must(m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: l.GetId(), Token: l.GetToken()}))
	}
	if len(leased) != 2 {
		t.Errorf("these ran: %v", leased)
	}
	m.Until("the next step is ready", func() bool { return m.Get(graph.GetTaskIds()["mail"]).GetState() == pb.Task_pending })
	m.Until("the batch calls back", func() bool {
		got := batch(m, b.GetId())
		return got.GetCompleted() == 1 && got.GetTotal() == 1 && got.GetOnSuccess().GetState() == pb.BatchCallback_enqueued
	})
}

// Correcting a dead letter fails, and leaves it unchanged, if another task has taken its unique key.
func TestCorrectWithTakenKey(t *testing.T) { rpctest.Simulate(t, testCorrectWithTakenKey) }

func testCorrectWithTakenKey(t *testing.T) {
	m := servertest.Start(t)
	s := m.Session("q")
	dead := m.Enqueue(&pb.NewTask{Queue: "q", UniqueKey: "k"})[0]
	l := m.Lease(&pb.LeaseRequest{SessionId: s})[0]
	m.Must(m.Workers.Fail(m.Ctx(), &pb.FailRequest{TaskId: dead, Token: l.GetToken(), Failure: &pb.Failure{Permanent: true}}))
	m.Enqueue(&pb.NewTask{Queue: "q", UniqueKey: "k"})
	out, err := m.Tasks.CorrectTasks(m.Ctx(), &pb.CorrectTasksRequest{Corrections: []*pb.Correction{{Id: dead, Payload: []byte("x")}}})
	if err != nil || codes.Code(out.GetResults()[0].GetError().GetCode()) != codes.AlreadyExists || out.GetResults()[0].GetNewId() != "" {
		t.Errorf("got %v, error %v", out, err)
	}
	if got := m.Get(dead); got.GetState() != pb.Task_dead_letter {
		t.Errorf("the dead letter is %v", got.GetState())
	}
}

func TestReschedule(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ids := oneOfEach(m)
		for name, c := range map[string]struct {
			req  *pb.RescheduleTaskRequest
			want codes.Code
		}{
			"later":        {&pb.RescheduleTaskRequest{Id: ids["pending"], DelaySeconds: 100}, codes.OK},
			"now":          {&pb.RescheduleTaskRequest{Id: ids["scheduled"]}, codes.OK},
			"priority":     {&pb.RescheduleTaskRequest{Id: ids["scheduled"], Priority: proto.Uint32(9)}, codes.OK},
			"running":      {&pb.RescheduleTaskRequest{Id: ids["running"]}, codes.FailedPrecondition},
			"completed":    {&pb.RescheduleTaskRequest{Id: ids["completed"]}, codes.FailedPrecondition},
			"missing":      {&pb.RescheduleTaskRequest{Id: ids["missing"]}, codes.NotFound},
			"bad priority": {&pb.RescheduleTaskRequest{Id: ids["pending"], Priority: proto.Uint32(10)}, codes.InvalidArgument},
			"negative":     {&pb.RescheduleTaskRequest{Id: ids["pending"], DelaySeconds: -1}, codes.InvalidArgument},
			"no ID":        {&pb.RescheduleTaskRequest{}, codes.InvalidArgument},
		} {
			if _, err := m.Tasks.RescheduleTask(m.Ctx(), c.req); status.Code(err) != c.want {
				t.Errorf("%s: %v, want %v", name, err, c.want)
			}
		}
		if got := m.Get(ids["pending"]); got.GetState() != pb.Task_scheduled || got.GetRunAt() == nil {
			t.Errorf("put off: %v", got)
		}
		if got := m.Get(ids["scheduled"]); got.GetPriority() != 9 {
			t.Errorf("preferred: %v", got)
		}
	})
}

func TestInterruptionsAreKept(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		const want = 5
		m := servertest.Start(t)
		ids, session := m.Enqueue(rpctest.Some(1, "q")...), m.Session("q")
		var last *pb.Task
		for range 6 {
			m.Lease(&pb.LeaseRequest{SessionId: session, MaxTasks: 1})
			last = m.Get(ids[0])
			m.Must(m.Tasks.ResetTasks(m.Ctx(), &pb.ResetTasksRequest{Ids: ids}))
		}
		m.CancelAll(ids...)
		got := m.Get(ids[0]).GetInterruptions()
		if len(got) != want {
			t.Fatalf("got %v, want %d interruptions", got, want)
		}
		if i := got[want-1]; !i.GetStartedAt().AsTime().Equal(last.GetStartedAt().AsTime()) || i.GetAttempt() != 1 ||
			i.GetWorkerId() != last.GetWorkerId() || i.GetEndedAt().AsTime().Before(i.GetStartedAt().AsTime()) {
			t.Errorf("the last interruption is %v, for the lease of %v", i, last)
		}
	})
}
