package webhook

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"

	"github.com/rowlock/rowlock/internal/base/outbound"
	"github.com/rowlock/rowlock/worker"
)

// observation is what one request shows about the endpoint.
type observation struct {
	kind observationKind
	text string // describes a failure, without the response body or any secret

	refused bool // the response would normally fail the task permanently
}

type observationKind uint8

const (
	inconclusive observationKind = iota // the request was cancelled or timed out
	working                             // the application responded, even if with an error
	unreachable                         // the application did not receive the request
	failing                             // the endpoint may be down, but the application may also have handled the request
	limited                             // the endpoint works, but asks for fewer requests
)

// observeStatus classifies a response.
func (c Config) observeStatus(code int) observation {
	switch {
	case code == http.StatusTooManyRequests:
		return observation{kind: limited, text: "429 Too Many Requests"}
	case c.isBusy(code),
		code == http.StatusNotFound, code == http.StatusBadGateway, // an ingress without a route or a backend
		code == http.StatusUnauthorized, code == http.StatusForbidden: // a secret that only one side has rotated
		return observation{kind: failing, text: fmt.Sprintf("%d %s", code, http.StatusText(code))}
	case code == http.StatusGatewayTimeout:
		return observation{kind: inconclusive}
	}
	return observation{kind: working}
}

// observeError classifies a request that got no response. connecting is set if it was still waiting
// for a connection.
func observeError(ctx context.Context, err error, connecting bool) observation {
	var (
		file *outbound.FileError
		op   *net.OpError
	)
	cause := context.Cause(ctx)
	timedOut := errors.Is(cause, context.DeadlineExceeded) || errors.Is(cause, worker.ErrTimeout)
	switch {
	case connecting && timedOut:
		return observation{kind: unreachable, text: "timed out while connecting"}
	case cause != nil:
		return observation{kind: inconclusive}
	case connecting, errors.As(err, &file),
		// TLS 1.3 rejects a client certificate after the client's handshake. crypto/tls exposes an
		// alert only as text.
		errors.As(err, &op) && op.Op == "remote error" && (strings.Contains(op.Err.Error(), "certificate") || strings.Contains(op.Err.Error(), "handshake")):
		return observation{kind: unreachable, text: err.Error()}
	}
	return observation{kind: failing, text: err.Error()}
}
