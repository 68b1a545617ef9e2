package raftfsm

import (
	"errors"
	"fmt"

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/raftfsm/stream"
	"github.com/rowlock/rowlock/store"
)

// Founder is one of the initial members of a cluster.
type Founder struct{ ServerID, Address string }

// Forming describes a server without state that is looking for its cluster. It is the argument of
// Config.Form.
type Forming struct {
	NodeID string
	Self   Founder
	// SupportedLevel is the highest feature level that the server supports.
	SupportedLevel uint32
	// ClusterID is the cluster to which the server has already committed itself, or empty.
	ClusterID string
	// Promise durably commits the server to a cluster. The server can never join another cluster
	// afterward, which prevents two clusters from being bootstrapped from the same servers.
	Promise func(clusterID string) error
}

// Founding is the result of Config.Form. It names the cluster, and says whether this server
// bootstraps it together with Founders.
type Founding struct {
	ClusterID string
	Bootstrap bool
	Founders  []Founder
}

// Alone reports whether the server bootstraps a cluster without other founders.
func (f Founding) Alone() bool { return f.Bootstrap && len(f.Founders) == 0 }

// findCluster calls Config.Form if the data directory has no state, and commits this member to the
// resulting cluster.
func (n *Node) findCluster(p store.Position) (Founding, error) {
	last, err := n.log.LastIndex()
	if err != nil {
		return Founding{}, err
	}
	if n.config.Form == nil || p.Index > 0 || last > 0 {
		return Founding{}, nil
	}
	f, err := n.config.Form(Forming{
		NodeID: n.identity.NodeID, ClusterID: n.identity.ClusterID, SupportedLevel: n.config.SupportedLevel,
		Promise: func(clusterID string) error { // called only when bootstrapping, not when joining
			n.founder = true
			return n.reserveCluster(clusterID)
		},
		Self: Founder{ServerID: string(identity.ServerID(n.identity)), Address: n.network.Addr().String()},
	})
	if err != nil {
		return Founding{}, err
	}
	if err := n.reserveCluster(f.ClusterID); err != nil {
		return Founding{}, err
	}
	n.config.Bootstrap = f.Bootstrap
	n.config.Founders = f.Founders
	return f, nil
}

func (n *Node) reserveCluster(clusterID string) error {
	n.identityMu.Lock()
	defer n.identityMu.Unlock()
	switch {
	case clusterID == "" || len(clusterID) > stream.MaxClusterID:
		return fmt.Errorf("cluster ID %q must have 1 to %d bytes", clusterID, stream.MaxClusterID)
	case n.identity.ClusterID == clusterID:
		return nil
	case n.identity.ClusterID != "":
		return fmt.Errorf("%w: it is reserved for cluster %s and cannot join %s", identity.ErrOtherNode, n.identity.ClusterID, clusterID)
	}
	id := n.identity
	id.ClusterID = clusterID
	if err := store.SaveIdentity(n.config.DataDir, id); err != nil {
		return errors.Join(errors.New("cannot persist the cluster reservation"), err)
	}
	n.identity = id
	n.network.Enter(clusterID)
	return nil
}
