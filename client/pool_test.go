package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/memnet"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// deadAddr returns a loopback address at which nothing listens until the test ends. The port is below the ephemeral range, so the system
// never assigns it to a connection, and a UDP socket reserves it against other tests.
func deadAddr(t *testing.T) string {
	t.Helper()
	for range 1000 {
		addr := fmt.Sprintf("127.0.0.1:%d", 10_000+rand.IntN(20_000))
		hold, err := net.ListenPacket("udp", addr)
		if err != nil {
			continue
		}
		t.Cleanup(func() { _ = hold.Close() })
		if l, err := net.Listen("tcp", addr); err == nil {
			l.Close()
			return addr
		}
	}
	t.Fatal("no port is free")
	return ""
}

// TestUnreachableServerFailsOver checks that the client moves to the next address.
func TestUnreachableServerFailsOver(t *testing.T) {
	f := startFake(t)
	c := newClient(t, client.Config{Addrs: []string{deadAddr(t), f.addr}})
	if _, err := c.Enqueue(t.Context(), raw("a")); err != nil {
		t.Error(err)
	}
}

// TestClientFollowsLeaderHint checks that the client moves to the leader that a follower names, even at an unknown address.
func TestClientFollowsLeaderHint(t *testing.T) {
	leader, follower := startFake(t), startFake(t)
	follower.before = func(*rowlockv1.EnqueueRequest) error {
		return refusal(codes.Unavailable, "not_leader", "leader", leader.addr)
	}
	c := newClient(t, client.Config{Addrs: []string{follower.addr}})
	if _, err := c.Enqueue(t.Context(), raw("a")); err != nil || leader.count("a") != 1 {
		t.Errorf("%d tasks at the leader, %v", leader.count("a"), err)
	}
}

// TestHungServerFailsOver checks that the client leaves a server that accepts calls but never responds to them.
func TestHungServerFailsOver(t *testing.T) {
	t.Parallel()
	hung, f := startFake(t), startFake(t)
	release := make(chan struct{})
	defer close(release)
	hung.before = func(*rowlockv1.EnqueueRequest) error {
		<-release
		return nil
	}
	c := newClient(t, client.Config{Addrs: []string{hung.addr, f.addr}, AttemptTimeout: time.Second})
	if _, err := c.Enqueue(t.Context(), raw("a")); err != nil || f.count("a") != 1 {
		t.Errorf("%d tasks, %v", f.count("a"), err)
	}
}

// TestUnreachableServerHasKnownOutcome checks that a call that reaches no server ends after RetryFor or with its context, and is known not
// to have been applied.
func TestUnreachableServerHasKnownOutcome(t *testing.T) {
	c := newClient(t, client.Config{Addrs: []string{deadAddr(t)}, RetryFor: 50 * time.Millisecond})
	_, err := c.Enqueue(t.Context(), raw("a"))
	if !errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrUnknownOutcome) {
		t.Errorf("Enqueue: got %v, want ErrUnavailable and a known outcome", err)
	}
	if _, err := c.Get(t.Context(), "x"); !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("Get: %v", err)
	}
	patient := newClient(t, client.Config{Addrs: []string{deadAddr(t)}})
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := patient.Get(ctx, "x"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Get with a deadline: %v", err)
	}
}

// TestAbandonedTaskIsNeverSent checks that a task whose caller gave up before any server was reached is not sent when a server appears.
func TestAbandonedTaskIsNeverSent(t *testing.T) {
	for name, oneShot := range map[string]bool{"one-shot": true, "session": false} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { giveUp(t, oneShot) }) })
	}
}

// giveUp abandons a task while connections are refused, starts a server, and checks what it receives.
func giveUp(t *testing.T, oneShot bool) {
	t.Helper()
	network := memnet.New(1)
	own, server := network.Host(), network.Host()
	network.Link(own, server).SetDelay(0, 0) // no attempt is then in progress when the context expires
	network.Link(server, own).SetDelay(0, 0)
	c := newClient(t, client.Config{Addrs: []string{server.Addr(7300)}, Dial: own.Dial, OneShot: oneShot})
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	_, err := c.Enqueue(ctx, raw("a"))
	if !errors.Is(err, client.ErrUnavailable) || !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "refused") ||
		errors.Is(err, client.ErrUnknownOutcome) {
		t.Errorf("got %v, want ErrUnavailable with its cause", err)
	}
	f := startFakeOn(t, server.Listen, server.Addr(7300))
	if r, err := c.Enqueue(t.Context(), raw("b")); err != nil || r.ID != "id-of-b" {
		t.Errorf("%v, %v", r, err)
	}
	if n := f.count("a"); n != 0 {
		t.Errorf("got %d abandoned tasks at the server, want 0", n)
	}
}

// TestSilentListenerHasKnownOutcome checks that the outcome is also known if an address accepts connections but never sends anything.
func TestSilentListenerHasKnownOutcome(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c := newClient(t, client.Config{Addrs: []string{l.Addr().String()}, OneShot: true})
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := c.Enqueue(ctx, raw("a")); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, client.ErrUnknownOutcome) {
		t.Errorf("got %v, want the context's error and a known outcome", err)
	}
}

// TestConfigIsValidated checks that invalid configurations are refused and valid addresses are accepted.
func TestConfigIsValidated(t *testing.T) {
	for _, config := range []client.Config{
		{Addrs: []string{""}},
		{Addrs: []string{"host:"}},
		{Addrs: []string{"a:b:c"}},
		{InFlight: -1},
		{InFlight: 1000},
		{AttemptTimeout: -1},
	} {
		if c, err := client.New(config); err == nil {
			t.Errorf("New(%+v) succeeded, want an error (Close: %v)", config, c.Close())
		}
	}
	for _, addr := range []string{"host", "host:1", "::1", "[::1]:7300", "127.0.0.1"} {
		c, err := client.New(client.Config{Addrs: []string{addr}})
		if err != nil {
			t.Errorf("address %q: %v", addr, err)
			continue
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}
}
