package outbound

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"syscall"
	"time"
)

// Plain describes a failed HTTP request in plain words, without its URL. timeout is the request's time
// limit. The result wraps the cause, whose own text it keeps if the failure is not a common one.
func Plain(err error, timeout time.Duration) error {
	err = WithoutURL(err)
	text := describe(err, timeout)
	if text == "" {
		return err
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "proxyconnect" {
		text = "cannot reach the proxy: " + text
	}
	return &plainError{text: text, cause: err}
}

type plainError struct {
	text  string
	cause error
}

func (e *plainError) Error() string { return e.text }
func (e *plainError) Unwrap() error { return e.cause }

// describe returns the words for a failure, or "" if it has none.
func describe(err error, timeout time.Duration) string {
	if lookup, ok := errors.AsType[*net.DNSError](err); ok {
		if lookup.IsNotFound {
			return "the host name was not found"
		}
		return "the host name could not be looked up"
	}
	if text := describeTLS(err); text != "" {
		return text
	}

	op, isOp := errors.AsType[*net.OpError](err)
	network, isNetwork := errors.AsType[net.Error](err)
	switch {
	case !isOp && errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("no response within %s", timeout)
	case isNetwork && network.Timeout():
		return "the connection timed out"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "connection refused"
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return "there is no route to the host"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), isOp && (op.Op == "read" || op.Op == "write"):
		return "the connection was closed before a complete response"
	}
	return ""
}

// describeTLS returns the words for a failed TLS handshake, or "" if it has none.
func describeTLS(err error) string {
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return "its certificate is not signed by a trusted authority"
	}
	if mismatch, ok := errors.AsType[x509.HostnameError](err); ok {
		return "its certificate is not valid for " + mismatch.Host
	}
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
		return "its certificate has expired or is not valid yet"
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok || errors.Is(err, http.ErrSchemeMismatch) {
		return "the URL begins with https, but the server does not use TLS"
	}
	return ""
}
