package watch_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestWaitTask(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		watch := pb.NewWatchServiceClient(m.Conn)
		ids := m.Enqueue(rpctest.Some(2, "q")...)
		done := m.WaitFor(&pb.WaitTaskRequest{Id: ids[0], WaitSeconds: 60})
		dead := m.WaitFor(&pb.WaitTaskRequest{Id: ids[1], WaitSeconds: 60, OmitPayload: true})
		left := m.WaitFor(&pb.WaitTaskRequest{Id: ids[0], WaitSeconds: 60, LeavesState: pb.Task_pending})
		leased := m.Lease(&pb.LeaseRequest{SessionId: m.Session("q"), MaxTasks: 2})
		if got := <-left; !got.GetDone() || got.GetTask().GetState() == pb.Task_pending {
			t.Errorf("left: %v", got)
		}
		m.Must(m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: ids[0], Token: leased[0].GetToken(), Result: []byte("42")}))
		if got := <-done; !got.GetDone() || got.GetTask().GetState() != pb.Task_completed || string(got.GetTask().GetResult()) != "42" || got.GetPosition() == "" {
			t.Errorf("done: %v", got)
		}
		m.Must(m.Workers.Fail(m.Ctx(), &pb.FailRequest{TaskId: ids[1], Token: leased[1].GetToken(), Failure: &pb.Failure{Permanent: true}}))
		if got := <-dead; !got.GetDone() || got.GetTask().GetState() != pb.Task_dead_letter || len(got.GetTask().GetPayload()) != 0 {
			t.Errorf("dead: %v", got)
		}
		// A request for a task that has ended returns immediately. Otherwise it returns after its timeout.
		for _, id := range ids {
			if got, err := watch.WaitTask(m.Ctx(), &pb.WaitTaskRequest{Id: id}); err != nil || !got.GetDone() {
				t.Errorf("at once: %v, %v", got, err)
			}
		}
		waiting := m.Enqueue(rpctest.Some(1, "q")...)[0]
		if got, err := watch.WaitTask(m.Ctx(), &pb.WaitTaskRequest{Id: waiting, WaitSeconds: 0.01}); err != nil || got.GetDone() || got.GetTask().GetState() != pb.Task_pending {
			t.Errorf("in time: %v, %v", got, err)
		}
		if got := m.JSON("GET", "/v1/tasks/"+ids[0]+":wait?wait_seconds=1", ""); got["done"] != true {
			t.Errorf("over HTTP: %v", got)
		}
		// A task that is deleted during the wait is reported as not found.
		gone := make(chan error, 1)
		ctx := m.Ctx()
		go func() {
			_, err := watch.WaitTask(ctx, &pb.WaitTaskRequest{Id: waiting, WaitSeconds: 60})
			gone <- err
		}()
		m.Until("it waits", func() bool { return m.Metric("rowlock_task_waiters") == 1 })
		m.Must(m.Tasks.DeleteTasks(m.Ctx(), &pb.DeleteTasksRequest{Ids: []string{waiting}}))
		if err := <-gone; status.Code(err) != codes.NotFound {
			t.Errorf("deleted: %v, want NotFound", err)
		}
		for _, req := range []*pb.WaitTaskRequest{
			{Id: "x"}, {Id: ids[0], WaitSeconds: 61}, {Id: ids[0], WaitSeconds: -1}, {Id: ids[0], LeavesState: pb.Task_completed}, {Id: ids[0], LeavesState: 99},
		} {
			if _, err := watch.WaitTask(m.Ctx(), req); status.Code(err) != codes.InvalidArgument {
				t.Errorf("%v: %v, want InvalidArgument", req, err)
			}
		}
	})
}

// TestWaitTaskAcrossLeaders checks that a request to a follower waits at the leader, and that waiting requests fail when the leader steps
// down, so that clients retry elsewhere.
func TestWaitTaskAcrossLeaders(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := servertest.StartGroup(t, 3)
		lead, follower := group[0], group[1]
		id := follower.Enqueue(rpctest.Some(1, "q")...)[0]
		ended := make(chan error, 2)
		for _, m := range []*rpctest.Member{lead, follower} {
			ctx := m.Ctx()
			go func() {
				_, err := pb.NewWatchServiceClient(m.Conn).WaitTask(ctx, &pb.WaitTaskRequest{Id: id, WaitSeconds: 60})
				ended <- err
			}()
		}
		lead.Until("both wait at the leader", func() bool { return lead.Metric("rowlock_task_waiters") == 2 })
		lead.HandOver(group)
		for range 2 { // well before their timeout, which would not be an error
			if err := <-ended; status.Code(err) != codes.Unavailable {
				t.Errorf("it ended with %v, want Unavailable", err)
			}
		}
	})
}

// BenchmarkWaitTask measures the median and 99th percentile of the delay between a Complete response and the WaitTask response for the same
// task, with 1,000 requests waiting.
func BenchmarkWaitTask(b *testing.B) {
	const waiters = 1000
	m := servertest.Start(b, rpctest.OverTCP, rpctest.WithTTL(10*time.Minute))
	watch := pb.NewWatchServiceClient(m.Conn)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	session := m.Session("q")
	type waiting struct {
		leased   *pb.LeasedTask
		answered chan time.Time
	}
	var ready []waiting
	var wg sync.WaitGroup
	add := func(n int) {
		m.Enqueue(rpctest.Some(n, "q")...)
		var leased []*pb.LeasedTask
		for len(leased) < n {
			leased = append(leased, m.Lease(&pb.LeaseRequest{SessionId: session, MaxTasks: uint32(n - len(leased)), WaitSeconds: 5})...)
		}
		for _, t := range leased {
			w := waiting{t, make(chan time.Time, 1)}
			ready = append(ready, w)
			wg.Go(func() {
				if _, err := watch.WaitTask(ctx, &pb.WaitTaskRequest{Id: t.GetId(), WaitSeconds: 60}); err != nil && ctx.Err() == nil {
					b.Error(err)
				}
				w.answered <- time.Now()
			})
		}
	}
	add(waiters)
	m.Until("all wait", func() bool { return m.Metric("rowlock_task_waiters") == waiters })
	var took []time.Duration
	for b.Loop() {
		w := ready[0]
		ready = ready[1:]
		if _, err := m.Workers.Complete(ctx, &pb.CompleteRequest{TaskId: w.leased.GetId(), Token: w.leased.GetToken()}); err != nil {
			b.Fatal(fmt.Errorf("complete: %w", err))
		}
		completed := time.Now()
		took = append(took, max((<-w.answered).Sub(completed), 0))
		b.StopTimer()
		add(1)
		b.StartTimer()
	}
	slices.Sort(took)
	b.ReportMetric(float64(took[len(took)/2].Microseconds()), "p50-µs")
	b.ReportMetric(float64(took[len(took)*99/100].Microseconds()), "p99-µs")
	cancel()
	wg.Wait()
}
