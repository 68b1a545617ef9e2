package rpctest

import (
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Hello returns the first message of the worker "w1", which serves the given queues.
func Hello(queues ...string) *pb.Hello {
	h := &pb.Hello{Worker: &pb.WorkerInfo{WorkerId: "w1"}}
	for _, q := range queues {
		h.Worker.Queues = append(h.Worker.Queues, &pb.QueueWeight{Queue: q})
	}
	return h
}

// Session opens a session for unary requests.
func (m *Member) Session(queues ...string) uint64 {
	m.T.Helper()
	out, err := m.Workers.OpenSession(m.Ctx(), &pb.OpenSessionRequest{Worker: Hello(queues...).GetWorker()})
	m.Check(err)
	return out.GetSessionId()
}

// Lease sends a Lease request, and returns its tasks.
func (m *Member) Lease(req *pb.LeaseRequest) []*pb.LeasedTask {
	m.T.Helper()
	out, err := m.Workers.Lease(m.Ctx(), req)
	m.Check(err)
	return out.GetTasks()
}

// LeaseNext waits for a task, and leases it.
func (m *Member) LeaseNext(session uint64) *pb.LeasedTask {
	m.T.Helper()
	return m.Lease(&pb.LeaseRequest{SessionId: session, WaitSeconds: 30})[0]
}

// LeaseNew enqueues a task to the queue "q", and leases the next task.
func (m *Member) LeaseNew(session uint64) *pb.LeasedTask {
	m.T.Helper()
	m.Enqueue(&pb.NewTask{Queue: "q"})
	return m.LeaseNext(session)
}

// LeaseLater starts a waiting Lease request, and returns a channel for its tasks.
func (m *Member) LeaseLater(req *pb.LeaseRequest) <-chan []*pb.LeasedTask {
	response := make(chan []*pb.LeasedTask, 1)
	ctx := m.Ctx()
	go func() {
		out, err := m.Workers.Lease(ctx, req)
		if err != nil {
			m.T.Error(err)
		}
		response <- out.GetTasks()
	}()
	return response
}

// Exchange sends an Exchange request.
func (m *Member) Exchange(req *pb.ExchangeRequest) *pb.ExchangeResponse {
	m.T.Helper()
	out, err := m.Workers.Exchange(m.Ctx(), req)
	m.Check(err)
	return out
}

// Completed returns the outcome that completes a leased task.
func Completed(t *pb.LeasedTask, result string) *pb.Outcome {
	return &pb.Outcome{TaskId: t.GetId(), Token: t.GetToken(), Result: &pb.Outcome_Completed{Completed: []byte(result)}}
}

// CompleteWith completes a leased task with a result.
func (m *Member) CompleteWith(l *pb.LeasedTask, result []byte) {
	m.T.Helper()
	m.Must(m.Workers.Complete(m.Ctx(), &pb.CompleteRequest{TaskId: l.GetId(), Token: l.GetToken(), Result: result}))
}

// FailWith fails an attempt with an error message.
func (m *Member) FailWith(l *pb.LeasedTask, text string) {
	m.T.Helper()
	req := &pb.FailRequest{TaskId: l.GetId(), Token: l.GetToken(), Failure: &pb.Failure{Message: text}}
	m.Must(m.Workers.Fail(m.Ctx(), req))
}

// Kill fails a leased task permanently.
func (m *Member) Kill(l *pb.LeasedTask, text string) {
	m.T.Helper()
	failure := &pb.Failure{Message: text, Permanent: true}
	m.Must(m.Workers.Fail(m.Ctx(), &pb.FailRequest{TaskId: l.GetId(), Token: l.GetToken(), Failure: failure}))
}

// Postpone snoozes a task as 'worker --http' does. unreached is empty for a 429.
func (m *Member) Postpone(l *pb.LeasedTask, delay time.Duration, unreached string) {
	m.T.Helper()
	m.Must(m.Workers.Snooze(m.Ctx(), &pb.SnoozeRequest{TaskId: l.GetId(), Token: l.GetToken(), DelaySeconds: delay.Seconds(), Unreached: unreached}))
}

// Output returns a client of the output service.
func (m *Member) Output() pb.OutputServiceClient { return pb.NewOutputServiceClient(m.Conn) }

// WriteOutput sends chunks to the member, and returns the reason for each refusal.
func (m *Member) WriteOutput(chunks ...*pb.OutputChunk) (reasons []string) {
	m.T.Helper()
	out, err := m.Output().WriteOutput(m.Ctx(), &pb.WriteOutputRequest{Chunks: chunks})
	m.Check(err)
	for _, r := range out.GetRefused() {
		reasons = append(reasons, r.GetStatus().GetReason())
	}
	return reasons
}
