package httpapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/input/fields"
	"github.com/rowlock/rowlock/rpc/gateway"
	"github.com/rowlock/rowlock/rpc/members"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// parseQueries installs the parser of query parameters. The gateway library has one for the whole process, so that a
// second server must not write it while the first reads it.
var parseQueries = sync.OnceFunc(func() { runtime.NewServeMux(runtime.SetQueryParameterParser(queryParser{})) })

// newGateway makes the handler of /v1/. It calls the gRPC server within the process, so that a call over HTTP passes the
// same interceptors and limits.
func (s *Server) newGateway() (http.Handler, error) {
	conn, err := members.NewLanes(s.cfg.LongPerConn, s.cfg.LongRequests, func() (*grpc.ClientConn, error) {
		return grpc.NewClient("passthrough:///rowlock",
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return s.cfg.Dial(ctx) }),
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithChainUnaryInterceptor(nameText, s.cfg.Direct),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(2*message.MaxMessage), grpc.MaxCallSendMsgSize(4*message.MaxMessage)),
		)
	})
	if err != nil {
		return nil, fmt.Errorf("api: gateway: %w", err)
	}
	s.gateway = conn
	parseQueries()
	marshaler := newMarshaler()
	mux := runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, marshaler),
		runtime.WithForwardResponseOption(releaseBody),
		runtime.WithWriteContentLength(),
		runtime.WithErrorHandler(gatewayError),
		runtime.WithRoutingErrorHandler(routingError),
		runtime.WithIncomingHeaderMatcher(incomingHeader),
		runtime.WithOutgoingHeaderMatcher(func(string) (string, bool) { return "", false }),
	)
	ctx := context.Background()
	if err := errors.Join(
		gateway.RegisterTaskServiceHandlerClient(ctx, mux, pb.NewTaskServiceClient(conn)),
		gateway.RegisterQueueServiceHandlerClient(ctx, mux, pb.NewQueueServiceClient(conn)),
		gateway.RegisterWorkerServiceHandlerClient(ctx, mux, pb.NewWorkerServiceClient(conn)),
		gateway.RegisterClusterServiceHandlerClient(ctx, mux, pb.NewClusterServiceClient(conn)),
		gateway.RegisterScheduleServiceHandlerClient(ctx, mux, pb.NewScheduleServiceClient(conn)),
		gateway.RegisterOperationServiceHandlerClient(ctx, mux, pb.NewOperationServiceClient(conn)),
		gateway.RegisterWatchServiceHandlerClient(ctx, mux, pb.NewWatchServiceClient(conn)),
		gateway.RegisterWorkflowServiceHandlerClient(ctx, mux, pb.NewWorkflowServiceClient(conn)),
		gateway.RegisterActivityServiceHandlerClient(ctx, mux, pb.NewActivityServiceClient(conn)),
		gateway.RegisterOutputServiceHandlerClient(ctx, mux, pb.NewOutputServiceClient(conn)),
		gateway.RegisterBatchServiceHandlerClient(ctx, mux, pb.NewBatchServiceClient(conn)),
		gateway.RegisterStepServiceHandlerClient(ctx, mux, pb.NewStepServiceClient(conn)),
		gateway.RegisterAccessServiceHandlerClient(ctx, mux, pb.NewAccessServiceClient(conn)),
		gateway.RegisterAlertServiceHandlerClient(ctx, mux, pb.NewAlertServiceClient(conn)),
	); err != nil {
		return nil, fmt.Errorf("api: gateway: %w", err)
	}
	return s.withDirectRoutes(mux, marshaler), nil
}

// nameText says which text of a path or a query it is that keeps a call from being encoded.
func nameText(ctx context.Context, method string, request, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	err := invoke(ctx, method, request, reply, cc, opts...)
	if m, ok := request.(proto.Message); ok && status.Code(err) == codes.Internal {
		if field := fields.OddText(m); field != "" {
			return status.Error(codes.InvalidArgument, field+" isn't valid UTF-8")
		}
	}
	return err
}

// dropEmptyObject keeps the body {} from being read as a form, which is what curl calls it: calls that take no body take that.
func dropEmptyObject(r *http.Request) {
	if r.ContentLength < 2 || r.ContentLength > 8 {
		return
	}
	body, err := io.ReadAll(r.Body)
	if r.Body = io.NopCloser(bytes.NewReader(body)); err == nil && string(bytes.TrimSpace(body)) == "{}" {
		r.Header.Set("Content-Type", "application/json")
	}
}
