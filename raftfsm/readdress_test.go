package raftfsm

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

// nameServer is the address of the test's DNS server. If it is nil, the system's server is used.
var nameServer atomic.Pointer[string]

// installResolver makes this process use nameServer. It runs before all tests, because replacing the resolver later would race with other
// tests' dials.
func installResolver() {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		if own := nameServer.Load(); own != nil {
			network, address = "udp", *own
		}
		var d net.Dialer
		return d.DialContext(ctx, network, address)
	}}
}

// fakeDNS is a DNS server whose records the test can change.
type fakeDNS struct {
	mu        sync.Mutex
	addresses map[string][4]byte
}

func newFakeDNS(t *testing.T) *fakeDNS {
	t.Helper()
	n := &fakeDNS{addresses: map[string][4]byte{}}
	server, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := server.LocalAddr().String()
	nameServer.Store(&address)
	done := make(chan struct{})
	go func() {
		defer close(done)
		n.serve(server)
	}()
	t.Cleanup(func() {
		nameServer.Store(nil)
		server.Close()
		<-done
	})
	return n
}

func (n *fakeDNS) set(name string, address [4]byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.addresses[name] = address
}

func (n *fakeDNS) serve(server net.PacketConn) {
	buf := make([]byte, 512)
	for {
		size, from, err := server.ReadFrom(buf)
		if err != nil {
			return
		}
		var m dnsmessage.Message
		if m.Unpack(buf[:size]) != nil || len(m.Questions) != 1 {
			continue
		}
		q := m.Questions[0]
		n.mu.Lock()
		address, known := n.addresses[q.Name.String()]
		n.mu.Unlock()
		m.Header = dnsmessage.Header{ID: m.ID, Response: true, Authoritative: true}
		m.Additionals = nil
		switch {
		case !known:
			m.RCode = dnsmessage.RCodeNameError
		case q.Type == dnsmessage.TypeA:
			m.Answers = []dnsmessage.Resource{{
				Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: &dnsmessage.AResource{A: address},
			}}
		}
		if answer, err := m.Pack(); err == nil {
			_, _ = server.WriteTo(answer, from)
		}
	}
}

// TestAllAddressesChange restarts a whole cluster on new IP addresses, as when all pods are rescheduled. The members must find each other
// by name (dkron#1001, consul#10678).
func TestAllAddressesChange(t *testing.T) {
	t.Parallel()
	dns := newFakeDNS(t)
	name := func(i int) string { return fmt.Sprintf("n%d.rowlock.test", i) }
	place := func(i, net int) string {
		dns.set(name(i)+".", [4]byte{127, 0, byte(net), byte(i)})
		return fmt.Sprintf("127.0.%d.%d", net, i)
	}
	next := 0
	g := newCluster(t, 3, func(c *Config) {
		next++
		_, port, err := net.SplitHostPort(c.RaftAddr)
		if err != nil {
			t.Fatal(err)
		}
		c.RaftAddr, c.AdvertiseHost = net.JoinHostPort(place(next, 1), port), name(next)
	})
	g.mustApply(enqueue("q", 5))
	g.converge()
	for _, m := range g.members {
		m.close(t)
	}
	for i := range g.members {
		_, port, err := net.SplitHostPort(g.configs[i].RaftAddr)
		if err != nil {
			t.Fatal(err)
		}
		g.configs[i].RaftAddr = net.JoinHostPort(place(i+1, 2), port)
		g.restart(i)
	}
	g.mustApply(enqueue("q", 1))
	for _, m := range g.members {
		g.awaitReady(m)
	}
	g.converge()
	if n := g.leader().enqueued("q"); n != 6 {
		t.Errorf("got %d tasks, want 6", n)
	}
}
