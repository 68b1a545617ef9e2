package rpc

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

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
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

// watch opens a stream and waits for its first message.
func (m *member) watch(req *pb.WatchRequest) *watcher {
	m.t.Helper()
	ctx, cancel := context.WithCancel(m.ctx())
	m.t.Cleanup(cancel)
	stream, err := pb.NewWatchServiceClient(m.conn).Watch(ctx, req)
	m.check(err)
	w := &watcher{t: m.t, stream: stream, cancel: cancel}
	first, err := stream.Recv()
	m.check(err)
	if len(first.GetEvents()) > 0 {
		m.t.Fatalf("the first message has %v", first)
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
func (m *member) watchRefused(req *pb.WatchRequest) *status.Status {
	m.t.Helper()
	stream, err := pb.NewWatchServiceClient(m.conn).Watch(m.ctx(), req)
	if err == nil {
		_, err = stream.Recv()
	}
	if err == nil {
		m.t.Fatalf("%v is served", req)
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
	simulateMember(t, func(t *testing.T, m *member) {
		all := m.watch(&pb.WatchRequest{Progress: true})
		ends := m.watch(&pb.WatchRequest{Queue: "q", States: []pb.Task_State{pb.Task_completed, pb.Task_dead_letter}})
		other := m.watch(&pb.WatchRequest{Queue: "other", HeartbeatSeconds: 1})
		ids := m.enqueue(&pb.NewTask{Queue: "q", Kind: "a"}, &pb.NewTask{Queue: "q", Kind: "b"})
		one := m.watch(&pb.WatchRequest{Ids: ids[1:], After: all.at})
		s := m.session("q")
		leased := m.lease(&pb.LeaseRequest{SessionId: s, MaxTasks: 2})
		m.must(m.workers.Complete(m.ctx(), &pb.CompleteRequest{TaskId: ids[0], Token: leased[0].GetToken()}))
		m.must(m.workers.Fail(m.ctx(), &pb.FailRequest{TaskId: ids[1], Token: leased[1].GetToken(), Failure: &pb.Failure{Message: "no", Permanent: true}}))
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
		again := m.watch(&pb.WatchRequest{After: "oldest"})
		first := again.take(6)
		if first[0].GetTaskId() != ids[0] || first[0].GetQueue() != "q" || first[2].GetAttempt() != 1 || first[5].GetRetryCount() != 1 {
			t.Errorf("events %v", first)
		}
		for i, e := range first[:5] {
			if got := m.watch(&pb.WatchRequest{After: e.GetPosition()}).take(5 - i)[0]; got.GetPosition() != first[i+1].GetPosition() {
				t.Errorf("after %s: got %s, want %s", e.GetPosition(), got.GetPosition(), first[i+1].GetPosition())
			}
		}
		list, err := m.tasks.ListTasks(m.ctx(), &pb.ListTasksRequest{})
		m.check(err)
		rest := m.watch(&pb.WatchRequest{After: list.GetPosition()})
		m.enqueue(&pb.NewTask{Queue: "other", Kind: "c"})
		if got := rest.describeNext(1); got[0] != "c state: unspecified to pending" {
			t.Errorf("after the list's position: got %q", got)
		}
		if got := other.describeNext(1); got[0] != "c state: unspecified to pending" {
			t.Errorf("other: %q", got)
		}
		if msg, err := other.stream.Recv(); err != nil || len(msg.GetEvents()) != 0 || msg.GetPosition() == "" {
			t.Errorf("heartbeat: %v, %v", msg, err)
		}
		if n := m.metric("rowlock_watchers"); n < 5 {
			t.Errorf("%v watchers", n)
		}
		go m.stop()
		if got := all.end(); got.Code() != codes.Unavailable || fault.Reason(got) != "stopping" {
			t.Errorf("at the end of the server: %v", got)
		}
	})
}

func TestInvalidWatchesAreRejected(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, func(n *raftfsm.Config, _ *Config) { n.Events = 4 })
		for field, req := range map[string]*pb.WatchRequest{
			"ids[0]": {Ids: []string{"x"}}, "queue": {Queue: "-"}, "kind": {Kind: strings.Repeat("k", 200)}, "heartbeat_seconds": {HeartbeatSeconds: 0.5},
			"states[0]": {States: []pb.Task_State{99}}, "after": {After: "yesterday"},
		} {
			if got := m.watchRefused(req); got.Code() != codes.InvalidArgument || !strings.HasPrefix(got.Message(), field) {
				t.Errorf("%s: %v", field, got)
			}
		}
		w := m.watch(&pb.WatchRequest{})
		m.enqueue(some(3, "q")...)
		w.take(3)
		m.enqueue(some(3, "q")...)
		m.watch(&pb.WatchRequest{After: "oldest"}).take(3)
		if got := m.watchRefused(&pb.WatchRequest{After: "0"}); got.Code() != codes.OutOfRange || fault.Reason(got) != "position_lost" {
			t.Errorf("lost: %v", got)
		}
	})
}

// serveWatches serves later watches of the member from n.
func (m *member) serveWatches(n watch.Node) {
	t := m.t
	t.Helper()
	server := grpc.NewServer(grpc.StreamInterceptor(func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, h grpc.StreamHandler) error {
		return fault.Status(h(srv, s)).Err()
	}))
	service := watch.New(n, m.server.metrics.watch, 1)
	go service.Run(t.Context())
	pb.RegisterWatchServiceServer(server, service)
	m.conn = m.serve(server)
}

// countingNode counts the reads of the state machine.
type countingNode struct {
	node.Node
	reads atomic.Int64
}

func (n *countingNode) Machine(fn func(*task.Machine)) {
	n.reads.Add(1)
	n.Node.Machine(fn)
}

// TestOtherEventsDoNotWakeWatches checks that a watch costs nothing for events that it doesn't select, and keeps its position although
// those events overwrite the ring.
func TestOtherEventsDoNotWakeWatches(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := start(t, func(n *raftfsm.Config, _ *Config) { n.Events = 32 })
		n := &countingNode{Node: m.node}
		m.serveWatches(n)
		id := m.enqueue(&pb.NewTask{Queue: "rare", Kind: "rare"})[0]
		cancelled := []pb.Task_State{pb.Task_cancelled}
		var idle []*watcher
		for range 5 {
			for _, req := range []*pb.WatchRequest{{Ids: []string{id}}, {Queue: "rare"}, {Kind: "rare"}, {States: cancelled}} {
				req.HeartbeatSeconds = 60
				idle = append(idle, m.watch(req))
			}
		}
		nearMiss := m.watch(&pb.WatchRequest{Queue: "busy", States: cancelled, HeartbeatSeconds: 60})
		busy := m.watch(&pb.WatchRequest{Queue: "busy", HeartbeatSeconds: 60})

		const rounds = 20
		before := n.reads.Load()
		var last []string
		for range rounds {
			last = m.enqueue(some(4, "busy")...)
			busy.take(4)
		}
		// The dispatcher and the busy watch read in each round. An idle watch may still have its first read to do.
		if got, want := n.reads.Load()-before, int64(6*rounds+len(idle)); got > want {
			t.Errorf("%d reads of the state machine, want at most %d", got, want)
		}

		for _, id := range []string{id, last[0]} {
			m.must(m.tasks.CancelTasks(m.ctx(), &pb.CancelTasksRequest{Ids: []string{id}}))
			for i, w := range idle {
				if got := w.take(1)[0]; got.GetTaskId() != id || got.GetToState() != pb.Task_cancelled {
					t.Errorf("watch %d: got %v, want the cancellation of %s", i, got, id)
				}
			}
			idle = []*watcher{nearMiss}
		}
		busy.take(1)
		m.must(m.tasks.MoveTasks(m.ctx(), &pb.MoveTasksRequest{Ids: last[1:2], Queue: "elsewhere"}))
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

func (n *replacedNode) Machine(fn func(*task.Machine)) {
	select {
	case <-n.now:
		fn(n.fresh)
	default:
		n.Node.Machine(fn)
	}
}

// TestWatchEndsOnSnapshotInstall checks that installing a snapshot ends the streams, so that skipped events are not silently lost.
func TestWatchEndsOnSnapshotInstall(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		n := &replacedNode{Node: m.node, now: make(chan struct{}), fresh: task.NewMachine()}
		n.fresh.KeepEvents(16, 1000)
		m.serveWatches(n)
		w := m.watch(&pb.WatchRequest{HeartbeatSeconds: 1})
		m.enqueue(some(1, "q")...)
		w.take(1)
		close(n.now)
		m.enqueue(some(1, "q")...)
		if got := w.end(); got.Code() != codes.Unavailable || fault.Reason(got) != "snapshot_installed" {
			t.Errorf("it ended with %v", got)
		}
		if m.metric("rowlock_watch_cuts_total") != 1 {
			t.Error("the closed stream is not counted")
		}
	})
}

// TestWatchAcrossLeaders watches each member in turn, resuming from the last position, while tasks are enqueued and leadership moves. No
// event may be missed or repeated, and all members must report the same events.
func TestWatchAcrossLeaders(t *testing.T) {
	simulate(t, func(t *testing.T) {
		group := startGroup(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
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
					if _, err := group[0].tasks.Enqueue(ctx, &pb.EnqueueRequest{Tasks: some(3, "q")}); err == nil {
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
				list, err := leader.tasks.ListTasks(ctx, &pb.ListTasksRequest{Limit: 1})
				leader.check(err)
				last, err = task.ParsePosition(list.GetPosition())
				leader.check(err)
			}
			stream, err := pb.NewWatchServiceClient(group[turn%3].conn).Watch(ctx, &pb.WatchRequest{After: at, HeartbeatSeconds: 1})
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
					leader = leader.handOver(group)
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
			m.until("it has applied all entries", func() bool { return m.node.Applied() >= last.Index })
			var want []string
			m.node.Machine(func(x *task.Machine) {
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
				t.Errorf("member %s has %d events, but the watch received %d", m.node.Status().NodeID, len(want), len(got))
			}
		}
	})
}

// TestEventsOverHTTP reads server-sent events, and resumes with Last-Event-ID as a browser does.
func TestEventsOverHTTP(t *testing.T) {
	simulateMember(t, func(t *testing.T, m *member) {
		ids := m.enqueue(some(2, "q")...)
		open := func(query string, header ...string) *bufio.Scanner {
			resp := m.request(http.MethodGet, "/v1/events?"+query, "", header...)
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
			if code, body := m.call("GET", "/v1/events?"+query, ""); code != http.StatusBadRequest || !strings.Contains(body, want) {
				t.Errorf("%s: %d %s", query, code, body)
			}
		}
	})
}
