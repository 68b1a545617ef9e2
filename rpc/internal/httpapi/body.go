package httpapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/intake"
	"github.com/rowlock/rowlock/rpc/message"
)

const (
	// drainTimeout is how long the unread body of a refused request is discarded.
	drainTimeout = time.Second
	// maxOversized is how many bytes are read and discarded from a body that is too large. If the
	// server closed the connection early, the client would see a reset instead of the error, and
	// would retry the request.
	maxOversized = 8 * MaxBody
)

var (
	errBodyTooLarge = fault.New(codes.InvalidArgument, "too_large",
		"the request body is too large (limit %d bytes): %s", MaxBody, fault.ShrinkRequest)
	errFormTooLarge = fault.New(codes.InvalidArgument, "too_large",
		"the form is too large (limit %d bytes): send the fields as JSON", MaxHeader)
)

// intakeBody describes a request's body to package intake. limit is its largest size in bytes.
func intakeBody(w http.ResponseWriter, r *http.Request, limit int) intake.Body {
	return intake.Body{
		Reader:  r.Body,
		Aborter: readAborter{w},
		Length:  int(r.ContentLength),
		Limit:   limit,
	}
}

// readAborter interrupts a blocked read of a request's body, by setting a deadline in the past.
type readAborter struct{ w http.ResponseWriter }

func (a readAborter) Abort() {
	// Deadlines are unsupported only for bodies that are in memory.
	_ = http.NewResponseController(a.w).SetReadDeadline(time.Unix(1, 0))
}

// readBody decodes a request's body within the memory budget. decode fills the message, and is
// given no text if the body is blank.
func readBody(
	w http.ResponseWriter,
	r *http.Request,
	memory *intake.Request,
	into proto.Message,
	decode intake.Decoder,
) error {
	// ReadJSON returns io.EOF for a blank body. decode must still run, to read the path and the
	// query.
	err := memory.ReadJSON(r.Context(), intakeBody(w, r, MaxBody), into, decode)
	if errors.Is(err, io.EOF) {
		err = decode(nil, nil)
	}
	if err == nil {
		return nil
	}

	memory.Release()

	// After these two errors, the client may still be sending the body. The rest is discarded, so
	// that the client receives the error instead of a reset connection.
	if errors.Is(err, intake.ErrOverloaded) {
		drain(w, r, MaxBody)
	} else if fault.Reason(fault.Status(err)) == "too_large" {
		drainUnlessExpecting(w, r, maxOversized)
	}
	return bodyError(r, err)
}

// labelEmptyObjectAsJSON sets the content type to JSON if the body is {}. curl labels a body as a
// form by default, and the server accepts a POST of a form in place of a GET. Without the new
// label, such a request could be taken for a GET.
func labelEmptyObjectAsJSON(r *http.Request) {
	// Only a body that is just long enough for {} and a little white space is read.
	const shortest, longest = 2, 8
	if r.ContentLength < shortest || r.ContentLength > longest {
		return
	}

	body, err := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	if err == nil && string(bytes.TrimSpace(body)) == "{}" {
		r.Header.Set("Content-Type", "application/json")
	}
}

// readJSON decodes the body of a route that has no protobuf message. A blank body leaves into
// unchanged.
func (s *Server) readJSON(
	w http.ResponseWriter,
	r *http.Request,
	limit int,
	authenticated bool,
	into any,
) error {
	memory := s.cfg.Budget.NewRequest()
	defer memory.Release()

	source := intakeBody(w, r, limit)
	err := memory.ReadText(r.Context(), source, authenticated, func(text []byte) error {
		return decodeStrict(text, into)
	})
	if err == nil || errors.Is(err, io.EOF) {
		return nil
	}
	return bodyError(r, err)
}

// decodeStrict is json.Unmarshal, except that it rejects unknown fields.
func decodeStrict(text []byte, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		return err
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return errors.New("unexpected data after the JSON value")
	}
	return nil
}

// bodyError converts an error from reading or decoding a body to the error that the client receives.
func bodyError(r *http.Request, err error) error {
	if _, ok := errors.AsType[*fault.Error](err); ok {
		return err
	}
	if encoding := r.Header.Get("Content-Encoding"); encoding != "" && encoding != "identity" {
		return fault.Invalid(
			"invalid request body: Content-Encoding %q is not supported: send uncompressed JSON",
			message.Clip(encoding))
	}
	return fault.Invalid("invalid request body: %s", strings.TrimPrefix(err.Error(), "json: "))
}

// drain discards the rest of a body. Many clients read no response until they have sent everything,
// and would otherwise see a reset connection instead of the error.
func drain(w http.ResponseWriter, r *http.Request, limit int64) {
	if r.ContentLength == 0 {
		return
	}

	deadline := time.Now().Add(drainTimeout)
	if err := http.NewResponseController(w).SetReadDeadline(deadline); err != nil {
		return
	}
	_, _ = io.CopyN(io.Discard, r.Body, limit) // net/http closes the connection if anything is left
}

// drainUnlessExpecting calls drain unless the request has an Expect header. A client that sends
// "Expect: 100-continue" reads a response before it sends the body, so it sees the error anyway.
func drainUnlessExpecting(w http.ResponseWriter, r *http.Request, limit int64) {
	if r.Header.Get("Expect") == "" {
		drain(w, r, limit)
	}
}

// requireAuthentication verifies a request's credentials before its query or body is read.
func (s *Server) requireAuthentication(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := s.checkCluster(r)
		if err == nil {
			err = s.cfg.Guard.AuthenticateHTTP(r)
		}
		if err != nil {
			drainUnlessExpecting(w, r, MaxBody)
			refuse(w, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// checkCluster refuses a request if the server may have started a second cluster by accident,
// unless the request's gRPC method is exempt. The empty method name is never exempt, so the first
// call shows whether the server refuses anything. The route is looked up only if it does.
func (s *Server) checkCluster(r *http.Request) error {
	err := s.cfg.CheckCluster("")
	if err == nil {
		return nil
	}
	if route, _, _ := match(r.Method, r.URL.Path); route != nil {
		return s.cfg.CheckCluster(route.method)
	}
	return err
}
