package tasks_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	"github.com/rowlock/rowlock/rpc/internal/tasks"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestAnyKeyNamesItsTaskOverHTTP(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		for _, key := range []string{"a/b/../c", "a:cancel", "%2F +&=?#;", "é\\\"", " ", strings.Repeat("k", 256)} {
			id := m.Enqueue(&pb.NewTask{Queue: "q", UniqueKey: key, UniqueWindowSeconds: 60}, &pb.NewTask{Queue: "other", UniqueKey: key})[0]
			query := url.Values{"queue": {"q"}, "unique_key": {key}}.Encode()
			quoted, _ := json.Marshal(key)
			m.ExpectCall("GET", "/v1/tasks:get?"+query, "", id)
			m.ExpectCall("POST", "/v1/tasks:reschedule", fmt.Sprintf(`{"queue":"q","unique_key":%s,"delay_seconds":9}`, quoted), id)
			m.ExpectCall("GET", "/v1/tasks:wait?wait_seconds=1&"+query, "", id, `"scheduled"`)
			m.ExpectCall("POST", "/v1/tasks:cancel", fmt.Sprintf(`{"queue":"q","unique_key":%s}`, quoted), id)
			m.ExpectCall("GET", "/v1/tasks:wait?"+query, "", id, `"cancelled"`)
		}
	})
}

func TestFinishedTaskIsFoundByKeyWithinItsWindow(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id := m.Enqueue(&pb.NewTask{Queue: "q", UniqueKey: "k", UniqueWindowSeconds: 10})[0]
		m.CompleteWith(m.LeaseNext(m.Session("q")), []byte("42"))
		waited, err := pb.NewWatchServiceClient(m.Conn).WaitTask(m.Ctx(), &pb.WaitTaskRequest{Queue: "q", UniqueKey: "k"})
		if err != nil || string(waited.GetTask().GetResult()) != "42" {
			t.Errorf("got %v, %v, want the result 42", waited, err)
		}
		out, err := m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Queue: "q", UniqueKey: "k"})
		m.Check(err)
		if got := out.GetResults()[0]; got.GetId() != id || got.GetError().GetReason() != "wrong_state" {
			t.Errorf("got %v, want wrong_state for %s", got, id)
		}
		time.Sleep(11 * time.Second)
		if _, err := m.Tasks.GetTask(m.Ctx(), &pb.GetTaskRequest{Queue: "q", UniqueKey: "k"}); status.Code(err) != codes.NotFound {
			t.Errorf("after the window: got %v, want NotFound", err)
		}
	})
}

func TestRetryByKeyLeavesTheNextTaskAlone(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := servertest.StartGroup(t, 3)
		m, reminder := group[0], &pb.NewTask{Queue: "q", UniqueKey: "k"}
		first := m.Enqueue(reminder)[0]
		send := func(replayed bool) {
			t.Helper()
			moved, err := m.Tasks.RescheduleTask(m.Ctx(), &pb.RescheduleTaskRequest{Queue: "q", UniqueKey: "k", DelaySeconds: 600, RequestId: "a"})
			m.Check(err)
			cancelled, err := m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Queue: "q", UniqueKey: "k", RequestId: "b"})
			m.Check(err)
			if r := cancelled.GetResults()[0]; moved.GetTaskId() != first || r.GetId() != first || r.GetError() != nil || cancelled.GetReplayed() != replayed {
				t.Errorf("got %v and %v, want successes for %s with replayed %t", moved, cancelled, first, replayed)
			}
		}
		send(false)
		send(true) // while no task holds the key
		next := m.Enqueue(reminder, &pb.NewTask{Queue: "q", UniqueKey: "other"})
		m.HandOver(group)
		send(true)
		if _, err := m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Queue: "q", UniqueKey: "other", RequestId: "b"}); err == nil {
			t.Error("a request ID that was used for another key: got no error")
		}
		for _, id := range next {
			if got := m.Get(id).GetState(); got != pb.Task_pending {
				t.Errorf("task %s is %s, want pending", id, got)
			}
		}
	})
}

// afterFirstRead is a node that calls a function after its first read.
type afterFirstRead struct {
	node.Lessor
	then func()
}

func (n *afterFirstRead) Read(ctx context.Context, stale bool, fn func(*raftfsm.View) error) error {
	err := n.Lessor.Read(ctx, stale, fn)
	then := n.then
	n.then = func() {}
	then()
	return err
}

func TestCancelFollowsAKeyThatIsReplacedAfterTheLookup(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		reminder := &pb.NewTask{Queue: "q", UniqueKey: "k", UniqueMode: pb.UniqueMode_replace}
		m.Enqueue(reminder)
		var next string
		s := tasks.New(&afterFirstRead{m.Node, func() { next = m.Enqueue(reminder)[0] }}, m.WorkService, time.Now)
		out, err := s.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Queue: "q", UniqueKey: "k", RequestId: "r"})
		m.Check(err)
		if state := m.Get(next).GetState(); out.GetResults()[0].GetId() != next || state != pb.Task_cancelled {
			t.Errorf("got %v and the state %s, want %s to be cancelled", out, state, next)
		}
	})
}

// An older member would act on the ID of a request that also has a key.
func TestTaskIsNamedEitherByIDOrByKey(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id := m.Enqueue(&pb.NewTask{Queue: "q", UniqueKey: "k"})[0]
		for _, req := range []*pb.CancelTasksRequest{
			{Ids: []string{id}, Queue: "q", UniqueKey: "k"}, {Ids: []string{id}, Queue: "q"}, {Queue: "q"}, {UniqueKey: "k"},
			{Queue: "*", UniqueKey: "k"}, {Queue: "q", UniqueKey: strings.Repeat("k", 257)},
		} {
			_, cancel := m.Tasks.CancelTasks(m.Ctx(), req)
			_, get := m.Tasks.GetTask(m.Ctx(), &pb.GetTaskRequest{Id: strings.Join(req.GetIds(), ""), Queue: req.GetQueue(), UniqueKey: req.GetUniqueKey()})
			if status.Code(cancel) != codes.InvalidArgument || status.Code(get) != codes.InvalidArgument {
				t.Errorf("%v: got %v and %v, want InvalidArgument", req, cancel, get)
			}
		}
	})
}

// BenchmarkTaskByKey compares requests by ID and by unique key among 200,000 tasks.
func BenchmarkTaskByKey(b *testing.B) {
	m := servertest.Start(b, rpctest.OverTCP)
	var ids []string
	for len(ids) < 200_000 {
		tasks := make([]*pb.NewTask, 5000)
		for i := range tasks {
			tasks[i] = &pb.NewTask{Queue: "q", UniqueKey: strconv.Itoa(len(ids) + i), DelaySeconds: 3600}
		}
		ids = append(ids, m.Enqueue(tasks...)...)
	}
	next := 0
	for _, c := range []struct {
		name string
		call func(i int) (any, error)
	}{
		{"get/id", func(i int) (any, error) { return m.Tasks.GetTask(b.Context(), &pb.GetTaskRequest{Id: ids[i]}) }},
		{"get/key", func(i int) (any, error) {
			return m.Tasks.GetTask(b.Context(), &pb.GetTaskRequest{Queue: "q", UniqueKey: strconv.Itoa(i)})
		}},
		{"cancel/id", func(i int) (any, error) {
			return m.Tasks.CancelTasks(b.Context(), &pb.CancelTasksRequest{Ids: ids[i : i+1], RequestId: ids[i]})
		}},
		{"cancel/key", func(i int) (any, error) {
			return m.Tasks.CancelTasks(b.Context(), &pb.CancelTasksRequest{Queue: "q", UniqueKey: strconv.Itoa(i), RequestId: ids[i]})
		}},
	} {
		b.Run(c.name, func(b *testing.B) {
			for b.Loop() {
				if _, err := c.call(next % len(ids)); err != nil {
					b.Fatal(err)
				}
				next++
			}
		})
	}
}
