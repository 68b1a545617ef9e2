package swarm

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

const (
	mixedPrefix  = "mixed-"
	firstQueue   = mixedPrefix + "first"
	secondQueue  = mixedPrefix + "second"
	handlerQueue = mixedPrefix + "handlers"

	childKind, failureKind = "child", "failure"
)

func mixedQueues() []string { return []string{firstQueue, secondQueue, handlerQueue} }

// mixedLoad enqueues generated tasks, while it keeps changing the settings of their queues.
type mixedLoad struct {
	*run
	storage map[string]*pb.QueueSettings // by queue; these never change, so that the audit knows what must remain

	outageMode  pb.QueueSettings_BreakerMode // of outageQueue, and usually of flakyQueue
	flakyQueue  string                       // most of its attempts fail during the faults; may be empty
	outageEnded atomic.Bool

	// The ledger's mutex guards the fields below.
	tasks       map[string]*mixedTask // by ID
	configured  map[string]moment     // by queue, when its settings were first acknowledged in an era
	known       relatives
	startedOnce map[string]moment // by ID, when the handler of a task in onceQueue was called
}

// startMixedLoad returns the function that checks and ends the load, once the faults have ended.
func (r *run) startMixedLoad() (finish func()) {
	x := &mixedLoad{run: r, storage: map[string]*pb.QueueSettings{}, tasks: map[string]*mixedTask{}, configured: map[string]moment{}}
	x.startedOnce = map[string]moment{}
	g := generator{rand.New(rand.NewPCG(0, r.seed))}
	queues := mixedQueues()
	for i, queue := range queues {
		x.storage[queue] = g.storageSettings(queues[(i+1)%len(queues)])
		x.setQueue(queue)
	}
	x.outageMode = oneOf(g.Rand, pb.QueueSettings_kind, pb.QueueSettings_key)
	x.flakyQueue = oneOf(g.Rand, "", firstQueue)
	r.Logf("storage settings: %v; flaky queue: %q", x.storage, x.flakyQueue)
	r.repeat(2*time.Second, 3*r.ttl, x.act)
	r.repeat(3*time.Second, 3*r.ttl, func() { x.setQueue(queues[rand.IntN(len(queues))]) })
	r.repeat(2*time.Second, r.ttl, func() { _ = x.openBreaker() }) // a fault may prevent it
	ctx, stopWorkers := context.WithCancel(r.ctx)
	for _, pool := range pools() {
		r.load.Go(func() {
			for sleep(ctx, 300*time.Millisecond) {
				x.workInSession(ctx, pool)
			}
		})
	}
	r.repeat(time.Second, r.ttl, x.enqueueOnce)
	r.load.Go(func() {
		for sleep(ctx, 300*time.Millisecond) {
			x.workOnce(ctx)
		}
	})
	return func() {
		x.endOutage()
		r.await("the generated tasks to finish", x.auditIfDrained)
		stopWorkers()
	}
}

// call sends a valid request once.
func call[Q, R any](r *run, method func(context.Context, Q, ...grpc.CallOption) (R, error), request Q) (R, error) {
	ctx, cancel := context.WithTimeout(r.ctx, callTimeout)
	defer cancel()
	response, err := method(ctx, request)
	if status.Code(err) == codes.InvalidArgument || reason(err) == "internal" {
		r.violation("the request {%v} has failed: %v", request, err)
	}
	return response, err
}

func (x *mixedLoad) setQueue(queue string) {
	settings := newGenerator().dispatchSettings()
	proto.Merge(settings, x.storage[queue])
	if queue == x.flakyQueue && rand.IntN(10) > 0 { // a new mode restarts the count of failures
		settings.Breaker = &x.outageMode
	}
	api := pb.NewQueueServiceClient(x.connTo(x.probed()))
	response, err := call(x.run, api.SetQueue, &pb.SetQueueRequest{Name: queue, Settings: settings, Fields: settingNames()})
	if err != nil {
		return
	}
	defer x.lock()()
	countFields(x.counts, queueSetting, settings.ProtoReflect())
	x.counts[generatedBreaker] += int(response.GetQueue().GetOpenBreakers().GetCount())
	if x.configured[queue].era != x.era {
		x.configured[queue] = x.now()
	}
}

// act sends one of a producer's requests.
func (x *mixedLoad) act() {
	g, conn := newGenerator(), x.connTo(x.probed())
	switch g.IntN(6) {
	case 0:
		x.enqueueGraph(conn, g.graph())
	case 1:
		x.createBatch(conn, g)
	default:
		unlock := x.lock()
		known := x.known
		unlock()
		x.enqueue(conn, g.task(known), g.task(known), g.task(known))
	}
}

func (x *mixedLoad) enqueue(conn grpc.ClientConnInterface, tasks ...*pb.NewTask) {
	sent := time.Now()
	response, _ := call(x.run, pb.NewTaskServiceClient(conn).Enqueue, &pb.EnqueueRequest{Tasks: tasks})
	for i, result := range response.GetResults() {
		if result.GetError() == nil && !result.GetExisting() {
			x.created(result.GetTaskId(), tasks[i], sent)
		}
	}
}

func (x *mixedLoad) enqueueGraph(conn grpc.ClientConnInterface, tasks []*pb.NewTask) {
	sent := time.Now()
	response, err := call(x.run, pb.NewWorkflowServiceClient(conn).EnqueueGraph, &pb.EnqueueGraphRequest{Tasks: tasks})
	if err != nil {
		return
	}
	for _, t := range tasks {
		x.created(response.GetTaskIds()[t.GetRef()], t, sent)
	}
}

func (x *mixedLoad) createBatch(conn grpc.ClientConnInterface, g generator) {
	request := &pb.CreateBatchRequest{OnDeath: g.independentTask(), OnComplete: g.independentTask(), IdleTimeoutSeconds: 10}
	response, _ := call(x.run, pb.NewBatchServiceClient(conn).CreateBatch, request)
	defer x.lock()()
	x.known.batch = response.GetBatch().GetId()
}
