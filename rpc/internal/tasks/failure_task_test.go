package tasks_test

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestFailureHandlerNeedsRightsToItsQueue(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := servertest.StartGuarded(t, 1)
		s := group[0]
		token, err := pb.NewAccessServiceClient(s.Conn).CreateToken(rpctest.WithToken(s.Ctx(), root), &pb.CreateTokenRequest{
			Name: "mail", Grants: []*pb.Grant{{Role: "operator", Queues: []string{"mail.*"}}, {Role: "producer", Queues: []string{"mail.*"}}},
		})
		s.Check(err)
		ctx := rpctest.WithToken(s.Ctx(), token.GetSecret())
		for queue, want := range map[string]codes.Code{"": codes.OK, "mail.failures": codes.OK, "billing": codes.PermissionDenied} {
			n := &pb.NewTask{Queue: "mail.out", OnFailure: &pb.FailureHandler{Kind: "failed", Queue: queue}}
			_, enqueued := s.Tasks.Enqueue(ctx, &pb.EnqueueRequest{Tasks: []*pb.NewTask{n}})
			_, batch := pb.NewBatchServiceClient(s.Conn).CreateBatch(ctx, &pb.CreateBatchRequest{OnDeath: n})
			_, scheduled := pb.NewScheduleServiceClient(s.Conn).PutSchedule(ctx, &pb.PutScheduleRequest{
				Name: "s", Spec: &pb.ScheduleSpec{Expression: "@hourly"}, Task: n,
			})
			for i, err := range []error{enqueued, batch, scheduled} {
				if status.Code(err) != want {
					t.Errorf("queue %q, request %d: got %v, want %v", queue, i, err, want)
				}
			}
		}
	})
}

func TestViewerCannotReadTheErrorOfAFailureTask(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := servertest.StartGuarded(t, 1)
		s := group[0]
		admin := rpctest.WithToken(s.Ctx(), root)
		token, err := pb.NewAccessServiceClient(s.Conn).CreateToken(admin, &pb.CreateTokenRequest{Name: "v", Grants: []*pb.Grant{{Role: "viewer"}}})
		s.Check(err)
		const id = "0000000000042"
		_, err = s.Tasks.ImportTasks(admin, &pb.ImportTasksRequest{Tasks: []*pb.Task{{
			Id: id, Queue: "q", State: pb.Task_pending, Failure: &pb.FailedTask{TaskId: "0000000000041", Queue: "q", Reason: "failed", Error: "secret"},
		}}})
		s.Check(err)
		for secret, want := range map[string]string{root: "secret", token.GetSecret(): "[redacted]"} {
			got, err := s.Tasks.GetTask(rpctest.WithToken(s.Ctx(), secret), &pb.GetTaskRequest{Id: id})
			if s.Check(err); got.GetTask().GetFailure().GetError() != want {
				t.Errorf("got %v, want the error %q", got.GetTask().GetFailure(), want)
			}
		}
	})
}
