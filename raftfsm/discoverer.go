package raftfsm

import (
	"context"
	"io"
	"time"

	"github.com/rowlock/rowlock/raftfsm/identity"
)

// Description is the status that a member reports to other members.
type Description struct {
	NodeID, ServerID, ClusterID string
	// ProcessID is random, and changes at each start. It is empty if the member runs an older
	// version.
	ProcessID string
	// Address is the Raft address, and API is the address for clients.
	Address, API string
	Version      string
	// FeatureLevel is the highest feature level that the member supports and allows; see
	// Config.MaxFeatureLevel.
	FeatureLevel uint32
	// LastIndex and LastTerm identify the end of the member's log. AppliedIndex is the last entry
	// that it has applied.
	LastIndex, LastTerm, AppliedIndex uint64
	// LastContact is the time since the member last heard from the leader. It is 0 on the leader,
	// and negative if there has been no contact.
	LastContact time.Duration
	// Held reports that the member asks to remain a standby.
	Held bool
	// Checksums are the member's most recent state hashes.
	Checksums []Checksum
	// Condition is the member's health. It is nil until the member has responded.
	Condition *Condition
	// WallTime is the member's own clock.
	WallTime time.Time
	// Reaches reports whether each other voter, by server ID, responded to the member's last
	// request. Members lists the server IDs in the member's latest configuration.
	Reaches map[string]bool
	Members []string
}

// Discoverer sends requests to other members, which are identified by their Raft address.
type Discoverer interface {
	Describe(ctx context.Context, address string) (Description, error)
	// SetStandby calls Node.SetStandby on a member.
	SetStandby(ctx context.Context, address string, standby bool) error
	// SendImage sends a prepared state file to a member. See Node.TakeImage.
	SendImage(ctx context.Context, address string, a ImageAnnouncement, image io.Reader) error
	// ReadIndex calls Node.ReadIndex on the leader.
	ReadIndex(ctx context.Context, address string) (uint64, error)
	// Judge calls Node.Judge on the leader.
	Judge(ctx context.Context, address string) error
}

// SetDiscoverer sets the client for requests to other members. Until then, no other member is
// considered healthy. It must be called only once, and before Run if the node is to check at its
// start that it is not a copy of a running member.
func (n *Node) SetDiscoverer(d Discoverer) { n.peerMonitor.discoverer.Store(&d) }

// Describe returns this member's status. The caller must fill in API and Version, which the node
// does not know.
func (n *Node) Describe() Description {
	d := Description{
		NodeID: n.identity.NodeID, ServerID: string(identity.ServerID(n.identity)), ClusterID: n.identity.ClusterID,
		Address: n.network.Addr().String(), LastIndex: n.raft.LastIndex(), LastTerm: n.lastTerm(),
		AppliedIndex: n.replica.applied.index.Load(), Held: n.heldStandby.Load(), Checksums: n.Checksums(),
		FeatureLevel: max(n.config.allowedLevel(), n.replica.level()), Reaches: n.voterPolls.reaches(), ProcessID: n.transport.receiver.processID,
	}
	for _, s := range n.servers() { // read after the end of the log, so that the configuration is at least as recent
		d.Members = append(d.Members, string(s.ID))
	}
	_, d.LastContact = n.Lag()
	c := n.condition()
	d.Condition = &c
	d.WallTime = n.config.Now()
	return d
}
