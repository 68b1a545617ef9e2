package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// streamingFake adds the Produce stream to a fakeServer.
type streamingFake struct {
	*fakeServer
	rowlockv1.UnimplementedProducerServiceServer
	opened, streamed, largest atomic.Int64
	token                     atomic.Value // of the last request on a stream
	leader                    atomic.Value
	// fault, if set, handles the next request on a stream instead, and ends the stream.
	fault atomic.Pointer[func(context.Context, *rowlockv1.EnqueueRequest) error]
	// open, if set, replaces the whole stream.
	open func(context.Context) error
}

func startStreaming(t *testing.T, open func(context.Context) error) *streamingFake {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := &streamingFake{open: open, fakeServer: &fakeServer{
		addr: listener.Addr().String(), answers: map[string]*rowlockv1.EnqueueResponse{}, kinds: map[string]int{},
	}}
	s := grpc.NewServer()
	rowlockv1.RegisterTaskServiceServer(s, f.fakeServer)
	rowlockv1.RegisterProducerServiceServer(s, f)
	go s.Serve(listener)
	t.Cleanup(s.Stop)
	return f
}

func (f *streamingFake) Produce(stream rowlockv1.ProducerService_ProduceServer) error {
	f.opened.Add(1)
	if f.open != nil {
		return f.open(stream.Context())
	}
	for size := int64(0); ; {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		size += int64(proto.Size(req)) + 5
		f.largest.Store(max(size, f.largest.Load()))
		resp := &rowlockv1.ProduceResponse{}
		if req.GetEnqueue() != nil {
			if fault := f.fault.Swap(nil); fault != nil {
				return (*fault)(stream.Context(), req.GetEnqueue())
			}
			f.token.Store(strings.Join(metadata.ValueFromIncomingContext(stream.Context(), "authorization"), ""))
			resp.Enqueue = f.execute(req.GetEnqueue())
			resp.Leader, _ = f.leader.Load().(string)
			f.streamed.Add(1)
		}
		if err := stream.Send(resp); err != nil {
			return err
		}
	}
}

// connectTo returns a client without DialOptions, which would keep it from streaming.
func (f *streamingFake) connectTo(t *testing.T, config client.Config) *client.Client {
	t.Helper()
	config.Addrs = []string{f.addr}
	c, err := client.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// warm enqueues until a request travels on a stream.
func (f *streamingFake) warm(t *testing.T, c *client.Client) {
	t.Helper()
	before := f.streamed.Load()
	eventually(t, "a request is streamed", func() bool {
		_, _ = c.Enqueue(t.Context(), client.Raw("warm", nil))
		return f.streamed.Load() > before
	})
}

func TestStreamFaults(t *testing.T) {
	type request = *rowlockv1.EnqueueRequest
	lost := status.Error(codes.Internal, "stream terminated by RST_STREAM with error code: INTERNAL_ERROR")
	for name, c := range map[string]struct {
		applied bool
		end     func(context.Context) error
		config  client.Config
		want    []error
		tasks   int
	}{
		"closed when idle": {false, func(context.Context) error { return nil }, client.Config{RetryFor: -1}, nil, 1},
		"cut by a proxy":   {true, func(context.Context) error { return lost }, client.Config{RetryFor: -1}, nil, 1},
		"leader lost":      {true, func(context.Context) error { return refusal(codes.Unavailable, "unknown_outcome") }, client.Config{}, nil, 1},
		"refused": {
			false, func(context.Context) error { return refusal(codes.PermissionDenied, "denied") }, client.Config{}, []error{client.ErrDenied}, 0,
		},
		"no response": {true, untilCancelled, client.Config{AttemptTimeout: 300 * time.Millisecond}, nil, 1},
		"no response, no retries": {
			true, untilCancelled, client.Config{AttemptTimeout: time.Second, RetryFor: -1}, []error{client.ErrUnavailable, client.ErrUnknownOutcome}, 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := startStreaming(t, nil)
			producer := f.connectTo(t, c.config)
			f.warm(t, producer)
			fault := func(ctx context.Context, req request) error {
				if c.applied {
					f.execute(req)
				}
				return c.end(ctx)
			}
			f.fault.Store(&fault)
			_, err := producer.Enqueue(t.Context(), client.Raw("k", nil))
			for _, want := range c.want {
				if !errors.Is(err, want) {
					t.Errorf("got %v, want %v", err, want)
				}
			}
			if (err == nil) != (c.want == nil) || f.count("k") != c.tasks || f.fault.Load() != nil {
				t.Errorf("error %v, %d tasks, want %d", err, f.count("k"), c.tasks)
			}
			if _, err := producer.Enqueue(t.Context(), client.Raw("next", nil)); err != nil {
				t.Errorf("the next request: %v", err)
			}
		})
	}
}

func untilCancelled(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// If the stream is cut and the unary attempt is refused, the task may exist.
func TestRefusalAfterBrokenStream(t *testing.T) {
	f := startStreaming(t, nil)
	var refuse atomic.Bool
	f.before = func(*rowlockv1.EnqueueRequest) error {
		if refuse.Load() {
			return refusal(codes.Unauthenticated, "unauthenticated")
		}
		return nil
	}
	c := f.connectTo(t, client.Config{})
	f.warm(t, c)
	fault := func(context.Context, *rowlockv1.EnqueueRequest) error { return status.Error(codes.Unavailable, "EOF") }
	f.fault.Store(&fault)
	refuse.Store(true)
	if _, err := c.Enqueue(t.Context(), client.Raw("k", nil)); !errors.Is(err, client.ErrUnknownOutcome) {
		t.Errorf("got %v, want an unknown outcome", err)
	}
}

// Behind a load balancer, a failover breaks the stream although the address stays the same.
func TestStreamReopensAfterBreak(t *testing.T) {
	t.Parallel()
	f := startStreaming(t, nil)
	c := f.connectTo(t, client.Config{})
	f.warm(t, c)
	fault := func(context.Context, *rowlockv1.EnqueueRequest) error { return status.Error(codes.Unavailable, "EOF") }
	f.fault.Store(&fault)
	for end := time.Now().Add(45 * time.Second); f.opened.Load() < 2; <-time.After(20 * time.Millisecond) {
		if _, err := c.Enqueue(t.Context(), client.Raw("k", nil)); err != nil || time.Now().After(end) {
			t.Fatalf("no new stream was opened: %v", err)
		}
	}
}

func TestStreamUnsupported(t *testing.T) {
	for name, open := range map[string]func(context.Context) error{
		"older server":    func(context.Context) error { return status.Error(codes.Unimplemented, "unknown service") },
		"buffering proxy": untilCancelled,
	} {
		t.Run(name, func(t *testing.T) {
			f := startStreaming(t, open)
			c := f.connectTo(t, client.Config{RetryFor: -1})
			start := time.Now()
			for i := 0; i < 100 || f.opened.Load() == 0; i++ {
				if _, err := c.Enqueue(t.Context(), client.Raw("k", nil)); err != nil {
					t.Fatal(err)
				}
			}
			if n := f.opened.Load(); n > 1+int64(time.Since(start)/time.Second) {
				t.Errorf("%d streams were tried", n)
			}
		})
	}
}

func TestStreamUsesRotatedToken(t *testing.T) {
	f := startStreaming(t, nil)
	var version atomic.Int64
	c := f.connectTo(t, client.Config{CallCredentials: client.Token(func() (string, error) { return fmt.Sprint(version.Load()), nil }, true)})
	f.warm(t, c)
	version.Store(1)
	f.warm(t, c)
	if got := f.token.Load(); got != "Bearer 1" {
		t.Errorf("a request after the rotation had %q", got)
	}
}

func TestStreamStaysWithinProxyBodyLimit(t *testing.T) {
	f := startStreaming(t, nil)
	c := f.connectTo(t, client.Config{})
	eventually(t, "3 MiB are streamed", func() bool {
		if _, err := c.Enqueue(t.Context(), client.Raw("k", make([]byte, 32<<10))); err != nil {
			t.Fatal(err)
		}
		return f.streamed.Load() > 96
	})
	if n := f.largest.Load(); n >= 1<<20 {
		t.Errorf("a stream carried %d bytes", n)
	}
}

func TestStreamMovesToLeader(t *testing.T) {
	follower, leader := startStreaming(t, nil), startStreaming(t, nil)
	c := follower.connectTo(t, client.Config{})
	follower.warm(t, c)
	follower.leader.Store(leader.addr)
	leader.warm(t, c)
}

func TestInterceptorsSeeEveryEnqueue(t *testing.T) {
	f := startStreaming(t, nil)
	c := f.connectTo(t, client.Config{DialOptions: []grpc.DialOption{grpc.WithUserAgent("mine")}})
	for range 100 {
		if _, err := c.Enqueue(t.Context(), client.Raw("k", nil)); err != nil {
			t.Fatal(err)
		}
	}
	if n := f.opened.Load(); n != 0 {
		t.Errorf("%d streams were opened", n)
	}
}
