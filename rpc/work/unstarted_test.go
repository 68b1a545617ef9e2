package work_test

import (
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// unstartedReleases are the requests that return a task as unstarted.
var unstartedReleases = map[string]func(m *rpctest.Member, session uint64, l *pb.LeasedTask){
	"release": func(m *rpctest.Member, _ uint64, l *pb.LeasedTask) {
		m.Must(m.Workers.Release(m.Ctx(), &pb.ReleaseRequest{TaskId: l.GetId(), Token: l.GetToken(), Unstarted: true}))
	},
	"exchange": func(m *rpctest.Member, session uint64, l *pb.LeasedTask) {
		outcome := &pb.Outcome{TaskId: l.GetId(), Token: l.GetToken(), Result: &pb.Outcome_Released{Released: true}, Unstarted: true}
		out, err := m.Workers.Exchange(m.Ctx(), &pb.ExchangeRequest{SessionId: session, Outcomes: []*pb.Outcome{outcome}})
		m.Check(err)
		if len(out.GetAcked()) != 1 {
			m.T.Errorf("got %v, want the release to be acknowledged", out)
		}
	},
}

func TestUnstartedReleaseUndoesTheLeaseAndCanBeRetried(t *testing.T) {
	for name, release := range unstartedReleases {
		t.Run(name, func(t *testing.T) {
			rpctest.Simulate(t, func(t *testing.T) {
				m := servertest.Start(t)
				session := m.Session("q")
				id := m.Enqueue(&pb.NewTask{Queue: "q", TtlSeconds: 600})[0]
				l := m.LeaseNext(session)
				release(m, session, l)
				release(m, session, l)

				if m.Get(id).GetExpiresAt() == nil {
					t.Error("the task has not regained its expiry")
				}
				if m.LeaseNext(session).GetRedelivered() {
					t.Error("the next lease is marked as redelivered")
				}
			})
		})
	}
}
