package watch_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestWaitForCheckpoint(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		id := m.Enqueue(rpctest.Some(1, "q")...)[0]
		after := func(number uint32) <-chan *pb.WaitTaskResponse {
			m.Until("nothing waits", func() bool { return m.Metric("rowlock_task_waiters") == 0 })
			return m.WaitFor(&pb.WaitTaskRequest{Id: id, Checkpoint: "status", After: number, WaitSeconds: 60})
		}
		exists, l, begin := after(0), m.LeaseNext(m.Session("q")), time.Now()
		m.Record(l, rpctest.StepOf("status", nil))
		m.SaveCheckpoint(l, "other", nil)
		first := m.SaveCheckpoint(l, "status", []byte(`"paid"`))
		if got := <-exists; !got.GetDone() || got.GetCheckpoint().GetNumber() != first || string(got.GetCheckpoint().GetValue()) != `"paid"` {
			t.Errorf("first save: %v", got)
		}
		path := "/v1/tasks/" + id + ":wait?checkpoint=status"
		m.ExpectCall("GET", path, "", `"done":true`, `"checkpoint_json":"paid"`)
		m.ExpectCall("GET", fmt.Sprint(path, "&wait_seconds=0.01&after=", first), "", `"done":false`)

		changes, large := after(first), bytes.Repeat([]byte("x"), 1000)
		m.SaveCheckpoint(l, "status", large)
		if got := <-changes; !bytes.Equal(got.GetCheckpoint().GetValue(), large) {
			t.Errorf("second save: %v", got)
		}
		ends := after(m.SaveCheckpoint(l, "status", []byte(`"shipped"`)))
		m.CompleteWith(l, nil)
		if got := <-ends; !got.GetDone() || got.GetCheckpoint() != nil || got.GetTask().GetState() != pb.Task_completed {
			t.Errorf("end: %v", got)
		}
		m.ExpectCall("GET", fmt.Sprint(path, "&after=", first), "", `"checkpoint_json":"shipped"`)
		if took := time.Since(begin); took > 30*time.Second {
			t.Errorf("the waits took %v, so one was ended by its timeout", took)
		}
		m.ExpectCall("GET", "/v1/tasks/"+id+":wait?after=1", "", "after requires checkpoint")
		m.ExpectCall("GET", path+"&leaves_state=pending", "", "cannot be combined")
		m.ExpectCall("GET", path+"%0A", "", "without control characters")
	})
}

// TestWaitForCheckpointAcrossLeaders checks that the number of a checkpoint is valid at the next leader, and that a deletion ends a wait.
func TestWaitForCheckpointAcrossLeaders(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := servertest.StartGroup(t, 3)
		lead := group[0]
		id := lead.Enqueue(rpctest.Some(1, "q")...)[0]
		l := lead.LeaseNext(lead.Session("q"))
		req := &pb.WaitTaskRequest{Id: id, Checkpoint: "status", After: lead.SaveCheckpoint(l, "status", []byte("1")), WaitSeconds: 60}
		wait := func(at *rpctest.Member) <-chan error {
			ended, ctx := make(chan error, 1), at.Ctx()
			go func() {
				_, err := pb.NewWatchServiceClient(at.Conn).WaitTask(ctx, req)
				ended <- err
			}()
			at.Until("it waits", func() bool { return at.Metric("rowlock_task_waiters") == 1 })
			return ended
		}
		ended := wait(lead)
		lead = lead.HandOver(group)
		if err := <-ended; status.Code(err) != codes.Unavailable {
			t.Errorf("at the old leader: %v, want Unavailable", err)
		}
		changes := lead.WaitFor(req)
		req = &pb.WaitTaskRequest{Id: id, Checkpoint: "status", After: lead.SaveCheckpoint(l, "status", []byte("2")), WaitSeconds: 60}
		if got := <-changes; string(got.GetCheckpoint().GetValue()) != "2" {
			t.Errorf("at the new leader: %v", got)
		}
		lead.Must(lead.Workers.Release(lead.Ctx(), &pb.ReleaseRequest{TaskId: id, Token: l.GetToken()}))
		ended = wait(lead)
		lead.Delete(id)
		if err := <-ended; status.Code(err) != codes.NotFound {
			t.Errorf("after a deletion: %v, want NotFound", err)
		}
	})
}

func TestWatchOmitsCheckpoints(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		m.Enqueue(rpctest.Some(1, "q")...)
		l := m.LeaseNext(m.Session("q"))
		m.SaveCheckpoint(l, "status", nil)
		m.CompleteWith(l, nil)
		ctx, cancel := context.WithCancel(m.Ctx())
		defer cancel()
		stream, err := pb.NewWatchServiceClient(m.Conn).Watch(ctx, &pb.WatchRequest{After: "oldest", Progress: true})
		m.Check(err)
		var states []pb.Task_State
		for len(states) < 3 {
			out, err := stream.Recv()
			m.Check(err)
			for _, e := range out.GetEvents() {
				states = append(states, e.GetToState())
			}
		}
		if got := fmt.Sprint(states); got != "[pending running completed]" {
			t.Errorf("events: %s", got)
		}
	})
}
