package httpapi

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/textproto"
	"net/url"
	"strconv"
	"strings"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"github.com/grpc-ecosystem/grpc-gateway/v2/utilities"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/rowlock/rowlock/input/fields"
	"github.com/rowlock/rowlock/rpc/access"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/intake"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// ErrorBody is the body of every answer that isn't 2xx.
type ErrorBody struct {
	Code    int               `json:"code"`   // of gRPC
	Status  string            `json:"status"` // its name
	Message string            `json:"message"`
	Reason  string            `json:"reason,omitempty"`  // why, for programs
	Details map[string]string `json:"details,omitempty"` // task_id, leader and so on
}

// newMarshaler reads and writes JSON with the protos' own field names. Unknown fields are refused.
func newMarshaler() runtime.Marshaler {
	return &marshaler{runtime.JSONPb{MarshalOptions: protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}}, rand.Text()}
}

// marshaler writes as the gateway's does, with payloads and results that are JSON as such, and reads what people write.
type marshaler struct {
	runtime.JSONPb
	mark string // see verbatim
}

// Marshal writes an answer, which is the marshaler's own.
func (m *marshaler) Marshal(answer any) ([]byte, error) {
	switch r := answer.(type) {
	case *pb.ExchangeResponse:
		return m.marshalExchange(r)
	case *pb.EnqueueResponse:
		return m.marshalEnqueue(r)
	}
	v := verbatim{mark: m.mark}
	v.fill(answer)
	text, err := m.JSONPb.Marshal(answer)
	if err != nil {
		return nil, err
	}
	return v.put(text), nil
}

// NewDecoder returns one that reads a body as a whole: what follows its value is refused. An empty body is io.EOF.
func (m *marshaler) NewDecoder(r io.Reader) runtime.Decoder {
	return runtime.DecoderFunc(func(v any) error {
		b, bounded := r.(*body)
		request, ok := v.(proto.Message)
		if !bounded || !ok {
			return fmt.Errorf("cannot decode a %T into a %T", r, v)
		}
		return b.decode(request)
	})
}

// plain takes from protobuf's errors the prefix and the no-break spaces that keep programs from relying on them.
func plain(err error) string {
	text := strings.ReplaceAll(err.Error(), "\u00a0", " ")
	return strings.TrimPrefix(text, "proto: ")
}

// inPath says in the user's words what the gateway says of a part of the path that is no number.
func inPath(text string) string {
	rest, mismatch := strings.CutPrefix(text, "type mismatch, parameter: ")
	field, _, _ := strings.Cut(rest, ", error: ")
	if !mismatch {
		return text
	}
	return field + " in the path is not a number or is out of range"
}

// gatewayError answers a call that failed.
func gatewayError(_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, r *http.Request, err error) {
	if b, ok := r.Body.(*body); ok {
		err = b.failure(w, err)
	}
	s, fromGRPC := status.FromError(err)
	if !fromGRPC {
		s = fault.Status(err)
	}
	out := ErrorBody{Code: int(s.Code()), Status: fault.CodeName(s.Code()), Message: inPath(s.Message())}
	for _, d := range s.Details() {
		switch d := d.(type) {
		case *errdetails.ErrorInfo:
			out.Reason, out.Details = d.GetReason(), d.GetMetadata()
		case *errdetails.RetryInfo:
			w.Header().Set("Retry-After", strconv.Itoa(max(int(d.GetRetryDelay().AsDuration().Seconds()), 1)))
		}
	}
	code := runtime.HTTPStatusFromCode(s.Code())
	switch {
	case out.Reason == fault.ReasonWaiters: // the connection makes room for another caller
		w.Header().Set("Connection", "close")
		w.Header().Set("Retry-After", strconv.Itoa(int(fault.RetryWaiting.Seconds())))
	case errors.Is(err, intake.ErrSlow): // the connection's read deadline has passed
		w.Header().Set("Connection", "close")
	case out.Reason == "too_large" && !fromGRPC:
		code = http.StatusRequestEntityTooLarge
	case out.Reason == "" && s.Code() == codes.InvalidArgument: // of a body, a path or a query that can't be read
		out.Reason = "invalid"
	}
	writeError(w, code, out)
}

// routingError answers a request that fits no path or method.
func routingError(_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, r *http.Request, code int) {
	out := noSuchPath(r)
	switch code {
	case http.StatusMethodNotAllowed:
		out = ErrorBody{
			Code: int(codes.Unimplemented), Status: "UNIMPLEMENTED", Reason: "no_such_method",
			Message: r.Method + " is not allowed for " + r.URL.Path + ": see /openapi.json",
		}
	case http.StatusBadRequest:
		out = ErrorBody{Code: int(codes.InvalidArgument), Status: "INVALID_ARGUMENT", Reason: "invalid", Message: "malformed request"}
	}
	writeError(w, code, out)
}

func noSuchPath(r *http.Request) ErrorBody {
	return ErrorBody{
		Code: int(codes.NotFound), Status: "NOT_FOUND", Reason: "no_such_path",
		Message: "no route for " + r.URL.Path + ": see /openapi.json",
	}
}

// queryParser is the gateway's parser of query parameters, except that it refuses names which it doesn't know.
type queryParser struct{ runtime.DefaultQueryParser }

// Parse sets the fields of the message that the query names.
func (p queryParser) Parse(target proto.Message, values url.Values, filter *utilities.DoubleArray) error {
	read := make(url.Values, len(values))
	for key, texts := range values {
		field := queryField(target.ProtoReflect().Descriptor(), strings.SplitN(key, "[", 2)[0])
		if field == nil {
			return fmt.Errorf("unknown field %q in the query", message.Clip(key))
		}
		for _, text := range texts {
			written, err := fields.Query(field, text)
			if err != nil {
				return fmt.Errorf("%s %q: %w", message.Clip(key), message.Clip(text), err)
			}
			read[key] = append(read[key], written...)
		}
	}
	if err := p.DefaultQueryParser.Parse(target, read, filter); err != nil {
		return errors.New(plain(err))
	}
	return nil
}

// queryField finds the field that a path of names leads to; nil: there is none.
func queryField(of protoreflect.MessageDescriptor, path string) (field protoreflect.FieldDescriptor) {
	for name := range strings.SplitSeq(path, ".") {
		if of == nil {
			return nil
		}
		if field = of.Fields().ByName(protoreflect.Name(name)); field == nil {
			field = of.Fields().ByJSONName(name)
		}
		if field == nil {
			return nil
		}
		of = field.Message()
	}
	return field
}

// incomingHeader lets the headers through that the API uses; the others stay outside.
func incomingHeader(key string) (string, bool) {
	switch textproto.CanonicalMIMEHeaderKey(key) {
	case "Traceparent", "Tracestate":
		return strings.ToLower(key), true
	case "Rowlock-Reason":
		return access.ReasonHeader, true
	}
	return "", false
}

// errorLog takes what net/http has to say about broken connections.
func errorLog(l *slog.Logger) *log.Logger { return slog.NewLogLogger(l.Handler(), slog.LevelDebug) }
