package swarm

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/client"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/sim"
)

const (
	unaryQueue, sdkQueue = "unary", "sdk"
	idleQueue            = "idle" // has no worker
	kind                 = "job"
	callTimeout          = 4 * time.Second
	reasonNoQueue        = "not_found"
)

// startClients starts a producer of the SDK for each queue, and probes that send each request to one member. No fault affects the
// links of the probes, so they show what a member does while it is cut off.
func (r *run) startClients() {
	probes := r.Program("probes")
	for _, m := range r.Members {
		r.conns = append(r.conns, r.dial(probes, m))
	}
	r.repeat(80*time.Millisecond, time.Second, func() { r.read(r.probed()) })
	r.repeat(250*time.Millisecond, 2*time.Second, func() { r.write(r.probed()) })
	r.repeat(3*time.Second, 6*time.Second, r.openProducer)
	for _, queue := range []string{unaryQueue, sdkQueue} {
		p := r.Program(queue + "-producer")
		r.programs = append(r.programs, p)
		r.repeat(700*time.Millisecond, r.ttl, func() { r.produce(p, queue) })
	}
}

// dial returns a connection to one member. It does not retry requests.
func (r *run) dial(p *sim.Program, m *sim.Member) *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///"+m.Addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(p.Dial),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1, MaxDelay: 100 * time.Millisecond}, MinConnectTimeout: time.Second,
		}))
	if err != nil {
		panic(err) // the options are valid
	}
	context.AfterFunc(r.ctx, func() { conn.Close() })
	return conn
}

func (r *run) connTo(m *sim.Member) grpc.ClientConnInterface {
	return r.conns[slices.Index(r.Members, m)]
}

// probed returns a random member. It prefers those that believe that they lead, because they respond by themselves.
func (r *run) probed() *sim.Member {
	m := r.Members[rand.IntN(len(r.Members))]
	for i := 0; i < 2 && !m.Status().Serving; i++ {
		m = r.Members[rand.IntN(len(r.Members))]
	}
	return m
}

// repeat starts calls at the run's pace until the faults have ended. It does not wait for them, so they pile up at a member that hangs.
func (r *run) repeat(dense, sparse time.Duration, call func()) {
	r.load.Go(func() {
		for r.pace.rest(r.ctx, dense, sparse) && !r.calm.Load() {
			r.load.Go(call)
		}
	})
}

// reason returns the machine-readable reason of an error, or "" if it has none.
func reason(err error) string {
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok {
			return info.GetReason()
		}
	}
	return ""
}

// read checks that a member shows the last acknowledged change.
func (r *run) read(m *sim.Member) {
	t, began, ok := r.latestChange()
	if !ok {
		return
	}
	ctx, cancel := context.WithTimeout(r.ctx, callTimeout)
	defer cancel()
	response, err := pb.NewTaskServiceClient(r.connTo(m)).GetTask(ctx, &pb.GetTaskRequest{Id: t.id})
	if err != nil && status.Code(err) != codes.NotFound || r.currentEra() != began.era {
		return
	}
	if err := t.checkVisible(response.GetTask(), began); err != nil {
		r.violation("%s, read through %s: %v; the task is {%v}", t.name, m, err, response.GetTask())
	}
	r.checkQuorum("a read", m, began.at)
}

// write enqueues a task through one member. It either sends a request ID and repeats the request, or relies on the error to tell whether
// the request was applied.
func (r *run) write(m *sim.Member) {
	t, repeats := r.newTask(), rand.IntN(3) == 0
	request := &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: idleQueue, Kind: kind, Payload: []byte(t.name)}}}
	send := func() error {
		ctx, cancel := context.WithTimeout(r.ctx, callTimeout)
		defer cancel()
		response, err := pb.NewTaskServiceClient(r.connTo(m)).Enqueue(ctx, request)
		if err == nil && response.GetResults()[0].GetError() == nil {
			r.enqueued(t, response.GetResults()[0].GetTaskId())
		}
		return err
	}
	if repeats {
		request.RequestId = t.name
		_, _ = send(), send() // the audit counts the tasks, whatever the responses were
		return
	}
	switch reason(send()) {
	case "not_leader", "stopping":
		r.notEnqueued(t)
	case "unknown_outcome":
		r.count(unknownOutcome)
	}
}

func (r *run) openProducer() {
	ctx, cancel := context.WithTimeout(r.ctx, callTimeout)
	defer cancel()
	response, err := pb.NewTaskServiceClient(r.conns[rand.IntN(len(r.conns))]).OpenProducer(ctx, &pb.OpenProducerRequest{Name: "probe"})
	if err == nil {
		r.issue("producer", response.GetProducerId())
	}
}

// produce enqueues a task with the SDK, which retries in a producer session.
func (r *run) produce(p *sim.Program, queue string) {
	t := r.newTask()
	options := []client.Option{client.Queue(queue), client.Backoff(client.BackoffPolicy{Delays: []time.Duration{100 * time.Millisecond}})}
	if queue == unaryQueue { // its workers abandon many leases
		options = append(options, client.MaxWorkerDeaths(100))
	}
	receipt, err := p.Enqueue(r.ctx, client.Raw(kind, []byte(t.name)), options...)
	switch {
	case err == nil:
		r.enqueued(t, receipt.ID)
	case r.ctx.Err() == nil && !errors.Is(err, client.ErrUnknownOutcome):
		r.notEnqueued(t)
	}
}

// findSession returns nil if a linearizable read finds the session.
func (r *run) findSession(ctx context.Context, m *sim.Member, id uint64) error {
	_, err := pb.NewWorkerServiceClient(r.connTo(m)).GetWorker(ctx, &pb.GetWorkerRequest{Worker: strconv.FormatUint(id, 10)})
	return err
}

// checkExpiry checks that a healthy cluster ends a silent session soon after its TTL.
func (r *run) checkExpiry() {
	r.await("a session to be tested under one leader", func() error {
		leader, term := r.settledLeader()
		if leader == nil {
			return nil
		}
		api := pb.NewWorkerServiceClient(r.connTo(leader))
		opened, err := api.OpenSession(r.ctx, &pb.OpenSessionRequest{Worker: &pb.WorkerInfo{WorkerId: "silent", Queues: []*pb.QueueWeight{{Queue: idleQueue}}}})
		if err != nil {
			return err
		}
		limit := r.ttl + r.ttl/10 + 10*(r.latency+r.diskDelay)
		r.sleep(limit)
		err = r.findSession(r.ctx, leader, opened.GetSessionId())
		if !leads(leader, term) {
			return fmt.Errorf("%s no longer leads", leader)
		}
		if status.Code(err) != codes.NotFound {
			r.violation("session %d has been silent for %s, but reading it returns the error %v", opened.GetSessionId(), limit, err)
			return nil
		}
		return r.checkLost(api, opened.GetSessionId())
	})
}

// checkLost checks that an expired session can still be found. It runs after the level was released.
func (r *run) checkLost(api pb.WorkerServiceClient, id uint64) error {
	found, err := api.GetWorker(r.ctx, &pb.GetWorkerRequest{Worker: strconv.FormatUint(id, 10), IncludeLost: true})
	if err != nil && status.Code(err) != codes.NotFound {
		return err
	}
	lost := found.GetWorker()
	silence := lost.GetLostAt().AsTime().Sub(lost.GetHeartbeatAt().AsTime())
	if lost.GetLostReason() != "expired" || lost.GetInfo().GetWorkerId() != "silent" || silence < 0 {
		r.violation("session %d has expired, but the lost worker is {%v}, with the error %v", id, lost, err)
	}
	return nil
}
