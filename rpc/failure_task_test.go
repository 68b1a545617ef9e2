package rpc

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestFailureHandlerNeedsRightsToItsQueue(t *testing.T) {
	simulate(t, func(t *testing.T) {
		group, root := startGuarded(t, 1)
		s := group[0]
		token, err := pb.NewAccessServiceClient(s.conn).CreateToken(withToken(s.ctx(), root), &pb.CreateTokenRequest{
			Name: "mail", Grants: []*pb.Grant{{Role: "operator", Queues: []string{"mail.*"}}, {Role: "producer", Queues: []string{"mail.*"}}},
		})
		s.check(err)
		ctx := withToken(s.ctx(), token.GetSecret())
		for queue, want := range map[string]codes.Code{"": codes.OK, "mail.failures": codes.OK, "billing": codes.PermissionDenied} {
			n := &pb.NewTask{Queue: "mail.out", OnFailure: &pb.FailureHandler{Kind: "failed", Queue: queue}}
			_, enqueued := s.tasks.Enqueue(ctx, &pb.EnqueueRequest{Tasks: []*pb.NewTask{n}})
			_, batch := pb.NewBatchServiceClient(s.conn).CreateBatch(ctx, &pb.CreateBatchRequest{OnDeath: n})
			_, scheduled := pb.NewScheduleServiceClient(s.conn).PutSchedule(ctx, &pb.PutScheduleRequest{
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
	simulate(t, func(t *testing.T) {
		group, root := startGuarded(t, 1)
		s := group[0]
		admin := withToken(s.ctx(), root)
		token, err := pb.NewAccessServiceClient(s.conn).CreateToken(admin, &pb.CreateTokenRequest{Name: "v", Grants: []*pb.Grant{{Role: "viewer"}}})
		s.check(err)
		const id = "0000000000042"
		_, err = s.tasks.ImportTasks(admin, &pb.ImportTasksRequest{Tasks: []*pb.Task{{
			Id: id, Queue: "q", State: pb.Task_pending, Failure: &pb.FailedTask{TaskId: "0000000000041", Queue: "q", Reason: "failed", Error: "secret"},
		}}})
		s.check(err)
		for secret, want := range map[string]string{root: "secret", token.GetSecret(): "[redacted]"} {
			got, err := s.tasks.GetTask(withToken(s.ctx(), secret), &pb.GetTaskRequest{Id: id})
			if s.check(err); got.GetTask().GetFailure().GetError() != want {
				t.Errorf("got %v, want the error %q", got.GetTask().GetFailure(), want)
			}
		}
	})
}
