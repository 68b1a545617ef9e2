package swarm

import (
	"context"
	"math"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
)

// unaryWorker is one session of a worker that uses one member, even if that member is cut off. Until the faults have ended, it also does
// what a careless worker might: it stalls, drops leases, and repeats or contradicts its outcomes.
type unaryWorker struct {
	*run
	api     pb.WorkerServiceClient
	member  *sim.Member
	session *session
	held    map[*lease]context.CancelFunc // the function ends the work on the lease
}

// workThrough runs one session after another.
func (r *run) workThrough(m *sim.Member, api pb.WorkerServiceClient) {
	for r.sleep(100 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(r.ctx, callTimeout)
		sent := time.Now()
		opened, err := api.OpenSession(ctx, &pb.OpenSessionRequest{Worker: &pb.WorkerInfo{WorkerId: m.Name, Queues: []*pb.QueueWeight{{Queue: unaryQueue}}}})
		cancel()
		if err != nil {
			continue
		}
		w := &unaryWorker{run: r, api: api, member: m, session: r.opened(opened.GetSessionId(), sent), held: map[*lease]context.CancelFunc{}}
		w.work()
		for held := range w.held {
			w.finish(held)
		}
	}
}

// careless returns true once in about n calls, until the faults have ended.
func (w *unaryWorker) careless(n int) bool { return !w.calm.Load() && rand.IntN(n) == 0 }

// work returns when the session has ended.
func (w *unaryWorker) work() {
	ctx, cancel := context.WithCancel(w.ctx)
	defer cancel()
	w.load.Go(func() { w.watchSession(ctx) })
	var polled chan []*pb.LeasedTask // nil unless a poll is open
	for w.rest() {
		select {
		case tasks := <-polled:
			w.receive(tasks)
			polled = nil
		default:
		}
		if !w.heartbeat() {
			return
		}
		if polled == nil && w.careless(6) { // an open poll would renew the session
			w.stall()
			continue
		}
		for held := range w.held {
			if w.calm.Load() || rand.IntN(4) == 0 {
				w.finish(held)
			}
		}
		if polled == nil && len(w.held) < 3 {
			polled = w.poll(ctx)
		}
	}
}

// watchSession asks the current leader for the session just before its promised time runs out. The worker's own member may be cut off,
// and would not tell.
func (w *unaryWorker) watchSession(ctx context.Context) {
	readTime := 3*w.latency + 2*time.Millisecond
	for promised := w.promise(w.session); sleep(ctx, max(time.Until(promised)-readTime, w.ttl/10)); {
		before := promised
		promised = w.promise(w.session)
		if promised != before || time.Now().After(promised) {
			continue
		}
		if leader := w.leader(); leader != nil && status.Code(w.findSession(ctx, leader, w.session.id)) == codes.NotFound {
			w.expired(w.session)
		}
	}
}

// rest waits for the next heartbeat. Those to a leader are frequent during a fault, to find the last moment at which it renews a session.
func (w *unaryWorker) rest() bool {
	if w.member.Status().Serving {
		return w.pace.rest(w.ctx, 150*time.Millisecond, w.ttl/3)
	}
	return w.sleep(w.ttl/6 + rand.N(w.ttl/6))
}

// stall waits until about the moment at which the session expires. All orders of magnitude of the difference are equally likely.
func (w *unaryWorker) stall() {
	difference := time.Duration(float64(w.ttl/4) / math.Pow(1000, rand.Float64()))
	if rand.IntN(4) == 0 {
		difference = -difference
	}
	w.sleep(time.Until(w.deadline(w.session)) + difference)
	w.heartbeat()
}

func (w *unaryWorker) poll(ctx context.Context) chan []*pb.LeasedTask {
	polled := make(chan []*pb.LeasedTask, 1)
	w.load.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, w.ttl+callTimeout)
		defer cancel()
		response, _ := w.api.Lease(ctx, &pb.LeaseRequest{SessionId: w.session.id, MaxTasks: 3, WaitSeconds: w.ttl.Seconds() / 2})
		for _, given := range response.GetTasks() {
			w.leased(w.session, given) // the checks need the time of arrival
		}
		polled <- response.GetTasks()
	})
	return polled
}

func (w *unaryWorker) receive(tasks []*pb.LeasedTask) {
	for _, given := range tasks {
		held := w.leased(w.session, given)
		if w.careless(50) {
			continue // the cluster must reclaim a lease that the heartbeats omit
		}
		ctx, cancel := context.WithCancel(w.ctx)
		w.running(ctx, held)
		w.held[held] = cancel
	}
}

// heartbeat returns false if the session has ended.
func (w *unaryWorker) heartbeat() bool {
	request := &pb.HeartbeatRequest{SessionId: w.session.id}
	for held := range w.held {
		started := held.GetToken()%3 > 0
		if started {
			w.reportingStart(held)
		}
		request.Held = append(request.Held, &pb.HeldLease{TaskId: held.GetId(), Token: held.GetToken(), Started: started})
	}
	ctx, cancel := context.WithTimeout(w.ctx, callTimeout)
	defer cancel()
	sent := time.Now()
	response, err := w.api.Heartbeat(ctx, request)
	if reason(err) == "unknown_session" {
		w.expired(w.session)
		return false
	}
	if err != nil {
		return true
	}
	w.checkQuorum("a heartbeat", w.member, sent.Add(-leaderLease))
	for _, revoked := range response.GetRevoked() {
		for held, stop := range w.held {
			if held.GetToken() == revoked.GetToken() {
				stop()
			}
		}
	}
	w.renewed(w.session, sent, true)
	return true
}

// finish reports a random outcome. It may report another one later, which must not take effect if the first has.
func (w *unaryWorker) finish(held *lease) {
	w.held[held]()
	delete(w.held, held)
	if w.calm.Load() {
		w.report(held, complete)
		return
	}
	first := []outcome{complete, complete, complete, fail, postpone}[rand.IntN(5)]
	w.load.Go(func() {
		for n := 0; n < 3 && !w.report(held, first); n++ {
			w.sleep(w.ttl / 3)
		}
		if w.careless(3) {
			w.sleep(rand.N(300 * time.Millisecond))
			w.report(held, outcome(rand.IntN(int(outcomes))))
		}
	})
}

// report sends an outcome, and reports whether it was acknowledged or refused.
func (w *unaryWorker) report(held *lease, o outcome) bool {
	ctx, cancel := context.WithTimeout(w.ctx, callTimeout)
	defer cancel()
	w.reporting(held, o)
	var err error
	switch id, token := held.GetId(), held.GetToken(); {
	case o == complete:
		_, err = w.api.Complete(ctx, &pb.CompleteRequest{TaskId: id, Token: token, Result: []byte(result(held.GetPayload(), token))})
	case o == fail:
		_, err = w.api.Fail(ctx, &pb.FailRequest{TaskId: id, Token: token, Failure: &pb.Failure{Message: "not this time"}})
	case rand.IntN(2) == 0:
		_, err = w.api.Snooze(ctx, &pb.SnoozeRequest{TaskId: id, Token: token, DelaySeconds: 0.3})
	default:
		_, err = w.api.Release(ctx, &pb.ReleaseRequest{TaskId: id, Token: token, Unstarted: rand.IntN(2) == 0})
	}
	switch status.Code(err) {
	case codes.OK:
		w.accepted(held, o)
	case codes.FailedPrecondition, codes.NotFound:
		w.refused(held, o)
	default:
		return false
	}
	return true
}
