package httpapi

import (
	"encoding/json"
	"errors"
	"net/http"
	"strconv"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/intake"
)

// ErrorBody is the body of every response whose status is not 2xx.
type ErrorBody struct {
	Code    int               `json:"code"`   // the gRPC status code
	Status  string            `json:"status"` // the name of the code
	Message string            `json:"message"`
	Reason  string            `json:"reason,omitempty"`  // machine-readable
	Details map[string]string `json:"details,omitempty"` // such as task_id or leader
}

// refuse writes the response for a failed request.
func refuse(w http.ResponseWriter, err error) {
	s, fromGRPC := status.FromError(err)
	if !fromGRPC {
		s = fault.Status(err)
	}
	out := ErrorBody{Code: int(s.Code()), Status: fault.CodeName(s.Code()), Message: s.Message()}
	for _, d := range s.Details() {
		switch d := d.(type) {
		case *errdetails.ErrorInfo:
			out.Reason = d.GetReason()
			out.Details = d.GetMetadata()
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

func writeError(w http.ResponseWriter, code int, e ErrorBody) {
	body, err := json.Marshal(e)
	if err != nil {
		body = []byte(`{"code":13,"status":"INTERNAL","message":"cannot encode the error"}`)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	writeBody(w, append(body, '\n'))
}
