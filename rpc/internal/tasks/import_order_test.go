package tasks_test

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// The older of two ordered tasks is a retried dead letter, so it waits for the newer one, which holds the key.
func TestImportKeepsTheHolderOfAnOrderedKey(t *testing.T) {
	for name, interrupt := range map[string]func(*rpctest.Member, *pb.LeasedTask){
		"running":  func(*rpctest.Member, *pb.LeasedTask) {},
		"retrying": func(m *rpctest.Member, l *pb.LeasedTask) { m.FailWith(l, "no") },
		"snoozed":  func(m *rpctest.Member, l *pb.LeasedTask) { m.Postpone(l, time.Second, "") },
		"suspended": func(m *rpctest.Member, l *pb.LeasedTask) {
			m.Record(l, &pb.JournalWrite{Kind: pb.JournalEntry_signal, Name: "approval"})
			suspendAll(m, l)
		},
	} {
		t.Run(name, func(t *testing.T) {
			rpctest.Simulate(t, func(t *testing.T) {
				from := servertest.Start(t)
				to := servertest.Start(t)
				ordered := &pb.NewTask{Queue: "q", SingletonKey: "k", Ordered: true}
				ids := from.Enqueue(ordered, ordered)
				session := from.Session("q")
				from.Kill(from.LeaseNext(session), "no")
				interrupt(from, from.LeaseNext(session))
				retryOne(from, ids[0])

				imported := to.Import(&pb.ImportTasksRequest{Tasks: []*pb.Task{from.Get(ids[0]), from.Get(ids[1])}})
				if got := to.LeaseNext(to.Session("q")).GetId(); got != imported[1].GetId() {
					t.Errorf("task %s ran first, want the second of %v", got, imported)
				}
			})
		})
	}
}
