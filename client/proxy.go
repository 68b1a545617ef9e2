package client

import (
	"context"
	"net/http"
	"regexp"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
)

// gRPC reports a proxy's HTTP response and a stream that a proxy broke off only in the text of an
// error. The transport policy in sdk/conformance/README.md specifies how to treat them, and its
// tests would notice a change of these texts.
var (
	httpStatus   = regexp.MustCompile(`^unexpected HTTP status code received from server: (\d{3})`)
	brokenStream = regexp.MustCompile(`^(stream terminated by RST_STREAM|server closed the stream without sending trailers|unexpected EOF)`)
	htmlBody     = regexp.MustCompile(`(?s)("text/html[^"]*")\ndata: .*`)
	// rejectedPlaintext matches the errors that a plaintext client gets from a server or proxy that
	// requires TLS.
	rejectedPlaintext = regexp.MustCompile(`error reading server preface: .*(frame too large|EOF|connection reset)|write: broken pipe`)
)

const statusClientClosed = 499 // nginx

// errorOf converts the error of a call, which may come from a proxy. It returns nil for nil.
func (p *pool) errorOf(err error) *Error {
	e := fromError(err)
	if e == nil || e.Reason != "" {
		return e
	}
	// matches text: gRPC reports the HTTP status only in the message.
	if match := httpStatus.FindStringSubmatch(e.Message); match != nil {
		status, _ := strconv.Atoi(match[1]) // three digits
		e = &Error{Code: e.Code, Message: htmlBody.ReplaceAllString(e.Message, "$1")}
		return p.ofProxy(status, e)
	}
	// matches text: gRPC has no type for a broken stream.
	if e.Code == codes.Internal && brokenStream.MatchString(e.Message) {
		return &Error{Code: codes.Unavailable, Message: e.Message}
	}
	// matches text: gRPC has no type for a failed handshake.
	if p.config.TransportCredentials == nil && !p.served.Load() && rejectedPlaintext.MatchString(e.Message) {
		return &Error{Code: e.Code, Message: "the server may require TLS, which this client does not use: " + e.Message}
	}
	return e
}

// ofProxy classifies a response that is not gRPC by its HTTP status.
func (p *pool) ofProxy(status int, original *Error) *Error {
	e := &Error{Code: codes.Unavailable, Message: original.Message, proxy: true}
	switch {
	case status == http.StatusRequestEntityTooLarge:
		e.Code = codes.InvalidArgument
		e.Reason = reasonTooLarge
		e.Message = "the request is too large for the proxy: " + e.Message
	case status == http.StatusUnauthorized:
		e.Code = codes.Unauthenticated
	case status == http.StatusForbidden, status == http.StatusProxyAuthRequired:
		e.Code = codes.PermissionDenied
	case status == http.StatusRequestTimeout, status == http.StatusTooEarly, status == http.StatusTooManyRequests:
	case status < http.StatusMultipleChoices, status >= statusClientClosed:
		e.proxy = false // a server may have received the request
	case status < http.StatusBadRequest, status == http.StatusNotFound, status == http.StatusMethodNotAllowed,
		status == http.StatusMisdirectedRequest:
		// The address looks wrong. If one has worked before, a proxy is being reconfigured; if
		// there are others, they may work.
		if !p.served.Load() && p.size() == 1 {
			e.Code = original.Code
		}
	default:
		e.Code = original.Code
	}
	return e
}

// withPrefix prepends a path to every method. These options come last, so that the program's
// interceptors see the plain names.
func withPrefix(prefix string) []grpc.DialOption {
	if prefix == "" {
		return nil
	}
	unary := func(
		ctx context.Context, method string, args, reply any, conn *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		return next(ctx, prefix+method, args, reply, conn, opts...)
	}
	stream := func(
		ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, next grpc.Streamer, opts ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		return next(ctx, desc, conn, prefix+method, opts...)
	}
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(stream)}
}
