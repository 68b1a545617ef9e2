package client_test

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// hangingProxy forwards connections to a server. Once hung is closed, it keeps them open but forwards nothing.
type hangingProxy struct {
	addr string
	hung chan struct{}
}

func startHanging(t *testing.T, to string) *hangingProxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	h := &hangingProxy{addr: l.Addr().String(), hung: make(chan struct{})}
	var mu sync.Mutex
	var open []net.Conn
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", to)
			if err != nil {
				near.Close()
				continue
			}
			mu.Lock()
			open = append(open, near, far)
			mu.Unlock()
			go h.pass(near, far)
			go h.pass(far, near)
		}
	}()
	t.Cleanup(func() {
		l.Close()
		mu.Lock()
		defer mu.Unlock()
		for _, c := range open {
			c.Close()
		}
	})
	return h
}

func (h *hangingProxy) pass(from io.Reader, to io.Writer) {
	buf := make([]byte, 4096)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		select {
		case <-h.hung:
			continue
		default:
		}
		if _, err := to.Write(buf[:n]); err != nil {
			return
		}
	}
}

// TestFrozenServerFailsOverEarly checks that a server that freezes with its connections open is abandoned long before AttemptTimeout.
func TestFrozenServerFailsOverEarly(t *testing.T) {
	t.Parallel()
	f := startFake(t)
	h := startHanging(t, f.addr)
	c := newClient(t, client.Config{Addrs: []string{h.addr, f.addr}, AttemptTimeout: time.Hour})
	if _, err := c.Enqueue(t.Context(), raw("a")); err != nil {
		t.Fatal(err)
	}
	close(h.hung)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := c.Enqueue(ctx, raw("b")); err != nil || f.count("b") != 1 {
		t.Errorf("%d tasks, %v", f.count("b"), err)
	}
}

// TestFrozenServerEndsStreamAsUnavailable checks that a stream to a frozen server ends with ErrUnavailable instead of a cancellation, even
// if the server froze before the client connected.
func TestFrozenServerEndsStreamAsUnavailable(t *testing.T) {
	t.Parallel()
	for _, connected := range []bool{true, false} {
		f := startFake(t)
		h := startHanging(t, f.addr)
		c := newClient(t, client.Config{Addrs: []string{h.addr}})
		if connected {
			if _, err := c.Enqueue(t.Context(), raw("a")); err != nil {
				t.Fatal(err)
			}
		}
		close(h.hung)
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
