package offline

import (
	"errors"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/store"
)

// Rebuilding describes the member that Rebuild resets.
type Rebuilding struct {
	NodeID, ClusterID string
	OldServerID       string // empty if the identity file is missing or corrupt
	Aside             string // directory that holds the old files
}

// Rebuild resets the damaged data directory of a stopped member, so that the server rejoins its
// cluster and receives the state from the other members. The old files are moved aside. The server
// keeps its node ID and cluster ID, so it cannot join another cluster. It gets a new incarnation,
// so the cluster treats it as a new member.
//
// leave is called with the directory locked, before anything is changed. It must remove the old
// member from the cluster, which fails if no majority would remain. An error from it cancels the
// rebuild.
//
// nodeID is used if the directory's identity cannot be read. clusterID must match the directory's
// cluster ID, if it has one.
func Rebuild(dataDir, nodeID, clusterID string, leave func(Rebuilding) error) (_ Rebuilding, err error) {
	release, err := store.Hold(dataDir)
	if err != nil {
		return Rebuilding{}, err
	}
	defer func() { err = errors.Join(err, release()) }()
	id, known, err := store.LoadIdentity(dataDir)
	if err != nil && !errors.Is(err, store.ErrCorrupt) {
		return Rebuilding{}, err
	}
	r := Rebuilding{NodeID: nodeID, ClusterID: clusterID}
	if known {
		r.NodeID = id.NodeID
		r.OldServerID = string(identity.ServerID(id))
		if id.ClusterID != "" && id.ClusterID != clusterID {
			return r, fmt.Errorf("%w: the directory belongs to cluster %q, but the reachable members belong to %q",
				identity.ErrOtherNode, id.ClusterID, clusterID)
		}
	}
	if !identity.ValidNodeID(r.NodeID) {
		return r, fmt.Errorf("%w: the directory has no member identity: specify the node ID", ErrRefused)
	}
	if err := leave(r); err != nil {
		return r, err
	}
	fresh := store.Identity{NodeID: r.NodeID, ClusterID: clusterID, Standby: id.Standby}
	if fresh.Incarnation, err = identity.NewIncarnation(); err != nil {
		return r, err
	}
	r.Aside, err = store.SetAside(dataDir, fresh, time.Now())
	return r, err
}
