package rpc

import (
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// The older of two ordered tasks is a retried dead letter, so it waits for the newer one, which holds the key.
func TestImportKeepsTheHolderOfAnOrderedKey(t *testing.T) {
	for name, interrupt := range map[string]func(*member, *pb.LeasedTask){
		"running":  func(*member, *pb.LeasedTask) {},
		"retrying": func(m *member, l *pb.LeasedTask) { m.FailWith(l, "no") },
		"snoozed":  func(m *member, l *pb.LeasedTask) { m.Postpone(l, time.Second, "") },
		"suspended": func(m *member, l *pb.LeasedTask) {
			m.Record(l, &pb.JournalWrite{Kind: pb.JournalEntry_signal, Name: "approval"})
			m.suspendAll(l)
		},
	} {
		t.Run(name, func(t *testing.T) {
			rpctest.Simulate(t, func(t *testing.T) {
				from := start(t)
				to := start(t)
				ordered := &pb.NewTask{Queue: "q", SingletonKey: "k", Ordered: true}
				ids := from.Enqueue(ordered, ordered)
				session := from.Session("q")
				from.Kill(from.LeaseNext(session), "no")
				interrupt(from, from.LeaseNext(session))
				from.retryOne(ids[0])

				imported := to.importTasks(&pb.ImportTasksRequest{Tasks: []*pb.Task{from.Get(ids[0]), from.Get(ids[1])}})
				if got := to.LeaseNext(to.Session("q")).GetId(); got != imported[1].GetId() {
					t.Errorf("task %s ran first, want the second of %v", got, imported)
				}
			})
		})
	}
}
