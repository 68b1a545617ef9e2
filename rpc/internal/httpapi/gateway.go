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

// This file is the gateway, which serves the gRPC methods as JSON over HTTP. serveAPI finds the
// route of a request (routes.go), handle decodes the request and calls the method, and respond
// writes the result. Errors are written by refuse (errors.go).
//
// A request reaches its method in one of two ways. Both pass the interceptors of the gRPC server,
// so authorization, limits and forwarding to the leader are the same as for a gRPC client.
//
//   - A short request is a function call, Config.Direct. This skips HTTP/2 framing and its
//     goroutine handoffs (docs/adr/0022-small-requests.md).
//   - A long request is one whose duration the caller controls, such as a long poll. It is sent
//     on a pool of in-process gRPC connections, which limits how many such requests can wait.

// serveAPI is the HTTP handler for all routes that have a gRPC method.
func (s *Server) serveAPI(w http.ResponseWriter, r *http.Request) {
	if r.ContentLength > MaxBody {
		// Discard the body first, because a client may read the response only after sending it.
		drainUnlessExpecting(w, r, maxOversized)
		refuse(w, errBodyTooLarge)
		return
	}

	// curl labels the body {} as a form. Relabel it as JSON, because forms are routed differently.
	labelEmptyObjectAsJSON(r)
	route, parameter := findRoute(w, r)
	if route == nil {
		return // findRoute has written the error
	}

	response, err := s.handle(w, r, route, parameter)
	if err != nil {
		refuse(w, err)
		return
	}
	respond(w, response)
}

// handle decodes a request, calls the route's method and returns its response. parameter is the
// variable part of the path, such as a task ID.
//
// The request counts against the member's memory budget until handle returns. That is before the
// response is written, so a client cannot hold the memory by reading slowly.
func (s *Server) handle(
	w http.ResponseWriter, r *http.Request, route *route, parameter string,
) (proto.Message, error) {
	ctx, err := contextOf(r, route)
	if err != nil {
		return nil, err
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

	if !members.IsLong(route.method, request) {
		ctx = metadata.NewIncomingContext(ctx, metadataOf(r))
		return s.cfg.Direct(ctx, route.method, request)
	}

	// For a long request, the gateway is a gRPC client, so the metadata is outgoing.
	ctx = metadata.NewOutgoingContext(ctx, metadataOf(r))
	response := route.response.New().Interface()
	err = s.gateway.Invoke(ctx, route.method, request, response)
	return response, err
}

// contextOf returns a request's context, with the deadline from its Grpc-Timeout header if it
// has one.
func contextOf(r *http.Request, route *route) (context.Context, error) {
	if _, ok := r.Header["Grpc-Timeout"]; !ok {
		return r.Context(), nil
	}

	// AnnotateContext parses the header. It takes its options from a mux; the defaults suffice.
	return runtime.AnnotateContext(r.Context(), runtime.NewServeMux(), r, route.method)
}

// passedHeaders are the HTTP headers that the API uses, with their gRPC metadata keys.
var passedHeaders = []struct{ header, key string }{
	{"Authorization", "authorization"},
	{"Traceparent", "traceparent"},
	{"Tracestate", "tracestate"},
	{"Rowlock-Reason", access.ReasonHeader},
}

// metadataOf returns the gRPC metadata of a request: its passedHeaders and the client's address.
// gRPC allows only printable ASCII unless a key ends in "-bin", so other values are omitted.
func metadataOf(r *http.Request) metadata.MD {
	md := metadata.MD{}
	for _, passed := range passedHeaders {
		values := slices.Clone(r.Header[passed.header])
		if !strings.HasSuffix(passed.key, "-bin") {
			values = slices.DeleteFunc(values, unprintable)
		}
		if len(values) > 0 {
			md[passed.key] = values
		}
	}

	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err == nil && !unprintable(host) {
		md["x-forwarded-for"] = []string{host}
	}
	return md
}

// unprintable reports whether text has a character other than printable ASCII.
func unprintable(text string) bool {
	return strings.ContainsFunc(text, func(c rune) bool { return c < ' ' || c > '~' })
}

// maxPooledResponse is the size of the largest response buffer that is reused. A response can
// have megabytes of payloads, which the pool would otherwise keep for small responses.
const maxPooledResponse = 256 << 10

// responseBuffers holds the buffers in which respond encodes responses.
var responseBuffers = sync.Pool{New: func() any { return new([]byte) }}

// respond writes a successful response as JSON.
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
	header["Content-Type"] = []string{"application/json"}
	header["Content-Length"] = []string{strconv.Itoa(len(text))}
	writeBody(w, text)
}

// dialGateway returns a pool of connections to the gRPC server in this process.
func (s *Server) dialGateway() (*members.Lanes, error) {
	lanes, err := members.NewLanes(s.cfg.LongPerConn, s.cfg.LongRequests, s.dialInProcess)
	if err != nil {
		return nil, fmt.Errorf("api: gateway: %w", err)
	}

	// The limit on long requests is shared between teams, which are groups of callers (see
	// task.Team). The guard finds the team from the credentials in incoming metadata, but the
	// pool sees the request on the client's side, so the metadata must be converted.
	lanes.ShareBy(func(ctx context.Context) task.Team {
		md, _ := metadata.FromOutgoingContext(ctx)
		incoming := metadata.NewIncomingContext(ctx, md)
		return s.cfg.Guard.Team(incoming, access.Clients)
	})
	return lanes, nil
}

// dialInProcess opens one connection to the gRPC server. It never leaves the process, so it
// needs no TLS.
func (s *Server) dialInProcess() (*grpc.ClientConn, error) {
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return s.cfg.Dial(ctx) }
	return grpc.NewClient("passthrough:///rowlock",
		grpc.WithContextDialer(dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(2*message.MaxMessage)),
	)
}
