package httpapi

import (
	"bytes"
	"context"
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

// drainTimeout is how long the unread body of a refused request is discarded.
const drainTimeout = time.Second

// body replaces the body of a request to the gateway, whose decoder is given nothing else.
type body struct {
	// The gateway reads ReadCloser directly only to parse a form, so it has the size limit of a query.
	io.ReadCloser
	source  intake.Body
	request *http.Request
	memory  *intake.Request
	err     error // why decoding failed; the gateway keeps only the text
}

type bodyKey struct{}

// bounded makes the gateway read request bodies within the memory budget.
func (s *Server) bounded(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength > MaxBody {
			refuse(w, r, errBodyTooLarge)
			return
		}
		dropEmptyObject(r)
		b := &body{
			ReadCloser: http.MaxBytesReader(w, r.Body, MaxHeader), source: sourceOf(w, r, MaxBody), request: r, memory: s.cfg.Budget.NewRequest(),
		}
		defer b.memory.Release()
		r = r.WithContext(context.WithValue(r.Context(), bodyKey{}, b))
		r.Body = b
		next.ServeHTTP(w, r)
	})
}

var errBodyTooLarge = fault.New(codes.InvalidArgument, "too_large",
	"the request body is too large (limit %d bytes): %s", MaxBody, fault.SplitRequest)

func sourceOf(w http.ResponseWriter, r *http.Request, limit int) intake.Body {
	return intake.Body{Reader: r.Body, Aborter: readAborter{w}, Length: int(r.ContentLength), Limit: limit}
}

type readAborter struct{ w http.ResponseWriter }

func (a readAborter) Abort() {
	_ = http.NewResponseController(a.w).SetReadDeadline(time.Unix(1, 0)) // unsupported only for bodies that are in memory
}

// decode reads the whole body into a message. It returns io.EOF if the body is blank.
func (b *body) decode(m proto.Message) error {
	err := b.memory.ReadJSON(b.request.Context(), b.source, m)
	if err == nil || errors.Is(err, io.EOF) {
		applyIdempotencyKey(b.request.Header.Get(idempotencyHeader), m)
		return err
	}
	b.err = bodyError(b.request, err)
	return b.err
}

// releaseBody frees a request's memory before its response is written, so that a client cannot hold it by reading slowly.
func releaseBody(ctx context.Context, _ http.ResponseWriter, _ proto.Message) error {
	if b, ok := ctx.Value(bodyKey{}).(*body); ok {
		b.memory.Release()
	}
	return nil
}

// failure releases the memory of a failed request, and returns the error to report.
func (b *body) failure(w http.ResponseWriter, err error) error {
	b.memory.Release()
	if b.err == nil {
		return err
	}
	if errors.Is(b.err, intake.ErrOverloaded) {
		drain(w, b.request)
	}
	return b.err
}

// readJSON decodes the body of a route that has no protobuf message. A blank body leaves into unchanged.
func (s *Server) readJSON(w http.ResponseWriter, r *http.Request, limit int, authenticated bool, into any) error {
	memory := s.cfg.Budget.NewRequest()
	defer memory.Release()
	err := memory.ReadText(r.Context(), sourceOf(w, r, limit), authenticated, func(text []byte) error { return decodeStrict(text, into) })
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

func bodyError(r *http.Request, err error) error {
	if own := (*fault.Error)(nil); errors.As(err, &own) {
		return err
	}
	if encoding := r.Header.Get("Content-Encoding"); encoding != "" && encoding != "identity" {
		return fault.Invalid("invalid request body: Content-Encoding %q is not supported: send uncompressed JSON", message.Clip(encoding))
	}
	return fault.Invalid("invalid request body: %s", strings.TrimPrefix(err.Error(), "json: "))
}

// drain discards the rest of a body. Many clients read no response until they have sent everything, and would otherwise see a reset
// connection instead of the error.
func drain(w http.ResponseWriter, r *http.Request) {
	if r.ContentLength == 0 {
		return
	}
	if http.NewResponseController(w).SetReadDeadline(time.Now().Add(drainTimeout)) == nil {
		_, _ = io.CopyN(io.Discard, r.Body, MaxBody) // net/http closes the connection if anything is left
	}
}

// authenticated verifies a request's credentials before its query or body is read.
func (s *Server) authenticated(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := s.cfg.Guard.AuthenticateHTTP(r); err != nil {
			if r.Header.Get("Expect") == "" { // otherwise the client has not started to send
				drain(w, r)
			}
			refuse(w, r, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// refuse writes an error response.
func refuse(w http.ResponseWriter, r *http.Request, err error) {
	gatewayError(r.Context(), nil, nil, w, r, err)
}
