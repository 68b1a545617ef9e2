package watch

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/internal/sender"
	"github.com/rowlock/rowlock/rpc/internal/slots"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

const (
	// MaxStreams bounds the Watch streams of a member, apart from the reserve for other teams.
	MaxStreams = 256
	// watchBatch limits the events in one message, and watchScan limits the events that are scanned
	// under the state machine's lock.
	watchBatch = 256
	watchScan  = 4096
	// minReadInterval is the minimum time between two reads by a stream that is not behind. It
	// reduces the cost of a stream on a busy member.
	minReadInterval = 5 * time.Millisecond
	// catchUpTimeout is how long this member may take to reach a position that came from another
	// member.
	catchUpTimeout = 10 * time.Second
	// oldest is the value of the after field that selects the oldest retained event.
	oldest = "oldest"
	// defaultHeartbeat is how often an idle stream sends its position.
	defaultHeartbeat = 5 * time.Second
)

// Node is the part of raftfsm.Node that the service uses.
type Node interface {
	node.Reader
	Inspect(fn func(task.View))
	Applied() uint64
	AwaitApplied(ctx context.Context, index uint64) error
	AwaitPassed(ctx context.Context, index uint64) error
	Serving() bool
	Status() raftfsm.Status
}

// Service implements rowlock.v1.WatchService.
type Service struct {
	pb.UnimplementedWatchServiceServer
	node             Node
	dispatcher       *dispatcher
	metrics          *Metrics
	streams, waiters *slots.Pool
	stopped          context.Context // cancelled when the server stops
	stop             context.CancelFunc
}

// New returns a service that allows at most waiting concurrent WaitTask requests. The caller must
// call Run.
func New(n Node, m *Metrics, waiting int) *Service {
	s := &Service{node: n, dispatcher: newDispatcher(n), metrics: m, streams: slots.New(MaxStreams), waiters: slots.New(waiting)}
	s.stopped, s.stop = context.WithCancel(context.Background())
	return s
}

// Run wakes streams and waiting requests until ctx is done.
func (s *Service) Run(ctx context.Context) { s.dispatcher.run(ctx) }

// Stop cancels all streams and waiting requests.
func (s *Service) Stop() { s.stop() }

// Errors that end a watch.
var (
	errReplaced = fault.Unavailable("snapshot_installed",
		"this member installed a snapshot from the leader: resume from the last position on any member")
	errSlow = fault.Unavailable("slow_consumer", "the events were not read for %s: resume from the last position", SendTimeout)
)

func errPositionLost(at task.Position) error {
	return fault.New(codes.OutOfRange, "position_lost",
		"after %s: this member does not have the events after that position: list the tasks, and watch from the position in the response",
		at)
}

// Within returns a context that is also cancelled by Stop, and a function that releases it.
func (s *Service) Within(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(s.stopped, func() { cancel(fault.ErrStopping) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// Watch streams the events of the entries that this member applies. A stream is only a position in
// the shared event ring, so a slow consumer uses no additional memory.
func (s *Service) Watch(req *pb.WatchRequest, stream pb.WatchService_WatchServer) error {
	w, err := newWatch(req)
	if err != nil {
		return err
	}
	if err := w.authorize(stream.Context()); err != nil {
		return err
	}
	team := access.From(stream.Context()).Team()
	if !s.streams.Take(team, 1) {
		return fault.New(codes.ResourceExhausted, "too_many_watchers",
			"too many watchers (limit %d per member): close some or use another member", MaxStreams)
	}
	s.metrics.streams.Inc()
	defer func() {
		s.streams.Release(team, 1)
		s.metrics.streams.Dec()
	}()
	ctx, end := s.Within(stream.Context())
	defer end()
	w.service = s
	w.sender = sender.New(stream.Send, SendTimeout, errSlow)
	defer w.sender.Close()
	w.subscription = s.dispatcher.subscribe(&w.filter, func(e *task.Event) bool { return !w.hidden(*e) })
	defer s.dispatcher.unsubscribe(w.subscription)
	if err = w.begin(ctx); err == nil {
		err = w.run(ctx)
	}
	s.metrics.countClosed(err)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// watch is one stream.
type watch struct {
	service      *Service
	sender       *sender.Sender[*pb.WatchResponse]
	subscription *subscription
	filter       task.EventFilter
	within       []string // the caller's queues; nil means all
	heartbeat    time.Duration
	at           task.Position // events have been sent up to this position; zero means start now
	oldest       bool          // start at the oldest retained event
	since        uint64        // the state machine's EventsSince when the stream began
}

func newWatch(req *pb.WatchRequest) (*watch, error) {
	w := &watch{heartbeat: defaultHeartbeat}
	w.filter = task.EventFilter{Queue: req.GetQueue(), TaskKind: req.GetKind(), Progress: req.GetProgress()}
	if w.filter.Queue != "" {
		if err := message.CheckQueue("", "queue", w.filter.Queue); err != nil {
			return nil, err
		}
	}
	if err := message.CheckLength("", "kind", req.GetKind(), message.MaxKind); err != nil {
		return nil, err
	}
	if len(req.GetIds()) > 0 {
		ids, err := message.TaskIDs("", "ids", req.GetIds(), message.MaxIDs)
		if err != nil {
			return nil, err
		}
		w.filter.IDs = make(map[task.ID]struct{}, len(ids))
		for _, id := range ids {
			w.filter.IDs[id] = struct{}{}
		}
	}
	for i, word := range req.GetStates() {
		st, err := message.RequestedState(i, word)
		if err != nil {
			return nil, err
		}
		w.filter.States = append(w.filter.States, st)
	}
	if h := req.GetHeartbeatSeconds(); h != 0 {
		if math.IsNaN(h) || h < 1 || h > 60 {
			return nil, fault.Invalid("heartbeat_seconds must be 1 to 60")
		}
		w.heartbeat = time.Duration(h * float64(time.Second))
	}
	switch req.GetAfter() {
	case "":
	case oldest:
		w.oldest = true
	default:
		var err error
		if w.at, err = task.ParsePosition(req.GetAfter()); err != nil {
			return nil, fault.Invalid("after %q is %v", message.Clip(req.GetAfter()), err)
		}
	}
	return w, nil
}

// authorize restricts the stream to the caller's queues. A resumed stream may name tasks that have
// been moved out of them since; it gets no events for those.
func (w *watch) authorize(ctx context.Context) (err error) {
	p := permit.From(ctx)
	if w.within, err = p.Search(w.filter.Queue, nil); err != nil || w.at != (task.Position{}) {
		return err
	}
	return p.Tasks(ctx, slices.Collect(maps.Keys(w.filter.IDs)))
}

// hidden reports whether an event concerns none of the caller's queues.
func (w *watch) hidden(e task.Event) bool {
	return w.within != nil && !task.MatchAnyQueue(w.within, e.Queue) && !task.MatchAnyQueue(w.within, e.FromQueue)
}

// begin determines the stream's starting position and sends it.
func (w *watch) begin(ctx context.Context) error {
	n := w.service.node
	resumed := w.at
	switch {
	case w.oldest:
		n.Inspect(func(state task.View) { w.at = state.OldestEvents() })
	case w.at == task.Position{}:
		w.at = task.EndOf(n.Applied())
	}
	ahead, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if err := n.AwaitPassed(ahead, w.at.Index); err != nil && ctx.Err() == nil {
		return fault.New(codes.OutOfRange, "position_lost", "after %s: this member has not reached that position: "+
			"if it is from another cluster or predates a restore, list the tasks and watch from the position in the response", w.at)
	}
	n.Inspect(func(state task.View) {
		w.since = state.EventsSince()
		w.at = state.Marked(w.at)
	})
	if _, _, err := w.readEvents(); err != nil {
		return err
	}
	if resumed != (task.Position{}) && resumed != w.at {
		return fault.New(codes.OutOfRange, "position_lost", "after %s: that position is from another cluster, or from before a restore or "+
			"rollback: list the tasks, and watch from the position in the response", resumed)
	}
	return w.sender.Send(ctx, &pb.WatchResponse{Position: w.at.String()})
}

// run sends events and heartbeats until the stream ends.
func (w *watch) run(ctx context.Context) error {
	lastSent := time.Now()
	for {
		begun := time.Now()
		w.at = w.service.dispatcher.collect(w.subscription).skip(w.at)
		events, next, err := w.readEvents()
		if err != nil {
			return err
		}
		if len(events) > 0 || time.Since(lastSent) >= w.heartbeat {
			if err := w.sender.Send(ctx, &pb.WatchResponse{Events: viewEvents(events), Position: next.String()}); err != nil {
				return err
			}
			w.service.metrics.events.Add(float64(len(events)))
			lastSent = time.Now()
		}
		w.at = next
		if !next.IsEnd() { // more events are available
			continue
		}
		if err := w.waitForEvents(ctx, begun, lastSent); err != nil {
			return err
		}
	}
}

// readEvents returns the next events after the stream's position, and the position after them.
func (w *watch) readEvents() (events []task.Event, next task.Position, err error) {
	n := w.service.node
	applied := task.EndOf(n.Applied()) // Raft's own entries have no events, but advance the position
	since := w.since
	n.Inspect(func(state task.View) {
		since = state.EventsSince()
		events, next, err = state.Events(&w.filter, w.at, watchBatch, watchScan)
		if next.IsEnd() && next.Before(applied) {
			next = applied
		}
		next = state.Marked(next)
		for i := range events {
			events[i].Position = state.Marked(events[i].Position)
		}
	})
	switch {
	case since != w.since:
		return nil, next, errReplaced
	case err != nil:
		return nil, next, errPositionLost(w.at)
	}
	return slices.DeleteFunc(events, w.hidden), next, nil
}

// waitForEvents waits until there may be an event for this stream, or a heartbeat is due.
func (w *watch) waitForEvents(ctx context.Context, begun, lastSent time.Time) error {
	if d := minReadInterval - time.Since(begun); d > 0 {
		select {
		case <-time.After(d):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	select {
	case <-w.subscription.woken:
	case <-time.After(time.Until(lastSent.Add(w.heartbeat))):
	case <-ctx.Done():
	}
	return ctx.Err()
}

// SendTimeout is how long a consumer may leave a message unread.
const SendTimeout = 30 * time.Second

func viewEvents(events []task.Event) []*pb.Event {
	out := make([]*pb.Event, len(events))
	for i := range events {
		out[i] = viewEvent(&events[i])
	}
	return out
}

// eventTypes maps the state machine's event kinds to the API's enum.
var eventTypes = map[task.EventKind]pb.Event_Type{
	task.EventState: pb.Event_state, task.EventMoved: pb.Event_moved, task.EventProgress: pb.Event_progressed,
}

func viewEvent(e *task.Event) *pb.Event {
	return &pb.Event{
		Position: e.Position.String(), Type: eventTypes[e.Kind], At: message.Timestamp(e.At), TaskId: e.ID.String(), Queue: e.Queue,
		FromQueue: e.FromQueue, Kind: e.TaskKind, FromState: message.States[e.From], ToState: message.States[e.To], Reason: e.Reason.String(),
		Attempt: uint32(e.Attempt), RetryCount: uint32(e.Failures), Percent: uint32(e.Percent),
	}
}
