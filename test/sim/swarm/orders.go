package swarm

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

const orderQueue = "orders"

// The steps of an order, which are the kinds of its tasks. A copy of a task has the same kind and payload.
const charge, ship, refund = "charge", "ship", "refund"

// orderLoad runs workflows whose steps often fail, while a careless operator retries and cancels them in every way.
type orderLoad struct {
	*run
	orders []*order // by the number in their payloads; the ledger's mutex guards them

	guardsKeys atomic.Bool // a lease has shown a feature level whose retry guard covers unique keys
}

// order is what the load knows about one workflow.
type order struct {
	id         string // empty until it is acknowledged
	enqueued   moment
	charged    bool              // a worker may have completed the charge
	overridden bool              // a request may have overridden the guard
	barred     map[string]moment // by step, when a read showed that it must never start again
	originals  map[string]string // the IDs of the steps, once they are acknowledged
}

// startOrders returns the function that ends the load.
func (r *run) startOrders() (stop func()) {
	x := &orderLoad{run: r}
	r.repeat(400*time.Millisecond, r.ttl, x.operate)
	r.repeat(700*time.Millisecond, r.ttl, x.retryInvoices)
	ctx, stop := context.WithCancel(r.ctx)
	r.load.Go(func() {
		for sleep(ctx, 300*time.Millisecond) {
			x.workInSession(ctx)
		}
	})
	return stop
}

// operate enqueues an order, or reads the latest one and changes it.
func (x *orderLoad) operate() {
	conn := x.connTo(x.probed())
	o, id := x.latestOrder()
	if id == "" || rand.IntN(6) == 0 {
		x.enqueueOrder(conn)
		return
	}
	ids := x.read(conn, o, id)
	if len(ids) == 0 {
		return
	}
	rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	ids = ids[:1+rand.IntN(len(ids))]

	tasks := pb.NewTaskServiceClient(conn)
	switch rand.IntN(12) {
	case 0:
		_, _ = call(x.run, pb.NewWorkflowServiceClient(conn).CancelWorkflow, &pb.CancelWorkflowRequest{Id: id})
	case 1:
		x.override(o)
		_, _ = call(x.run, tasks.RetryTasks, &pb.RetryTasksRequest{Ids: ids, KeepDependencies: new(false), UnfinishedOnly: new(false)})
	case 2, 3, 4:
		request := &pb.StartOperationRequest{Action: pb.Operation_retry, Selection: &pb.Selection{Queue: orderQueue}}
		request.Selection.Kind = []string{"", ship, refund}[rand.IntN(3)]
		request.Canary = []*pb.Canary{nil, {WaitSeconds: 1}}[rand.IntN(2)]
		_, _ = call(x.run, pb.NewOperationServiceClient(conn).StartOperation, request)
	case 5, 6:
		_, _ = call(x.run, tasks.CorrectTasks, &pb.CorrectTasksRequest{Corrections: []*pb.Correction{{Id: ids[0], Priority: new(uint32(9))}}})
	default:
		response, _ := call(x.run, tasks.RetryTasks, &pb.RetryTasksRequest{Ids: ids})
		for _, result := range response.GetResults() {
			if result.GetError().GetReason() == "dependency_failed" {
				x.count(guardedRetry)
			}
		}
	}
}

// latestOrder returns the last order, and its ID if it was acknowledged in this era.
func (x *orderLoad) latestOrder() (o *order, id string) {
	defer x.lock()()
	if n := len(x.orders); n > 0 && x.orders[n-1].enqueued.era == x.era {
		return x.orders[n-1], x.orders[n-1].id
	}
	return nil, ""
}

func (x *orderLoad) override(o *order) {
	defer x.lock()()
	o.overridden = true
}

func (x *orderLoad) enqueueOrder(conn grpc.ClientConnInterface) {
	o := &order{barred: map[string]moment{}}
	unlock := x.lock()
	payload := fmt.Append(nil, len(x.orders))
	x.orders = append(x.orders, o)
	unlock()

	step := func(name string, parents ...*pb.Dependency) *pb.NewTask {
		return &pb.NewTask{Queue: orderQueue, Kind: name, Ref: name, Payload: payload, Dependencies: parents}
	}
	response, err := call(x.run, pb.NewWorkflowServiceClient(conn).EnqueueGraph, &pb.EnqueueGraphRequest{Tasks: []*pb.NewTask{
		step(charge),
		step(ship, &pb.Dependency{Ref: charge}),
		step(refund, &pb.Dependency{Ref: charge}, &pb.Dependency{Ref: ship, When: pb.Dependency_failure}),
	}})
	if err == nil {
		defer x.lock()()
		o.id = response.GetTaskIds()[charge]
		o.originals = response.GetTaskIds()
		o.enqueued = x.now()
	}
}

// read returns the IDs of an order's tasks. It bars the steps that have completed, and a failed refund whose shipment has completed.
func (x *orderLoad) read(conn grpc.ClientConnInterface, o *order, id string) (ids []string) {
	response, _ := call(x.run, pb.NewWorkflowServiceClient(conn).GetWorkflow, &pb.GetWorkflowRequest{Id: id, WithTasks: true})
	states := map[string]pb.Task_State{}
	for _, t := range response.GetTasks() {
		states[t.GetRef()] = t.GetState()
		ids = append(ids, t.GetId())
	}

	defer x.lock()()
	for step, state := range states {
		needless := step == refund && state == pb.Task_dead_letter && states[ship] == pb.Task_completed
		if _, barred := o.barred[step]; !barred && (needless || state == pb.Task_completed) {
			o.barred[step] = x.now()
			x.counts[needlessRefund] += int(count(needless))
		}
	}
	return ids
}

// workInSession abandons its session and leases at the first error.
func (x *orderLoad) workInSession(ctx context.Context) {
	api := pb.NewWorkerServiceClient(x.connTo(x.probed()))
	info := &pb.WorkerInfo{WorkerId: orderQueue, Queues: []*pb.QueueWeight{{Queue: orderQueue}}}
	opened, err := call(x.run, api.OpenSession, &pb.OpenSessionRequest{Worker: info})
	var (
		response *pb.ExchangeResponse
		asked    moment
	)
	for err == nil && ctx.Err() == nil {
		request := &pb.ExchangeRequest{SessionId: opened.GetSessionId(), MaxTasks: 3, WaitSeconds: callTimeout.Seconds() - 1}
		for _, given := range response.GetTasks() {
			request.Outcomes = append(request.Outcomes, x.handle(given, asked))
		}
		asked = moment{x.currentEra(), time.Now()}
		response, err = call(x.run, api.Exchange, request)
	}
}

// handle checks that a task may start, and returns its outcome. asked is when the worker sent the request that leased it.
func (x *orderLoad) handle(given *pb.LeasedTask, asked moment) *pb.Outcome {
	if given.GetFeatureLevel() >= keyGuardLevel {
		x.guardsKeys.Store(true)
	}
	if given.GetKind() == invoice {
		return randomOutcome(given)
	}

	var number int
	_, _ = fmt.Sscan(string(given.GetPayload()), &number) // enqueueOrder has written it

	defer x.lock()()
	o, step := x.orders[number], given.GetKind()
	switch {
	case o.overridden:
	case step != charge && !o.charged:
		x.violation("the task %s starts to %s order %d, which was never charged", given.GetId(), step, number)
	case o.barred[step].precedes(asked):
		x.violation("the task %s starts to %s order %d, although that step or the shipment had completed", given.GetId(), step, number)
	}

	x.checkInputs(given, o)

	outcome := randomOutcome(given)
	if outcome.GetFailed() == nil && step == charge {
		o.charged = true
	}
	return outcome
}

// randomOutcome completes a task with its payload as the result, or makes it a dead letter.
func randomOutcome(given *pb.LeasedTask) *pb.Outcome {
	outcome := &pb.Outcome{TaskId: given.GetId(), Token: given.GetToken(), Result: &pb.Outcome_Completed{Completed: given.GetPayload()}}
	if rand.IntN(2) == 0 {
		outcome.Result = &pb.Outcome_Failed{Failed: &pb.Failure{Message: "declined", Permanent: true}}
	}
	return outcome
}
