package tasks_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// importReasons returns the error reason of each result, or "" if its task was imported.
func importReasons(results []*pb.ImportResult) (reasons []string) {
	for _, r := range results {
		reasons = append(reasons, r.GetError().GetReason())
	}
	return reasons
}

// TestImportIsExact exports, deletes and imports tasks in several live states, and checks that they are unchanged.
func TestImportIsExact(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		rich := &pb.NewTask{
			Queue: "q", Kind: "k", Payload: []byte{0, 0xff, '\n'}, Priority: proto.Uint32(0), DelaySeconds: 3600, MaxAttempts: 7, MaxWorkerDeaths: 2,
			TimeoutSeconds: 12.5, TtlSeconds: 7200, UniqueKey: "u", UniqueWindowSeconds: 9000, FairKey: "tenant", Labels: map[string]string{"a": "b"},
			TraceContext: "00-1-2-01", Backoff: &pb.Backoff{InitialSeconds: 2, MaximumSeconds: 60, Multiplier: 1.5},
			SingletonKey: "s", StickyKey: "st", Require: map[string]string{"zone": "x"},
		}
		parent := m.Enqueue(&pb.NewTask{Queue: "later", DelaySeconds: 3600})[0]
		child := &pb.NewTask{
			Queue: "q", Kind: "child", Dependencies: []*pb.Dependency{{TaskId: parent, When: pb.Dependency_any}}, OnParentFailure: pb.ParentFailure_cancel,
		}
		ids := append(m.Enqueue(rich, child), oneOfEach(m)["dead"])
		before := map[string]*pb.Task{}
		var tasks []*pb.Task
		for _, id := range ids {
			before[id] = m.Get(id)
			tasks = append(tasks, before[id])
		}
		m.Delete(ids...)
		for range 2 { // the retry gets the recorded response
			for i, r := range m.Import(&pb.ImportTasksRequest{Tasks: tasks, RequestId: "import"}) {
				if r.GetError() != nil || r.GetId() != ids[i] || r.GetState() != tasks[i].GetState() {
					t.Fatalf("got %v", r)
				}
			}
		}
		for id, want := range before {
			want.Token, want.StartedAt = 0, nil // these belonged to its former lease
			if got := m.Get(id); !proto.Equal(got, want) {
				t.Errorf("put back:\n got %v\nwant %v", got, want)
			}
		}
		if got := importReasons(m.Import(&pb.ImportTasksRequest{Tasks: tasks})); strings.Join(got, " ") != "task_exists task_exists task_exists" {
			t.Fatalf("once more: %v", got)
		}
	})
}

// TestImportStates imports tasks that were exported in every state.
func TestImportStates(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		one := func(n int, state pb.Task_State) *pb.Task {
			return &pb.Task{
				Id: task.ID(n).String(), Queue: "q", State: state, Attempt: 3, RetryCount: 2, MaxAttempts: 5,
				Errors: []*pb.TaskError{{Attempt: 2, Cause: "failed", Message: "no"}},
			}
		}
		all := []*pb.Task{
			one(11, pb.Task_pending), one(12, pb.Task_scheduled), one(13, pb.Task_running), one(14, pb.Task_completed), one(15, pb.Task_cancelled),
			one(16, pb.Task_dead_letter), one(17, pb.Task_blocked),
		}
		all[6].DependsOn = []string{task.ID(9).String()}
		dry := importReasons(m.Import(&pb.ImportTasksRequest{Tasks: all, DryRun: true}))
		want := "   finished finished  parent_missing"
		if strings.Join(dry, " ") != want {
			t.Fatalf("dry run: %q", dry)
		}
		if _, err := m.Tasks.GetTask(m.Ctx(), &pb.GetTaskRequest{Id: all[0].GetId()}); status.Code(err) != codes.NotFound {
			t.Fatalf("a dry run changes something: %v, want NotFound", err)
		}
		if got := importReasons(m.Import(&pb.ImportTasksRequest{Tasks: all})); strings.Join(got, " ") != want {
			t.Fatalf("%q", got)
		}
		for id, attempt := range map[int]uint32{11: 3, 12: 3, 13: 2, 16: 3} {
			got := m.Get(task.ID(id).String())
			state := pb.Task_pending
			if id == 16 {
				state = pb.Task_dead_letter
			}
			if got.GetState() != state || got.GetAttempt() != attempt || got.GetRetryCount() != 2 || len(got.GetErrors()) != 1 {
				t.Errorf("task %d: %v", id, got)
			}
		}
		rerun := m.Import(&pb.ImportTasksRequest{Tasks: all[3:5], Rerun: true})
		if got := importReasons(rerun); strings.Join(got, "") != "" {
			t.Fatalf("rerun: %v", rerun)
		}
		if got := m.Get(all[3].GetId()); got.GetState() != pb.Task_pending || got.GetAttempt() != 0 || got.GetRetryCount() != 0 {
			t.Fatalf("rerun: %v", got)
		}
		if next := m.Enqueue(&pb.NewTask{Queue: "q"})[0]; next <= all[5].GetId() {
			t.Fatalf("a new task has the ID %s, below imported ones", next)
		}
	})
}

// TestImportConflicts checks which existing tasks an import replaces, and the errors for the others.
func TestImportConflicts(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ids := oneOfEach(m)
		parent := m.Enqueue(&pb.NewTask{Queue: "later", DelaySeconds: 3600})[0]
		m.Enqueue(&pb.NewTask{Queue: "each", DependsOn: []string{parent}}, &pb.NewTask{Queue: "other", UniqueKey: "k"})
		var tasks []*pb.Task
		for _, id := range []string{ids["pending"], ids["scheduled"], ids["dead"], ids["running"], ids["completed"], ids["cancelled"], parent} {
			tasks = append(tasks, &pb.Task{Id: id, Queue: "again", State: pb.Task_pending, Payload: []byte("again")})
		}
		holder := m.Enqueue(&pb.NewTask{Queue: "other", UniqueKey: "l"})[0]
		tasks = append(tasks, &pb.Task{Id: task.ID(1000).String(), Queue: "other", State: pb.Task_pending, UniqueKey: "l"},
			&pb.Task{Id: task.ID(1 << 60).String(), Queue: "other", State: pb.Task_pending})
		results := m.Import(&pb.ImportTasksRequest{Tasks: tasks, OnConflict: pb.ImportTasksRequest_replace})
		want := "   task_exists task_exists task_exists has_dependants unique_taken id_out_of_range"
		if got := strings.Join(importReasons(results), " "); got != want {
			t.Fatalf("replace:\n got %q\nwant %q", got, want)
		}
		if results[7].GetHolderId() != holder || results[4].GetState() != pb.Task_completed || results[3].GetState() != pb.Task_running {
			t.Fatalf("what is in the way: %v", results)
		}
		for _, name := range []string{"pending", "scheduled", "dead"} {
			if got := m.Get(ids[name]); got.GetQueue() != "again" || got.GetState() != pb.Task_pending || string(got.GetPayload()) != "again" {
				t.Errorf("replaced %s: %v", name, got)
			}
		}
	})
}

// TestImportParentAndChild imports a parent and its child, with the child listed first.
func TestImportParentAndChild(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		parent := m.Enqueue(&pb.NewTask{Queue: "q", Kind: "parent"})[0]
		child := m.Enqueue(&pb.NewTask{Queue: "q", Kind: "child", DependsOn: []string{parent}})[0]
		tasks := []*pb.Task{m.Get(child), m.Get(parent)}
		m.Delete(child, parent)
		if got := importReasons(m.Import(&pb.ImportTasksRequest{Tasks: tasks[:1]})); got[0] != "parent_missing" {
			t.Fatalf("a child without its parent: %v", got)
		}
		if got := importReasons(m.Import(&pb.ImportTasksRequest{Tasks: tasks})); strings.Join(got, "") != "" {
			t.Fatal(got)
		}
		leased := m.Lease(&pb.LeaseRequest{SessionId: m.Session("q"), MaxTasks: 2})
		if len(leased) != 1 || leased[0].GetId() != parent {
			t.Fatalf("leased: %v", leased)
		}
		m.Must(m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: parent, Token: leased[0].GetToken()}))
		m.Until("the child is pending", func() bool { return m.Get(child).GetState() == pb.Task_pending })
	})
}

// TestConcurrentImportsImportEachTaskOnce runs several concurrent imports of the same tasks.
func TestConcurrentImportsImportEachTaskOnce(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		const n, callers = 600, 3
		var tasks []*pb.Task
		for i := range n {
			tasks = append(tasks, &pb.Task{Id: task.ID(10 + i).String(), Queue: "q", State: pb.Task_pending, Payload: make([]byte, 2000)})
		}
		var wg sync.WaitGroup
		back := make([]int, callers)
		for c := range callers {
			wg.Go(func() {
				out, err := m.Tasks.ImportTasks(m.Ctx(), &pb.ImportTasksRequest{Tasks: tasks, RequestId: fmt.Sprint(c)})
				if err != nil {
					t.Error(err)
					return
				}
				for _, reason := range importReasons(out.GetResults()) {
					switch reason {
					case "":
						back[c]++
					case "task_exists":
					default:
						t.Errorf("refused: %s", reason)
					}
				}
			})
		}
		wg.Wait()
		if sum := back[0] + back[1] + back[2]; sum != n || m.Enqueued("q") != n {
			t.Fatalf("%d tasks came back %v times, and the queue has %d", n, back, m.Enqueued("q"))
		}
	})
}

// TestInvalidImportsAreRejected checks that an invalid task fails the whole request, with one sentence that names the field.
func TestInvalidImportsAreRejected(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		good := func(change func(*pb.Task)) []*pb.Task {
			one := &pb.Task{Id: task.ID(7).String(), Queue: "q", State: pb.Task_pending}
			change(one)
			return []*pb.Task{one}
		}
		for want, req := range map[string]*pb.ImportTasksRequest{
			"tasks is required":        {},
			"id is required":           {Tasks: good(func(t *pb.Task) { t.Id = "" })},
			"not a task ID":            {Tasks: good(func(t *pb.Task) { t.Id = "nothing" })},
			"IDs start at 1":           {Tasks: good(func(t *pb.Task) { t.Id = task.ID(0).String() })},
			"state is required":        {Tasks: good(func(t *pb.Task) { t.State = 0 })},
			"queue is required":        {Tasks: good(func(t *pb.Task) { t.Queue = "" })},
			"origin_queue":             {Tasks: good(func(t *pb.Task) { t.OriginQueue = "no queue" })},
			"read without its payload": {Tasks: good(func(t *pb.Task) { t.PayloadBytes = 3 })},
			"priority must be":         {Tasks: good(func(t *pb.Task) { t.Priority = 10 })},
			"errors[0].cause":          {Tasks: good(func(t *pb.Task) { t.Errors = []*pb.TaskError{{Cause: "bad luck"}} })},
			"reason":                   {Tasks: good(func(t *pb.Task) { t.State, t.Reason = pb.Task_dead_letter, "bad luck" })},
			"missing from dependencies": {Tasks: good(func(t *pb.Task) {
				t.State = pb.Task_blocked
				t.DependsOn = []string{task.ID(3).String()}
				t.Dependencies = []*pb.Dependency{{TaskId: task.ID(4).String()}}
			})},
			"on_conflict 9":                         {OnConflict: 9, Tasks: good(func(*pb.Task) {})},
			"at most 1000":                          {Tasks: make([]*pb.Task, 1001)},
			"worker_deaths must be":                 {Tasks: good(func(t *pb.Task) { t.WorkerDeaths = 256 })},
			"tasks[1].id":                           {Tasks: append(good(func(*pb.Task) {}), &pb.Task{})},
			"enqueued_at must be between the years": {Tasks: good(func(t *pb.Task) { t.EnqueuedAt = &timestamppb.Timestamp{Seconds: -1} })},
		} {
			_, err := m.Tasks.ImportTasks(m.Ctx(), req)
			if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), want) {
				t.Errorf("want %q, got %v", want, err)
			}
		}
	})
}

// TestImportOfIDsThatFollowTheClock imports into a cluster that has been idle for a day. One task is from a cluster that elected a leader
// just now, and the other from a cluster whose clock was once years ahead.
func TestImportOfIDsThatFollowTheClock(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		var offset atomic.Int64
		offset.Store(int64(20 * 365 * 24 * time.Hour)) // IDs of the year 2000 would be in the range of alternative IDs
		clock := func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
		m := servertest.Start(t, func(c *rpctest.Config) { c.Node.Now, c.Now = clock, clock })
		idAt := func(at time.Time) string { return task.ID(at.Unix() << 20).String() }
		offset.Add(int64(24 * time.Hour))
		now := clock()
		var tasks []*pb.Task
		for _, at := range []time.Time{now, now.AddDate(9, 0, 0)} {
			tasks = append(tasks, &pb.Task{Id: idAt(at), Queue: "q", State: pb.Task_pending, EnqueuedAt: timestamppb.New(now.Add(-time.Minute))})
		}
		for _, c := range []struct {
			dry  bool
			want string
		}{{true, " "}, {false, " "}, {false, "task_exists task_exists"}} {
			got := m.Import(&pb.ImportTasksRequest{Tasks: tasks, DryRun: c.dry})
			if strings.Join(importReasons(got), " ") != c.want || got[0].GetNewId() != "" || got[1].GetNewId() == "" {
				t.Errorf("got %v, want the reasons %q, and a new ID only for the second task", got, c.want)
			}
		}
	})
}

// TestImportFromAnotherCluster imports tasks into a cluster that has used their IDs for its own tasks. No task may be mistaken for another,
// and dependencies must be preserved. A second import must recognize every task, whatever has happened to it or to the task that had its
// ID.
func TestImportFromAnotherCluster(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		from, to := servertest.Start(t, rpctest.WithIDsFromOne), servertest.Start(t, rpctest.WithIDsFromOne)
		later := func(kind string, more ...string) *pb.NewTask {
			return &pb.NewTask{Queue: "q", Kind: kind, DelaySeconds: 3600, DependsOn: more}
		}
		own := to.Enqueue(later("own"), later("own"), later("own"), later("own"), later("own"), later("own"))
		parent := from.Enqueue(later("parent"))[0]
		ids := append(from.Enqueue(later("child", parent), later("child", parent)), parent)
		ids = append(ids, oneOfEach(from)["dead"])
		var tasks []*pb.Task
		for _, id := range ids {
			tasks = append(tasks, from.Get(id))
		}
		dry := to.Import(&pb.ImportTasksRequest{Tasks: tasks, DryRun: true})
		if got := strings.Join(importReasons(dry), " "); got != "parent_missing parent_missing  " || dry[0].GetMissingParentIds()[0] != parent {
			t.Errorf("a dry run, of each task alone: %q, %v", got, dry)
		}
		moved := map[string]string{}
		take := func(in []*pb.Task, want string, parents ...*pb.ImportTasksRequest_Parent) {
			t.Helper()
			results := to.Import(&pb.ImportTasksRequest{Tasks: in, Parents: parents, OnConflict: pb.ImportTasksRequest_replace, RequestId: fmt.Sprint(len(moved), want)})
			if got := strings.Join(importReasons(results), " "); got != want {
				t.Fatalf("%q, want %q: %v", got, want, results)
			}
			for i, r := range results {
				if r.GetId() != in[i].GetId() || r.GetNewId() == r.GetId() || moved[r.GetId()] != "" && moved[r.GetId()] != r.GetNewId() {
					t.Errorf("task %s: %v, it was %s before", in[i].GetId(), r, moved[r.GetId()])
				}
				moved[r.GetId()] = r.GetNewId()
			}
		}
		take(tasks[2:], " ")
		take(tasks[:1], "parent_missing")
		take(tasks[:2], " ", &pb.ImportTasksRequest_Parent{Id: parent, EnqueuedAt: tasks[2].GetEnqueuedAt()})
		for i, id := range own {
			if got := to.Get(id); got.GetKind() != "own" {
				t.Errorf("the cluster's own task %d is %v", i, got)
			}
		}
		for i, was := range tasks {
			here := was.GetId()
			if id := moved[here]; id != "" {
				here = id
			}
			got := to.Get(here)
			if got.GetKind() != was.GetKind() || got.GetState() != was.GetState() || i < 2 && got.GetDependsOn()[0] != moved[parent] {
				t.Errorf("%v has become %v", was, got)
			}
		}
		if moved[parent] == "" {
			t.Error("no task had to move")
		}

		// End the child and delete the task that had its ID. A second import must still create no duplicates.
		from.Must(to.Tasks.CancelTasks(to.Ctx(), &pb.CancelTasksRequest{Ids: []string{moved[ids[0]], ids[0]}}))
		to.Delete(ids[0], parent)
		before := to.Enqueued("q")
		again := to.Import(&pb.ImportTasksRequest{Tasks: tasks})
		if got := strings.Join(importReasons(again), " "); got != "task_exists task_exists task_exists task_exists" || to.Enqueued("q") != before {
			t.Errorf("once more: %q: %v", got, again)
		}
		if next := to.Enqueue(later("own"))[0]; next <= moved[parent] {
			t.Errorf("a new task has the ID %s, below imported ones", next)
		}
	})
}

// TestConcurrentImportsFromSeveralClusters concurrently imports tasks with the same IDs from several clusters while others are enqueued,
// and checks that none is lost.
func TestConcurrentImportsFromSeveralClusters(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		const n, clusters = 300, 4
		var wg sync.WaitGroup
		for c := range clusters {
			wg.Go(func() {
				var tasks []*pb.Task
				for i := range n {
					tasks = append(tasks, &pb.Task{
						Id: task.ID(1 + i).String(), Queue: "q", State: pb.Task_pending, Payload: make([]byte, 2000),
						EnqueuedAt: &timestamppb.Timestamp{Seconds: int64(1000 + c)},
					})
				}
				out, err := m.Tasks.ImportTasks(m.Ctx(), &pb.ImportTasksRequest{Tasks: tasks, RequestId: fmt.Sprint(c)})
				if err != nil || strings.Join(importReasons(out.GetResults()), "") != "" {
					t.Errorf("cluster %d: %v, %v", c, err, importReasons(out.GetResults()))
				}
			})
		}
		wg.Go(func() {
			for range n {
				m.Enqueue(&pb.NewTask{Queue: "q"})
			}
		})
		wg.Wait()
		if got := m.Enqueued("q"); got != n*(clusters+1) {
			t.Errorf("%d tasks are there, want %d", got, n*(clusters+1))
		}
	})
}

// TestImportWarnsOfExpiredDeadLetters checks that exactly the tasks with a warning are then deleted.
func TestImportWarnsOfExpiredDeadLetters(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		_, err := m.Queues.SetQueue(m.Ctx(), &pb.SetQueueRequest{Name: "brief", Settings: &pb.QueueSettings{DeadLetterRetentionSeconds: 60}})
		m.Check(err)
		old := timestamppb.New(time.Now().Add(-time.Minute))
		const expired = 2 // the first tasks
		tasks := []*pb.Task{
			{Queue: "brief", State: pb.Task_dead_letter, FinishedAt: old},
			{Queue: "brief", State: pb.Task_dead_letter, FinishedAt: old, OriginQueue: "q"},
			{Queue: "q", State: pb.Task_dead_letter, FinishedAt: old, OriginQueue: "brief"},
			{Queue: "brief", State: pb.Task_dead_letter, FinishedAt: timestamppb.Now()},
			{Queue: "brief", State: pb.Task_dead_letter},
			{Queue: "brief", State: pb.Task_completed, FinishedAt: old},
		}
		for i := range tasks {
			tasks[i].Id = task.ID(i + 1).String()
		}
		for _, dryRun := range []bool{true, false, false} { // the last request is a retry
			for i, r := range m.Import(&pb.ImportTasksRequest{Tasks: tasks, Rerun: true, DryRun: dryRun, RequestId: "import"}) {
				warned := strings.Contains(r.GetWarning(), "dead_letter_retention_seconds")
				if r.GetError() != nil || warned != (i < expired) {
					t.Errorf("dry run %t, task %d: got %v", dryRun, i, r)
				}
			}
		}
		if r := m.Import(&pb.ImportTasksRequest{Tasks: tasks[:1]})[0]; r.GetError() == nil || r.GetWarning() != "" {
			t.Errorf("an existing task: got %v, want an error and no warning", r)
		}
		time.Sleep(5 * time.Second)
		for i := range tasks {
			_, err := m.Tasks.GetTask(m.Ctx(), &pb.GetTaskRequest{Id: tasks[i].GetId()})
			if deleted := status.Code(err) == codes.NotFound; deleted != (i < expired) {
				t.Errorf("task %d: got %v", i, err)
			}
		}
	})
}
