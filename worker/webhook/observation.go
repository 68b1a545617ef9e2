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
	_, badFile := errors.AsType[*outbound.FileError](err)
	cause := context.Cause(ctx)
	timedOut := errors.Is(cause, context.DeadlineExceeded) || errors.Is(cause, worker.ErrTimeout)
	switch {
	case connecting && timedOut:
		return observation{kind: unreachable, text: "timed out while connecting"}
	case cause != nil:
		return observation{kind: inconclusive}
	case connecting, badFile, rejectsCertificate(err):
		return observation{kind: unreachable, text: err.Error()}
	}
	return observation{kind: failing, text: err.Error()}
}

// rejectsCertificate reports whether the endpoint has rejected the client certificate, which TLS 1.3
// does after the client's handshake. crypto/tls exposes an alert only as text.
func rejectsCertificate(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	if !ok || op.Op != "remote error" {
		return false
	}
	alert := op.Err.Error()
	return strings.Contains(alert, "certificate") || strings.Contains(alert, "handshake")
}
