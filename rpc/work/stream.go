package work

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/node"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// maxFinishing is how many messages with outcomes of one worker may be in flight; the next isn't read before.
const maxFinishing = 32

// helloTime is how long a worker may take to say hello.
const helloTime = 10 * time.Second

// progressEvery is how often a worker's signs of progress are recorded; between, the newest of each task is kept.
const progressEvery = time.Second

// errResumeWork ends a worker's stream behind a restore: it comes back with a new session.
var errResumeWork = fault.Unavailable(fault.ReasonRestored, "the cluster was restored from a backup, which ended the worker's session")

// errSuperseded ends a stream whose worker has come back on another.
var errSuperseded = fault.New(codes.Aborted, "superseded", "the session has a newer stream")

// workStream is one Work stream. Its handler's goroutine sends, another receives; the apply goroutine and the dispatcher
// fill its outbox.
type workStream struct {
	svc     *Service
	session uint64
	permit  *permit.Permit
	taker   *taker
	out     *outbox
	slots   chan struct{} // a token for each message with outcomes in flight

	endOnce sync.Once
	ended   chan struct{}
	cause   error // why it ended; read after ended is closed

	goodbye atomic.Bool // the worker ends its session itself

	// Owned by the receiving goroutine.
	unlisted unlisted

	mu       sync.Mutex                   // guards progress
	progress map[uint64]task.ProgressItem // by token
}

// Work serves one worker until one of the sides leaves. The session outlives the stream, up to its TTL.
func (s *Service) Work(stream pb.WorkerService_WorkServer) error {
	first, err := s.first(stream)
	if err != nil {
		return err
	}
	w, err := s.attach(stream.Context(), first.GetHello())
	if err != nil {
		return err
	}
	defer s.detach(w)
	w.permit = permit.From(stream.Context())
	s.receivers.Go(func() { w.receive(stream, first) })
	return w.send(stream)
}

// first waits for the message that opens a stream.
func (s *Service) first(stream pb.WorkerService_WorkServer) (*pb.WorkRequest, error) {
	type message struct {
		req *pb.WorkRequest
		err error
	}
	received := make(chan message, 1)
	s.receivers.Go(func() {
		req, err := stream.Recv()
		received <- message{req, err}
	})
	timer := time.NewTimer(helloTime)
	defer timer.Stop()
	select {
	case m := <-received:
		if m.err == nil && m.req.GetHello() == nil {
			return nil, fault.Invalid("hello is required in the first message of a stream")
		}
		return m.req, m.err
	case <-timer.C:
		return nil, fault.Invalid("hello is required within %s of opening a stream", helloTime)
	}
}

// end makes the stream end with the cause, after what waits has been sent. nil: the worker said goodbye.
func (w *workStream) end(cause error) {
	w.endOnce.Do(func() {
		w.cause = cause
		close(w.ended)
	})
}

// sessionEnded ends the stream with its session.
func (w *workStream) sessionEnded() {
	if w.goodbye.Load() {
		w.end(nil)
		return
	}
	w.end(task.UnknownSession)
}

// receive reads the worker's messages until the stream ends. It ends itself when the handler returns, which cancels
// the stream's context.
func (w *workStream) receive(stream pb.WorkerService_WorkServer, first *pb.WorkRequest) {
	ctx := stream.Context()
	for req := first; ; {
		if err := w.handle(ctx, req); err != nil {
			w.end(err)
			return
		}
		if req.GetGoodbye() {
			w.end(nil)
			return
		}
		next, err := stream.Recv()
		if err != nil {
			w.leave(ctx, err)
			return
		}
		if next.GetHello() != nil {
			w.end(fault.Invalid("hello is only allowed in the first message of a stream"))
			return
		}
		req = next
	}
}

// leave ends the stream when nothing more comes from the worker. If it only closed its side, it still gets the answers
// to what it sent.
func (w *workStream) leave(ctx context.Context, err error) {
	if !errors.Is(err, io.EOF) {
		w.end(err)
		return
	}
	for range maxFinishing {
		select {
		case w.slots <- struct{}{}:
		case <-ctx.Done():
		case <-w.ended:
		}
	}
	w.end(nil)
}

// handle deals with one message, in an order that makes sense of a message with everything: what has started, then
// what has ended, then how much room there is.
func (w *workStream) handle(ctx context.Context, req *pb.WorkRequest) error {
	for w.out.backlog() {
		select {
		case <-w.out.drained:
		case <-ctx.Done():
			return ctx.Err()
		case <-w.ended:
			return nil
		}
	}
	if len(req.GetStarted()) > 0 {
		w.svc.node.Sessions().MarkStarted(w.session, req.GetStarted())
	}
	if len(req.GetProgress()) > 0 {
		if err := w.note(req.GetProgress()); err != nil {
			return err
		}
	}
	if req.Capacity != nil {
		w.svc.dispatch.setCapacity(w.taker, w.svc.capacity(req.GetCapacity()))
	}
	if len(req.GetOutcomes()) > 0 {
		if err := w.finish(ctx, req.GetOutcomes()); err != nil {
			return err
		}
	}
	if req.GetBeat() != nil {
		if err := w.beat(ctx, req.GetBeat()); err != nil {
			return err
		}
	}
	if req.GetGoodbye() {
		w.goodbye.Store(true)
		return w.svc.close(ctx, w.session)
	}
	return nil
}

// capacity is how many leases a worker may hold that is ready for n.
func (s *Service) capacity(n uint32) int { return int(min(n, uint32(s.limits.Held))) }

// finish proposes outcomes. Those that make no sense are refused at once.
func (w *workStream) finish(ctx context.Context, list []*pb.Outcome) error {
	outcomes := w.svc.outcomes(w.session, list, w.refuse)
	for len(outcomes) > 0 {
		n := nextFinish(outcomes)
		if err := w.propose(ctx, outcomes[:n:n]); err != nil {
			return err
		}
		outcomes = outcomes[n:]
	}
	return nil
}

// nextFinish returns how many of the outcomes make the next command.
func nextFinish(outcomes []task.Outcome) int {
	size := 0
	for i := range outcomes {
		if size += 32 + len(outcomes[i].Data) + 5*len(outcomes[i].Await); i == message.PartTasks || (i > 0 && size > message.PartBytes) {
			return i
		}
	}
	return len(outcomes)
}

// propose proposes outcomes as one command, when there is a slot.
func (w *workStream) propose(ctx context.Context, outcomes []task.Outcome) error {
	select {
	case w.slots <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	case <-w.ended:
		return nil
	}
	w.svc.dispatch.finish(w.taker, outcomes, func(res task.Result, err error) {
		w.answer(outcomes, res, err)
		<-w.slots
	})
	return nil
}

// answer turns the result of a Finish command into acknowledgements. It runs on the apply goroutine.
func (w *workStream) answer(outcomes []task.Outcome, res task.Result, err error) {
	if err == nil {
		err = res.Code.Err()
	}
	if errors.Is(err, raftfsm.ErrRestored) {
		err = errResumeWork
	}
	if err != nil { // the worker sends them again, on its next stream
		w.end(err)
		return
	}
	w.out.put(func(b *batch) {
		for i := range res.Items {
			switch res.Items[i].Code {
			case task.OK:
				b.acked = append(b.acked, outcomes[i].Token)
			case task.NotLive, task.StaleToken:
				b.doubts = append(b.doubts, outcomes[i])
			default:
				b.refused = append(b.refused, &pb.Refusal{Token: outcomes[i].Token, Status: fault.Part(&fault.Task{
					ID: outcomes[i].ID, Code: res.Items[i].Code, State: res.Items[i].State,
				})})
			}
		}
	})
}

func (w *workStream) refuse(token uint64, err error) {
	w.out.put(func(b *batch) { b.refused = append(b.refused, &pb.Refusal{Token: token, Status: fault.Part(err)}) })
}

// revoked tells the worker that it lost a lease.
func (w *workStream) revoked(id task.ID, token uint64, why string) {
	w.lost([]*pb.Revocation{{TaskId: id.String(), Token: token, Reason: why}})
}

func (w *workStream) lost(list []*pb.Revocation) {
	if len(list) > 0 {
		w.out.put(func(b *batch) { b.revoked = append(b.revoked, list...) })
	}
}

// deliver is the taker's.
func (w *workStream) deliver(tasks []task.Leased, err error) bool {
	if errors.Is(err, task.UnknownSession) {
		w.end(err)
	}
	return w.out.putTasks(tasks)
}

// note keeps signs of progress for the next time that they are recorded.
func (w *workStream) note(list []*pb.LeaseProgress) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range list {
		item, err := progressItem(p)
		if err != nil {
			return err
		}
		if w.progress == nil {
			w.progress = map[uint64]task.ProgressItem{}
		}
		if _, known := w.progress[item.Token]; known || len(w.progress) < message.MaxHeld {
			w.progress[item.Token] = item
		}
	}
	return nil
}

func progressItem(p *pb.LeaseProgress) (task.ProgressItem, error) {
	id, err := message.TaskID("progress.task_id", p.GetTaskId())
	if err != nil {
		return task.ProgressItem{}, err
	}
	if p.GetPercent() > 100 {
		return task.ProgressItem{}, fault.Invalid("progress.percent must be 0 to 100, not %d", p.GetPercent())
	}
	return task.ProgressItem{
		ID: id, Token: p.GetToken(), Percent: uint8(p.GetPercent()), Message: message.CutText(p.GetMessage(), message.MaxProgressText),
	}, nil
}

// recordProgress proposes the signs of progress that have come since the last time.
func (w *workStream) recordProgress() {
	w.mu.Lock()
	noted := w.progress
	w.progress = nil
	w.mu.Unlock()
	if len(noted) > 0 {
		w.svc.recordProgress(w.session, noted)
	}
}

// attach opens a worker's session, or goes on with one, and makes the stream the session's.
func (s *Service) attach(ctx context.Context, hello *pb.Hello) (*workStream, error) {
	open, err := openSession(hello.GetWorker())
	if err != nil {
		return nil, err
	}
	if err := permit.From(ctx).Commands(ctx, open); err != nil { // also if the session is resumed instead
		return nil, err
	}
	held, err := heldLeases(hello.GetHeld())
	if err != nil {
		return nil, err
	}
	welcome := &pb.Welcome{NodeId: s.nodeID, TtlSeconds: s.node.Sessions().TTL().Seconds(), SessionId: hello.GetSessionId()}
	if welcome.GetSessionId() != 0 {
		w, err := s.resume(ctx, welcome.GetSessionId(), held)
		switch {
		case err == nil:
			return s.enter(w, welcome)
		case !errors.Is(err, task.UnknownSession):
			return nil, err
		}
		welcome.Fresh = true
	}
	res, err := node.Propose(ctx, s.node, open, true)
	if err != nil {
		return nil, err
	}
	welcome.SessionId = uint64(res.Items[0].ID)
	w := s.newStream(&task.Session{ID: welcome.GetSessionId(), Queues: open.Queues, Kinds: open.Kinds})
	return s.enter(w, welcome)
}

// newStream makes a stream that of a session: from now on it is told of revocations. An older stream of the session ends,
// and nothing more is granted to it.
func (s *Service) newStream(session *task.Session) *workStream {
	w := &workStream{
		svc: s, session: session.ID, out: newOutbox(), slots: make(chan struct{}, maxFinishing), ended: make(chan struct{}),
	}
	w.taker = newTaker(session, w.deliver)
	w.taker.counted, w.taker.full, w.taker.size = true, &w.out.full, firstSize
	d := s.dispatch
	d.mu.Lock()
	defer d.mu.Unlock()
	if old := d.streams[w.session]; old != nil {
		old.end(errSuperseded)
		d.drop(old.taker)
	}
	d.streams[w.session] = w
	s.metrics.streams.Inc()
	return w
}

// enter begins to serve a stream.
func (s *Service) enter(w *workStream, welcome *pb.Welcome) (*workStream, error) {
	w.out.put(func(b *batch) { b.welcome = welcome })
	if err := s.dispatch.add(w.taker); err != nil {
		s.detach(w)
		return nil, s.leading(err)
	}
	s.dispatch.recount(w.taker)
	s.dispatch.drainIfMarked(w.session)
	return w, nil
}

// detach stops serving a stream. Its session goes on until its TTL passes or another stream takes it up; what was about
// to be sent is given back.
func (s *Service) detach(w *workStream) {
	w.end(nil)
	d := s.dispatch
	d.mu.Lock()
	if d.streams[w.session] == w {
		delete(d.streams, w.session)
	}
	d.drop(w.taker)
	d.mu.Unlock()
	s.metrics.streams.Dec()
	left := w.out.close()
	d.giveBack(w.session, left.tasks, task.NotRevoked)
}

// resume goes on with a session. The worker's list and ours must come to agree: what it has and we don't is revoked,
// what we have and it doesn't was lost with its last stream and is given back.
func (s *Service) resume(ctx context.Context, id uint64, held []lease) (*workStream, error) {
	session, err := s.session(ctx, id)
	if err != nil {
		return nil, err
	}
	w := s.newStream(&session)
	if err := s.agree(ctx, w, held); err != nil {
		s.detach(w)
		return nil, err
	}
	return w, nil
}

// agree makes the two lists one. The older stream has ended by now, so that what it may have been granted is on ours.
func (s *Service) agree(ctx context.Context, w *workStream, held []lease) error {
	var ours []task.LeaseRef
	err := s.node.Read(ctx, false, func(v *raftfsm.View) error {
		ours = v.SessionLeases(w.session)
		return nil
	})
	if err != nil {
		return err
	}
	if err := s.node.Sessions().Renew(w.session); err != nil {
		return s.renewal(err)
	}
	missing, foreign := compare(ours, held)
	s.dispatch.release(w.session, missing, task.NotRevoked)
	w.lost(s.revocations(ctx, w.session, foreign))
	s.dispatch.setHeld(w.taker, len(ours)-len(missing))
	s.markStarted(w.session, held)
	w.remindStopping()
	return nil
}

// leading names the leader in an error of the dispatcher.
func (s *Service) leading(err error) error {
	if errors.Is(err, errNotLeading) {
		return node.NotLeader(s.node)
	}
	return err
}

// stop asks the worker to end an attempt. It keeps the lease until it has.
func (w *workStream) stop(l task.LeaseRef) {
	w.out.put(func(b *batch) { b.stopping = append(b.stopping, stopRequest(l)) })
}

// remindStopping asks again for what the worker was asked for and hasn't done: it may have been asked by another leader, or on an older
// stream.
func (w *workStream) remindStopping() {
	for _, l := range w.svc.stopping(w.session) {
		w.stop(l)
	}
}
