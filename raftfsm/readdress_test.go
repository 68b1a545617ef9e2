package raftfsm

import (
	"context"
	"net"
	"sync"
	"testing"

	"github.com/rowlock/rowlock/internal/base/network"
)

// resolving is a host that resolves names on each dial.
type resolving struct {
	network.Network
	records *sync.Map // addresses by name and port
}

func (r resolving) Dial(ctx context.Context, name string) (net.Conn, error) {
	addr, ok := r.records.Load(name)
	if !ok {
		return nil, &net.DNSError{Name: name, IsNotFound: true}
	}
	return r.Network.Dial(ctx, addr.(string))
}

// TestAllAddressesChange restarts a whole cluster on new IP addresses, as when all pods are rescheduled. The members must find each other
// by name (dkron#1001, consul#10678).
func TestAllAddressesChange(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var records sync.Map
		place := func(c *Config) {
			host, addr := newHost(t)
			_, port, _ := net.SplitHostPort(addr)
			c.Network, c.RaftAddr, c.AdvertiseHost = resolving{host, &records}, addr, c.NodeID+".rowlock.test"
			records.Store(net.JoinHostPort(c.AdvertiseHost, port), addr)
		}
		g := newCluster(t, 3, place)
		g.mustApply(enqueue("q", 5))
		g.converge()
		g.stopAll()
		for _, m := range g.members {
			g.restart(m, place)
		}
		g.mustApply(enqueue("q", 1))
		for _, m := range g.members {
			wait(t, m.Ready())
		}
		g.converge()
		if n := g.leader().enqueued("q"); n != 6 {
			t.Errorf("got %d tasks, want 6", n)
		}
	})
}
