package client

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	statuspb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/internal/base/enqueuewire"
	"github.com/rowlock/rowlock/internal/base/unixsocket"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

var (
	// errConnEnded means that an enqueue connection ended before the server received the request.
	errConnEnded = &Error{Code: codes.Unavailable, Message: "the enqueue connection was closed"}
	// errConnBroken means that an enqueue connection ended without a response. The server may have
	// received the request.
	errConnBroken = &Error{Code: codes.Unavailable, Message: "the enqueue connection was interrupted"}

	errDeclined = errors.New("enqueue connections are not supported at this address")
)

// route is the destination of an endpoint's gRPC connection. An enqueue connection goes to the same
// IP address.
type route struct {
	addr      net.Addr
	authority string
}

// enqueueConn is an enqueue connection. It carries one request at a time, on the calling goroutine.
type enqueueConn struct {
	pool          *pool
	endpoint      *endpoint
	route         *route
	authorization string       // the header value with which the connection was opened
	wait          *pendingCall // cancelling its context closes the connection
	network       net.Conn
	in            *bufio.Reader
	out           []byte
	refusal       *Error // the last status from the server, after which the connection remains usable
}

// open connects and authenticates. The caller must call close, also after an error.
func (c *enqueueConn) open(ctx context.Context, authorization func() (string, error)) (err error) {
	c.wait = c.endpoint.liveness.newCall(ctx)
	c.route = c.endpoint.route.Load()
	if c.route == nil {
		return errDeclined
	}
	if c.authorization, err = authorization(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.wait.ctx, connectTimeout)
	defer cancel()
	raw, err := c.dial(ctx)
	if err != nil {
		return err
	}
	context.AfterFunc(c.wait.ctx, func() { _ = raw.Close() })
	if c.network, _, err = c.pool.transport.ClientHandshake(ctx, c.route.authority, &observedConn{raw, &c.endpoint.liveness.heard}); err != nil {
		return err
	}
	c.in = bufio.NewReader(c.network)
	_ = c.network.SetDeadline(time.Now().Add(connectTimeout))
	if _, err := io.WriteString(c.network, enqueuewire.Hello); err != nil {
		return err
	}
	if _, accepted, err := enqueuewire.Match(c.in, enqueuewire.Accept); !accepted {
		return errors.Join(errDeclined, err)
	}
	if _, err := c.network.Write(enqueuewire.AppendText(nil, enqueuewire.Open, c.authorization)); err != nil {
		return err
	}
	if kind, _, err := enqueuewire.ReadFrame(c.in, maxResponseBytes); kind != enqueuewire.Ready {
		return errors.Join(errDeclined, err)
	}
	return nil
}

// dial connects to the destination of the endpoint's gRPC connection.
func (c *enqueueConn) dial(ctx context.Context) (net.Conn, error) {
	if dial := c.pool.config.Dial; dial != nil { // the remote address of a tunnel need not be one that Dial understands
		target, _ := unixsocket.SplitPrefix(c.endpoint.addr)
		return dial(ctx, target)
	}
	if network, path := unixsocket.Split(c.endpoint.addr); network == "unix" { // the remote address is where the socket was created
		return new(net.Dialer).DialContext(ctx, network, path)
	}
	if proxy, err := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: c.route.authority}}); err != nil || proxy != nil {
		return nil, errDeclined // gRPC tunnels through it
	}
	return new(net.Dialer).DialContext(ctx, c.route.addr.Network(), c.route.addr.String())
}

func (c *enqueueConn) close() { c.wait.end() }

// roundTrip makes one attempt of a request, and chooses the endpoint for the next.
//
// Health checks use the gRPC connection, so they do not notice if only this one is dead. It
// therefore counts as broken when a response takes longer than frozenAfter.
func (c *enqueueConn) roundTrip(req *rowlockv1.EnqueueRequest, deadline time.Time) (*rowlockv1.EnqueueResponse, *Error) {
	c.wait.urgent = c.pool.hasAlternative(c.endpoint)
	c.wait.begin()
	timeout := time.Now().Add(frozenAfter)
	if deadline.Before(timeout) {
		timeout = deadline
	}
	_ = c.network.SetDeadline(timeout)
	resp, err := c.exchange(req)
	c.wait.pause()
	if err != nil {
		return nil, c.failed(err, deadline)
	}
	return resp, nil
}

// exchange writes the request and reads frames until its response.
func (c *enqueueConn) exchange(req *rowlockv1.EnqueueRequest) (_ *rowlockv1.EnqueueResponse, err error) {
	if c.out, err = enqueuewire.AppendMessage(c.out[:0], enqueuewire.Request, req); err != nil || len(c.out) > enqueuewire.MaxRequest {
		return nil, errConnEnded // gRPC produces the error
	}
	if _, err := c.network.Write(c.out); err != nil {
		return nil, err
	}
	for {
		kind, body, err := enqueuewire.ReadFrame(c.in, maxResponseBytes)
		if err != nil {
			return nil, err
		}
		switch kind {
		case enqueuewire.Leader:
			c.pool.switchInBackground(c.endpoint, string(body))
		case enqueuewire.Response:
			resp := &rowlockv1.EnqueueResponse{}
			return resp, proto.Unmarshal(body, resp)
		case enqueuewire.Status:
			s := &statuspb.Status{}
			if err := proto.Unmarshal(body, s); err != nil || s.GetCode() == int32(codes.OK) {
				return nil, errors.Join(errors.New("malformed status"), err)
			}
			c.refusal = fromError(status.ErrorProto(s))
			return nil, c.refusal
		case enqueuewire.Closing:
			return nil, errConnEnded
		default:
			return nil, fmt.Errorf("unexpected frame of kind %d", kind)
		}
	}
}

// failed converts the error of an attempt, and fails over if the endpoint is at fault.
func (c *enqueueConn) failed(err error, deadline time.Time) *Error {
	e, responded := errors.AsType[*Error](err)
	switch cause := context.Cause(c.wait.ctx); {
	case e == errConnEnded:
		return e
	case responded:
	case errors.Is(cause, ErrUnavailable):
		e = silent(c.endpoint)
	case cause != nil: // the client is closed
		return fromError(cause)
	case !time.Now().Before(deadline):
		c.pool.failed(c.endpoint, silent(c.endpoint))
		return fromError(context.DeadlineExceeded)
	default:
		return errConnBroken
	}
	c.pool.failed(c.endpoint, e)
	return e
}
