package swarm

import (
	"context"
	"math/rand/v2"
	"strconv"
	"time"

	"google.golang.org/grpc"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// onceQueue has only tasks that allow one worker death.
const onceQueue = mixedPrefix + "once"

func (x *mixedLoad) enqueueOnce() {
	request := &pb.EnqueueRequest{Tasks: []*pb.NewTask{{Queue: onceQueue, MaxWorkerDeaths: 1}}}
	_, _ = call(x.run, pb.NewTaskServiceClient(x.connTo(x.probed())).Enqueue, request)
}

// onceSession is a session whose leases end in every way that a worker or an operator can end them.
// Its requests may fail, which only ends the session.
type onceSession struct {
	*mixedLoad
	conn grpc.ClientConnInterface
	api  pb.WorkerServiceClient
	id   uint64
	era  int // in which it was opened
}

// workOnce serves onceQueue. At the first error, it abandons its session and leases.
func (x *mixedLoad) workOnce(ctx context.Context) {
	s := &onceSession{mixedLoad: x, conn: x.connTo(x.probed()), era: x.currentEra()}
	s.api = pb.NewWorkerServiceClient(s.conn)
	info := &pb.WorkerInfo{WorkerId: "once", Queues: []*pb.QueueWeight{{Queue: onceQueue}}}
	opened, err := call(x.run, s.api.OpenSession, &pb.OpenSessionRequest{Worker: info})
	s.id = opened.GetSessionId()

	for err == nil && ctx.Err() == nil {
		var leased *pb.ExchangeResponse
		request := &pb.ExchangeRequest{SessionId: s.id, MaxTasks: 1, WaitSeconds: callTimeout.Seconds() - 1}
		leased, err = call(x.run, s.api.Exchange, request)
		for _, given := range leased.GetTasks() {
			err = s.attempt(given)
		}
		if err == nil { // the empty list ends a lease that was dropped
			_, err = call(x.run, s.api.Heartbeat, &pb.HeartbeatRequest{SessionId: s.id})
		}
	}
}

// attempt reports the start of a task, and runs it unless the start is refused.
func (s *onceSession) attempt(given *pb.LeasedTask) error {
	if !s.calm.Load() && rand.IntN(8) == 0 {
		_ = s.reset(given) // before the start is reported
	}
	request := &pb.ExchangeRequest{SessionId: s.id, Started: []uint64{given.GetToken()}}
	response, err := call(s.run, s.api.Exchange, request)
	if err != nil || len(response.GetRefused()) > 0 {
		return err
	}
	if !s.calm.Load() && rand.IntN(8) == 0 {
		_, err = call(s.run, s.api.Release, &pb.ReleaseRequest{TaskId: given.GetId(), Token: given.GetToken(), Unstarted: true})
		return err
	}

	s.countStart(given)
	if !s.calm.Load() {
		s.sleep(rand.N(500 * time.Millisecond))
		return s.interrupt(given)
	}
	_, err = call(s.run, s.api.Complete, &pb.CompleteRequest{TaskId: given.GetId(), Token: given.GetToken()})
	return err
}

// countStart checks that a handler is called for the first time, or has asked to run again. A
// cluster that replaces another may not know of an earlier start.
func (s *onceSession) countStart(given *pb.LeasedTask) {
	defer s.lock()()
	if s.era != s.mixedLoad.era {
		return
	}
	if earlier, started := s.startedOnce[given.GetId()]; started && earlier.era == s.era {
		s.violation("{%v} allows one worker death, and has started twice", given)
	}
	s.startedOnce[given.GetId()] = s.now()
	s.counts[oneDeathStart]++
}

// interrupt ends the lease of a started task without completing it.
func (s *onceSession) interrupt(given *pb.LeasedTask) (err error) {
	switch rand.IntN(7) {
	case 0:
		_, err = call(s.run, s.api.Release, &pb.ReleaseRequest{TaskId: given.GetId(), Token: given.GetToken()})
	case 1:
		_, err = call(s.run, s.api.CloseSession, &pb.CloseSessionRequest{SessionId: s.id})
	case 2:
		_, err = call(s.run, s.api.EvictWorker, &pb.EvictWorkerRequest{Worker: strconv.FormatUint(s.id, 10)})
	case 3:
		err = s.reset(given)
	case 4:
		unlock := s.lock()
		delete(s.startedOnce, given.GetId())
		unlock()
		_, err = call(s.run, s.api.Snooze, &pb.SnoozeRequest{TaskId: given.GetId(), Token: given.GetToken()})
	case 5:
		err = context.Canceled // the worker dies
	default: // the worker drops the lease
	}
	return err
}

func (s *onceSession) reset(given *pb.LeasedTask) error {
	_, err := call(s.run, pb.NewTaskServiceClient(s.conn).ResetTasks, &pb.ResetTasksRequest{Ids: []string{given.GetId()}})
	return err
}
