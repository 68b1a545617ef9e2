package tasks_test

import (
	"testing"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestRetryWithAnotherDigestEnqueuesNothing(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		// The first part is refused whole, so only the second has a record.
		m.Must(m.Queues.DrainQueue(m.Ctx(), &pb.DrainQueueRequest{Name: "first"}))
		tasks := []*pb.NewTask{{Queue: "first", Payload: make([]byte, 200_000)}, {Queue: "second", Payload: make([]byte, 200_000)}}
		m.Must(m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: tasks, RequestId: "r", Digest: 1}))
		m.Must(m.Queues.ResumeQueue(m.Ctx(), &pb.ResumeQueueRequest{Name: "first"}))
		for _, other := range [][]*pb.NewTask{tasks, tasks[:1], nil} {
			_, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: other, RequestId: "r", Digest: 2})
			if got := rpctest.ReasonOf(err); got != "request_id_used" || m.Enqueued("first") != 0 {
				t.Errorf("%d tasks: got %v and %d new tasks, want request_id_used and none", len(other), err, m.Enqueued("first"))
			}
		}
		for _, digest := range []uint64{1, 0} { // an older client sends none
			m.Must(m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: tasks, RequestId: "r", Digest: digest}))
		}
		if first, second := m.Enqueued("first"), m.Enqueued("second"); first != 1 || second != 1 {
			t.Errorf("got %d and %d tasks, want one in each queue", first, second)
		}
	})
}

func TestRequestWithoutADigestIsReplayedUnverified(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Must(m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: rpctest.Some(1, "q"), RequestId: "r"}))
		checked, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{RequestId: "r", Digest: 1})
		m.Check(err)
		retried, err := m.Tasks.Enqueue(m.Ctx(), &pb.EnqueueRequest{Tasks: rpctest.Some(1, "q"), RequestId: "r", Digest: 1})
		if err != nil || checked.GetReplayed() || !retried.GetReplayed() {
			t.Errorf("got %v, %v and %v, want only the retry to be replayed", checked, retried, err)
		}
	})
}
