package httpapi

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/internal/intake"
	"github.com/rowlock/rowlock/rpc/members"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/task"
)

// dialGateway opens the connections to the gRPC server in this process.
func (s *Server) dialGateway() (*members.Lanes, error) {
	conn, err := members.NewLanes(s.cfg.LongPerConn, s.cfg.LongRequests, func() (*grpc.ClientConn, error) {
		return grpc.NewClient("passthrough:///rowlock",
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return s.cfg.Dial(ctx) }),
			grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(2*message.MaxMessage)),
		)
	})
	if err != nil {
		return nil, fmt.Errorf("api: gateway: %w", err)
	}
	conn.ShareBy(func(ctx context.Context) task.Team {
		md, _ := metadata.FromOutgoingContext(ctx)
		return s.cfg.Guard.Team(metadata.NewIncomingContext(ctx, md), access.Clients)
	})
	return conn, nil
}

// serveAPI handles every route of a gRPC method. It calls the gRPC server in process, so that HTTP requests pass the same interceptors
// and limits.
func (s *Server) serveAPI(w http.ResponseWriter, r *http.Request) {
	if r.ContentLength > MaxBody {
		drainUnlessExpecting(w, r, maxOversized)
		refuse(w, errBodyTooLarge)
		return
	}
	dropEmptyObject(r)
	route, parameter := findRoute(w, r)
	if route == nil {
		return
	}
	response, err := s.handle(w, r, route, parameter)
	if err != nil {
		refuse(w, err)
		return
	}
	respond(w, response)
}

// handle decodes a request and returns its response. The request's memory is released before the response is written, so that a client
// cannot hold it by reading slowly.
func (s *Server) handle(w http.ResponseWriter, r *http.Request, route *route, parameter string) (proto.Message, error) {
	ctx := r.Context()
	if _, limited := r.Header["Grpc-Timeout"]; limited {
		var err error
		if ctx, err = runtime.AnnotateContext(ctx, runtime.NewServeMux(), r, route.method); err != nil { // only for its deadline
			return nil, err
		}
	}
	memory := s.cfg.Budget.NewRequest()
	defer memory.Release()
	request, err := route.decode(w, r, memory, parameter, &s.ignored)
	if err != nil {
		return nil, err
	}
	if err := intake.CheckSize(int64(proto.Size(request))); err != nil {
		return nil, err
	}
	if !members.IsLong(route.method, request) { // gRPC limits the long requests
		return s.cfg.Direct(metadata.NewIncomingContext(ctx, metadataOf(r)), route.method, request)
	}
	response := route.response.New().Interface()
	return response, s.gateway.Invoke(metadata.NewOutgoingContext(ctx, metadataOf(r)), route.method, request, response)
}

// passedHeaders are the HTTP headers that the API uses, with their gRPC metadata keys.
var passedHeaders = [][2]string{
	{"Authorization", "authorization"}, {"Traceparent", "traceparent"}, {"Tracestate", "tracestate"}, {"Rowlock-Reason", access.ReasonHeader},
}

// metadataOf returns the client's address and the passed headers, without values that gRPC does not allow.
func metadataOf(r *http.Request) metadata.MD {
	md := metadata.MD{}
	for _, names := range passedHeaders {
		if values := slices.DeleteFunc(slices.Clone(r.Header[names[0]]), unprintable); len(values) > 0 {
			md[names[1]] = values
		}
	}
	if host, _, err := net.SplitHostPort(r.RemoteAddr); err == nil && !unprintable(host) {
		md["x-forwarded-for"] = []string{host}
	}
	return md
}

func unprintable(text string) bool {
	return strings.ContainsFunc(text, func(c rune) bool { return c < ' ' || c > '~' })
}

// maxPooledResponse is the size of the largest response buffer that is reused.
const maxPooledResponse = 256 << 10

var responseBuffers = sync.Pool{New: func() any { return new([]byte) }}

func respond(w http.ResponseWriter, response proto.Message) {
	buffer := responseBuffers.Get().(*[]byte)
	defer responseBuffers.Put(buffer)
	text, err := encode((*buffer)[:0], response)
	if err != nil {
		refuse(w, status.Errorf(codes.Internal, "cannot encode the response: %v", err))
		return
	}
	if cap(text) <= maxPooledResponse {
		*buffer = text
	}
	header := w.Header()
	header["Content-Type"], header["Content-Length"] = []string{"application/json"}, []string{strconv.Itoa(len(text))}
	write(w, text)
}
