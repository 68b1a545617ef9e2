package rpc

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/intake"
	"github.com/rowlock/rowlock/rpc/members"
	"github.com/rowlock/rowlock/task"
)

// gRPC buffers up to members.Window bytes for a stream whose handler is not reading. These limits
// bound the streams that a client without credentials can bring into that state.
const (
	maxWaitingAuthentications = 32
	maxReflectionStreams      = 16
)

// registrar registers services so that their unary requests are decoded by the interceptor. A
// grpc.UnaryServerInterceptor alone would run only after decoding.
type registrar struct {
	*grpc.Server
	interceptor *interceptor
	direct      directMethods
}

// RegisterService implements grpc.ServiceRegistrar.
func (r registrar) RegisterService(desc *grpc.ServiceDesc, service any) {
	wrapped := *desc
	wrapped.Methods = slices.Clone(desc.Methods)
	for k, m := range desc.Methods {
		name := "/" + desc.ServiceName + "/" + m.MethodName
		handler := r.interceptor.receive(name, m.Handler)
		wrapped.Methods[k].Handler = handler
		r.direct[name] = func(ctx context.Context, decode func(any) error) (any, error) {
			return handler(service, ctx, decode, r.interceptor.unary)
		}
	}
	r.Server.RegisterService(&wrapped, service)
}

// receive wraps the generated handler of a unary method. The request's memory is released before
// the response is sent.
func (i *interceptor) receive(method string, handler grpc.MethodHandler) grpc.MethodHandler {
	return func(srv any, ctx context.Context, unlimited func(any) error, next grpc.UnaryServerInterceptor) (any, error) {
		request := i.budget.NewRequest()
		defer request.Release()
		return handler(srv, ctx, func(into any) error {
			begin := i.now()
			if err := i.decode(ctx, method, request, into, unlimited); err != nil {
				return i.reject(ctx, method, begin, err)
			}
			return nil
		}, next)
	}
}

// reject counts and logs a unary request that failed before it reached the interceptor, and returns
// its status.
func (i *interceptor) reject(ctx context.Context, method string, begin time.Time, err error) error {
	i.metrics.CountStarted(method)
	i.guard.Denied(ctx, i.port, method, err)
	return i.finish(method, false, begin, err, func(hint metadata.MD) error { return grpc.SetTrailer(ctx, hint) })
}

func (i *interceptor) decode(ctx context.Context, method string, request *intake.Request, into any, unlimited func(any) error) (err error) {
	defer i.recover(&err)
	m, ok := into.(proto.Message)
	if !ok {
		return fmt.Errorf("cannot decode into a %T", into)
	}
	if fromGateway(ctx) { // the HTTP server has authenticated and admitted it
		err = unlimited(m)
	} else if err = i.authenticate(ctx, method); err == nil {
		err = request.ReadProto(ctx, m)
	}
	if err != nil {
		return err
	}
	return request.AdmitFilter(ctx, m, func() task.Team { return i.guard.Team(ctx, i.port) })
}

func fromGateway(ctx context.Context) bool {
	p, ok := peer.FromContext(ctx)
	return ok && p.Addr.Network() == members.InnerNetwork
}

// authenticate verifies a request's credentials. That can wait for the leader or an issuer; when
// too many requests are waiting, only credentials that can be verified at once are accepted.
func (i *interceptor) authenticate(ctx context.Context, method string) error {
	if err := i.checkCluster(method); err != nil {
		return err
	}
	defer i.authenticating.Add(-1)
	if i.authenticating.Add(1) > maxWaitingAuthentications {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 0)
		defer cancel()
	}
	return i.guard.Authenticate(ctx, i.port, method)
}

// openStream authenticates a stream and puts its messages under the budget. The caller must call
// release.
func (i *interceptor) openStream(in grpc.ServerStream, info *grpc.StreamServerInfo) (_ grpc.ServerStream, release func(), err error) {
	if err := i.authenticate(in.Context(), info.FullMethod); err != nil {
		return nil, nil, err
	}
	stream, err := i.budget.NewStream(in, info)
	if err != nil {
		return nil, nil, err
	}
	if !strings.HasPrefix(info.FullMethod, "/grpc.reflection.") {
		return stream, stream.Release, nil
	}
	release = func() {
		i.reflecting.Add(-1)
		stream.Release()
	}
	if i.reflecting.Add(1) > maxReflectionStreams {
		release()
		return nil, nil, fault.New(codes.ResourceExhausted, "overloaded",
			"this member serves at most %d reflection streams: close one, or use the proto files", maxReflectionStreams)
	}
	return stream, release, nil
}
