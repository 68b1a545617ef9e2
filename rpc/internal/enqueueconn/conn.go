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

const (
	// deadlineSlack is added to the idle timeout, so that the deadline moves at most once in
	// this time instead of for every request. A client still has at least
	// enqueuewire.ServerIdle.
	deadlineSlack = 5 * time.Second

	// closingTimeout bounds the write of the Closing frame, so that a client that does not read
	// cannot hold up a shutdown.
	closingTimeout = time.Second

	// keptBuffer is the largest write buffer that is kept for the next response.
	keptBuffer = 4 << 10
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
	in   *bufio.Reader
	out  []byte // always empty; frames are built in its capacity
	call call

	mu       sync.Mutex // guards the fields below, and the connection's deadlines
	extended time.Time  // when the deadline was last moved
	ending   bool       // once set, extend no longer moves the deadline
}

func newConn(network net.Conn, cfg *Config) *conn {
	return &conn{network: network, cfg: cfg, in: bufio.NewReader(network)}
}

// serve handles requests until the connection ends, and closes it.
func (c *conn) serve(ctx context.Context) {
	defer c.network.Close()

	ctx, ok := c.open(ctx) // within the deadline of the handshake
	if !ok {
		return
	}

	for c.extend() {
		kind, size, err := enqueuewire.ReadHeader(c.in, enqueuewire.MaxRequest)
		if err != nil || kind != enqueuewire.Request {
			break
		}
		settled := c.respond(ctx, size)
		if !settled {
			return
		}
	}

	_ = c.network.SetWriteDeadline(time.Now().Add(closingTimeout))
	c.send(enqueuewire.AppendText(c.out, enqueuewire.Closing, ""))
}

// open authenticates the client, and returns the context of its requests.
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
	ctx = grpc.NewContextWithServerTransportStream(ctx, &c.call)

	if err := c.cfg.Authenticate(ctx); err != nil {
		c.sendStatus(err)
		return nil, false
	}
	ready := enqueuewire.AppendText(c.out, enqueuewire.Ready, "")
	return ctx, c.send(ready)
}

// respond handles a request. It returns false if the request may have been applied without a
// response, which rules out Closing.
func (c *conn) respond(ctx context.Context, size int) bool {
	memory := c.cfg.Budget.NewRequest()
	req := &pb.EnqueueRequest{}
	body := &io.LimitedReader{R: c.in, N: int64(size)}
	if err := memory.ReadSized(ctx, body, c, req); err != nil {
		memory.Release()
		return c.reject(ctx, body, err)
	}

	c.call.leader = ""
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

// reject refuses a request that could not be read, and returns the result for respond.
func (c *conn) reject(ctx context.Context, body *io.LimitedReader, cause error) bool {
	// The next frame starts after the rest of the body.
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
	if c.call.leader != "" {
		frames = enqueuewire.AppendText(frames, enqueuewire.Leader, c.call.leader)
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
	if cap(frames) <= keptBuffer {
		c.out = frames[:0]
	}
	_, err := c.network.Write(frames)
	return err == nil
}

// extend extends the deadline for the client's next request. It returns false if the connection
// is ending.
func (c *conn) extend() bool {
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

// drain ends the connection after the request that is being handled.
func (c *conn) drain() { c.end(c.network.SetReadDeadline) }

// Abort implements intake.Aborter. It also interrupts a write.
func (c *conn) Abort() { c.end(c.network.SetDeadline) }

// end marks the connection as ending, and interrupts the calls that setDeadline applies to.
func (c *conn) end(setDeadline func(time.Time) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ending = true
	_ = setDeadline(time.Unix(1, 0)) // a deadline in the past interrupts a blocked call
}

// call is the grpc.ServerTransportStream of the current request. It keeps the leader's address
// from the response header.
type call struct{ leader string }

func (*call) Method() string { return pb.TaskService_Enqueue_FullMethodName }

func (c *call) SetHeader(md metadata.MD) error {
	if leader := md.Get(fault.LeaderHeader); len(leader) > 0 {
		c.leader = leader[0]
	}
	return nil
}

func (c *call) SendHeader(md metadata.MD) error { return c.SetHeader(md) }

func (*call) SetTrailer(metadata.MD) error { return nil }
