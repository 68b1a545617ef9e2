package rpc

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestScopedTokenAtFollower covers the requests that a follower authorizes itself instead of forwarding them.
func TestScopedTokenAtFollower(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group, root := startGuarded(t, 2)
		lead, follower := group[0], group[1]
		admin := rpctest.WithToken(lead.Ctx(), root)
		token, err := pb.NewAccessServiceClient(lead.Conn).CreateToken(admin, &pb.CreateTokenRequest{
			Name: "mail", Grants: []*pb.Grant{{Role: "reader", Queues: []string{"mail.*"}}},
		})
		lead.Check(err)
		mail := rpctest.WithToken(lead.Ctx(), token.GetSecret())
		if _, err := pb.NewActivityServiceClient(follower.Conn).GetActivity(mail, &pb.GetActivityRequest{}); err != nil {
			t.Errorf("activity: %v", err)
		}
		enqueued, err := lead.Tasks.Enqueue(admin, &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: "billing.in"}, {Queue: "mail.out"}}})
		lead.Check(err)
		foreign, own := enqueued.GetResults()[0].GetTaskId(), enqueued.GetResults()[1].GetTaskId()
		watch := func(ids ...string) ([]*pb.Event, error) {
			stream, err := pb.NewWatchServiceClient(follower.Conn).Watch(mail, &pb.WatchRequest{Ids: ids, After: "oldest"})
			var reply *pb.WatchResponse
			for err == nil && len(reply.GetEvents()) == 0 {
				reply, err = stream.Recv()
			}
			return reply.GetEvents(), err
		}
		for _, ids := range [][]string{{own}, nil} { // the follower may not have the task yet
			if events, err := watch(ids...); err != nil || len(events) != 1 || events[0].GetTaskId() != own {
				t.Errorf("watch %v: %v, %v", ids, events, err)
			}
		}
		if _, err := watch(foreign); status.Code(err) != codes.PermissionDenied {
			t.Errorf("watch a foreign task: %v, want PermissionDenied", err)
		}
		for id, want := range map[string]codes.Code{own: codes.OK, foreign: codes.PermissionDenied} {
			if _, err := follower.Tasks.GetTask(mail, &pb.GetTaskRequest{Id: id, Stale: true}); status.Code(err) != want {
				t.Errorf("stale read: %v, want %s", err, want)
			}
		}
		if list, err := follower.Tasks.ListTasks(mail, &pb.ListTasksRequest{Stale: true}); err != nil || len(list.GetTasks()) != 1 {
			t.Errorf("stale list: %v, %v", list, err)
		}
		if _, err := pb.NewAlertServiceClient(follower.Conn).ListAlerts(admin, &pb.ListAlertsRequest{}); err != nil {
			t.Errorf("alerts: %v", err)
		}
	})
}
