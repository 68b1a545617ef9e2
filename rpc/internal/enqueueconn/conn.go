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
	// deadlineSlack is added to the idle timeout, so that most requests need not move the deadline.
	deadlineSlack = 5 * time.Second
	// keptBuffer is the largest write buffer that is kept for the next response.
	keptBuffer = 4 << 10
)

// conn is one enqueue connection. A single goroutine reads a request, handles it and writes the response.
type conn struct {
	network net.Conn
	cfg     *Config
	in      *bufio.Reader
	out     []byte
	call    call

	mu       sync.Mutex // guards the fields below, and the connection's deadlines
	extended time.Time  // when the deadline was last moved
	ending   bool
}

func newConn(network net.Conn, cfg *Config) *conn {
	return &conn{network: network, cfg: cfg, in: bufio.NewReader(network)}
}

func (c *conn) serve(ctx context.Context) {
	defer c.network.Close()
	ctx, ok := c.open(ctx) // within the deadline of the handshake
	for ok && c.extend() {
		kind, size, err := enqueuewire.ReadHeader(c.in, enqueuewire.MaxRequest)
		if err != nil || kind != enqueuewire.Request {
			break
		}
		ok = c.respond(ctx, size)
	}
	if ok {
		_ = c.network.SetWriteDeadline(time.Now().Add(time.Second))
		c.send(enqueuewire.AppendText(c.out, enqueuewire.Closing, ""))
	}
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
	md := metadata.MD{}
	if len(authorization) > 0 {
		md.Set("authorization", string(authorization))
	}
	ctx = grpc.NewContextWithServerTransportStream(metadata.NewIncomingContext(ctx, md), &c.call)
	if err := c.cfg.Authenticate(ctx); err != nil {
		c.sendStatus(err)
		return nil, false
	}
	return ctx, c.send(enqueuewire.AppendText(c.out, enqueuewire.Ready, ""))
}

// respond handles a request. It returns false if the request may have been applied without a response, which rules out Closing.
func (c *conn) respond(ctx context.Context, size int) bool {
	memory, req := c.cfg.Budget.NewRequest(), &pb.EnqueueRequest{}
	body := &io.LimitedReader{R: c.in, N: int64(size)}
	if err := memory.ReadSized(ctx, body, c, req); err != nil {
		memory.Release()
		if _, lost := io.Copy(io.Discard, body); lost != nil || body.N > 0 {
			c.drain()
			return true
		}
		return c.sendStatus(c.cfg.Reject(ctx, err))
	}
	c.call.leader = ""
	resp, err := c.cfg.Enqueue(ctx, req)
	memory.Release()
	if err != nil {
		if status.Code(err) == codes.Unauthenticated {
			c.drain()
		}
		return c.sendStatus(err)
	}
	frames := c.out
	if c.call.leader != "" {
		frames = enqueuewire.AppendText(frames, enqueuewire.Leader, c.call.leader)
	}
	frames, err = enqueuewire.AppendMessage(frames, enqueuewire.Response, resp)
	return err == nil && c.send(frames)
}

func (c *conn) sendStatus(failure error) bool {
	frame, err := enqueuewire.AppendMessage(c.out, enqueuewire.Status, status.Convert(failure).Proto())
	return err == nil && c.send(frame)
}

func (c *conn) send(frames []byte) bool {
	if cap(frames) <= keptBuffer {
		c.out = frames[:0]
	}
	_, err := c.network.Write(frames)
	return err == nil
}

// extend extends the deadline for the client's next request. It returns false if the connection is ending.
func (c *conn) extend() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.ending && time.Since(c.extended) > deadlineSlack {
		c.extended = time.Now()
		_ = c.network.SetDeadline(c.extended.Add(enqueuewire.ServerIdle + deadlineSlack))
	}
	return !c.ending
}

// drain ends the connection after the request that is being handled.
func (c *conn) drain() { c.end(c.network.SetReadDeadline) }

// Abort implements intake.Aborter. It also interrupts a write.
func (c *conn) Abort() { c.end(c.network.SetDeadline) }

func (c *conn) end(setDeadline func(time.Time) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ending = true
	_ = setDeadline(time.Unix(1, 0))
}

// call is the grpc.ServerTransportStream of the current request. It keeps the leader's address from the response header.
type call struct{ leader string }

func (*call) Method() string { return pb.TaskService_Enqueue_FullMethodName }

func (c *call) SetHeader(md metadata.MD) error {
	if leader := md.Get(fault.LeaderHeader); len(leader) > 0 {
		c.leader = leader[0]
	}
	return nil
}

func (c *call) SendHeader(md metadata.MD) error { return c.SetHeader(md) }
func (*call) SetTrailer(metadata.MD) error      { return nil }
