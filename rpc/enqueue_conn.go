package rpc

import (
	"context"
	"math"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/rpc/internal/enqueueconn"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// enqueueConnShare limits enqueue connections to 1/enqueueConnShare of the API port's connections.
// Their clients also have gRPC connections, so they must not crowd out other clients.
const enqueueConnShare = 4

// newEnqueueConns returns a server that passes its requests through the interceptor, as unary
// Enqueue requests.
func (s *Server) newEnqueueConns(i *interceptor) *enqueueconn.Server {
	const method = pb.TaskService_Enqueue_FullMethodName
	info := &grpc.UnaryServerInfo{FullMethod: method}
	handler := func(ctx context.Context, req any) (any, error) { return s.tasks.Enqueue(ctx, req.(*pb.EnqueueRequest)) }
	reject := func(ctx context.Context, err error) error { return i.reject(ctx, method, i.now(), err) }
	limit := math.MaxInt
	if s.cfg.concurrency.conns > 0 {
		limit = s.cfg.concurrency.conns / enqueueConnShare
	}
	return enqueueconn.New(enqueueconn.Config{
		Budget: s.budget, MaxConns: limit, Reject: reject,
		Authenticate: func(ctx context.Context) error {
			err := func() (err error) {
				defer i.recover(&err)
				return i.authenticate(ctx, method)
			}()
			if err == nil {
				return nil
			}
			return reject(ctx, err)
		},
		Enqueue: func(ctx context.Context, req *pb.EnqueueRequest) (*pb.EnqueueResponse, error) {
			reply, err := i.unary(ctx, req, info, handler)
			resp, _ := reply.(*pb.EnqueueResponse)
			return resp, err
		},
	})
}
