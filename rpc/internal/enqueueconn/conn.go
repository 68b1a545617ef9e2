package enqueueconn

import (
	"bufio"
	"context"
	"io"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/internal/base/enqueuewire"
	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// This file serves one enqueue connection: a connection on which the Go SDK sends small Enqueue
// requests, one at a time, without the cost of an HTTP/2 stream for each. Package enqueuewire
// defines the frames. Server (server.go) reads Hello before it creates the conn.
//
//	client sends     server sends                     method
//	Hello            Accept                           open
//	Open (token)     Ready or Status                  open
//	Request          [Leader] Response, or Status     respond, for each request
//	                 Closing                          serve
//
// Requests go to the same handler as gRPC requests, so open builds a context like that of gRPC.
//
// The connection ends when the client is idle for too long, breaks the protocol or disconnects.
// Other goroutines end it with drain or Abort, which interrupt its I/O by expiring a deadline.

const (
	// deadlineSlack is added to the idle timeout, so that the deadline moves at most once in
	// this time instead of for every request. A client still has at least
	// enqueuewire.ServerIdle.
	deadlineSlack = 5 * time.Second

	// closingTimeout bounds the write of the Closing frame, so that a client that does not read
	// cannot hold up a shutdown.
	closingTimeout = time.Second

	// maxKeptBuffer is the largest write buffer that is kept for the next response, so that
	// one large response does not hold its memory for the life of the connection.
	maxKeptBuffer = 4 << 10
)

// conn is one enqueue connection. A single goroutine reads a request, handles it and writes the
// response.
//
// Invariant: Closing is sent only if every request that may have been applied has had its
// response. A client that receives it knows that its outstanding request had no effect.
type conn struct {
	network net.Conn
	cfg     *Config

	// Owned by the goroutine that calls serve.
	in     *bufio.Reader
	out    []byte         // always empty; frames are built in its capacity
	header headerRecorder // receives the response header of the current request

	mu       sync.Mutex // guards the fields below, and the connection's deadlines
	extended time.Time  // when the deadline was last moved
	ending   bool       // once set, extendDeadline no longer moves the deadline
}

func newConn(network net.Conn, cfg *Config) *conn {
	return &conn{network: network, cfg: cfg, in: bufio.NewReader(network)}
}

// serve handles requests until the connection ends, and closes it.
func (c *conn) serve(ctx context.Context) {
	defer c.network.Close()

	// The deadline that gRPC set for its handshake is still in force, and bounds open.
	ctx, ok := c.open(ctx)
	if !ok {
		return
	}

	for c.extendDeadline() {
		kind, size, err := enqueuewire.ReadHeader(c.in, enqueuewire.MaxRequest)
		if err != nil || kind != enqueuewire.Request {
			break
		}
		if outcomeKnown := c.respond(ctx, size); !outcomeKnown {
			return // Closing would wrongly promise that the request had no effect
		}
	}

	_ = c.network.SetWriteDeadline(time.Now().Add(closingTimeout))
	c.send(enqueuewire.AppendText(c.out, enqueuewire.Closing, ""))
}

// open authenticates the client, and returns the context of its requests. It returns false if the
// client is refused or the connection fails.
func (c *conn) open(ctx context.Context) (context.Context, bool) {
	if _, err := io.WriteString(c.network, enqueuewire.Accept); err != nil {
		return nil, false
	}
	kind, authorization, err := enqueuewire.ReadFrame(c.in, enqueuewire.MaxOpen)
	if err != nil || kind != enqueuewire.Open {
		return nil, false
	}

	// The handlers expect the context of a gRPC request.
	md := metadata.MD{}
	if len(authorization) > 0 {
		md.Set("authorization", string(authorization))
	}
	ctx = metadata.NewIncomingContext(ctx, md)
	ctx = grpc.NewContextWithServerTransportStream(ctx, &c.header)

	if err := c.cfg.Authenticate(ctx); err != nil {
		c.sendStatus(err)
		return nil, false
	}
	ready := enqueuewire.AppendText(c.out, enqueuewire.Ready, "")
	return ctx, c.send(ready)
}

// respond reads a request body of size bytes, handles the request and sends the response. It
// reports whether the client can know the outcome: either a response was sent, or the request had
// no effect and the connection is about to end with Closing.
func (c *conn) respond(ctx context.Context, size int) (outcomeKnown bool) {
	// The request counts against the member's memory budget while it is read and handled.
	memory := c.cfg.Budget.NewRequest()
	req := &pb.EnqueueRequest{}
	body := &io.LimitedReader{R: c.in, N: int64(size)}
	if err := memory.ReadSized(ctx, body, c, req); err != nil {
		memory.Release()
		return c.reject(ctx, body, err)
	}

	c.header.leader = ""
	resp, err := c.cfg.Enqueue(ctx, req)
	memory.Release() // before the write, so that a slow reader cannot hold the memory
	if err != nil {
		if status.Code(err) == codes.Unauthenticated {
			c.drain() // only a new connection can present another token
		}
		return c.sendStatus(err)
	}
	return c.sendResponse(resp)
}

// reject refuses a request that could not be read because of cause. body is its unread part. The
// result has the same meaning as that of respond.
func (c *conn) reject(ctx context.Context, body *io.LimitedReader, cause error) (outcomeKnown bool) {
	// Skip the rest of the body. If that fails, the start of the next frame is unknown, so the
	// connection must end.
	_, err := io.Copy(io.Discard, body)
	if err != nil || body.N > 0 {
		c.drain()
		return true // Closing tells the client that the request had no effect
	}
	return c.sendStatus(c.cfg.Reject(ctx, cause))
}

// sendResponse sends a response, after the leader's address if the request was forwarded. It
// reports whether it succeeded.
func (c *conn) sendResponse(resp *pb.EnqueueResponse) bool {
	frames := c.out
	if c.header.leader != "" {
		frames = enqueuewire.AppendText(frames, enqueuewire.Leader, c.header.leader)
	}
	frames, err := enqueuewire.AppendMessage(frames, enqueuewire.Response, resp)
	if err != nil {
		return false
	}
	return c.send(frames)
}

// sendStatus sends an error as a gRPC status, and reports whether it succeeded.
func (c *conn) sendStatus(failure error) bool {
	message := status.Convert(failure).Proto()
	frame, err := enqueuewire.AppendMessage(c.out, enqueuewire.Status, message)
	if err != nil {
		return false
	}
	return c.send(frame)
}

// send writes frames that were appended to c.out, and reports whether it succeeded.
func (c *conn) send(frames []byte) bool {
	if cap(frames) <= maxKeptBuffer {
		c.out = frames[:0]
	}
	_, err := c.network.Write(frames)
	return err == nil
}

// extendDeadline gives the client time for its next request. It returns false if the connection
// is ending.
func (c *conn) extendDeadline() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.ending {
		return false
	}
	if time.Since(c.extended) > deadlineSlack {
		c.extended = time.Now()
		_ = c.network.SetDeadline(c.extended.Add(enqueuewire.ServerIdle + deadlineSlack))
	}
	return true
}

// drain ends the connection after the request that is being handled. It interrupts only reads, so
// that the response can still be written.
func (c *conn) drain() { c.end(c.network.SetReadDeadline) }

// Abort ends the connection, and interrupts both reads and writes. It implements intake.Aborter.
func (c *conn) Abort() { c.end(c.network.SetDeadline) }

// end marks the connection as ending, and interrupts the calls that setDeadline applies to.
func (c *conn) end(setDeadline func(time.Time) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ending = true
	_ = setDeadline(time.Unix(1, 0)) // a deadline in the past interrupts a blocked call
}

// headerRecorder implements grpc.ServerTransportStream, through which handlers set response
// headers. The protocol has a frame only for the leader's address, so all other headers and the
// trailers are dropped.
type headerRecorder struct {
	leader string // the leader's API address if the request was forwarded, or empty
}

func (*headerRecorder) Method() string { return pb.TaskService_Enqueue_FullMethodName }

func (h *headerRecorder) SetHeader(md metadata.MD) error {
	if leader := md.Get(fault.LeaderHeader); len(leader) > 0 {
		h.leader = leader[0]
	}
	return nil
}

func (h *headerRecorder) SendHeader(md metadata.MD) error { return h.SetHeader(md) }

func (*headerRecorder) SetTrailer(metadata.MD) error { return nil }
