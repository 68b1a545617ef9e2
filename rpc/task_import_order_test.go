package rpc

import (
	"fmt"
	"testing"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// The older of two ordered tasks is a retried dead letter, so it waits for the newer one, which holds the key.
func TestImportKeepsTheHolderOfAnOrderedKey(t *testing.T) {
	for name, interrupt := range map[string]func(*member, *pb.LeasedTask){
		"running":  func(*member, *pb.LeasedTask) {},
		"retrying": func(m *member, l *pb.LeasedTask) { m.failWith(l, "no") },
		"snoozed":  func(m *member, l *pb.LeasedTask) { m.postpone(l, time.Second, "") },
		"suspended": func(m *member, l *pb.LeasedTask) {
			m.record(l, &pb.JournalWrite{Kind: pb.JournalEntry_signal, Name: "approval"})
			m.suspendAll(l)
		},
	} {
		for level, first := range map[uint32]int{10: 0, 11: 1} {
			t.Run(fmt.Sprint(name, " at level ", level), func(t *testing.T) {
				simulate(t, func(t *testing.T) {
					from := start(t)
					to := start(t, withSupportedLevel(level))
					ordered := &pb.NewTask{Queue: "q", SingletonKey: "k", Ordered: true}
					ids := from.enqueue(ordered, ordered)
					session := from.session("q")
					from.kill(from.leaseNext(session), "no")
					interrupt(from, from.leaseNext(session))
					from.retryOne(ids[0])

					imported := to.importTasks(&pb.ImportTasksRequest{Tasks: []*pb.Task{from.get(ids[0]), from.get(ids[1])}})
					if got := to.leaseNext(to.session("q")).GetId(); got != imported[first].GetId() {
						t.Errorf("task %s ran first, want element %d of %v", got, first, imported)
					}
				})
			})
		}
	}
}
