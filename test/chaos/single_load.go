package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/linearizability/history"
)

const (
	singleQueue     = "single"
	singleProducers = 2
	singleWorkers   = 3
	// singleSessionTTL is so short that faults make sessions expire.
	singleSessionTTL = 3 * time.Second
	// lateOutcomes is the name in the tally for the outcomes that test the fencing of expired leases.
	lateOutcomes = "outcomes sent after their leases had expired"
	// callTimeout is the timeout of one call.
	callTimeout = 1500 * time.Millisecond
	// pollTime is how long a worker waits for tasks in one call.
	pollTime = 200 * time.Millisecond
	// repeats is the maximum number of retries of a call that gets no response.
	repeats = 3
	// recentTasks is the maximum number of recent tasks that clients read and change.
	recentTasks = 300
)

// singleLoad runs the clients that enqueue, run, change and read tasks with -single.
type singleLoad struct {
	ctx      context.Context // canceled when the load stops
	stop     context.CancelFunc
	wait     sync.WaitGroup
	mu       sync.Mutex // guards the fields below
	recent   []string
	sessions []uint64
}

func (l *singleLoad) begin(s *single) {
	l.ctx, l.stop = context.WithCancel(s.ctx)
	for i := range singleProducers {
		l.wait.Go(func() { s.caller(i).produce(strconv.Itoa(i)) })
	}
	for i := range singleWorkers {
		l.wait.Go(func() { s.caller(i).work() })
	}
	l.wait.Go(func() { s.caller(0).stall() })
	l.wait.Go(func() { s.caller(1).operate() })
	l.wait.Go(func() { s.caller(2).watch() })
	for i := range size {
		l.wait.Go(func() { s.caller(i).probe(i) })
	}
	l.wait.Go(func() {
		if err := s.auditChanges(l.ctx); err != nil {
			s.violation(err)
		}
	})
}

func (l *singleLoad) end() {
	if l.stop != nil {
		l.stop()
	}
	l.wait.Wait()
}

func (l *singleLoad) add(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.recent = append(l.recent, id); len(l.recent) > recentTasks {
		l.recent = slices.Clone(l.recent[recentTasks/2:])
	}
}

// any returns the ID of a random recent task, or "" if there is none.
func (l *singleLoad) any() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.recent) == 0 {
		return ""
	}
	return l.recent[rand.IntN(len(l.recent))]
}

// newest returns the ID of the last acknowledged task, or "" if there is none.
func (l *singleLoad) newest() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.recent) == 0 {
		return ""
	}
	return l.recent[len(l.recent)-1]
}

// caller is a client that uses one member until a call has an unknown outcome, and then the next. Its connections never retry.
type caller struct {
	*single
	at int
}

func (s *single) caller(at int) *caller { return &caller{s, at % size} }

// call makes one attempt, and returns an operation with its times and outcome.
func (c *caller) call(do func(context.Context, grpc.ClientConnInterface) error) (o history.Operation, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.ctx), c.scaled(callTimeout))
	defer cancel()
	o.Call = c.history.Now()
	err = do(ctx, c.cluster.conns[c.at])
	o.Return = c.history.Now()
	switch o.Answer = outcomeOf(err); o.Answer {
	case history.Unknown:
		c.at = (c.at + 1) % size
		o.Return = 0
	default:
	}
	return o, err
}

// callWithRetries retries an idempotent call until its outcome is known. It gives up after repeats retries, and sometimes earlier at random.
func (c *caller) callWithRetries(do func(context.Context, grpc.ClientConnInterface) error) (o history.Operation) {
	began := c.history.Now()
	for n := 0; ; n++ {
		o, _ = c.call(do)
		o.Call = began
		if o.Answer != history.Unknown || n == repeats || rand.IntN(4) == 0 {
			return o
		}
		pause(c.load.ctx, c.scaled(50*time.Millisecond))
	}
}

// outcomeOf maps the error of a call to its outcome.
func outcomeOf(err error) history.Answer {
	s := grpcstatus.Convert(err)
	switch s.Code() {
	case codes.OK:
		return history.Done
	case codes.FailedPrecondition:
		return history.Refused
	case codes.NotFound:
		return history.Missing
	}
	return history.Unknown
}

// itemOutcome maps the status of one item of a call to its outcome.
func itemOutcome(s *rowlockv1.Status) history.Answer {
	if s == nil {
		return history.Done
	}
	return outcomeOf(grpcstatus.Error(codes.Code(s.GetCode()), s.GetMessage()))
}

// produce enqueues tasks, up to 12 per call.
func (c *caller) produce(name string) {
	for n := 0; c.load.ctx.Err() == nil; n++ {
		c.enqueueTasks(fmt.Sprintf("enqueue-%s-%d", name, n), singleQueue, 1+rand.IntN(12))
		c.rest(c.load.ctx, 60*time.Millisecond)
	}
}

// enqueueTasks enqueues n tasks in one call, and records them in the history.
func (c *caller) enqueueTasks(requestID, queue string, n int) {
	request := &rowlockv1.EnqueueRequest{RequestId: requestID}
	for k := range n {
		request.Tasks = append(request.Tasks, &rowlockv1.NewTask{
			Queue: queue, Kind: "single", Payload: fmt.Appendf(nil, "%s/%d", request.GetRequestId(), k), MaxWorkerDeaths: 100,
			Backoff:      &rowlockv1.Backoff{DelaysSeconds: []float64{0.05}},
			DelaySeconds: float64(k % 4 / 3), // every fourth task waits long enough to be corrected
		})
	}
	var reply *rowlockv1.EnqueueResponse
	o := c.callWithRetries(func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		reply, err = rowlockv1.NewTaskServiceClient(conn).Enqueue(ctx, request)
		return err
	})
	o.Action = history.Enqueue
	if o.Answer == history.Done {
		for i, r := range reply.GetResults() {
			if r.GetError() != nil {
				c.violation(fmt.Errorf("a task was refused: %s", r.GetError()))
				return
			}
			c.history.Made(string(request.GetTasks()[i].GetPayload()), r.GetTaskId())
			c.history.Add(r.GetTaskId(), o)
			c.load.add(r.GetTaskId())
		}
	}
}

// work opens one session after another and runs tasks in each.
func (c *caller) work() {
	for ; c.load.ctx.Err() == nil; pause(c.load.ctx, c.scaled(50*time.Millisecond)) {
		if w := c.openSession(singleQueue); w != nil {
			c.load.opened(w.session)
			w.run()
			w.abandon()
		}
	}
}

// stall repeatedly leases tasks and lets its session expire. Other workers then lease some of those tasks. The rest are in a queue that no
// other worker serves, so that their outcomes must be refused although no newer token exists.
func (c *caller) stall() {
	for ; c.load.ctx.Err() == nil; pause(c.load.ctx, c.scaled(50*time.Millisecond)) {
		queue := c.unique("stalled")
		if w := c.openSession(queue, singleQueue); w != nil {
			c.enqueueTasks(queue, queue, 3)
			w.lease()
			for range w.abandon() {
				c.tally.add(lateOutcomes)
			}
		}
	}
}

// openSession returns nil if the call fails.
func (c *caller) openSession(queues ...string) *unaryWorker {
	info := &rowlockv1.WorkerInfo{WorkerId: "single"}
	for _, queue := range queues {
		info.Queues = append(info.Queues, &rowlockv1.QueueWeight{Queue: queue})
	}
	var opened *rowlockv1.OpenSessionResponse
	o, err := c.call(func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		opened, err = rowlockv1.NewWorkerServiceClient(conn).OpenSession(ctx, &rowlockv1.OpenSessionRequest{Worker: info})
		return err
	})
	if err != nil {
		return nil
	}
	return &unaryWorker{caller: c, session: opened.GetSessionId(), held: map[uint64]string{}, renewed: o.Call}
}

// awaitSessionEnd waits until a linearizable read finds no session with this ID or worker name. It returns false if ctx is done first. A
// refused heartbeat would prove less, because the leader refuses heartbeats before the expiry is committed.
func (c *caller) awaitSessionEnd(ctx context.Context, worker string) bool {
	for pause(ctx, c.scaled(queryPause)) {
		o, _ := c.call(func(ctx context.Context, conn grpc.ClientConnInterface) error {
			_, err := rowlockv1.NewWorkerServiceClient(conn).GetWorker(ctx, &rowlockv1.GetWorkerRequest{Worker: worker})
			return err
		})
		if o.Answer == history.Missing {
			return true
		}
	}
	return false
}

func (l *singleLoad) opened(session uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sessions = append(l.sessions, session)
}

// anySession removes and returns a random opened session, or returns 0 if there is none.
func (l *singleLoad) anySession() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.sessions) == 0 {
		return 0
	}
	i := rand.IntN(len(l.sessions))
	session := l.sessions[i]
	l.sessions = slices.Delete(l.sessions, i, i+1)
	return session
}

// unaryWorker is one worker session.
type unaryWorker struct {
	*caller
	session uint64
	held    map[uint64]string // the IDs of the leased tasks, by token
	renewed time.Duration     // when the last acknowledged heartbeat was sent, in the time of the history
}

// run runs tasks until the session ends or the load stops.
func (w *unaryWorker) run() {
	for w.load.ctx.Err() == nil && w.heartbeat() && w.lease() {
		for token, task := range w.held {
			if rand.IntN(10) > 0 { // otherwise keep the task for another round
				w.outcome(task, token)
			}
		}
	}
}

// abandon waits for the session to end, and then sends an outcome for each lease that it held. The history is not linearizable if one of
// them takes effect. It returns the number of outcomes that got a response.
func (w *unaryWorker) abandon() (answered int) {
	// The session may expire a third of the TTL after its last renewal, which is the least that a new leader grants.
	w.history.Ended(w.session, history.Operation{Action: history.End, Call: w.renewed + w.scaled(singleSessionTTL)/3})
	if len(w.held) == 0 || !w.awaitSessionEnd(w.load.ctx, strconv.FormatUint(w.session, 10)) {
		return 0
	}
	now, held := w.history.Now(), len(w.held)
	w.history.Ended(w.session, history.Operation{Action: history.End, Answer: history.Done, Call: now, Return: now})
	for token, task := range w.held {
		w.outcome(task, token)
	}
	return held - len(w.held)
}

// lease requests tasks once. It returns false if the session has ended.
func (w *unaryWorker) lease() bool {
	var reply *rowlockv1.LeaseResponse
	o, err := w.call(func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		reply, err = rowlockv1.NewWorkerServiceClient(conn).Lease(ctx, &rowlockv1.LeaseRequest{SessionId: w.session, MaxTasks: 8, WaitSeconds: w.scaled(pollTime).Seconds()})
		return err
	})
	if o.Answer == history.Refused && reason(err) == "unknown_session" {
		return false
	}
	if o.Answer != history.Done {
		w.history.Lost(o.Call)
		pause(w.load.ctx, w.scaled(50*time.Millisecond))
		return true
	}
	o.Action = history.Lease
	for _, t := range reply.GetTasks() {
		enqueue, revision := parsePayload(t.GetPayload())
		o.Token, o.Revision = t.GetToken(), revision
		w.history.Made(enqueue, t.GetId())
		w.history.Leased(w.session, t.GetId(), o)
		w.held[t.GetToken()] = t.GetId()
	}
	return true
}

// heartbeat reports the held leases, at most four times per TTL. It returns false if the session has ended.
func (w *unaryWorker) heartbeat() bool {
	if w.history.Now()-w.renewed < w.scaled(singleSessionTTL)/4 {
		return true
	}
	request := &rowlockv1.HeartbeatRequest{SessionId: w.session}
	for token, task := range w.held {
		request.Held = append(request.Held, &rowlockv1.HeldLease{TaskId: task, Token: token})
	}
	var reply *rowlockv1.HeartbeatResponse
	o, err := w.call(func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		reply, err = rowlockv1.NewWorkerServiceClient(conn).Heartbeat(ctx, request)
		return err
	})
	if o.Answer == history.Refused && reason(err) == "unknown_session" {
		return false
	}
	if o.Answer == history.Done {
		w.renewed = o.Call
	}
	for _, r := range reply.GetRevoked() {
		if rand.IntN(2) == 0 { // keep half of the revoked leases, whose outcomes must be rejected
			delete(w.held, r.GetToken())
		}
	}
	return true
}

// outcome releases, fails or completes a task, chosen at random. It retries a limited number of times if there is no response.
func (w *unaryWorker) outcome(task string, token uint64) {
	how := rand.IntN(20)
	for n := 0; ; n++ {
		var o history.Operation
		o, _ = w.call(func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
			api := rowlockv1.NewWorkerServiceClient(conn)
			switch how {
			case 0:
				_, err = api.Release(ctx, &rowlockv1.ReleaseRequest{TaskId: task, Token: token})
			case 1, 2:
				_, err = api.Fail(ctx, &rowlockv1.FailRequest{TaskId: task, Token: token, Failure: &rowlockv1.Failure{Message: "not now", Permanent: how == 1}})
			default:
				_, err = api.Complete(ctx, &rowlockv1.CompleteRequest{TaskId: task, Token: token})
			}
			return err
		})
		o.Token = token
		switch how {
		case 0:
			o.Action = history.Release
		case 1:
			o.Action, o.State = history.Fail, history.Dead
		case 2:
			o.Action, o.State = history.Fail, history.Waiting
		default:
			o.Action = history.Complete
		}
		w.history.Add(task, o)
		switch {
		case o.Answer != history.Unknown:
			delete(w.held, token)
			return
		case n == repeats: // Keep the lease while the outcome is unknown, because the cluster reclaims any lease that a heartbeat omits.
			return
		}
		pause(w.load.ctx, w.scaled(50*time.Millisecond))
	}
}

// reason returns the machine-readable reason of an error, or "" if it has none.
func reason(err error) string {
	for _, d := range grpcstatus.Convert(err).Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok {
			return info.GetReason()
		}
	}
	return ""
}
