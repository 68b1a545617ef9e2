package rpc

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// saveCheckpoint saves a checkpoint, and returns the number of its entry.
func (m *member) saveCheckpoint(l *pb.LeasedTask, name string, value []byte) uint32 {
	m.t.Helper()
	return m.record(l, &pb.JournalWrite{Kind: pb.JournalEntry_checkpoint, Name: name, Value: value})[0].GetNumber()
}

func TestWaitForCheckpoint(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		id := m.enqueue(some(1, "q")...)[0]
		after := func(number uint32) <-chan *pb.WaitTaskResponse {
			m.until("nothing waits", func() bool { return m.metric("rowlock_task_waiters") == 0 })
			return m.waitFor(&pb.WaitTaskRequest{Id: id, Checkpoint: "status", After: number, WaitSeconds: 60})
		}
		exists, l, begin := after(0), m.leaseNext(m.session("q")), time.Now()
		m.record(l, stepOf("status", nil))
		m.saveCheckpoint(l, "other", nil)
		first := m.saveCheckpoint(l, "status", []byte(`"paid"`))
		if got := <-exists; !got.GetDone() || got.GetCheckpoint().GetNumber() != first || string(got.GetCheckpoint().GetValue()) != `"paid"` {
			t.Errorf("first save: %v", got)
		}
		path := "/v1/tasks/" + id + ":wait?checkpoint=status"
		m.expectCall("GET", path, "", `"done":true`, `"checkpoint_json":"paid"`)
		m.expectCall("GET", fmt.Sprint(path, "&wait_seconds=0.01&after=", first), "", `"done":false`)

		changes, large := after(first), bytes.Repeat([]byte("x"), 1000)
		m.saveCheckpoint(l, "status", large)
		if got := <-changes; !bytes.Equal(got.GetCheckpoint().GetValue(), large) {
			t.Errorf("second save: %v", got)
		}
		ends := after(m.saveCheckpoint(l, "status", []byte(`"shipped"`)))
		m.completeWith(l, nil)
		if got := <-ends; !got.GetDone() || got.GetCheckpoint() != nil || got.GetTask().GetState() != pb.Task_completed {
			t.Errorf("end: %v", got)
		}
		m.expectCall("GET", fmt.Sprint(path, "&after=", first), "", `"checkpoint_json":"shipped"`)
		if took := time.Since(begin); took > 30*time.Second {
			t.Errorf("the waits took %v, so one was ended by its timeout", took)
		}
		m.expectCall("GET", "/v1/tasks/"+id+":wait?after=1", "", "after requires checkpoint")
		m.expectCall("GET", path+"&leaves_state=pending", "", "cannot be combined")
		m.expectCall("GET", path+"%0A", "", "without control characters")
	})
}

// TestWaitForCheckpointAcrossLeaders checks that the number of a checkpoint is valid at the next leader, and that a deletion ends a wait.
func TestWaitForCheckpointAcrossLeaders(t *testing.T) {
	simulate(t, func(t *testing.T) {
		group := startGroup(t, 3)
		lead := group[0]
		id := lead.enqueue(some(1, "q")...)[0]
		l := lead.leaseNext(lead.session("q"))
		req := &pb.WaitTaskRequest{Id: id, Checkpoint: "status", After: lead.saveCheckpoint(l, "status", []byte("1")), WaitSeconds: 60}
		wait := func(at *member) <-chan error {
			ended, ctx := make(chan error, 1), at.ctx()
			go func() {
				_, err := pb.NewWatchServiceClient(at.conn).WaitTask(ctx, req)
				ended <- err
			}()
			at.until("it waits", func() bool { return at.metric("rowlock_task_waiters") == 1 })
			return ended
		}
		ended := wait(lead)
		lead = lead.handOver(group)
		if err := <-ended; status.Code(err) != codes.Unavailable {
			t.Errorf("at the old leader: %v, want Unavailable", err)
		}
		changes := lead.waitFor(req)
		req = &pb.WaitTaskRequest{Id: id, Checkpoint: "status", After: lead.saveCheckpoint(l, "status", []byte("2")), WaitSeconds: 60}
		if got := <-changes; string(got.GetCheckpoint().GetValue()) != "2" {
			t.Errorf("at the new leader: %v", got)
		}
		lead.must(lead.workers.Release(lead.ctx(), &pb.ReleaseRequest{TaskId: id, Token: l.GetToken()}))
		ended = wait(lead)
		lead.delete(id)
		if err := <-ended; status.Code(err) != codes.NotFound {
			t.Errorf("after a deletion: %v, want NotFound", err)
		}
	})
}

func TestCheckpointIsReturnedWhenNoMoreRequestsMayWait(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, withConcurrency(concurrencyLimits{streams: 100, long: 100, waiting: 1, http: 100, perLane: 100}))
		id := m.enqueue(some(1, "q")...)[0]
		l, ends := m.leaseNext(m.session("q")), m.waitFor(&pb.WaitTaskRequest{Id: id, WaitSeconds: 60})
		m.expectCall("GET", "/v1/tasks/"+id+":wait?checkpoint=status", "", "too_many_waiters")
		m.saveCheckpoint(l, "status", []byte("1"))
		m.expectCall("GET", "/v1/tasks/"+id+":wait?checkpoint=status", "", `"checkpoint_json":1`)
		m.completeWith(l, nil)
		<-ends
	})
}

func TestWatchOmitsCheckpoints(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		m.enqueue(some(1, "q")...)
		l := m.leaseNext(m.session("q"))
		m.saveCheckpoint(l, "status", nil)
		m.completeWith(l, nil)
		ctx, cancel := context.WithCancel(m.ctx())
		defer cancel()
		stream, err := pb.NewWatchServiceClient(m.conn).Watch(ctx, &pb.WatchRequest{After: "oldest", Progress: true})
		m.check(err)
		var states []pb.Task_State
		for len(states) < 3 {
			out, err := stream.Recv()
			m.check(err)
			for _, e := range out.GetEvents() {
				states = append(states, e.GetToState())
			}
		}
		if got := fmt.Sprint(states); got != "[pending running completed]" {
			t.Errorf("events: %s", got)
		}
	})
}
