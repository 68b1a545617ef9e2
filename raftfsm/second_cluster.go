package raftfsm

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// A member that loses its disk and may bootstrap alone starts a second, empty cluster at an address that clients still use. Its only
// evidence is that the members of its former cluster keep dialing it, each about once a second.
//
// The server refuses requests instead of exiting, because the dialer may be the last survivor of a lost cluster, and the operator may be
// about to restore a backup here.

const (
	// foreignDialWindow is the longest interval between two dials that counts as repeated dialing, and how long the last one has effect.
	foreignDialWindow = 5 * time.Second
	// foreignDialLogInterval is how often the advice is repeated.
	foreignDialLogInterval = 10 * time.Second
)

// foreignDials records the connections from members of other clusters.
type foreignDials struct {
	bootstrappedAlone atomic.Bool // by this process; set after raft has started
	repeatedAt        atomic.Pointer[time.Time]

	mu           sync.Mutex // guards the fields below
	last, logged time.Time
}

// secondClusterProblem is what such a server reports about itself. It must not contain "; ", which separates problems.
const secondClusterProblem = "it has bootstrapped a new cluster alone, but members of another cluster keep dialing it, so it refuses " +
	"requests. Do not just restart it: it would then serve the new cluster, even with --join. If it was one of those members, stop it, " +
	"move its data directory away, and start it with --join. If their cluster is lost, stop them, or restore a backup here"

// noteForeignDial records a connection from a member of another cluster.
func (n *Node) noteForeignDial(clusterID string, from net.Addr) {
	d, now := &n.foreignDials, time.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	if now.Sub(d.last) < foreignDialWindow {
		d.repeatedAt.Store(&now)
	}
	d.last = now
	if now.Sub(d.logged) >= foreignDialLogInterval && n.MayBeSecondCluster() {
		d.logged = now
		n.config.Logger.Error("this server may have started a second cluster", "because", secondClusterProblem,
			"other_cluster", clusterID, "from", from)
	}
}

// MayBeSecondCluster reports whether this process has bootstrapped a cluster alone, and members of another cluster keep dialing it. The
// API then refuses requests. A restore or a second member shows that the new cluster is intended.
func (n *Node) MayBeSecondCluster() bool {
	at := n.foreignDials.repeatedAt.Load()
	return at != nil && time.Since(*at) < foreignDialWindow && n.foreignDials.bootstrappedAlone.Load() &&
		n.Timeline() == 0 && len(n.servers()) == 1
}
