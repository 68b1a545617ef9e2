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
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/input/fields"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/gateway"
	"github.com/rowlock/rowlock/rpc/members"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// installQueryParser installs the query parameter parser. It does so only once, because the gateway library keeps the parser in a global
// variable, which a second server must not write while the first reads it.
var installQueryParser = sync.OnceFunc(func() { runtime.NewServeMux(runtime.SetQueryParameterParser(queryParser{})) })

// newGateway returns the handler for /v1/. It calls the gRPC server in process, so that HTTP requests pass the same interceptors and
// limits.
func (s *Server) newGateway() (http.Handler, error) {
	conn, err := members.NewLanes(s.cfg.LongPerConn, s.cfg.LongRequests, func() (*grpc.ClientConn, error) {
		return grpc.NewClient("passthrough:///rowlock",
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return s.cfg.Dial(ctx) }),
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithChainUnaryInterceptor(reportInvalidUTF8, s.cfg.Direct),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(2*message.MaxMessage), grpc.MaxCallSendMsgSize(4*message.MaxMessage)),
		)
	})
	if err != nil {
		return nil, fmt.Errorf("api: gateway: %w", err)
	}
	conn.ShareBy(func(ctx context.Context) task.Team {
		md, _ := metadata.FromOutgoingContext(ctx)
		return s.cfg.Guard.Team(metadata.NewIncomingContext(ctx, md), access.Clients)
	})
	s.gateway = conn
	installQueryParser()
	mux := runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, newMarshaler()),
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
		gateway.RegisterQuotaServiceHandlerClient(ctx, mux, pb.NewQuotaServiceClient(conn)),
		gateway.RegisterAlertServiceHandlerClient(ctx, mux, pb.NewAlertServiceClient(conn)),
	); err != nil {
		return nil, fmt.Errorf("api: gateway: %w", err)
	}
	return mux, nil
}

// reportInvalidUTF8 is a client interceptor. If a request cannot be encoded because a path or query parameter is not valid UTF-8, it
// returns an error that names the field.
func reportInvalidUTF8(ctx context.Context, method string, request, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	err := invoke(ctx, method, request, reply, cc, opts...)
	if m, ok := request.(proto.Message); ok && status.Code(err) == codes.Internal {
		if field := fields.OddText(m); field != "" {
			return status.Error(codes.InvalidArgument, field+" isn't valid UTF-8")
		}
	}
	return err
}

// dropEmptyObject marks the body {} as JSON. curl labels it as a form by default, which methods without a body would try to parse.
func dropEmptyObject(r *http.Request) {
	if r.ContentLength < 2 || r.ContentLength > 8 {
		return
	}
	body, err := io.ReadAll(r.Body)
	if r.Body = io.NopCloser(bytes.NewReader(body)); err == nil && string(bytes.TrimSpace(body)) == "{}" {
		r.Header.Set("Content-Type", "application/json")
	}
}
