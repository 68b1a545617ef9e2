package rpc

import (
	"context"
	"net/http"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestLongCallsOfOneTeamLeaveRoomForAnother fills the limits on waiting requests and on long HTTP requests with one team's token.
func TestLongCallsOfOneTeamLeaveRoomForAnother(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		const limit = 2
		group, root := startGuarded(t, 1, withConcurrency(concurrencyLimits{streams: 100, longPerConn: 100, waiting: limit, longHTTP: limit, forwardedPerConn: 100}))
		m := group[0]
		ctx, cancel := context.WithCancel(m.Ctx())
		defer cancel()
		// calls returns a function for each kind of long call that a team can make.
		calls := func(queue string) map[string]func(seconds float64) bool {
			grants := []*pb.Grant{{Role: "producer", Queues: []string{queue + "*"}}, {Role: "worker", Queues: []string{queue + "*"}}}
			token, err := pb.NewAccessServiceClient(m.Conn).CreateToken(rpctest.WithToken(ctx, root), &pb.CreateTokenRequest{Name: queue, Grants: grants})
			m.Check(err)
			as := rpctest.WithToken(ctx, token.GetSecret())
			enqueued, err := m.Tasks.Enqueue(as, &pb.EnqueueRequest{Tasks: rpctest.Some(1, queue)})
			m.Check(err)
			session, err := m.Workers.OpenSession(as, &pb.OpenSessionRequest{Worker: rpctest.Hello(queue + ".idle").GetWorker()})
			m.Check(err)
			return map[string]func(float64) bool{
				"WaitTask": func(seconds float64) bool {
					_, err := pb.NewWatchServiceClient(m.Conn).WaitTask(as, &pb.WaitTaskRequest{Id: enqueued.GetResults()[0].GetTaskId(), WaitSeconds: seconds})
					return status.Code(err) != codes.ResourceExhausted
				},
				"Lease": func(seconds float64) bool {
					_, err := m.Workers.Lease(as, &pb.LeaseRequest{SessionId: session.GetSessionId(), WaitSeconds: seconds})
					return status.Code(err) != codes.ResourceExhausted
				},
				"HTTP": func(float64) bool {
					return m.Request(http.MethodGet, "/v1/events", "", "Authorization", "Bearer "+token.GetSecret()).StatusCode == http.StatusOK
				},
			}
		}
		billing, mail := calls("billing"), calls("mail")
		for range limit {
			go billing["WaitTask"](60)
			go billing["Lease"](60)
			billing["HTTP"](0)
		}
		m.Until("billing waits", func() bool {
			return m.Metric("rowlock_task_waiters") == limit && m.WorkService.Stats().Takers == limit
		})
		for name := range billing {
			if same, other := billing[name](0.001), mail[name](0.001); same || !other {
				t.Errorf("%s: got admitted = %t for the same team and %t for another, want false and true", name, same, other)
			}
		}
	})
}
