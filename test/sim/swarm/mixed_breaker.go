package swarm

import (
	"errors"
	"math/rand/v2"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Successes and new settings soon close the breakers of the generated queues. In outageQueue,
// one breaker stays open through the faults, because its tasks fail until endOutage.
const outageQueue = mixedPrefix + "outage"

// isDown reports whether a task must fail because the service that it calls is down. Random
// failures alone would rarely open a breaker.
func (x *mixedLoad) isDown(given *pb.LeasedTask) bool {
	if given.GetQueue() == outageQueue {
		return !x.outageEnded.Load()
	}
	return given.GetQueue() == x.flakyQueue && !x.calm.Load() && rand.IntN(10) > 0
}

// openBreaker returns nil if the breaker of outageQueue is open. Otherwise it adds a task there.
func (x *mixedLoad) openBreaker() error {
	conn := x.connTo(x.probed())
	settings := &pb.QueueSettings{
		Breaker:     &x.outageMode,
		MaxAttempts: 10_000,
		Backoff:     &pb.Backoff{DelaysSeconds: []float64{3}},
	}
	request := &pb.SetQueueRequest{Name: outageQueue, Settings: settings} // the cluster may be new
	response, err := call(x.run, pb.NewQueueServiceClient(conn).SetQueue, request)
	if err != nil || response.GetQueue().GetOpenBreakers() != nil {
		return err
	}

	tasks := []*pb.NewTask{{Queue: outageQueue, Kind: kind, FairKey: "a"}}
	_, err = call(x.run, pb.NewTaskServiceClient(conn).Enqueue, &pb.EnqueueRequest{Tasks: tasks})
	return errors.Join(errors.New("it is closed"), err)
}

// endOutage lets the tasks of outageQueue succeed, once their breaker is open.
func (x *mixedLoad) endOutage() {
	x.await("a breaker to open", x.openBreaker)
	x.outageEnded.Store(true)
}

// checkBreakers checks that no breaker has stayed open after one of its tasks completed. It may
// stay open if they have all died.
func (x *mixedLoad) checkBreakers(tasks map[string]*pb.Task) error {
	api := pb.NewQueueServiceClient(x.connTo(x.probed()))
	response, err := call(x.run, api.ListQueues, &pb.ListQueuesRequest{})
	if err != nil {
		return err
	}
	for _, queue := range response.GetQueues() {
		for _, breaker := range queue.GetOpenBreakers().GetFirst() {
			for _, t := range tasks {
				if t.GetQueue() == queue.GetName() && closes(t, breaker) {
					x.violation("the breaker {%v} is open, although {%v} has completed", breaker, t)
				}
			}
		}
	}
	return nil
}

// closes reports whether a task belongs to a breaker's target, and completed after it opened.
func closes(t *pb.Task, breaker *pb.Breaker) bool {
	covered := t.GetKind() == breaker.GetTarget().GetKind()
	if key := breaker.GetTarget().GetFairKey(); key != "" {
		covered = t.GetFairKey() == key && t.GetFailure() == nil // a failure task says nothing about the service
	}
	later := t.GetFinishedAt().AsTime().After(breaker.GetOpenedAt().AsTime())
	return covered && later && t.GetState() == pb.Task_completed
}
