package tasks_test

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// relatedTasks enqueues one task for each relationship that a replacement would break, and returns the parent's child separately.
func relatedTasks(m *rpctest.Member) (ids []string, child string) {
	m.T.Helper()
	ids = m.Enqueue(&pb.NewTask{Queue: "parent", DelaySeconds: 3600}, &pb.NewTask{Queue: "unique", UniqueKey: "k"},
		&pb.NewTask{Queue: "ordered", SingletonKey: "k", Ordered: true})
	child = m.Enqueue(&pb.NewTask{Queue: "child", DependsOn: ids[:1]})[0]
	return append(ids, triggered(m, &pb.NewTask{Queue: "tick"})), child
}

// triggered stores the schedule "s" with a task, triggers it, and returns the ID of the task that it creates.
func triggered(m *rpctest.Member, template *pb.NewTask) string {
	m.T.Helper()
	schedules := pb.NewScheduleServiceClient(m.Conn)
	put := &pb.PutScheduleRequest{Name: "s", Spec: &pb.ScheduleSpec{Expression: "0 0 29 2 *"}, Task: template}
	m.Must(schedules.PutSchedule(m.Ctx(), put))
	out, err := schedules.TriggerSchedule(m.Ctx(), &pb.TriggerScheduleRequest{Name: "s"})
	m.Check(err)
	return out.GetTaskId()
}

func TestCorrectKeepsRelationships(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ids, child := relatedTasks(m)
		waited, ctx := make(chan *pb.Task, 1), m.Ctx()
		go func() {
			out, _ := pb.NewWatchServiceClient(m.Conn).WaitTask(ctx, &pb.WaitTaskRequest{Id: ids[0], WaitSeconds: 60})
			waited <- out.GetTask()
		}()
		for _, r := range m.CorrectPayload("", append(ids, child)...) {
			if got := m.Get(r.GetId()); r.GetNewId() != r.GetId() || string(got.GetPayload()) != "new" {
				t.Errorf("result %v, task %v", r, got)
			}
		}
		if got := m.Get(child).GetState(); got != pb.Task_blocked {
			t.Errorf("the child is %v, want blocked", got)
		}
		if holder := m.Enqueue(&pb.NewTask{Queue: "unique", UniqueKey: "k", UniqueMode: pb.UniqueMode_return})[0]; holder != ids[1] {
			t.Errorf("task %s holds the unique key, want %s", holder, ids[1])
		}
		s, err := pb.NewScheduleServiceClient(m.Conn).GetSchedule(m.Ctx(), &pb.GetScheduleRequest{Name: "s"})
		if live := s.GetSchedule().GetLiveTaskIds(); err != nil || len(live) != 1 || live[0] != ids[3] {
			t.Errorf("the schedule tracks %v, want %s; %v", live, ids[3], err)
		}
		l := m.Lease(&pb.LeaseRequest{SessionId: m.Session("parent")})[0]
		m.Must(m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: l.GetId(), Token: l.GetToken()}))
		if got := <-waited; got.GetState() != pb.Task_completed {
			t.Errorf("the waiter got %v", got)
		}
		m.Until("the child is pending", func() bool { return m.Get(child).GetState() == pb.Task_pending })
	})
}

func TestCorrectRetriesParentsFirst(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		parent := m.Enqueue(&pb.NewTask{Queue: "q", MaxAttempts: 1})[0]
		child := m.Enqueue(&pb.NewTask{Queue: "q", DependsOn: []string{parent}})[0]
		l := m.Lease(&pb.LeaseRequest{SessionId: m.Session("q")})[0]
		m.Must(m.Workers.Fail(m.Ctx(), &pb.FailRequest{TaskId: parent, Token: l.GetToken()}))
		m.Until("the child is a dead letter", func() bool { return m.Get(child).GetState() == pb.Task_dead_letter })
		m.CorrectPayload("", child, parent)
		if got := m.Get(child).GetState(); got != pb.Task_blocked {
			t.Errorf("the child is %v, want blocked", got)
		}
	})
}

func TestCorrectIsReplayedAfterTheTaskHasEnded(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ids := m.Enqueue(&pb.NewTask{Queue: "q"}, &pb.NewTask{Queue: "q"})
		m.CorrectPayload("once", ids...)
		m.Must(m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: ids[:1]}))
		m.Must(m.Tasks.DeleteTasks(m.Ctx(), &pb.DeleteTasksRequest{Ids: ids[1:]}))
		for _, r := range m.CorrectPayload("once", ids...) {
			if r.GetNewId() != r.GetId() {
				t.Errorf("the retry got %v", r)
			}
		}
	})
}

func TestEditChangesNothingElse(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ids := oneOfEach(m)
		for name, code := range map[string]codes.Code{
			"scheduled": codes.OK, "pending": codes.OK, "dead": codes.OK, "running": codes.FailedPrecondition, "completed": codes.FailedPrecondition,
		} {
			want := m.Get(ids[name])
			edit := &pb.Correction{Id: ids[name], Payload: []byte("new"), Priority: proto.Uint32(0), TimeoutSeconds: proto.Float64(7)}
			out, err := m.Tasks.EditTasks(m.Ctx(), &pb.EditTasksRequest{Corrections: []*pb.Correction{edit}})
			if err != nil || codes.Code(out.GetResults()[0].GetError().GetCode()) != code {
				t.Fatalf("%s: %v, %v", name, out, err)
			}
			if code == codes.OK {
				want.Payload, want.PayloadBytes, want.Priority, want.TimeoutSeconds = []byte("new"), 3, 0, 7
			}
			if got := m.Get(ids[name]); !proto.Equal(got, want) {
				t.Errorf("%s:\n got %v\nwant %v", name, got, want)
			}
		}
	})
}
