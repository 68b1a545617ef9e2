package client

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
)

// TestLeaderIsTriedAgain checks that an unreachable leader is retried soon at first, and then with exponential backoff.
func TestLeaderIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := New(Config{Addrs: []string{"127.0.0.1:1"}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		ep := c.pool.current.Load()
		for _, seconds := range []time.Duration{5, 10, 20, 40, 80, 160, 300, 300} {
			next := c.pool.beginSwitch(ep, "127.0.0.1:2")
			if next == nil || c.pool.finishSwitch(ep, next, false) {
				t.Fatalf("before the pause of %d s: want one failed attempt to reach the leader", seconds)
			}
			<-time.After(seconds*time.Second - 1)
			if c.pool.beginSwitch(ep, "127.0.0.1:2") != nil {
				t.Fatalf("the leader was retried before %d s had passed", seconds)
			}
			<-time.After(1)
		}
		if !c.pool.finishSwitch(ep, c.pool.beginSwitch(ep, "127.0.0.1:2"), true) || len(c.pool.switching.avoided) != 0 {
			t.Error("the leader was reached, but is not the current endpoint or is still avoided")
		}
	})
}

// TestCloseStopsLeaderSwitch checks that Close stops a background connection to a leader that does not respond.
func TestCloseStopsLeaderSwitch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := make(chan net.Conn)
		c, err := New(Config{Addrs: []string{"127.0.0.1:1"}, DialOptions: []grpc.DialOption{
			grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
				near, far := net.Pipe()
				leader <- far
				return near, nil
			}),
		}})
		if err != nil {
			t.Fatal(err)
		}
		c.pool.switchInBackground(c.pool.current.Load(), "127.0.0.1:2")
		defer (<-leader).Close()
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		c.pool.mu.Lock()
		defer c.pool.mu.Unlock()
		if c.pool.switching.ended != nil {
			t.Error("the client is closed, and still connects")
		}
	})
}
