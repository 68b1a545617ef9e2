package rpctest

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// WorkerEnd is the worker's end of a Work stream. It accumulates the messages received.
type WorkerEnd struct {
	m        *Member
	Stream   pb.WorkerService_WorkClient
	Cancel   context.CancelFunc
	Welcome  *pb.Welcome
	Tasks    []*pb.LeasedTask
	Acked    []uint64
	Refused  map[uint64]*pb.Status
	Revoked  map[uint64]string
	Stopping map[uint64]int // number of stop requests, by token
	Beats    []*pb.BeatAck
	Drained  bool
}

// Work opens a stream.
func (m *Member) Work(h *pb.Hello, capacity uint32) *WorkerEnd {
	m.T.Helper()
	return m.WorkUntil(m.Ctx(), h, capacity)
}

// WorkUntil opens a stream that ends with ctx.
func (m *Member) WorkUntil(ctx context.Context, h *pb.Hello, capacity uint32) *WorkerEnd {
	m.T.Helper()
	ctx, cancel := context.WithCancel(ctx)
	stream, err := m.Workers.Work(ctx)
	m.Check(err)
	w := &WorkerEnd{m: m, Stream: stream, Cancel: cancel, Refused: map[uint64]*pb.Status{}, Revoked: map[uint64]string{}, Stopping: map[uint64]int{}}
	w.Send(&pb.WorkRequest{Hello: h, Capacity: proto.Uint32(capacity)})
	for w.Welcome == nil {
		w.receive()
	}
	return w
}

// Send sends one message.
func (w *WorkerEnd) Send(req *pb.WorkRequest) {
	w.m.T.Helper()
	if err := w.Stream.Send(req); err != nil {
		w.m.T.Fatal(err)
	}
}

// receive receives one message.
func (w *WorkerEnd) receive() {
	w.m.T.Helper()
	if err := w.Next(); err != nil {
		w.m.T.Fatal(err)
	}
}

// Next receives one message, or returns the error that ended the stream.
func (w *WorkerEnd) Next() error {
	resp, err := w.Stream.Recv()
	if err != nil {
		return err
	}
	if resp.GetWelcome() != nil {
		w.Welcome = resp.GetWelcome()
	}
	w.Drained = w.Drained || resp.GetDrain()
	w.Tasks = append(w.Tasks, resp.GetTasks()...)
	w.Acked = append(w.Acked, resp.GetAcked()...)
	for _, r := range resp.GetRefused() {
		w.Refused[r.GetToken()] = r.GetStatus()
	}
	for _, r := range resp.GetRevoked() {
		w.Revoked[r.GetToken()] = r.GetReason()
	}
	for _, r := range resp.GetStopping() {
		w.Stopping[r.GetToken()]++
	}
	if resp.GetBeat() != nil {
		w.Beats = append(w.Beats, resp.GetBeat())
	}
	return nil
}

// Until receives until the condition holds.
func (w *WorkerEnd) Until(ok func() bool) {
	w.m.T.Helper()
	for !ok() {
		w.receive()
	}
}

// End receives until the stream ends and returns its status.
func (w *WorkerEnd) End() *status.Status {
	w.m.T.Helper()
	for {
		if err := w.Next(); err != nil {
			if errors.Is(err, io.EOF) {
				return nil
			}
			return status.Convert(err)
		}
	}
}
