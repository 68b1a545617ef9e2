package client

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
)

// A leader that was slow to answer once is tried again soon, and one that is never reached ever less often.
func TestLeaderIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := New(Config{Addrs: []string{"127.0.0.1:1"}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		ep := c.pool.current.Load()
		for _, seconds := range []time.Duration{5, 10, 20, 40, 80, 160, 300, 300} {
			next := c.pool.begin(ep, "127.0.0.1:2")
			if next == nil || c.pool.arrive(ep, next, false) {
				t.Fatalf("before %d s: it isn't tried, or was reached", seconds)
			}
			<-time.After(seconds*time.Second - 1)
			if c.pool.begin(ep, "127.0.0.1:2") != nil {
				t.Fatalf("it is tried again before %d s are over", seconds)
			}
			<-time.After(1)
		}
		if !c.pool.arrive(ep, c.pool.begin(ep, "127.0.0.1:2"), true) || len(c.pool.approach.avoided) != 0 {
			t.Error("it was reached, and isn't the current one, or is avoided later")
		}
	})
}

// Close leaves nothing behind, also while the client is about to go to a leader that doesn't answer.
func TestCloseOnTheWayToTheLeader(t *testing.T) {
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
		c.pool.moveOn(c.pool.current.Load(), "127.0.0.1:2")
		defer (<-leader).Close()
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		c.pool.mu.Lock()
		defer c.pool.mu.Unlock()
		if c.pool.approach.ended != nil {
			t.Error("the client is closed, and still connects")
		}
	})
}
