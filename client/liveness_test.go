package client_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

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
