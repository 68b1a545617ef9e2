package client_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/faultproxy"
	"github.com/rowlock/rowlock/internal/test/memnet"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// startFreezable returns the address of a proxy for a server, and a function after which the proxy forwards nothing.
func startFreezable(t *testing.T, server string) (addr string, freeze func()) {
	t.Helper()
	p, err := faultproxy.Start("127.0.0.1:0", server)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p.Addr(), func() {
		p.Requests.Pause()
		p.Responses.Pause()
	}
}

// TestFrozenServerFailsOverEarly checks that a server that freezes with its connections open is abandoned long before AttemptTimeout.
func TestFrozenServerFailsOverEarly(t *testing.T) {
	t.Parallel()
	f := startFake(t)
	addr, freeze := startFreezable(t, f.addr)
	c := newClient(t, client.Config{Addrs: []string{addr, f.addr}, AttemptTimeout: time.Hour})
	if _, err := c.Enqueue(t.Context(), raw("a")); err != nil {
		t.Fatal(err)
	}
	freeze()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := c.Enqueue(ctx, raw("b")); err != nil || f.count("b") != 1 {
		t.Errorf("%d tasks, %v", f.count("b"), err)
	}
}

// TestWriteLeavesOnlyASilentServer checks that a write fails over within a second if its server is silent, and stays at a slow server
// that responds to probes.
func TestWriteLeavesOnlyASilentServer(t *testing.T) {
	for _, silent := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			slow := grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
				time.Sleep(5 * time.Second)
				return next(ctx, req)
			})
			network := memnet.New(1)
			own, a, b := network.Host(), network.Host(), network.Host()
			first, second := startFakeOn(t, a.Listen, a.Addr(0), slow), startFakeOn(t, b.Listen, b.Addr(0))
			c := newClient(t, client.Config{Addrs: []string{first.addr, second.addr}, Dial: own.Dial, OneShot: true})
			if _, err := c.Enqueue(t.Context(), raw("a")); err != nil {
				t.Fatal(err)
			}
			if silent {
				network.Link(own, a).Cut()
			}
			begin := time.Now()
			_, err := c.Enqueue(t.Context(), raw("b"))
			if took, left := time.Since(begin), second.count("b") > 0; err != nil || left != silent || left && took > time.Second {
				t.Errorf("silent %t: got %v after %s, failed over: %t", silent, err, took, left)
			}
		})
	}
}

// TestFrozenServerEndsStreamAsUnavailable checks that a stream to a frozen server ends with ErrUnavailable instead of a cancellation, even
// if the server froze before the client connected.
func TestFrozenServerEndsStreamAsUnavailable(t *testing.T) {
	t.Parallel()
	for _, connected := range []bool{true, false} {
		f := startFake(t)
		addr, freeze := startFreezable(t, f.addr)
		c := newClient(t, client.Config{Addrs: []string{addr}})
		if connected {
			if _, err := c.Enqueue(t.Context(), raw("a")); err != nil {
				t.Fatal(err)
			}
		}
		freeze()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		stream, err := rowlockv1.NewRestoreServiceClient(c.Conn()).RestoreCluster(ctx)
		if err == nil {
			_, err = stream.CloseAndRecv()
		}
		if !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("connected: %t: %v, want it to be %v", connected, err, client.ErrUnavailable)
		}
	}
}

// slowListener accepts connections that are read at 50 kB/s, as by an overloaded server.
type slowListener struct{ net.Listener }

func (l slowListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return slowConn{conn}, err
}

type slowConn struct{ net.Conn }

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 1000)])
	time.Sleep(time.Duration(n) * 20 * time.Microsecond) // fixed wait: the simulated server is slow
	return n, err
}

// TestBurstOfCallsKeepsABusyServer makes thousands of calls at once. Their server needs several seconds to read them, and responds to none.
func TestBurstOfCallsKeepsABusyServer(t *testing.T) {
	type call func(ctx context.Context, c *client.Client, id string) (*client.TaskInfo, error)
	for name, call := range map[string]call{
		"Wait": func(ctx context.Context, c *client.Client, id string) (*client.TaskInfo, error) {
			return c.Wait(ctx, id)
		},
		"Get": func(ctx context.Context, c *client.Client, id string) (*client.TaskInfo, error) {
			return c.Get(ctx, id)
		},
		"WaitUntilLeft": func(ctx context.Context, c *client.Client, id string) (*client.TaskInfo, error) {
			return c.WaitUntilLeft(ctx, id, client.Pending)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := memnet.New(1)
				own, host := network.Host(), network.Host()
				listen := func(addr string) (net.Listener, error) {
					l, err := host.Listen(addr)
					return slowListener{l}, err
				}
				hold := func(ctx context.Context) error {
					<-ctx.Done()
					return ctx.Err()
				}
				f := startFakeOn(t, listen, host.Addr(0),
					grpc.UnaryInterceptor(func(ctx context.Context, _ any, _ *grpc.UnaryServerInfo, _ grpc.UnaryHandler) (any, error) {
						return nil, hold(ctx)
					}),
					grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
						if method, _ := grpc.MethodFromServerStream(stream); method == healthpb.Health_Check_FullMethodName {
							return stream.SendMsg(&healthpb.HealthCheckResponse{})
						}
						return hold(stream.Context())
					}))
				c := newClient(t, client.Config{Addrs: []string{f.addr}, Dial: own.Dial, RetryFor: -1})

				ctx, cancel := context.WithCancel(t.Context())
				ended := make(chan error, 4000)
				for range cap(ended) {
					go func() {
						_, err := call(ctx, c, "0000000000001")
						ended <- err
					}()
				}
				select {
				case err := <-ended:
					t.Errorf("a call ended with %v", err)
				case <-time.After(15 * time.Second):
				}
				cancel()
				t.Cleanup(func() { time.Sleep(time.Minute) }) // let running probes finish; the time is simulated
			})
		})
	}
}
