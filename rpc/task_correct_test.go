package rpc

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/raftfsm"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

func withSupportedLevel(level uint32) memberOption {
	return func(n *raftfsm.Config, _ *Config) { n.SupportedLevel = level }
}

// atCorrectionLevels runs a test against the Replace command and against the Correct command.
func atCorrectionLevels(t *testing.T, test func(*testing.T, memberOption)) {
	for _, level := range []uint32{task.LevelCorrected, task.LevelCorrectInPlace} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) {
			simulate(t, func(t *testing.T) { test(t, withSupportedLevel(level)) })
		})
	}
}

// correctPayload sets the payload of tasks to "new" and retries them.
func (m *member) correctPayload(requestID string, ids ...string) []*pb.TaskResult {
	m.t.Helper()
	req := &pb.CorrectTasksRequest{RequestId: requestID}
	for _, id := range ids {
		req.Corrections = append(req.Corrections, &pb.Correction{Id: id, Payload: []byte("new")})
	}
	out, err := m.tasks.CorrectTasks(m.ctx(), req)
	m.check(err)
	return out.GetResults()
}

// relatedTasks enqueues one task for each relationship that a replacement would break, and returns the parent's child separately.
func (m *member) relatedTasks() (ids []string, child string) {
	m.t.Helper()
	ids = m.enqueue(&pb.NewTask{Queue: "parent", DelaySeconds: 3600}, &pb.NewTask{Queue: "unique", UniqueKey: "k"},
		&pb.NewTask{Queue: "ordered", SingletonKey: "k", Ordered: true})
	child = m.enqueue(&pb.NewTask{Queue: "child", DependsOn: ids[:1]})[0]
	return append(ids, m.triggered(&pb.NewTask{Queue: "tick"})), child
}

// triggered stores the schedule "s" with a task, triggers it, and returns the ID of the task that it creates.
func (m *member) triggered(template *pb.NewTask) string {
	m.t.Helper()
	schedules := pb.NewScheduleServiceClient(m.conn)
	put := &pb.PutScheduleRequest{Name: "s", Spec: &pb.ScheduleSpec{Expression: "0 0 29 2 *"}, Task: template}
	m.must(schedules.PutSchedule(m.ctx(), put))
	out, err := schedules.TriggerSchedule(m.ctx(), &pb.TriggerScheduleRequest{Name: "s"})
	m.check(err)
	return out.GetTaskId()
}

func TestCorrectKeepsRelationships(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		ids, child := m.relatedTasks()
		waited, ctx := make(chan *pb.Task, 1), m.ctx()
		go func() {
			out, _ := pb.NewWatchServiceClient(m.conn).WaitTask(ctx, &pb.WaitTaskRequest{Id: ids[0], WaitSeconds: 60})
			waited <- out.GetTask()
		}()
		for _, r := range m.correctPayload("", append(ids, child)...) {
			if got := m.get(r.GetId()); r.GetNewId() != r.GetId() || string(got.GetPayload()) != "new" {
				t.Errorf("result %v, task %v", r, got)
			}
		}
		if got := m.get(child).GetState(); got != pb.Task_blocked {
			t.Errorf("the child is %v, want blocked", got)
		}
		if holder := m.enqueue(&pb.NewTask{Queue: "unique", UniqueKey: "k", UniqueMode: pb.UniqueMode_return})[0]; holder != ids[1] {
			t.Errorf("task %s holds the unique key, want %s", holder, ids[1])
		}
		s, err := pb.NewScheduleServiceClient(m.conn).GetSchedule(m.ctx(), &pb.GetScheduleRequest{Name: "s"})
		if live := s.GetSchedule().GetLiveTaskIds(); err != nil || len(live) != 1 || live[0] != ids[3] {
			t.Errorf("the schedule tracks %v, want %s; %v", live, ids[3], err)
		}
		l := m.lease(&pb.LeaseRequest{SessionId: m.session("parent")})[0]
		m.must(m.workers.Complete(m.ctx(), &pb.CompleteRequest{TaskId: l.GetId(), Token: l.GetToken()}))
		if got := <-waited; got.GetState() != pb.Task_completed {
			t.Errorf("the waiter got %v", got)
		}
		m.until("the child is pending", func() bool { return m.get(child).GetState() == pb.Task_pending })
	})
}

func TestCorrectBelowLevel5RefusesToBreakRelationships(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, withSupportedLevel(task.LevelCorrected))
		ids, _ := m.relatedTasks()
		for _, r := range m.correctPayload("", ids...) {
			if !strings.Contains(r.GetError().GetMessage(), "requires feature level 5") {
				t.Errorf("task in %s: %v", m.get(r.GetId()).GetQueue(), r)
			}
		}
		_, err := m.tasks.EditTasks(m.ctx(), &pb.EditTasksRequest{Corrections: []*pb.Correction{{Id: ids[0], Queue: "q"}}})
		if status.Code(err) != codes.FailedPrecondition {
			t.Errorf("EditTasks: %v, want FailedPrecondition", err)
		}
	})
}

func TestCorrectRetriesParentsFirst(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		parent := m.enqueue(&pb.NewTask{Queue: "q", MaxAttempts: 1})[0]
		child := m.enqueue(&pb.NewTask{Queue: "q", DependsOn: []string{parent}})[0]
		l := m.lease(&pb.LeaseRequest{SessionId: m.session("q")})[0]
		m.must(m.workers.Fail(m.ctx(), &pb.FailRequest{TaskId: parent, Token: l.GetToken()}))
		m.until("the child is a dead letter", func() bool { return m.get(child).GetState() == pb.Task_dead_letter })
		m.correctPayload("", child, parent)
		if got := m.get(child).GetState(); got != pb.Task_blocked {
			t.Errorf("the child is %v, want blocked", got)
		}
	})
}

func TestCorrectIsReplayedAfterTheTaskHasEnded(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		ids := m.enqueue(&pb.NewTask{Queue: "q"}, &pb.NewTask{Queue: "q"})
		m.correctPayload("once", ids...)
		m.must(m.tasks.CancelTasks(m.ctx(), &pb.CancelTasksRequest{Ids: ids[:1]}))
		m.must(m.tasks.DeleteTasks(m.ctx(), &pb.DeleteTasksRequest{Ids: ids[1:]}))
		for _, r := range m.correctPayload("once", ids...) {
			if r.GetNewId() != r.GetId() {
				t.Errorf("the retry got %v", r)
			}
		}
	})
}

func TestEditChangesNothingElse(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		ids := m.oneOfEach()
		for name, code := range map[string]codes.Code{
			"scheduled": codes.OK, "pending": codes.OK, "dead": codes.OK, "running": codes.FailedPrecondition, "completed": codes.FailedPrecondition,
		} {
			want := m.get(ids[name])
			edit := &pb.Correction{Id: ids[name], Payload: []byte("new"), Priority: proto.Uint32(0), TimeoutSeconds: proto.Float64(7)}
			out, err := m.tasks.EditTasks(m.ctx(), &pb.EditTasksRequest{Corrections: []*pb.Correction{edit}})
			if err != nil || codes.Code(out.GetResults()[0].GetError().GetCode()) != code {
				t.Fatalf("%s: %v, %v", name, out, err)
			}
			if code == codes.OK {
				want.Payload, want.PayloadBytes, want.Priority, want.TimeoutSeconds = []byte("new"), 3, 0, 7
			}
			if got := m.get(ids[name]); !proto.Equal(got, want) {
				t.Errorf("%s:\n got %v\nwant %v", name, got, want)
			}
		}
	})
}
