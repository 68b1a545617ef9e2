package swarm

import (
	"bytes"
	"context"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// pools returns the pool of each worker of the mixed load.
func pools() []string { return []string{"east", "west"} }

// stepValue returns a value that a finished task keeps only with keep_step_values.
func stepValue(id string) []byte { return bytes.Repeat([]byte(id), 30) }

// workInSession uses the exchange protocol. At the first error, it abandons its session and leases.
func (x *mixedLoad) workInSession(ctx context.Context, pool string) {
	conn := x.connTo(x.probed())
	api := pb.NewWorkerServiceClient(conn)
	info := &pb.WorkerInfo{WorkerId: pool, Pool: pool, Kinds: []string{kind, childKind, failureKind}}
	for _, queue := range append(mixedQueues(), outageQueue) {
		info.Queues = append(info.Queues, &pb.QueueWeight{Queue: queue})
	}
	opened, err := call(x.run, api.OpenSession, &pb.OpenSessionRequest{Worker: info})
	var response *pb.ExchangeResponse
	for err == nil && ctx.Err() == nil {
		request := &pb.ExchangeRequest{SessionId: opened.GetSessionId(), MaxTasks: 3, WaitSeconds: callTimeout.Seconds() - 1}
		for _, given := range response.GetTasks() {
			request.Outcomes = append(request.Outcomes, x.handle(conn, given))
		}
		response, err = call(x.run, api.Exchange, request)
	}
}

// handle returns a random outcome until the faults have ended, and then a completion, unless the task's service is down.
func (x *mixedLoad) handle(conn grpc.ClientConnInterface, given *pb.LeasedTask) *pb.Outcome {
	failure := given.GetRelated().GetFailure()
	x.sawFailureTask(given.GetId(), failure)
	o := &pb.Outcome{TaskId: given.GetId(), Token: given.GetToken(), Result: &pb.Outcome_Completed{}}
	if x.isDown(given) {
		o.Result = &pb.Outcome_Failed{Failed: &pb.Failure{Message: "the service is down"}}
		return o
	}
	if x.calm.Load() {
		return o
	}
	if failure != nil && rand.IntN(2) == 0 {
		x.retryOnce(conn, failure.GetTaskId())
	}
	x.sleep(rand.N(120 * time.Millisecond))
	switch rand.IntN(12) {
	case 0, 1, 2:
		o.Result = &pb.Outcome_Failed{Failed: &pb.Failure{Message: "not this time", Permanent: rand.IntN(2) == 0}}
	case 3:
		o.Result = &pb.Outcome_Crashed{Crashed: "killed"}
	case 4:
		o.Result = &pb.Outcome_SnoozedSeconds{SnoozedSeconds: 0.3}
	case 5, 6:
		o.Result = &pb.Outcome_Released{Released: true}
		o.Unstarted = rand.IntN(4) > 0
	case 7:
		member := &pb.BatchMember{TaskId: given.GetId(), Token: given.GetToken()}
		x.enqueue(conn, newGenerator().task(relatives{parent: given.GetId(), batch: given.GetRelated().GetBatchId(), addedBy: member}))
	case 8:
		if entry := x.spawn(conn, given); entry != nil {
			o.Result = &pb.Outcome_Suspended{Suspended: &pb.Suspension{Entries: []uint32{entry.GetNumber()}}}
		}
	case 9, 10:
		x.writeJournal(conn, given, &pb.JournalWrite{Kind: pb.JournalEntry_step, Name: "step", Value: stepValue(given.GetId())})
	case 11:
		x.raceSleeps(conn, given)
	}
	return o
}

// raceSleeps takes sleeps that are already over one after another, with races that keep their losers. Each race has the name of the
// sleep that must win it.
func (x *mixedLoad) raceSleeps(conn grpc.ClientConnInterface, given *pb.LeasedTask) {
	names := []string{"a", "b", "c"}
	var sleeps []uint32
	for _, name := range names {
		entry := x.writeJournal(conn, given, &pb.JournalWrite{Kind: pb.JournalEntry_sleep, Name: name}).GetEntry()
		if entry == nil {
			return
		}
		sleeps = append(sleeps, entry.GetNumber())
	}
	for i, name := range names {
		x.writeJournal(conn, given, &pb.JournalWrite{Kind: pb.JournalEntry_race, Name: name, Candidates: sleeps[i:], Keep: true})
	}
}

// spawn returns the entry of a new child, or nil if there is none.
func (x *mixedLoad) spawn(conn grpc.ClientConnInterface, parent *pb.LeasedTask) *pb.JournalEntry {
	if parent.GetKind() == childKind {
		return nil
	}
	x.spawning(parent.GetId())
	child, sent := newGenerator().child(), time.Now()
	result := x.writeJournal(conn, parent, &pb.JournalWrite{Kind: pb.JournalEntry_child, Name: "child", Child: child})
	if result.GetExisting() || result.GetEntry().GetChildId() == "" {
		return nil
	}
	x.created(result.GetEntry().GetChildId(), child, sent)
	return result.GetEntry()
}

// writeJournal returns nil if the request fails.
func (x *mixedLoad) writeJournal(conn grpc.ClientConnInterface, given *pb.LeasedTask, write *pb.JournalWrite) *pb.JournalWriteResult {
	write.TaskId, write.Token = given.GetId(), given.GetToken()
	response, err := call(x.run, pb.NewStepServiceClient(conn).WriteJournal, &pb.WriteJournalRequest{Writes: []*pb.JournalWrite{write}})
	if err != nil {
		return nil
	}
	return response.GetResults()[0]
}

// retryOnce lets a dead letter die a second time.
func (x *mixedLoad) retryOnce(conn grpc.ClientConnInterface, id string) {
	if !x.claimRetry(id) {
		return
	}
	response, err := call(x.run, pb.NewTaskServiceClient(conn).RetryTasks, &pb.RetryTasksRequest{Ids: []string{id}})
	if err == nil {
		x.retried(id, response.GetResults()[0])
	}
}
