package swarm

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
	"github.com/rowlock/rowlock/worker"
)

// wakeTime is how long a worker may take after a freeze to notice that its session has expired.
const wakeTime = 500 * time.Millisecond

// workerSlot holds a worker of the SDK, and then each worker that replaces it.
type workerSlot = atomic.Pointer[sdkWorker]

// sdkWorker is a program that runs a worker of the Go SDK. An interceptor copies the messages of its streams to the ledger.
type sdkWorker struct {
	*run
	program *sim.Program
	stop    func()

	state   sync.Mutex // guards the fields below, and those of the streams
	session *session
	leases  map[uint64]*lease // by token
	thawed  time.Time
}

func (r *run) startWorkers() {
	for _, m := range r.Members {
		p := r.Program("unary-" + m.Name)
		r.programs = append(r.programs, p)
		api := pb.NewWorkerServiceClient(r.dial(p, m))
		r.load.Go(func() { r.workThrough(m, api) })
	}
	for i := range r.workers {
		r.slots = append(r.slots, new(workerSlot))
		r.slots[i].Store(r.startWorker())
		r.sleep(r.ttl / 4 / time.Duration(r.workers)) // spreads the heartbeats, and so the expiries
	}
}

func (r *run) startWorker() *sdkWorker {
	w := &sdkWorker{run: r, leases: map[uint64]*lease{}}
	name := fmt.Sprint("w", r.started.Add(1))
	r.taps.Store(name, w)
	w.program = r.Program(name)
	_, w.stop = w.program.StartWorker(worker.Config{Queues: map[string]int{sdkQueue: 1}, Concurrency: 4, GracePeriod: r.ttl / 4}, kind, w.handle)
	return w
}

func (r *run) freezeWorker(random *rand.Rand) {
	slot := oneOf(random, r.slots...)
	r.exclusively(slot, func() {
		w := slot.Load()
		defer w.program.Freeze()()
		r.sleep(r.lasting(random))
		w.state.Lock()
		defer w.state.Unlock()
		w.thawed = time.Now()
	})
}

func (r *run) restartWorker(random *rand.Rand) {
	slot := oneOf(random, r.slots...)
	r.exclusively(slot, func() {
		w := slot.Load()
		if random.IntN(2) == 0 {
			w.stop()
		}
		w.program.Kill()
		r.sleep(r.lasting(random))
		slot.Store(r.startWorker())
	})
}

// handle works for up to two TTLs, and checks that it is cancelled when its session's deadline passes.
func (w *sdkWorker) handle(ctx context.Context, t *worker.RawTask) error {
	w.state.Lock()
	held := w.leases[t.Token]
	w.state.Unlock()
	w.running(ctx, held)
	end := time.Now().Add(rand.N(w.ttl / 10))
	if !w.calm.Load() && rand.IntN(4) == 0 {
		end = end.Add(rand.N(2 * w.ttl))
	}
	for w.program.AwaitThaw(ctx); ctx.Err() == nil && time.Now().Before(end); w.program.AwaitThaw(ctx) {
		left := time.Until(w.cancelledBy(held))
		if left < 0 {
			w.violation("%s still runs %s under token %d, %s after its session's deadline", w.program, t.Payload, t.Token, -left)
			break
		}
		sleep(ctx, min(time.Until(end), left+time.Microsecond))
	}
	if !w.calm.Load() && rand.IntN(4) == 0 {
		return []error{errors.New("not this time"), worker.Snooze(100 * time.Millisecond)}[rand.IntN(2)]
	}
	return t.SetResult([]byte(result(t.Payload, t.Token))) // even if it was cancelled
}

func (w *sdkWorker) cancelledBy(held *lease) time.Time {
	w.state.Lock()
	defer w.state.Unlock()
	return later(w.deadline(held.session), w.thawed.Add(wakeTime))
}

func (w *sdkWorker) intercept(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer,
	options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, options...)
	if err != nil || method != pb.WorkerService_Work_FullMethodName {
		return stream, err
	}
	return &workStream{ClientStream: stream, worker: w, beats: map[uint64]time.Time{}, outcomes: map[uint64]sentOutcome{}}, nil
}

// workStream observes one stream of a worker.
type workStream struct {
	grpc.ClientStream
	worker   *sdkWorker
	hello    time.Time              // when it was sent
	beats    map[uint64]time.Time   // when they were sent, by sequence
	outcomes map[uint64]sentOutcome // by token
}

type sentOutcome struct {
	lease *lease
	kind  outcome
}

func (s *workStream) SendMsg(m any) error {
	s.sending(m.(*pb.WorkRequest))
	return s.ClientStream.SendMsg(m)
}

func (s *workStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if err == nil {
		s.received(m.(*pb.WorkResponse))
	}
	return err
}

func (s *workStream) sending(m *pb.WorkRequest) {
	w := s.worker
	w.state.Lock()
	defer w.state.Unlock()
	if m.GetHello() != nil {
		s.hello = w.program.Now()
	}
	if m.GetBeat() != nil {
		s.beats[m.GetBeat().GetSequence()] = w.program.Now()
	}
	if m.GetGoodbye() {
		w.closing(w.session)
	}
	for _, token := range m.GetStarted() {
		w.reportingStart(w.leases[token])
	}
	for _, listed := range slices.Concat(m.GetHello().GetHeld(), m.GetBeat().GetHeld()) {
		if listed.GetStarted() {
			w.reportingStart(w.leases[listed.GetToken()])
		}
	}
	for _, o := range m.GetOutcomes() {
		sent := sentOutcome{w.leases[o.GetToken()], postpone}
		switch o.GetResult().(type) {
		case *pb.Outcome_Completed:
			sent.kind = complete
		case *pb.Outcome_Failed:
			sent.kind = fail
		}
		s.outcomes[o.GetToken()] = sent
		w.reporting(sent.lease, sent.kind)
	}
}

func (s *workStream) received(m *pb.WorkResponse) {
	w := s.worker
	w.state.Lock()
	defer w.state.Unlock()
	if welcome := m.GetWelcome(); welcome != nil {
		s.welcomed(welcome)
	}
	for _, token := range m.GetAcked() {
		w.accepted(s.outcomes[token].lease, s.outcomes[token].kind)
	}
	for _, refusal := range m.GetRefused() {
		w.refused(s.outcomes[refusal.GetToken()].lease, s.outcomes[refusal.GetToken()].kind)
	}
	for _, given := range m.GetTasks() {
		w.leases[given.GetToken()] = w.leased(w.session, proto.CloneOf(given))
	}
	if beat := m.GetBeat(); beat != nil {
		w.renewed(w.session, s.beats[beat.GetSequence()], !beat.GetWantList())
	}
}

func (s *workStream) welcomed(welcome *pb.Welcome) {
	w := s.worker
	if w.session != nil && w.session.id == welcome.GetSessionId() && !welcome.GetFresh() {
		w.renewed(w.session, s.hello, false)
		return
	}
	if w.session != nil {
		w.expired(w.session)
	}
	w.session = w.opened(welcome.GetSessionId(), s.hello)
}
