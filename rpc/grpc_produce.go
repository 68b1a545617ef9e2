package rpc

import (
	"context"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/intake"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// producerService passes the requests of a stream through the interceptor, as unary Enqueue requests.
type producerService struct {
	pb.UnimplementedProducerServiceServer
	interceptor *interceptor
	tasks       *taskService
	// within derives a context that is cancelled when the member stops.
	within func(context.Context) (context.Context, func())
}

var enqueueInfo = &grpc.UnaryServerInfo{FullMethod: pb.TaskService_Enqueue_FullMethodName}

// Produce implements pb.ProducerServiceServer.
func (s *producerService) Produce(stream pb.ProducerService_ProduceServer) error {
	messages := intake.StreamOf(stream.Context())
	// Requests use the transport's context. A change of the caller's token cancels the stream's, but not a request in progress.
	call := &streamedCall{}
	ctx := grpc.NewContextWithServerTransportStream(messages.Context(), call)

	open, release := s.within(stream.Context())
	defer release()
	var handling sync.Mutex // held from receiving a request until it has a response
	defer context.AfterFunc(open, func() {
		handling.Lock()
		defer handling.Unlock()
		messages.Finish(nil)
	})()

	enqueue := func(ctx context.Context, req any) (any, error) { return s.tasks.Enqueue(ctx, req.(*pb.EnqueueRequest)) }
	handle := func(req *pb.ProduceRequest) error {
		handling.Lock()
		defer handling.Unlock()
		if open.Err() != nil {
			return io.EOF
		}
		response := &pb.ProduceResponse{}
		if req.GetEnqueue() != nil {
			call.leader = ""
			reply, err := s.interceptor.unary(ctx, req.GetEnqueue(), enqueueInfo, enqueue)
			if err != nil {
				messages.Finish(err) // it is already counted and logged, as an error of Enqueue
				return io.EOF
			}
			response.Enqueue, response.Leader = reply.(*pb.EnqueueResponse), call.leader
		}
		messages.ReleaseMessage()
		return messages.SendMsg(response) // the interceptor has already applied the caller's permit
	}
	for {
		req, err := stream.Recv()
		if err == nil {
			err = handle(req)
		}
		if errors.Is(err, io.EOF) || err != nil && open.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// streamedCall is the grpc.ServerTransportStream of a request on a stream. It keeps the leader's address from the response header.
type streamedCall struct{ leader string }

func (*streamedCall) Method() string { return pb.TaskService_Enqueue_FullMethodName }

func (c *streamedCall) SetHeader(md metadata.MD) error {
	if leader := md.Get(fault.LeaderHeader); len(leader) > 0 {
		c.leader = leader[0]
	}
	return nil
}

func (c *streamedCall) SendHeader(md metadata.MD) error { return c.SetHeader(md) }
func (*streamedCall) SetTrailer(metadata.MD) error      { return nil }
