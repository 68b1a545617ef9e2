package tasks_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// copyFunc retries one task.
type copyFunc func(m *rpctest.Member, o retryOptions, id string) *pb.TaskResult

func copyMethods() map[string]copyFunc {
	return map[string]copyFunc{
		"retry":       func(m *rpctest.Member, o retryOptions, id string) *pb.TaskResult { return retryWith(m, o, id)[0] },
		"correct":     func(m *rpctest.Member, o retryOptions, id string) *pb.TaskResult { return correctWith(m, o, id)[0] },
		"from a step": rewindWith,
	}
}

func rewindWith(m *rpctest.Member, o retryOptions, id string) *pb.TaskResult {
	out, err := m.Steps().RetryFromStep(m.Ctx(), &pb.RetryFromStepRequest{
		TaskId: id, Name: "look up", RequestId: o.request, UnfinishedOnly: o.unfinishedOnly,
	})
	if err != nil {
		return &pb.TaskResult{Id: id, Error: fault.Part(err)}
	}
	return &pb.TaskResult{Id: id, NewId: out.GetTaskId()}
}

// eachCopy runs a test for each method that copies a task, with a cancelled task that has recorded the step "look up".
func eachCopy(t *testing.T, test func(t *testing.T, m *rpctest.Member, retry copyFunc, id string)) {
	for name, method := range copyMethods() {
		t.Run(name, func(t *testing.T) {
			servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
				id := m.Enqueue(&pb.NewTask{Queue: "q"})[0]
				l := m.LeaseNext(m.Session("q"))
				m.Record(l, rpctest.StepOf("look up", nil))
				m.Kill(l, "declined")
				m.CancelAll(id)
				test(t, m, method, id)
			})
		})
	}
}

func wantCopies(m *rpctest.Member, want int) {
	m.T.Helper()
	if got := m.ListAll(&pb.ListTasksRequest{Queue: "q"}); len(got) != want {
		m.T.Errorf("got %d copies, want %d", len(got), want)
	}
}

func wantAlreadyCopied(t *testing.T, r *pb.TaskResult, copyID string) {
	t.Helper()
	wantRefusal(t, r, "unfinished_only")
	if !strings.Contains(r.GetError().GetMessage(), copyID) {
		t.Errorf("got %v, want a refusal that names %s", r, copyID)
	}
}

func TestCancelledTaskIsCopiedOnce(t *testing.T) {
	eachCopy(t, func(t *testing.T, m *rpctest.Member, retry copyFunc, id string) {
		first := retry(m, retryOptions{request: "first"}, id).GetNewId()
		for _, again := range copyMethods() {
			for _, request := range []string{"", "second", "second"} {
				wantAlreadyCopied(t, again(m, retryOptions{request: request}, id), first)
			}
		}
		if r := retry(m, retryOptions{request: "first"}, id); r.GetNewId() != first || r.GetError() != nil {
			t.Errorf("after a lost response: got %v, want %s", r, first)
		}
		wantCopies(m, 1)

		m.CancelAll(first)
		wantAlreadyCopied(t, retry(m, retryOptions{}, id), first)
		wantState(m, retryOne(m, first).GetNewId(), pb.Task_pending)
	})
}

func TestOverrideCopiesACancelledTaskAgain(t *testing.T) {
	eachCopy(t, func(t *testing.T, m *rpctest.Member, retry copyFunc, id string) {
		anyway := func(request string) string {
			return retry(m, retryOptions{request: request, unfinishedOnly: new(false)}, id).GetNewId()
		}
		first, second := anyway("first"), anyway("second")
		wantAlreadyCopied(t, retry(m, retryOptions{}, id), first)
		if anyway("first") != first || anyway("second") != second {
			t.Error("a repeated request got another copy")
		}
		wantCopies(m, 2)
	})
}

func TestConcurrentRetriesMakeOneCopy(t *testing.T) {
	eachCopy(t, func(t *testing.T, m *rpctest.Member, retry copyFunc, id string) {
		results := make([]*pb.TaskResult, 8)
		var retries sync.WaitGroup
		for i := range results {
			retries.Go(func() { results[i] = retry(m, retryOptions{request: fmt.Sprint(i)}, id) })
		}
		retries.Wait()

		succeeded := 0
		for _, r := range results {
			if r.GetError() == nil {
				succeeded++
			}
		}
		if succeeded != 1 {
			t.Errorf("got %v, want one success", results)
		}
		wantCopies(m, 1)
	})
}

func TestRefusedCopyDoesNotCount(t *testing.T) {
	eachRetry(t, func(t *testing.T, m *rpctest.Member, retry retryFunc) {
		id := m.Enqueue(&pb.NewTask{Queue: "q", UniqueKey: "order-7"})[0]
		m.CancelAll(id)
		holder := m.Enqueue(&pb.NewTask{Queue: "q", UniqueKey: "order-7"})[0]
		if r := retry(retryOptions{request: "first"}, id)[0]; r.GetError() == nil {
			t.Errorf("got %v, although the key is taken", r)
		}
		m.CancelAll(holder)
		wantState(m, retry(retryOptions{request: "second"}, id)[0].GetNewId(), pb.Task_pending)
	})
}

func TestCopyIsKnownToOtherCallersAndLeaders(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := servertest.StartGuarded(t, 3)
		m := group[0]
		ann := rpctest.WithToken(m.Ctx(), root)
		bob, err := pb.NewAccessServiceClient(m.Conn).CreateToken(ann, &pb.CreateTokenRequest{Name: "bob", Grants: []*pb.Grant{{Role: "admin"}}})
		m.Check(err)
		enqueued, err := m.Tasks.Enqueue(ann, &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "q"}}})
		m.Check(err)
		ids := []string{enqueued.GetResults()[0].GetTaskId()}
		m.Must(m.Tasks.CancelTasks(ann, &pb.CancelTasksRequest{Ids: ids}))
		first, err := m.Tasks.RetryTasks(ann, &pb.RetryTasksRequest{Ids: ids})
		m.Check(err)

		m = m.HandOver(group)
		second, err := m.Tasks.RetryTasks(rpctest.WithToken(m.Ctx(), bob.GetSecret()), &pb.RetryTasksRequest{Ids: ids})
		m.Check(err)
		wantAlreadyCopied(t, second.GetResults()[0], first.GetResults()[0].GetNewId())
	})
}
