package webhook

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"

	"github.com/rowlock/rowlock/internal/base/outbound"
	"github.com/rowlock/rowlock/worker"
)

// observation is what one request shows about the endpoint.
type observation struct {
	kind observationKind
	text string // describes a failure, without the response body or any secret
}

type observationKind uint8

const (
	inconclusive observationKind = iota // the request was cancelled or timed out
	working                             // the application responded, even if with an error
	unreachable                         // the application did not receive the request, so the task cannot be the cause
	ambiguous                           // either the task or the endpoint may be the cause
	busy                                // ambiguous, but the response itself postpones the task
	busyTooLong                         // busy, but the task is older than Config.Patience
)

// observeStatus classifies a response. snoozed is set if it postpones the task.
func observeStatus(code int, snoozed bool) observation {
	var kind observationKind
	switch {
	case snoozed:
		kind = busy
	case isBusy(code):
		kind = busyTooLong
	case code == http.StatusNotFound, code == http.StatusBadGateway, // an ingress without a route or a backend
		code == http.StatusUnauthorized, code == http.StatusForbidden: // a secret that only one side has rotated
		kind = ambiguous
	case code == http.StatusGatewayTimeout:
		return observation{kind: inconclusive}
	default:
		return observation{kind: working}
	}
	return observation{kind, fmt.Sprintf("%d %s", code, http.StatusText(code))}
}

// observeError classifies a request that got no response. connecting is set if it was still waiting for a connection.
func observeError(ctx context.Context, err error, connecting bool) observation {
	var (
		file *outbound.FileError
		op   *net.OpError
	)
	cause := context.Cause(ctx)
	timedOut := errors.Is(cause, context.DeadlineExceeded) || errors.Is(cause, worker.ErrTimeout)
	switch {
	case connecting && timedOut:
		return observation{unreachable, "timed out while connecting"}
	case cause != nil:
		return observation{kind: inconclusive}
	case connecting, errors.As(err, &file),
		errors.As(err, &op) && op.Op == "remote error": // TLS 1.3 rejects a client certificate after the client's handshake
		return observation{unreachable, err.Error()}
	}
	return observation{ambiguous, err.Error()}
}
