package raftfsm

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rowlock/rowlock/internal/base/network"
	"github.com/rowlock/rowlock/internal/test/memnet"
)

// networks maps each simulated test to its *memnet.Network.
var networks sync.Map

// simulate runs a parallel test in fake time, with its members on a network in memory. A busy machine cannot delay anything there, so
// leadership moves only if the test gives it a reason.
func simulate(t *testing.T, test func(*testing.T)) {
	t.Parallel()
	bubble(t, test)
}

func bubble(t *testing.T, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		networks.Store(t, memnet.New(0))
		t.Cleanup(func() {
			time.Sleep(time.Minute) // raft does not wait for all of its goroutines, and the clock stops when the test ends
			networks.Delete(t)
		})
		test(t)
	})
}

// simulated returns a subtest that runs with simulate.
func simulated(test func(*testing.T)) func(*testing.T) {
	return func(t *testing.T) { simulate(t, test) }
}

// simulateCluster is like simulate, but first starts a cluster with newCluster.
func simulateCluster(t *testing.T, voters int, change func(*Config), test func(*testing.T, *testCluster)) {
	simulate(t, func(t *testing.T) { test(t, newCluster(t, voters, change)) })
}

// simulateArchive is like simulate, for a test that reads archives. Such a test runs alone and then empties all pools, because a pooled
// zstd decoder has a channel that only the bubble that created it may use.
func simulateArchive(t *testing.T, test func(*testing.T, *testBucket)) {
	defer runtime.GC()
	defer runtime.GC() // a sync.Pool keeps its contents for one collection
	bubble(t, func(t *testing.T) { test(t, newTestBucket(t)) })
}

// pass lets fake time pass, and waits for the work that is due then.
func pass(d time.Duration) {
	synctest.Sleep(d)
}

// networkOf returns the test's network, or nil if the test runs in real time.
func networkOf(t testing.TB) *memnet.Network {
	found, _ := networks.Load(t)
	n, _ := found.(*memnet.Network)
	return n
}

// newHost adds a host to the test's network, and returns an address on it. In real time, it selects TCP and any free port.
func newHost(t testing.TB) (_ network.Network, addr string) {
	if n := networkOf(t); n != nil {
		host := n.Host()
		return host, host.Addr(7301)
	}
	return nil, "127.0.0.1:0"
}

func (m *member) host() *memnet.Host { return m.config.Network.(*memnet.Host) }

// link returns the direction of the network from one member to another.
func (g *testCluster) link(from, to *member) *memnet.Link {
	return networkOf(g.t).Link(from.host(), to.host())
}

// testDisk can stall a member's writes of log entries and votes.
type testDisk struct{ frozen atomic.Pointer[chan struct{}] }

// configure returns a config change that puts the named members on the disk.
func (d *testDisk) configure(nodeIDs ...string) func(*Config) {
	return func(c *Config) {
		if slices.Contains(nodeIDs, c.NodeID) {
			c.BeforeWrite = d.write
		}
	}
}

func (d *testDisk) write() {
	if thawed := d.frozen.Load(); thawed != nil {
		<-*thawed
	}
}

// freeze blocks all writes until thaw is called or the test ends.
func (d *testDisk) freeze(t *testing.T) (thaw func()) {
	thawed := make(chan struct{})
	d.frozen.Store(&thawed)
	thaw = sync.OnceFunc(func() { close(thawed) })
	t.Cleanup(thaw)
	return thaw
}
