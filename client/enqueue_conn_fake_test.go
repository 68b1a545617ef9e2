package client_test

import (
	"bufio"
	"bytes"
	"cmp"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/enqueuewire"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// connFault handles a request on an enqueue connection, and reports whether the connection stays open.
type connFault func(conn net.Conn, req *rowlockv1.EnqueueRequest) bool

// connFake adds enqueue connections to a fakeServer, for the faults that a real server cannot be made to show.
type connFake struct {
	*fakeServer
	net.Listener
	grpc *grpc.Server
	// hello, if set, handles offers instead. If it returns false, the connection goes to gRPC.
	hello func(net.Conn) bool

	offered, open, carried atomic.Int64
	token                  atomic.Value // the token of the last request on an enqueue connection
	leader                 atomic.Value
	fault                  atomic.Pointer[connFault] // for the next request
}

func startConnFake(t *testing.T, hello func(net.Conn) bool) *connFake {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := &connFake{Listener: listener, hello: hello, grpc: grpc.NewServer(), fakeServer: &fakeServer{
		addr: listener.Addr().String(), answers: map[string]*rowlockv1.EnqueueResponse{}, kinds: map[string]int{},
	}}
	rowlockv1.RegisterTaskServiceServer(f.grpc, f.fakeServer)
	go f.grpc.Serve(f)
	t.Cleanup(f.grpc.Stop)
	return f
}

type replayed struct {
	net.Conn
	in io.Reader
}

func (r replayed) Read(p []byte) (int, error) { return r.in.Read(p) }

// Accept returns the connections for gRPC.
func (f *connFake) Accept() (net.Conn, error) {
	for {
		conn, err := f.Listener.Accept()
		if err != nil {
			return nil, err
		}
		read, offered, _ := enqueuewire.Match(conn, enqueuewire.Hello)
		if offered {
			f.offered.Add(1)
		}
		switch {
		case offered && f.hello == nil:
			go f.serve(conn)
		case !offered || !f.hello(conn):
			return replayed{conn, io.MultiReader(bytes.NewReader(read), conn)}, nil
		}
	}
}

func (f *connFake) serve(conn net.Conn) {
	f.open.Add(1)
	defer f.open.Add(-1)
	defer conn.Close()
	in := bufio.NewReader(conn)
	io.WriteString(conn, enqueuewire.Accept)
	_, body, _ := enqueuewire.ReadFrame(in, enqueuewire.MaxOpen)
	token := string(body)
	conn.Write(enqueuewire.AppendText(nil, enqueuewire.Ready, ""))
	for {
		req := &rowlockv1.EnqueueRequest{}
		if _, body, err := enqueuewire.ReadFrame(in, enqueuewire.MaxRequest); err != nil || proto.Unmarshal(body, req) != nil {
			return
		}
		if fault := f.fault.Swap(nil); fault != nil {
			if !(*fault)(conn, req) {
				return
			}
			continue
		}
		f.token.Store(token)
		var frames []byte
		if leader, ok := f.leader.Load().(string); ok {
			frames = enqueuewire.AppendText(nil, enqueuewire.Leader, leader)
		}
		frames, _ = enqueuewire.AppendMessage(frames, enqueuewire.Response, f.execute(req))
		f.carried.Add(1)
		conn.Write(frames)
	}
}

func sendStatus(err error) connFault {
	return func(conn net.Conn, _ *rowlockv1.EnqueueRequest) bool {
		frame, _ := enqueuewire.AppendMessage(nil, enqueuewire.Status, status.Convert(err).Proto())
		conn.Write(frame)
		return true
	}
}

func sendAndClose(frame string) connFault {
	return func(conn net.Conn, _ *rowlockv1.EnqueueRequest) bool {
		io.WriteString(conn, frame)
		return false
	}
}

func neverRespond(net.Conn, *rowlockv1.EnqueueRequest) bool { return true }

// connectTo returns a client without DialOptions, which would keep it from using an enqueue connection.
func (f *connFake) connectTo(t *testing.T, config client.Config) *client.Client {
	t.Helper()
	config.Addrs = append([]string{f.addr}, config.Addrs...)
	config.AttemptTimeout = cmp.Or(config.AttemptTimeout, time.Minute)
	c, err := client.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// warm enqueues until a request travels on an enqueue connection.
func (f *connFake) warm(t *testing.T, c *client.Client) {
	t.Helper()
	before := f.carried.Load()
	eventually.True(t, "an enqueue connection is used", func() bool {
		_, _ = c.Enqueue(t.Context(), client.Raw("warm", nil))
		return f.carried.Load() > before
	})
}
