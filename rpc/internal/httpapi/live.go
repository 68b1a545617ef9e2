package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/input/fields"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/live"
	"github.com/rowlock/rowlock/rpc/message"
)

const (
	// MaxLiveCalls limits the requests that one live stream follows.
	MaxLiveCalls = 50
	// MaxLiveStreams limits the live streams of a member.
	MaxLiveStreams = 1000
	// maxLiveBody is large enough for a filter of the maximum length in every call.
	maxLiveBody = 256 << 10
	// liveHeartbeat is how often an idle stream sends a comment, so that a browser can detect a
	// dead connection.
	liveHeartbeat = 5 * time.Second
	// liveBatchDelay is how long a stream waits for further updates, so that it can send them in
	// one write.
	liveBatchDelay = 20 * time.Millisecond
)

// liveRequest is the body of POST /v1/live.
type liveRequest struct {
	Calls liveCalls `json:"calls"`
}

type liveCall struct {
	Path string          `json:"path"`
	Body json.RawMessage `json:"body"`
}

type liveCalls []liveCall

var errLiveCalls = fault.Invalid(`calls must have 1 to %d elements, such as {"path": "queues"}`, MaxLiveCalls)

// UnmarshalJSON stops at the first element beyond the limit.
func (l *liveCalls) UnmarshalJSON(list []byte) error {
	return fields.Elements(list, func(_ int, element []byte) error {
		if len(*l) == MaxLiveCalls {
			return errLiveCalls
		}
		var call liveCall
		err := decodeStrict(element, &call)
		*l = append(*l, call)
		return err
	})
}

// countPath is the only POST route that a live stream can follow, because it changes nothing.
const countPath = "operations:count"

// blockingPath matches the routes that block until a task changes.
var blockingPath = regexp.MustCompile(`^/v1/tasks/[^/]+[:/]wait$`)

func (r *liveRequest) read() ([]live.Call, error) {
	if len(r.Calls) == 0 {
		return nil, errLiveCalls
	}
	calls := make([]live.Call, len(r.Calls))
	for i, c := range r.Calls {
		path := strings.TrimPrefix(strings.TrimPrefix(c.Path, "/"), "v1/")
		address, err := url.Parse("/v1/" + path)
		switch {
		case err != nil || len(path) > MaxHeader || path == "" || strings.Contains(path, "//") || address.Fragment != "":
			return nil, fault.Invalid("calls[%d]: invalid path %q: use the part after /v1/, such as queues?limit=10", i, message.Clip(c.Path))
		case blockingPath.MatchString(address.Path):
			return nil, fault.Invalid("calls[%d]: %s is a blocking request: follow the task instead", i, message.Clip(c.Path))
		case (address.Path == "/v1/"+countPath) != (len(c.Body) > 0):
			return nil, fault.Invalid("calls[%d]: %s: a body is required for %s and not allowed otherwise", i, message.Clip(c.Path), countPath)
		}
		asksMembers := address.Path == "/v1/status" || address.Path == "/v1/members"
		calls[i] = live.Call{Path: path, Body: string(c.Body), Cheap: asksMembers}
	}
	return calls, nil
}

// serveLive handles POST /v1/live. It sends the responses to the given requests as server-sent
// events, first immediately and then whenever they change.
func (s *Server) serveLive(w http.ResponseWriter, r *http.Request) {
	if err := s.checkCluster(r); err != nil {
		refuse(w, err)
		return
	}
	visit, err := s.cfg.Guard.Visit(r)
	if err != nil {
		refuse(w, err)
		return
	}
	defer visit.Close()
	var req liveRequest
	if err := s.readJSON(w, r, maxLiveBody, true, &req); err != nil {
		refuse(w, err)
		return
	}
	calls, err := req.read()
	if err != nil {
		refuse(w, err)
		return
	}
	if !s.liveSlots.Take(visit.Team(), 1) {
		refuse(w, fault.New(codes.ResourceExhausted, "too_many_watchers",
			"this member has reached its limit of %d live streams: close some, poll instead, or use another member", MaxLiveStreams))
		return
	}
	s.cfg.LiveStreams.Inc()
	defer func() {
		s.liveSlots.Release(visit.Team(), 1)
		s.cfg.LiveStreams.Dec()
	}()
	out := &sseWriter{w: w, control: http.NewResponseController(w)}
	if out.begin() != nil {
		return
	}
	caller := &live.Caller{Shown: credentialsOf(r), Team: visit.Team()}
	for i := range calls {
		calls[i].Sight = visit.Sight(strings.HasPrefix(calls[i].Path, "whoami"))
	}
	follower := s.live.Follow(caller, calls)
	defer follower.Close()
	ctx, end := s.cfg.Within(visit.Context())
	defer end()
	out.follow(ctx, follower, func(a live.Answer, number int) live.Answer {
		if a.Status == http.StatusForbidden && a.To != caller { // the denial names another caller, so request this caller's own
			return s.callAPI(ctx, calls[number], caller)
		}
		return a
	})
	if r.Context().Err() == nil {
		out.fail(status.Convert(fault.Status(context.Cause(ctx)).Err()))
	}
}

// follow writes responses until ctx is done or the client disconnects. It passes each response
// through own before writing it.
func (o *sseWriter) follow(ctx context.Context, f *live.Follower, own func(live.Answer, int) live.Answer) {
	idle := time.NewTicker(liveHeartbeat)
	defer idle.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-idle.C:
			if o.write(":\n\n") != nil {
				return
			}
			continue
		case <-f.News():
		}
		select { // other responses are refreshed at the same time, so wait for them
		case <-time.After(liveBatchDelay):
		case <-ctx.Done():
			return
		}
		var text bytes.Buffer
		for number, answer := range f.Changed() {
			answer = own(answer, number)
			fmt.Fprintf(&text, "event: answer\ndata: {\"call\":%d,\"status\":%d,\"answer\":%s}\n\n", number, answer.Status, answer.Body)
		}
		if text.Len() > 0 && o.write(text.String()) != nil {
			return
		}
	}
}

// callAPI serves a call through the gateway, as if it had arrived over HTTP.
func (s *Server) callAPI(ctx context.Context, c live.Call, caller *live.Caller) live.Answer {
	method := http.MethodGet
	if c.Body != "" {
		method = http.MethodPost
	}
	ctx, cancel := context.WithCancel(ctx) // as net/http ends the context of a request
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, "/v1/"+c.Path, strings.NewReader(c.Body))
	if err != nil { // unreachable, because liveRequest.read has parsed the path
		return live.Answer{Status: http.StatusBadRequest, Body: []byte("null")}
	}
	r.Header = caller.Shown.Clone()
	w := &memoryWriter{header: http.Header{}, status: http.StatusOK}
	s.api.ServeHTTP(w, r)
	return live.Answer{Status: w.status, Body: oneLine(w.body.Bytes())}
}

// credentialsOf returns the headers that authenticate a request.
func credentialsOf(r *http.Request) http.Header {
	return http.Header{"Authorization": r.Header.Values("Authorization")}
}

// oneLine replaces line breaks with spaces. They can occur in a payload that is embedded verbatim,
// but only between JSON tokens.
func oneLine(text []byte) []byte {
	for i, c := range text {
		if c == '\n' || c == '\r' {
			text[i] = ' '
		}
	}
	return bytes.TrimSpace(text)
}

// memoryWriter is an http.ResponseWriter that buffers the response.
type memoryWriter struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (w *memoryWriter) Header() http.Header         { return w.header }
func (w *memoryWriter) WriteHeader(status int)      { w.status = status }
func (w *memoryWriter) Write(p []byte) (int, error) { return w.body.Write(p) }
