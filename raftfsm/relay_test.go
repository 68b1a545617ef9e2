package raftfsm

import (
	"net"
	"testing"

	"github.com/rowlock/rowlock/test/faultproxy"
)

// newRelay puts a proxy in front of the Raft port of the member that will be started with c. The member advertises the proxy, and listens
// on another loopback address.
func newRelay(t testing.TB, c *Config) *faultproxy.Proxy {
	t.Helper()
	host, port, _ := net.SplitHostPort(c.RaftAddr)
	target := net.JoinHostPort("127.0.0.2", port)
	relay, err := faultproxy.Start(c.RaftAddr, target)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(relay.Close)
	c.AdvertiseHost, c.RaftAddr = host, target
	return relay
}
