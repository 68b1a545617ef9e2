package operations_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestCanaryWaitsForAPausedQueueAndSaysWhy(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := servertest.StartGroup(t, 3)
		m := group[0]
		ids := m.DeadLetter("q", m.Session("q"), "503", "503", "503")
		m.Must(m.Queues.PauseQueue(m.Ctx(), &pb.PauseQueueRequest{Name: "q"}))
		started, err := m.Operations().StartOperation(m.Ctx(), &pb.StartOperationRequest{
			Action: pb.Operation_retry, Selection: &pb.Selection{Queue: "q"}, Canary: &pb.Canary{WaitSeconds: 1},
		})
		m.Check(err)
		id := started.GetOperation().GetId()
		time.Sleep(3 * time.Second)
		m = m.HandOver(group)
		time.Sleep(3 * time.Second)

		got, err := m.Operations().GetOperation(m.Ctx(), &pb.GetOperationRequest{Id: id})
		m.Check(err)
		listed, err := m.Operations().ListOperations(m.Ctx(), &pb.ListOperationsRequest{})
		m.Check(err)
		for _, op := range append(listed.GetOperations(), got.GetOperation()) {
			isExplained := strings.Contains(op.GetMessage(), ids[0]) && strings.Contains(op.GetMessage(), "paused")
			if op.GetState() != pb.Operation_waiting_canary || op.GetChanged() != 1 || !isExplained {
				t.Fatalf("got %v, want it to wait for its first task", op)
			}
		}

		m.Must(m.Queues.ResumeQueue(m.Ctx(), &pb.ResumeQueueRequest{Name: "q"}))
		session := m.Session("q")
		for range 2 {
			m.CompleteWith(m.LeaseNext(session), nil)
		}
		if op := m.AwaitOperation(id); op.GetState() != pb.Operation_done || op.GetChanged() != 3 || op.GetMessage() != "" {
			t.Errorf("got %v", op)
		}
	})
}
