package watch_test

import (
	"bytes"
	"slices"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestPollTasksAgreesWithWaitTask(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		session := m.Session("q")
		ids := m.DeadLetter("q", session, "boom")
		ids = append(ids, m.Enqueue(rpctest.Some(5, "q")...)...)
		completed := m.LeaseNext(session)
		m.SaveCheckpoint(completed, "status", []byte(`"shipped"`))
		m.CompleteWith(completed, []byte("42"))
		saved := m.SaveCheckpoint(m.LeaseNext(session), "status", []byte(`"paid"`))
		m.CancelAll(ids[3])
		m.Delete(ids[4])

		var waits []*pb.TaskWait
		for _, id := range append(ids, "", "no ID", "00000000ZZZZZ") {
			waits = append(waits,
				&pb.TaskWait{Id: id},
				&pb.TaskWait{Id: id, OmitPayload: true},
				&pb.TaskWait{Id: id, After: 1},
				&pb.TaskWait{Id: id, Checkpoint: "\n"},
				&pb.TaskWait{Id: id, Checkpoint: "other"},
				&pb.TaskWait{Id: id, Checkpoint: "status"},
				&pb.TaskWait{Id: id, Checkpoint: "status", After: saved},
				&pb.TaskWait{Id: id},
			)
		}
		watch := pb.NewWatchServiceClient(m.Conn)
		polled, err := watch.PollTasks(m.Ctx(), &pb.PollTasksRequest{Waits: waits})
		if err != nil || len(polled.GetStatuses()) != len(waits) {
			t.Fatalf("got %d statuses (%v), want %d", len(polled.GetStatuses()), err, len(waits))
		}
		for i, w := range waits {
			alone, _ := watch.WaitTask(m.Ctx(), &pb.WaitTaskRequest{
				Id: w.GetId(), OmitPayload: w.GetOmitPayload(), Checkpoint: w.GetCheckpoint(), After: w.GetAfter(), WaitSeconds: 0.001,
			})
			got := polled.GetStatuses()[i]
			want := &pb.TaskWaitStatus{State: alone.GetTask().GetState()}
			if alone.GetDone() {
				alone.Position = got.GetResponse().GetPosition() // the log may have advanced
				want.Response = alone
			}
			if !proto.Equal(got, want) {
				t.Errorf("%v: got %v, want %v", w, got, want)
			}
		}
		m.ExpectCall("POST", "/v1/tasks:poll", `{"waits":[{"id":"x"},{"id":"`+ids[5]+`"}]}`, `[{"state":"unspecified"},{"state":"pending"}]`)
	})
}

func TestPollTasksIsBounded(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		watch := pb.NewWatchServiceClient(m.Conn)
		id := m.Enqueue(&pb.NewTask{Queue: "q", Payload: bytes.Repeat([]byte("x"), 500<<10)})[0]
		m.CancelAll(id)
		for _, wait := range []*pb.TaskWait{{Id: id}, {Id: id, OmitPayload: true}} {
			polled, err := watch.PollTasks(m.Ctx(), &pb.PollTasksRequest{Waits: slices.Repeat([]*pb.TaskWait{wait}, 1000)})
			if got := len(polled.GetStatuses()); err != nil || got != 5 {
				t.Errorf("%v: got %d statuses (%v), want 5", wait, got, err)
			}
		}
		_, err := watch.PollTasks(m.Ctx(), &pb.PollTasksRequest{Waits: slices.Repeat([]*pb.TaskWait{{Id: id}}, 1001)})
		if status.Code(err) != codes.InvalidArgument {
			t.Errorf("1,001 waits: got %v, want InvalidArgument", err)
		}
	})
}

// TestPollTasksNeedsAQuorum checks that a leader that may have been replaced does not answer from its own state.
func TestPollTasksNeedsAQuorum(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := servertest.StartGroup(t, 2)
		leader := group[0]
		waits := []*pb.TaskWait{{Id: leader.Enqueue(rpctest.Some(1, "q")...)[0]}}
		group[1].Stop()
		polled, err := pb.NewWatchServiceClient(leader.Conn).PollTasks(leader.Ctx(), &pb.PollTasksRequest{Waits: waits})
		if status.Code(err) != codes.Unavailable {
			t.Errorf("got %v, %v, want Unavailable", polled, err)
		}
	})
}
