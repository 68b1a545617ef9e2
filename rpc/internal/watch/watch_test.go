package watch_test

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/rpctest"
	"github.com/rowlock/rowlock/rpc/internal/servertest"
	"github.com/rowlock/rowlock/rpc/internal/watch"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// watcher is the client's end of a Watch stream.
type watcher struct {
	t      testing.TB
	stream pb.WatchService_WatchClient
	at     string
	cancel context.CancelFunc
}

// openWatch opens a stream and waits for its first message.
func openWatch(m *rpctest.Member, req *pb.WatchRequest) *watcher {
	m.T.Helper()
	ctx, cancel := context.WithCancel(m.Ctx())
	m.T.Cleanup(cancel)
	stream, err := pb.NewWatchServiceClient(m.Conn).Watch(ctx, req)
	m.Check(err)
	w := &watcher{t: m.T, stream: stream, cancel: cancel}
	first, err := stream.Recv()
	m.Check(err)
	if len(first.GetEvents()) > 0 {
		m.T.Fatalf("the first message has %v", first)
	}
	w.at = first.GetPosition()
	return w
}

// take returns the next n events.
func (w *watcher) take(n int) (events []*pb.Event) {
	w.t.Helper()
	for len(events) < n {
		msg, err := w.stream.Recv()
		if err != nil {
			w.t.Fatalf("after %d of %d events: %v", len(events), n, err)
		}
		events = append(events, msg.GetEvents()...)
		w.at = msg.GetPosition()
	}
	if len(events) > n {
		w.t.Fatalf("%d events, want %d: %v", len(events), n, events)
	}
	return events
}

// end returns the status with which the stream ends.
func (w *watcher) end() *status.Status {
	for {
		if _, err := w.stream.Recv(); err != nil {
			return status.Convert(err)
		}
	}
}

// watchRefused returns the status of a Watch request that must fail.
func watchRefused(m *rpctest.Member, req *pb.WatchRequest) *status.Status {
	m.T.Helper()
	stream, err := pb.NewWatchServiceClient(m.Conn).Watch(m.Ctx(), req)
	if err == nil {
		_, err = stream.Recv()
	}
	if err == nil {
		m.T.Fatalf("%v is served", req)
	}
	return status.Convert(err)
}

func (w *watcher) describeNext(n int) (lines []string) {
	w.t.Helper()
	for _, e := range w.take(n) {
		line := fmt.Sprintf("%s %s: %s to %s", e.GetKind(), e.GetType(), e.GetFromState(), e.GetToState())
		if e.GetReason() != "" {
			line += " (" + e.GetReason() + ")"
		}
		lines = append(lines, line)
	}
	return lines
}

func TestWatch(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		all := openWatch(m, &pb.WatchRequest{Progress: true})
		ends := openWatch(m, &pb.WatchRequest{Queue: "q", States: []pb.Task_State{pb.Task_completed, pb.Task_dead_letter}})
		other := openWatch(m, &pb.WatchRequest{Queue: "other", HeartbeatSeconds: 1})
		ids := m.Enqueue(&pb.NewTask{Queue: "q", Kind: "a"}, &pb.NewTask{Queue: "q", Kind: "b"})
		one := openWatch(m, &pb.WatchRequest{Ids: ids[1:], After: all.at})
		s := m.Session("q")
		leased := m.Lease(&pb.LeaseRequest{SessionId: s, MaxTasks: 2})
		m.Must(m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: ids[0], Token: leased[0].GetToken()}))
		m.Must(m.Workers.Fail(m.Ctx(), &pb.FailRequest{TaskId: ids[1], Token: leased[1].GetToken(), Failure: &pb.Failure{Message: "no", Permanent: true}}))
		want := []string{
			"a state: unspecified to pending", "b state: unspecified to pending", "a state: pending to running", "b state: pending to running",
			"a state: running to completed", "b state: running to dead_letter (failed)",
		}
		if got := all.describeNext(6); !slices.Equal(got, want) {
			t.Errorf("all: %q", got)
		}
		if got := ends.describeNext(2); !slices.Equal(got, want[4:]) {
			t.Errorf("ends: %q", got)
		}
		if got := one.describeNext(3); !slices.Equal(got, []string{want[1], want[3], want[5]}) {
			t.Errorf("one: %q", got)
		}
		// Each event has its own position, even within one entry. A list's position is after all changes that the list shows.
		again := openWatch(m, &pb.WatchRequest{After: "oldest"})
		first := again.take(6)
		if first[0].GetTaskId() != ids[0] || first[0].GetQueue() != "q" || first[2].GetAttempt() != 1 || first[5].GetRetryCount() != 1 {
			t.Errorf("events %v", first)
		}
		for i, e := range first[:5] {
			if got := openWatch(m, &pb.WatchRequest{After: e.GetPosition()}).take(5 - i)[0]; got.GetPosition() != first[i+1].GetPosition() {
				t.Errorf("after %s: got %s, want %s", e.GetPosition(), got.GetPosition(), first[i+1].GetPosition())
			}
		}
		list, err := m.Tasks.ListTasks(m.Ctx(), &pb.ListTasksRequest{})
		m.Check(err)
		rest := openWatch(m, &pb.WatchRequest{After: list.GetPosition()})
		m.Enqueue(&pb.NewTask{Queue: "other", Kind: "c"})
		if got := rest.describeNext(1); got[0] != "c state: unspecified to pending" {
			t.Errorf("after the list's position: got %q", got)
		}
		if got := other.describeNext(1); got[0] != "c state: unspecified to pending" {
			t.Errorf("other: %q", got)
		}
		if msg, err := other.stream.Recv(); err != nil || len(msg.GetEvents()) != 0 || msg.GetPosition() == "" {
			t.Errorf("heartbeat: %v, %v", msg, err)
		}
		if n := m.Metric("rowlock_watchers"); n < 5 {
			t.Errorf("%v watchers", n)
		}
		go m.Stop()
		if got := all.end(); got.Code() != codes.Unavailable || fault.Reason(got) != "stopping" {
			t.Errorf("at the end of the server: %v", got)
		}
	})
}

func TestInvalidWatchesAreRejected(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, func(c *rpctest.Config) { c.Node.Events = 4 })
		for field, req := range map[string]*pb.WatchRequest{
			"ids[0]": {Ids: []string{"x"}}, "queue": {Queue: "-"}, "kind": {Kind: strings.Repeat("k", 200)}, "heartbeat_seconds": {HeartbeatSeconds: 0.5},
			"states[0]": {States: []pb.Task_State{99}}, "after": {After: "yesterday"},
		} {
			if got := watchRefused(m, req); got.Code() != codes.InvalidArgument || !strings.HasPrefix(got.Message(), field) {
				t.Errorf("%s: %v", field, got)
			}
		}
		w := openWatch(m, &pb.WatchRequest{})
		m.Enqueue(rpctest.Some(3, "q")...)
		w.take(3)
		m.Enqueue(rpctest.Some(3, "q")...)
		openWatch(m, &pb.WatchRequest{After: "oldest"}).take(3)
		if got := watchRefused(m, &pb.WatchRequest{After: "0"}); got.Code() != codes.OutOfRange || fault.Reason(got) != "position_lost" {
			t.Errorf("lost: %v", got)
		}
	})
}

// serveWatches serves later watches of the member from n, and replaces its metrics with those of the new service.
func serveWatches(m *rpctest.Member, n watch.Node) {
	t := m.T
	t.Helper()
	server := grpc.NewServer(grpc.StreamInterceptor(func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, h grpc.StreamHandler) error {
		return fault.Status(h(srv, s)).Err()
	}))
	metrics := watch.NewMetrics()
	m.Registry = prometheus.NewRegistry()
	m.Registry.MustRegister(metrics.Collectors()...)
	service := watch.New(n, metrics, 1)
	go service.Run(t.Context())
	pb.RegisterWatchServiceServer(server, service)
	m.Conn = m.Serve(server)
}

// countingNode counts the reads of the state machine.
type countingNode struct {
	node.Node
	reads atomic.Int64
}

func (n *countingNode) Inspect(fn func(task.View)) {
	n.reads.Add(1)
	n.Node.Inspect(fn)
}

// TestOtherEventsDoNotWakeWatches checks that a watch costs nothing for events that it doesn't select, and keeps its position although
// those events overwrite the ring.
func TestOtherEventsDoNotWakeWatches(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		m := servertest.Start(t, func(c *rpctest.Config) { c.Node.Events = 32 })
		n := &countingNode{Node: m.Node}
		serveWatches(m, n)
		id := m.Enqueue(&pb.NewTask{Queue: "rare", Kind: "rare"})[0]
		cancelled := []pb.Task_State{pb.Task_cancelled}
		var idle []*watcher
		for range 5 {
			for _, req := range []*pb.WatchRequest{{Ids: []string{id}}, {Queue: "rare"}, {Kind: "rare"}, {States: cancelled}} {
				req.HeartbeatSeconds = 60
				idle = append(idle, openWatch(m, req))
			}
		}
		nearMiss := openWatch(m, &pb.WatchRequest{Queue: "busy", States: cancelled, HeartbeatSeconds: 60})
		busy := openWatch(m, &pb.WatchRequest{Queue: "busy", HeartbeatSeconds: 60})

		const rounds = 20
		before := n.reads.Load()
		var last []string
		for range rounds {
			last = m.Enqueue(rpctest.Some(4, "busy")...)
			busy.take(4)
		}
		// The dispatcher and the busy watch read in each round. An idle watch may still have its first read to do.
		if got, want := n.reads.Load()-before, int64(6*rounds+len(idle)); got > want {
			t.Errorf("%d reads of the state machine, want at most %d", got, want)
		}

		for _, id := range []string{id, last[0]} {
			m.Must(m.Tasks.CancelTasks(m.Ctx(), &pb.CancelTasksRequest{Ids: []string{id}}))
			for i, w := range idle {
				if got := w.take(1)[0]; got.GetTaskId() != id || got.GetToState() != pb.Task_cancelled {
					t.Errorf("watch %d: got %v, want the cancellation of %s", i, got, id)
				}
			}
			idle = []*watcher{nearMiss}
		}
		busy.take(1)
		m.Must(m.Tasks.MoveTasks(m.Ctx(), &pb.MoveTasksRequest{Ids: last[1:2], Queue: "elsewhere"}))
		if got := busy.take(1)[0]; got.GetFromQueue() != "busy" {
			t.Errorf("got %v, want the move out of the watched queue", got)
		}
	})
}

// replacedNode is a node whose state is replaced by an installed snapshot.
type replacedNode struct {
	node.Node
	now   chan struct{} // closed to replace the state
	fresh *task.Machine
}

func (n *replacedNode) Inspect(fn func(task.View)) {
	select {
	case <-n.now:
		fn(n.fresh.View())
	default:
		n.Node.Inspect(fn)
	}
}

// TestWatchEndsOnSnapshotInstall checks that installing a snapshot ends the streams, so that skipped events are not silently lost.
func TestWatchEndsOnSnapshotInstall(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		n := &replacedNode{Node: m.Node, now: make(chan struct{}), fresh: task.NewMachine()}
		n.fresh.KeepEvents(16, 1000)
		serveWatches(m, n)
		w := openWatch(m, &pb.WatchRequest{HeartbeatSeconds: 1})
		m.Enqueue(rpctest.Some(1, "q")...)
		w.take(1)
		close(n.now)
		m.Enqueue(rpctest.Some(1, "q")...)
		if got := w.end(); got.Code() != codes.Unavailable || fault.Reason(got) != "snapshot_installed" {
			t.Errorf("it ended with %v", got)
		}
		if m.Metric("rowlock_watch_cuts_total") != 1 {
			t.Error("the closed stream is not counted")
		}
	})
}

// TestWatchAcrossLeaders watches each member in turn, resuming from the last position, while tasks are enqueued and leadership moves. No
// event may be missed or repeated, and all members must report the same events.
func TestWatchAcrossLeaders(t *testing.T) {
	rpctest.Simulate(t, func(t *testing.T) {
		group := servertest.StartGroup(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), 2*rpctest.Timeout)
		defer cancel()
		var enqueued atomic.Int64
		var wg sync.WaitGroup
		stop := make(chan struct{})
		for range 2 {
			wg.Go(func() {
				for {
					select {
					case <-stop:
						return
					default:
					}
					if _, err := group[0].Tasks.Enqueue(ctx, &pb.EnqueueRequest{Tasks: rpctest.Some(3, "q")}); err == nil {
						enqueued.Add(3)
					}
				}
			})
		}
		var got []string
		at, leader := "0", group[0]
		var last task.Position // the position after all writes; set once the writers have stopped
		for turn := 0; ; turn++ {
			if turn == 4 {
				close(stop)
				wg.Wait()
				list, err := leader.Tasks.ListTasks(ctx, &pb.ListTasksRequest{Limit: 1})
				leader.Check(err)
				last, err = task.ParsePosition(list.GetPosition())
				leader.Check(err)
			}
			stream, err := pb.NewWatchServiceClient(group[turn%3].Conn).Watch(ctx, &pb.WatchRequest{After: at, HeartbeatSeconds: 1})
			done := false
			for n := 0; err == nil && !done; n++ {
				var msg *pb.WatchResponse
				if msg, err = stream.Recv(); err != nil {
					break
				}
				for _, e := range msg.GetEvents() {
					got = append(got, e.GetPosition()+" "+e.GetTaskId())
				}
				at = msg.GetPosition()
				if n == 3 && turn < 4 {
					leader = leader.HandOver(group)
				}
				here, bad := task.ParsePosition(at)
				if bad != nil {
					t.Fatal(bad)
				}
				done = turn < 4 && n > 6 || turn >= 4 && !here.Before(last)
			}
			if turn >= 4 && done {
				break
			}
			if ctx.Err() != nil {
				t.Fatal("timed out")
			}
		}
		if int64(len(got)) < enqueued.Load() { // an enqueue whose response was lost may add more
			t.Errorf("%d events of at least %d tasks", len(got), enqueued.Load())
		}
		for _, m := range group {
			m.Until("it has applied all entries", func() bool { return m.Node.Applied() >= last.Index })
			var want []string
			m.Node.Inspect(func(x task.View) {
				events, _, err := x.Events(&task.EventFilter{}, task.EndOf(x.EventsSince()), 1<<20, 1<<20)
				if err != nil {
					t.Error(err)
				}
				for _, e := range events {
					want = append(want, x.Marked(e.Position).String()+" "+e.ID.String())
				}
			})
			// The member may have started from a snapshot.
			if skipped := len(got) - len(want); skipped < 0 || !slices.Equal(got[skipped:], want) {
				t.Errorf("member %s has %d events, but the watch received %d", m.Node.Status().NodeID, len(want), len(got))
			}
		}
	})
}

// TestEventsOverHTTP reads server-sent events, and resumes with Last-Event-ID as a browser does.
func TestEventsOverHTTP(t *testing.T) {
	servertest.Simulate(t, func(t *testing.T, m *rpctest.Member) {
		ids := m.Enqueue(rpctest.Some(2, "q")...)
		open := func(query string, header ...string) *bufio.Scanner {
			resp := m.Request(http.MethodGet, "/v1/events?"+query, "", header...)
			if got := resp.Header.Get("Content-Type"); resp.StatusCode != http.StatusOK || got != "text/event-stream" {
				t.Fatalf("%s, %s", resp.Status, got)
			}
			return bufio.NewScanner(resp.Body)
		}
		next := func(lines *bufio.Scanner) (id, data string) {
			for lines.Scan() {
				switch key, value, _ := strings.Cut(lines.Text(), ": "); key {
				case "id":
					id = value
				case "data":
					return id, value
				}
			}
			t.Fatal("the stream ended")
			return "", ""
		}
		id, data := next(open("queue=q&after=0"))
		if !strings.Contains(data, ids[0]) || !strings.Contains(data, `"to_state":"pending"`) {
			t.Errorf("event %s: %s", id, data)
		}
		if _, data := next(open("queue=q&after=0", "Last-Event-ID", id)); !strings.Contains(data, ids[1]) {
			t.Errorf("after %s: %s", id, data)
		}
		for query, want := range map[string]string{"after=x": "not a position", "que=q": "unknown field"} {
			if code, body := m.Call("GET", "/v1/events?"+query, ""); code != http.StatusBadRequest || !strings.Contains(body, want) {
				t.Errorf("%s: %d %s", query, code, body)
			}
		}
	})
}
