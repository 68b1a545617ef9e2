package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/watch"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// sseJSON encodes an event on a single line, because a newline would end its data field.
var sseJSON = protojson.MarshalOptions{UseProtoNames: true}

// sseRetry is how long a browser waits before it reconnects.
const sseRetry = time.Second

// serveEvents handles GET /v1/events, which serves Watch as server-sent events.
func (s *Server) serveEvents(w http.ResponseWriter, r *http.Request) {
	req, err := parseWatchRequest(r)
	if err != nil {
		refuse(w, err)
		return
	}

	ctx, cancel := context.WithCancel(access.Pass(r))
	defer cancel()
	stream, err := pb.NewWatchServiceClient(s.gateway).Watch(ctx, req)
	if err != nil {
		refuse(w, err)
		return
	}

	// gRPC reports a refused watch only on the first receive. Wait for that, because the HTTP
	// status cannot change once the body has begun.
	resp, err := stream.Recv()
	if err != nil {
		refuse(w, err)
		return
	}

	// A failed write means that the client is gone, so there is no one to report it to.
	out := &sseWriter{w: w, control: http.NewResponseController(w)}
	if err := out.begin(); err != nil {
		return
	}
	for {
		if err := out.send(resp); err != nil {
			return
		}
		resp, err = stream.Recv()
		if err != nil {
			break
		}
	}

	clientConnected := r.Context().Err() == nil
	if clientConnected {
		out.fail(status.Convert(err))
	}
}

// parseWatchRequest reads the fields of a WatchRequest from the query.
func parseWatchRequest(r *http.Request) (*pb.WatchRequest, error) {
	req := &pb.WatchRequest{}
	if _, err := parseQuery(req, r.URL.Query(), nil); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}

	// A browser reconnects with its original URL and the last id that it has seen. An id is a
	// position, so the header overrides the query.
	if position := r.Header.Get("Last-Event-ID"); position != "" {
		req.After = position
	}
	return req, nil
}

// sseWriter writes server-sent events, as the HTML standard defines them. An event is a group
// of fields, one per line, that ends with an empty line:
//
//	id: POSITION
//	event: TYPE
//	data: JSON
//
// Invariant: each write consists of whole events and is flushed, so no event waits in a buffer
// while the stream is quiet.
type sseWriter struct {
	w       http.ResponseWriter
	control *http.ResponseController
}

// begin sends the headers and the reconnection delay. It must be called first.
func (o *sseWriter) begin() error {
	header := o.w.Header()
	header.Set("Content-Type", "text/event-stream")
	header.Set("Cache-Control", "no-store")
	header.Set("X-Accel-Buffering", "no") // stops nginx from buffering events

	// The client sends nothing more, so a read deadline would end a healthy stream.
	err := o.control.SetReadDeadline(time.Time{})
	if deadlineFailed(err) {
		return err
	}

	return o.write(fmt.Sprintf("retry: %d\n\n", sseRetry.Milliseconds()))
}

// send writes the events of one response, followed by the stream's position.
func (o *sseWriter) send(resp *pb.WatchResponse) error {
	var text strings.Builder
	for _, event := range resp.GetEvents() {
		data, err := sseJSON.Marshal(event)
		if err != nil {
			return err
		}
		fmt.Fprintf(&text, "id: %s\n", event.GetPosition())
		fmt.Fprintf(&text, "event: %s\n", event.GetType())
		fmt.Fprintf(&text, "data: %s\n\n", data)
	}

	// A browser remembers an id without data, but dispatches no event. Its position thus
	// advances even if no event matches the filter.
	fmt.Fprintf(&text, "id: %s\n\n", resp.GetPosition())
	return o.write(text.String())
}

// fail sends an error event with the reason that the stream ends.
func (o *sseWriter) fail(cause *status.Status) {
	data, err := json.Marshal(ErrorBody{
		Code:    int(cause.Code()),
		Status:  fault.CodeName(cause.Code()),
		Message: cause.Message(),
		Reason:  fault.Reason(cause),
	})
	if err != nil {
		return
	}

	// The stream ends whether or not the client receives this.
	_ = o.write(fmt.Sprintf("event: error\ndata: %s\n\n", data))
}

// write sends text at once. Each write has its own deadline, so a stream can stay open
// indefinitely, but not if its client has stopped reading.
func (o *sseWriter) write(text string) error {
	err := o.control.SetWriteDeadline(time.Now().Add(watch.SendTimeout))
	if deadlineFailed(err) {
		return err
	}

	if _, err := o.w.Write([]byte(text)); err != nil {
		return err
	}
	return o.control.Flush()
}

// deadlineFailed reports whether the result of setting a deadline must end the stream. An
// embedding program's middleware may not support deadlines, and the stream then runs without
// them.
func deadlineFailed(err error) bool {
	return err != nil && !errors.Is(err, http.ErrNotSupported)
}
