// Package rpctest runs members and connects to them, for the tests of rpc and its subpackages. It
// works in fake time and on any network.
//
// A [Member] is a whole server with clients and helper methods. This package does not import rpc,
// so that the tests inside that package can use it. The tests of the packages below rpc start their
// members with package servertest.
package rpctest

import (
	"context"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/rowlock/rowlock/internal/base/network"
)

// Timeout is how long a test waits for an expected event. It is generous, because a few tests run
// in real time.
const Timeout = 60 * time.Second

// Run runs a node and its API server until the test ends or stop is called. Stop waits for both,
// and may be called more than once.
func Run(t testing.TB, node, api interface{ Run(context.Context) error }) (stop func()) {
	nodeCtx, stopNode := context.WithCancel(context.Background())
	apiCtx, stopAPI := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := node.Run(nodeCtx); err != nil {
			t.Errorf("the node ended with %v", err)
		}
	})
	running.Go(func() {
		defer stopNode()
		if err := api.Run(apiCtx); err != nil {
			t.Errorf("the API ended with %v", err)
		}
	})
	stop = func() { stopAPI(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

// GRPC returns a connection that is closed when the test ends.
func GRPC(t testing.TB, n network.Network, addr string) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(n.Dial), grpc.WithDefaultCallOptions(grpc.MaxCallSendMsgSize(64<<20)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// HTTP returns a client whose idle connections are closed when the test ends.
func HTTP(t testing.TB, n network.Network) *http.Client {
	transport := &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return n.Dial(ctx, addr) }}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// Until polls until ok returns true, and fails the test after the timeout. The pauses grow, because
// each poll costs real time.
func Until(t testing.TB, timeout time.Duration, what string, ok func() bool) {
	t.Helper()
	for begun := time.Now(); !ok(); time.Sleep(time.Millisecond + time.Since(begun)/16) {
		if time.Since(begun) > timeout {
			t.Fatalf("timed out waiting for: %s", what)
		}
	}
}
