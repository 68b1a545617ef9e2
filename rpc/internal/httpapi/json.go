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

// ErrorBody is the body of every response whose status is not 2xx.
type ErrorBody struct {
	Code    int               `json:"code"`   // the gRPC status code
	Status  string            `json:"status"` // the name of the code
	Message string            `json:"message"`
	Reason  string            `json:"reason,omitempty"`  // machine-readable
	Details map[string]string `json:"details,omitempty"` // such as task_id or leader
}

// newMarshaler returns a JSON marshaler that uses the proto field names and rejects unknown fields.
func newMarshaler() runtime.Marshaler {
	return &marshaler{runtime.JSONPb{MarshalOptions: protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}}, rand.Text()}
}

// marshaler extends the gateway's marshaler. It embeds JSON payloads and results unchanged in responses, and decodes requests leniently
// with package fields.
type marshaler struct {
	runtime.JSONPb
	mark string // see verbatim
}

// Marshal encodes a response. It may modify the response.
func (m *marshaler) Marshal(response any) ([]byte, error) {
	if r, ok := response.(*pb.ExchangeResponse); ok {
		return m.marshalExchange(r)
	}
	v := verbatim{mark: m.mark}
	v.fill(response)
	text, err := m.JSONPb.Marshal(response)
	if err != nil {
		return nil, err
	}
	return v.substitute(text), nil
}

// NewDecoder returns a decoder that reads a whole request body and rejects data after the JSON value. For an empty body, it returns io.EOF.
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

// protoErrorText returns the text of a protobuf error without its prefix, and without the no-break spaces that the library inserts to make
// the text unstable.
func protoErrorText(err error) string {
	text := strings.ReplaceAll(err.Error(), "\u00a0", " ")
	return strings.TrimPrefix(text, "proto: ")
}

// pathErrorText rewords the gateway's error for a path parameter that is not a number. Other messages are returned unchanged.
func pathErrorText(text string) string {
	rest, mismatch := strings.CutPrefix(text, "type mismatch, parameter: ")
	field, _, _ := strings.Cut(rest, ", error: ")
	if !mismatch {
		return text
	}
	return field + " in the path is not a number or is out of range"
}

// gatewayError writes the response for a failed request.
func gatewayError(_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, r *http.Request, err error) {
	if b, ok := r.Body.(*body); ok {
		err = b.failure(w, err)
	}
	s, fromGRPC := status.FromError(err)
	if !fromGRPC {
		s = fault.Status(err)
	}
	out := ErrorBody{Code: int(s.Code()), Status: fault.CodeName(s.Code()), Message: pathErrorText(s.Message())}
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
	case out.Reason == fault.ReasonWaiters: // free the connection for another client
		w.Header().Set("Connection", "close")
		w.Header().Set("Retry-After", strconv.Itoa(int(fault.RetryWaiting.Seconds())))
	case errors.Is(err, intake.ErrSlow): // the connection's read deadline has passed
		w.Header().Set("Connection", "close")
	case out.Reason == "too_large" && !fromGRPC:
		code = http.StatusRequestEntityTooLarge
	case out.Reason == "" && s.Code() == codes.InvalidArgument: // the body, path or query could not be parsed
		out.Reason = "invalid"
	}
	writeError(w, code, out)
}

// routingError writes the response for a request that matches no route.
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

// queryParser extends the gateway's query parser to reject unknown parameters.
type queryParser struct{ runtime.DefaultQueryParser }

// Parse sets the fields of target from the query parameters.
func (p queryParser) Parse(target proto.Message, values url.Values, filter *utilities.DoubleArray) error {
	if target.ProtoReflect().Descriptor().ParentFile().Package() != "rowlock.v1" { // an embedding program's gateway shares the parser
		return p.DefaultQueryParser.Parse(target, values, filter)
	}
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
		return errors.New(protoErrorText(err))
	}
	return nil
}

// queryField returns the field at a dot-separated path, or nil if there is none.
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

// incomingHeader maps the HTTP headers that the API uses to gRPC metadata keys, and drops the rest.
func incomingHeader(key string) (string, bool) {
	switch textproto.CanonicalMIMEHeaderKey(key) {
	case "Traceparent", "Tracestate":
		return strings.ToLower(key), true
	case "Rowlock-Reason":
		return access.ReasonHeader, true
	}
	return "", false
}

// errorLog returns a logger for net/http's connection errors, which logs at debug level.
func errorLog(l *slog.Logger) *log.Logger { return slog.NewLogLogger(l.Handler(), slog.LevelDebug) }
