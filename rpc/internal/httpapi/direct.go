package httpapi

import (
	"errors"
	"io"
	"net/http"
	"strconv"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/internal/intake"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// directRoute is a frequent POST route without path parameters. Its decoded request goes straight to the server's interceptors, which
// saves the gateway's linear search of routes and two protobuf round trips.
type directRoute struct {
	method  string
	request func() proto.Message
}

var directRoutes = map[string]directRoute{
	"/v1/tasks":          {pb.TaskService_Enqueue_FullMethodName, func() proto.Message { return &pb.EnqueueRequest{} }},
	"/v1/journals:write": {pb.StepService_WriteJournal_FullMethodName, func() proto.Message { return &pb.WriteJournalRequest{} }},
}

// withDirectRoutes serves the direct routes, and leaves all others to the gateway. It must run inside bounded.
func (s *Server) withDirectRoutes(gateway *runtime.ServeMux, marshaler runtime.Marshaler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		route, direct := directRoutes[r.URL.Path]
		b, bounded := r.Body.(*body)
		if !direct || !bounded || r.Method != http.MethodPost || r.Header["X-Http-Method-Override"] != nil {
			gateway.ServeHTTP(w, r)
			return
		}
		response, err := s.call(gateway, route, r, b)
		if err != nil {
			refuse(w, r, err)
			return
		}
		b.memory.Release()
		text, err := marshaler.Marshal(response)
		if err != nil {
			refuse(w, r, err)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Content-Length", strconv.Itoa(len(text)))
		write(w, text)
	})
}

func (s *Server) call(gateway *runtime.ServeMux, route directRoute, r *http.Request, b *body) (any, error) {
	ctx, err := runtime.AnnotateIncomingContext(r.Context(), gateway, r, route.method)
	if err != nil {
		return nil, err
	}
	request := route.request()
	if err := b.decode(request); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if err := intake.CheckSize(int64(proto.Size(request))); err != nil {
		return nil, err
	}
	return s.cfg.Call(ctx, route.method, request)
}
