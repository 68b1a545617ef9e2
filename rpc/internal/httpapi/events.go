package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/watch"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// sseJSON encodes an event on a single line.
var sseJSON = protojson.MarshalOptions{UseProtoNames: true}

// sseRetry is how long a browser waits before it reconnects.
const sseRetry = time.Second

// serveEvents handles GET /v1/events, which serves Watch as server-sent events. The query has the fields of WatchRequest. An event's id is
// its position, so a browser that reconnects resumes from its Last-Event-ID.
func (s *Server) serveEvents(w http.ResponseWriter, r *http.Request) {
	req := &pb.WatchRequest{}
	if _, err := parseQuery(req, r.URL.Query(), nil); err != nil {
		refuse(w, status.Error(codes.InvalidArgument, err.Error()))
		return
	}
	if last := r.Header.Get("Last-Event-ID"); last != "" {
		req.After = last
	}
	ctx, cancel := context.WithCancel(access.Pass(r))
	defer cancel()
	stream, err := pb.NewWatchServiceClient(s.gateway).Watch(ctx, req)
	var first *pb.WatchResponse
	if err == nil {
		first, err = stream.Recv()
	}
	if err != nil {
		refuse(w, err)
		return
	}
	out := &sseWriter{w: w, control: http.NewResponseController(w)}
	if out.begin() != nil {
		return
	}
	for m := first; ; {
		if out.send(m) != nil { // the client has disconnected
			return
		}
		if m, err = stream.Recv(); err != nil {
			if r.Context().Err() == nil {
				out.fail(status.Convert(err))
			}
			return
		}
	}
}

// sseWriter writes server-sent events.
type sseWriter struct {
	w       http.ResponseWriter
	control *http.ResponseController
}

func (o *sseWriter) begin() error {
	h := o.w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // stops nginx from buffering events
	// An embedding program's middleware may not support deadlines.
	if err := o.control.SetReadDeadline(time.Time{}); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return err
	}
	return o.write(fmt.Sprintf("retry: %d\n\n", sseRetry.Milliseconds()))
}

// send writes the events, followed by the stream's position as an id without data. The browser remembers that id but dispatches no event.
func (o *sseWriter) send(m *pb.WatchResponse) error {
	text := ""
	for _, e := range m.GetEvents() {
		data, err := sseJSON.Marshal(e)
		if err != nil {
			return err
		}
		text += fmt.Sprintf("id: %s\nevent: %s\ndata: %s\n\n", e.GetPosition(), e.GetType(), data)
	}
	return o.write(text + fmt.Sprintf("id: %s\n\n", m.GetPosition()))
}

// fail sends an error event with the reason that the stream ends.
func (o *sseWriter) fail(s *status.Status) {
	body, err := json.Marshal(ErrorBody{Code: int(s.Code()), Status: fault.CodeName(s.Code()), Message: s.Message(), Reason: fault.Reason(s)})
	if err == nil {
		_ = o.write(fmt.Sprintf("event: error\ndata: %s\n\n", body)) // the client may have disconnected
	}
}

func (o *sseWriter) write(text string) error {
	if err := o.control.SetWriteDeadline(time.Now().Add(watch.SendTimeout)); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return err
	}
	if _, err := o.w.Write([]byte(text)); err != nil {
		return err
	}
	return o.control.Flush()
}
