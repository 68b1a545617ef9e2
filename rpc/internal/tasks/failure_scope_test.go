package tasks_test

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// handlerScopes is a cluster in which tasks of the queue mail have their failure handler in the queue billing.
type handlerScopes struct {
	*rpctest.Member
	admin  context.Context
	narrow context.Context // an operator of mail
	wide   context.Context // an operator of mail who may also enqueue to billing
}

func startHandlerScopes(t *testing.T) *handlerScopes {
	group, root := servertest.StartGuarded(t, 1)
	s := &handlerScopes{Member: group[0]}
	s.admin = rpctest.WithToken(s.Ctx(), root)
	caller := func(name string, grants ...*pb.Grant) context.Context {
		token, err := pb.NewAccessServiceClient(s.Conn).CreateToken(s.admin, &pb.CreateTokenRequest{Name: name, Grants: grants})
		s.Check(err)
		return rpctest.WithToken(s.Ctx(), token.GetSecret())
	}
	mail := &pb.Grant{Role: "operator", Queues: []string{"mail"}}
	s.narrow = caller("narrow", mail)
	s.wide = caller("wide", mail, &pb.Grant{Role: "producer", Queues: []string{"billing"}})
	return s
}

// add enqueues a task with the payload "old" and the unique key "u".
func (s *handlerScopes) add(ttlSeconds float64) string {
	out, err := s.Tasks.Enqueue(s.admin, &pb.EnqueueRequest{Tasks: []*pb.NewTask{{
		Queue: "mail", Kind: "send", Payload: []byte("old"), UniqueKey: "u", TtlSeconds: ttlSeconds,
		OnFailure: &pb.FailureHandler{Kind: "refund", Queue: "billing"},
	}}})
	s.Check(err)
	return out.GetResults()[0].GetTaskId()
}

func (s *handlerScopes) expectPayload(id, want string) {
	s.T.Helper()
	out, err := s.Tasks.GetTask(s.admin, &pb.GetTaskRequest{Id: id})
	s.Check(err)
	if got := string(out.GetTask().GetPayload()); got != want {
		s.T.Errorf("got the payload %q, want %q", got, want)
	}
}

// expectWideOnly checks that only the wide caller can give a task the payload "new".
func (s *handlerScopes) expectWideOnly(id string, change func(context.Context) error) {
	s.T.Helper()
	if err := change(s.narrow); status.Code(err) != codes.PermissionDenied {
		s.T.Errorf("got %v, want PermissionDenied", err)
	}
	s.expectPayload(id, "old")
	s.Check(change(s.wide))
	s.expectPayload(id, "new")
}

func debouncedMail(kind string) *pb.NewTask {
	return &pb.NewTask{Queue: "mail", Kind: kind, Payload: []byte("new"), UniqueKey: "u", UniqueMode: pb.UniqueMode_debounce, DelaySeconds: 60}
}

func TestEditedPayloadNeedsTheHandlersQueue(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		s := startHandlerScopes(t)
		_, err := s.Queues.DrainQueue(s.admin, &pb.DrainQueueRequest{Name: "billing"})
		s.Check(err)
		dead := s.add(0.1)
		time.Sleep(time.Second)
		list, err := s.Tasks.ListTasks(s.admin, &pb.ListTasksRequest{Queue: "mail", Kind: "refund"})
		s.Check(err)
		blocked := list.GetTasks()[0].GetId()

		_, err = pb.NewStepServiceClient(s.Conn).SignalTask(s.narrow, &pb.SignalTaskRequest{TaskId: blocked, Name: "approval"})
		if status.Code(err) != codes.PermissionDenied {
			t.Errorf("a signal to the blocked failure task: got %v, want PermissionDenied", err)
		}
		s.expectWideOnly(blocked, func(ctx context.Context) error {
			_, err := s.Tasks.EditTasks(ctx, &pb.EditTasksRequest{Corrections: []*pb.Correction{{Id: blocked, Payload: []byte("new")}}})
			return err
		})
		s.expectWideOnly(dead, func(ctx context.Context) error {
			_, err := s.Tasks.CorrectTasks(ctx, &pb.CorrectTasksRequest{Corrections: []*pb.Correction{{Id: dead, Payload: []byte("new")}}})
			return err
		})
	})
}

func TestUnchangedPayloadNeedsNoHandlersQueue(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		s := startHandlerScopes(t)
		dead := s.add(0.1)
		time.Sleep(time.Second)
		_, err := s.Tasks.EditTasks(s.narrow, &pb.EditTasksRequest{Corrections: []*pb.Correction{{Id: dead, Priority: new(uint32(9))}}})
		s.Check(err)
		_, err = s.Tasks.RetryTasks(s.narrow, &pb.RetryTasksRequest{Ids: []string{dead}})
		s.Check(err)
		_, err = s.Tasks.Enqueue(s.narrow, &pb.EnqueueRequest{Tasks: []*pb.NewTask{debouncedMail("other")}})
		s.Check(err)
		s.expectPayload(dead, "old")
	})
}

func TestDebounceNeedsTheHandlersQueue(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		s := startHandlerScopes(t)
		s.expectWideOnly(s.add(0), func(ctx context.Context) error {
			_, err := s.Tasks.Enqueue(ctx, &pb.EnqueueRequest{Tasks: []*pb.NewTask{debouncedMail("send")}})
			return err
		})
	})
}

func TestScheduleCannotDebounceIntoTheHandlersQueue(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		s := startHandlerScopes(t)
		schedules := pb.NewScheduleServiceClient(s.Conn)
		_, err := schedules.PutSchedule(s.narrow, &pb.PutScheduleRequest{
			Name: "s", Spec: &pb.ScheduleSpec{Expression: "@hourly"}, Task: debouncedMail("send"),
		})
		s.Check(err)
		holder := s.add(0)
		fired, err := schedules.TriggerSchedule(s.narrow, &pb.TriggerScheduleRequest{Name: "s"})
		s.Check(err)
		s.expectPayload(holder, "old")
		s.expectPayload(fired.GetTaskId(), "new")
	})
}

func TestOnlyAnUnrestrictedCallbackDebouncesIntoTheHandlersQueue(t *testing.T) {
	for restricted, want := range map[bool]string{true: "old", false: "new"} {
		t.Run(want, func(t *testing.T) {
			rpctest.Simulate(t, func(t *testing.T) {
				s := startHandlerScopes(t)
				author := s.admin
				if restricted {
					author = s.narrow
				}
				created, err := s.Batches.CreateBatch(author, &pb.CreateBatchRequest{OnComplete: debouncedMail("send")})
				s.Check(err)
				holder := s.add(0)
				s.Must(s.Batches.CloseBatch(author, &pb.CloseBatchRequest{Id: created.GetBatch().GetId()}))
				s.expectPayload(holder, want)
			})
		})
	}
}
