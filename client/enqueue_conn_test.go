package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/enqueuewire"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// enqueueWays send one task of the kind "k", with each of the two methods.
var enqueueWays = map[string]func(context.Context, *client.Client) error{
	"Enqueue": func(ctx context.Context, c *client.Client) error {
		_, err := c.Enqueue(ctx, client.Raw("k", nil))
		return err
	},
	"EnqueueMany": func(ctx context.Context, c *client.Client) error {
		_, err := c.EnqueueMany(ctx, []client.NewTask{{Args: client.Raw("k", nil)}})
		return err
	},
}

func TestEnqueueConnFaults(t *testing.T) {
	once := client.Config{RetryFor: -1}
	for name, c := range map[string]struct {
		applied bool
		fault   connFault
		config  client.Config
		want    []error
		tasks   int
	}{
		"closed when idle":    {false, sendAndClose(string(enqueuewire.AppendText(nil, enqueuewire.Closing, ""))), once, nil, 1},
		"cut":                 {true, sendAndClose(""), once, nil, 1},
		"truncated response":  {true, sendAndClose("\x05\x00\x00\x00\x09ab"), once, nil, 1},
		"malformed response":  {true, sendAndClose("\x05\x00\x00\x00\x01\xff"), once, nil, 1},
		"status without code": {true, sendAndClose("\x06\x00\x00\x00\x00"), once, nil, 1},
		"unknown frame":       {true, sendAndClose("\x63\x00\x00\x00\x00"), once, nil, 1},
		"leader lost":         {true, sendStatus(refusal(codes.Unavailable, "unknown_outcome")), client.Config{}, nil, 1},
		"refused":             {false, sendStatus(refusal(codes.PermissionDenied, "denied")), client.Config{}, []error{client.ErrDenied}, 0},
		"no response":         {true, neverRespond, client.Config{AttemptTimeout: 300 * time.Millisecond}, nil, 1},
		"no response, no retries": {
			true, neverRespond, client.Config{AttemptTimeout: time.Second, RetryFor: -1}, []error{client.ErrUnavailable, client.ErrUnknownOutcome}, 1,
		},
		"only this connection is dead": {true, neverRespond, client.Config{AttemptTimeout: time.Hour, RetryFor: -1}, nil, 1},
	} {
		for way, enqueue := range enqueueWays {
			t.Run(name+"/"+way, func(t *testing.T) {
				t.Parallel()
				f := startConnFake(t, nil)
				producer := f.connectTo(t, c.config)
				f.warm(t, producer)
				f.fault.Store(new(connFault(func(conn net.Conn, req *rowlockv1.EnqueueRequest) bool {
					if c.applied {
						f.execute(req)
					}
					return c.fault(conn, req)
				})))
				err := enqueue(t.Context(), producer)
				eventually.True(t, "the server handles the request", func() bool { return f.fault.Load() == nil && f.count("k") >= c.tasks })
				for _, want := range c.want {
					if !errors.Is(err, want) {
						t.Errorf("got %v, want %v", err, want)
					}
				}
				if (err == nil) != (c.want == nil) || f.count("k") != c.tasks {
					t.Errorf("error %v, %d tasks, want %d", err, f.count("k"), c.tasks)
				}
				eventually.True(t, "the next request ends within AttemptTimeout", func() bool {
					began := time.Now()
					_, err = producer.Enqueue(t.Context(), client.Raw("next", nil))
					return err == nil || c.config.AttemptTimeout == 0 || time.Since(began) < c.config.AttemptTimeout
				})
				if err != nil {
					t.Errorf("the next request: %v", err)
				}
			})
		}
	}
}

// A caller that gives up, or closes the client, does not wait for the response.
func TestEnqueueConnInterrupted(t *testing.T) {
	for way, enqueue := range enqueueWays {
		for _, want := range []error{context.Canceled, client.ErrClosed} {
			t.Run(fmt.Sprint(way, "/", want), func(t *testing.T) {
				f := startConnFake(t, nil)
				c := f.connectTo(t, client.Config{})
				f.warm(t, c)
				f.warm(t, c)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				f.fault.Store(new(connFault(func(net.Conn, *rowlockv1.EnqueueRequest) bool {
					if errors.Is(want, client.ErrClosed) {
						go c.Close()
					} else {
						cancel()
					}
					return true
				})))
				if err := enqueue(ctx, c); !errors.Is(err, want) || !errors.Is(err, client.ErrUnknownOutcome) {
					t.Errorf("got %v, want %v with an unknown outcome", err, want)
				}
				c.Close()
				eventually.True(t, "the connection is closed", func() bool { return f.open.Load() == 0 })
			})
		}
	}
}

// The end of a caller's context says nothing about the server, so the client keeps its endpoint and its connections.
func TestCancelledEnqueueKeepsConnections(t *testing.T) {
	f, other := startConnFake(t, nil), startConnFake(t, nil)
	c := f.connectTo(t, client.Config{Addrs: []string{other.addr}})
	f.warm(t, c)
	for way, enqueue := range enqueueWays {
		f.warm(t, c)
		ctx, cancel := context.WithCancel(t.Context())
		returned := make(chan struct{})
		f.fault.Store(new(connFault(func(conn net.Conn, req *rowlockv1.EnqueueRequest) bool {
			cancel()
			<-returned
			frame, _ := enqueuewire.AppendMessage(nil, enqueuewire.Response, f.execute(req))
			conn.Write(frame)
			return true
		})))
		err := enqueue(ctx, c)
		close(returned)
		if !errors.Is(err, context.Canceled) || errors.Is(err, client.ErrUnavailable) {
			t.Errorf("%s: %v", way, err)
		}
		if receipt, err := c.Enqueue(t.Context(), client.Raw("next", nil)); err != nil || receipt.ID != "id-of-next" {
			t.Errorf("%s: the next task got %v, %v", way, receipt.ID, err)
		}
	}
	for i := range 200 { // contexts that end at every stage of a request
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i)*2*time.Microsecond)
		c.Enqueue(ctx, client.Raw("short", nil))
		cancel()
		f.warm(t, c)
	}
	if conns, elsewhere := f.offered.Load(), len(other.requests()); conns != 1 || elsewhere != 0 {
		t.Errorf("%d enqueue connections were opened, and %d requests went to another server", conns, elsewhere)
	}
}

// Callers that arrive while the connection is busy are served after its response.
func TestCallersQueueBehindABusyConnection(t *testing.T) {
	f := startConnFake(t, nil)
	c := f.connectTo(t, client.Config{InFlight: 1})
	f.warm(t, c)
	var others sync.WaitGroup
	f.fault.Store(new(connFault(func(conn net.Conn, req *rowlockv1.EnqueueRequest) bool {
		for range 8 {
			others.Go(func() { c.Enqueue(t.Context(), client.Raw("other", nil)) })
		}
		frame, _ := enqueuewire.AppendMessage(nil, enqueuewire.Response, f.execute(req))
		time.AfterFunc(20*time.Millisecond, func() { conn.Write(frame) })
		return true
	})))
	if _, err := c.Enqueue(t.Context(), client.Raw("k", nil)); err != nil {
		t.Fatal(err)
	}
	eventually.True(t, "the other tasks are sent", func() bool { return f.count("other") == 8 })
	others.Wait()
}

// If the connection is cut and the gRPC attempt is refused, the task may exist.
func TestRefusalAfterBrokenEnqueueConn(t *testing.T) {
	for way, enqueue := range enqueueWays {
		f := startConnFake(t, nil)
		var refuse atomic.Bool
		f.before = func(*rowlockv1.EnqueueRequest) error {
			if refuse.Load() {
				return refusal(codes.Unauthenticated, "unauthenticated")
			}
			return nil
		}
		c := f.connectTo(t, client.Config{})
		f.warm(t, c)
		f.fault.Store(new(sendAndClose("")))
		refuse.Store(true)
		if err := enqueue(t.Context(), c); !errors.Is(err, client.ErrUnknownOutcome) {
			t.Errorf("%s: got %v, want an unknown outcome", way, err)
		}
	}
}

// Once gRPC has seen the server go away, no request is written to the enqueue connection, so its outcome is known.
func TestEnqueueConnIsDroppedWithItsServer(t *testing.T) {
	f := startConnFake(t, nil)
	c := f.connectTo(t, client.Config{RetryFor: -1})
	f.warm(t, c)
	f.grpc.Stop()
	eventually.True(t, "a request fails without having been sent", func() bool {
		_, err := c.Enqueue(t.Context(), client.Raw("k", nil))
		return errors.Is(err, client.ErrUnavailable) && !errors.Is(err, client.ErrUnknownOutcome)
	})
}

// Behind a load balancer, a failover breaks the connection although the address stays the same.
func TestEnqueueConnReopensAfterBreak(t *testing.T) {
	t.Parallel()
	f := startConnFake(t, nil)
	c := f.connectTo(t, client.Config{})
	f.warm(t, c)
	f.fault.Store(new(sendAndClose("")))
	for end := time.Now().Add(time.Minute); f.offered.Load() < 2; <-time.After(20 * time.Millisecond) {
		if _, err := c.Enqueue(t.Context(), client.Raw("k", nil)); err != nil || time.Now().After(end) {
			t.Fatalf("no new connection was opened: %v", err)
		}
	}
}

func TestEnqueueConnClosesWhenIdle(t *testing.T) {
	t.Parallel()
	f := startConnFake(t, nil)
	f.warm(t, f.connectTo(t, client.Config{}))
	for end := time.Now().Add(enqueuewire.ServerIdle); f.open.Load() > 0; <-time.After(100 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the connection is still open")
		}
	}
}

func TestEnqueueConnUnsupported(t *testing.T) {
	for name, hello := range map[string]func(net.Conn) bool{
		"no support":   func(net.Conn) bool { return false },
		"silent proxy": func(conn net.Conn) bool { t.Cleanup(func() { conn.Close() }); return true },
	} {
		t.Run(name, func(t *testing.T) {
			f := startConnFake(t, hello)
			c := f.connectTo(t, client.Config{RetryFor: -1})
			start := time.Now()
			for i := 0; i < 100 || f.offered.Load() == 0; i++ {
				if _, err := c.Enqueue(t.Context(), client.Raw("k", nil)); err != nil {
					t.Fatal(err)
				}
			}
			if n := f.offered.Load(); n > 1+int64(time.Since(start)/time.Second) {
				t.Errorf("%d connections were tried", n)
			}
		})
	}
}

func TestEnqueueConnUsesRotatedToken(t *testing.T) {
	f := startConnFake(t, nil)
	var version atomic.Int64
	c := f.connectTo(t, client.Config{CallCredentials: client.Token(func() (string, error) { return fmt.Sprint(version.Load()), nil }, true)})
	f.warm(t, c)
	version.Store(1)
	f.warm(t, c)
	if got := f.token.Load(); got != "Bearer 1" {
		t.Errorf("a request after the rotation had %q", got)
	}
}

func TestEnqueueConnSizeLimit(t *testing.T) {
	f := startConnFake(t, nil)
	c := f.connectTo(t, client.Config{})
	f.warm(t, c)
	for size, want := range map[int]int64{enqueuewire.MaxTaskBytes - 100: 1, enqueuewire.MaxTaskBytes: 0} {
		before := f.carried.Load()
		if _, err := c.Enqueue(t.Context(), client.Raw("k", make([]byte, size))); err != nil || f.carried.Load()-before != want {
			t.Errorf("%d bytes: %v, and %d requests on the connection", size, err, f.carried.Load()-before)
		}
	}
}

func TestEnqueueConnMovesToLeader(t *testing.T) {
	follower, leader := startConnFake(t, nil), startConnFake(t, nil)
	c := follower.connectTo(t, client.Config{})
	follower.warm(t, c)
	follower.leader.Store(leader.addr)
	leader.warm(t, c)
}

func TestDialOpensAllConnections(t *testing.T) {
	f := startConnFake(t, nil)
	var dials atomic.Int64
	c, err := client.New(client.Config{Addrs: []string{"tunnel.invalid"}, Dial: func(ctx context.Context, addr string) (net.Conn, error) {
		if dials.Add(1); addr != "tunnel.invalid:7300" {
			t.Errorf("got the address %s, want tunnel.invalid:7300", addr)
		}
		return new(net.Dialer).DialContext(ctx, "tcp", f.addr)
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	f.warm(t, c)
	if n := dials.Load(); n < 2 {
		t.Errorf("got %d calls of Dial, want one for gRPC and one for the enqueue connection", n)
	}
}

func TestInterceptorsSeeEveryEnqueue(t *testing.T) {
	f := startConnFake(t, nil)
	c := f.connectTo(t, client.Config{DialOptions: []grpc.DialOption{grpc.WithUserAgent("mine")}})
	for range 100 {
		if _, err := c.Enqueue(t.Context(), client.Raw("k", nil)); err != nil {
			t.Fatal(err)
		}
	}
	if n := f.offered.Load(); n != 0 {
		t.Errorf("%d enqueue connections were opened", n)
	}
}
