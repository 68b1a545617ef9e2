package rpc

import (
	"fmt"
	"testing"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// unstartedReleases are the requests that return a task as unstarted.
var unstartedReleases = map[string]func(m *member, session uint64, l *pb.LeasedTask){
	"release": func(m *member, _ uint64, l *pb.LeasedTask) {
		m.must(m.workers.Release(m.ctx(), &pb.ReleaseRequest{TaskId: l.GetId(), Token: l.GetToken(), Unstarted: true}))
	},
	"exchange": func(m *member, session uint64, l *pb.LeasedTask) {
		outcome := &pb.Outcome{TaskId: l.GetId(), Token: l.GetToken(), Result: &pb.Outcome_Released{Released: true}, Unstarted: true}
		out, err := m.workers.Exchange(m.ctx(), &pb.ExchangeRequest{SessionId: session, Outcomes: []*pb.Outcome{outcome}})
		m.check(err)
		if len(out.GetAcked()) != 1 {
			m.t.Errorf("got %v, want the release to be acknowledged", out)
		}
	},
}

func TestUnstartedReleaseUndoesTheLeaseAndCanBeRetried(t *testing.T) {
	for level, undone := range map[uint32]bool{task.LevelUnstarted: true, task.LevelUnstarted - 1: false} {
		for name, release := range unstartedReleases {
			t.Run(fmt.Sprint(name, " at level ", level), func(t *testing.T) {
				simulate(t, func(t *testing.T) {
					m := start(t, withSupportedLevel(level))
					session := m.session("q")
					id := m.enqueue(&pb.NewTask{Queue: "q", TtlSeconds: 600})[0]
					l := m.leaseNext(session)
					release(m, session, l)
					release(m, session, l)

					if expires := m.get(id).GetExpiresAt() != nil; expires != undone {
						t.Errorf("has an expiry: %v, want %v", expires, undone)
					}
					if again := m.leaseNext(session); again.GetRedelivered() == undone {
						t.Errorf("redelivered: %v, want %v", undone, !undone)
					}
				})
			})
		}
	}
}
