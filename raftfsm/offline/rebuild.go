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
	NodeID      string
	ClusterID   string
	OldServerID string // empty if the identity file is missing or corrupt
	Aside       string // directory that holds the old files
}

// Rebuild resets the damaged data directory of a stopped member, so that the server rejoins its
// cluster and receives the state from the other members. The old files are moved aside. The server
// keeps its node ID and cluster ID, so it cannot join another cluster. It gets a new incarnation,
// the random part of its Raft server ID, so the cluster treats it as a new member.
//
// leave is called with the directory locked, before anything is changed. It must remove the old
// member from the cluster, which fails if no majority would remain. An error from it cancels the
// rebuild.
//
// nodeID is used if the directory's identity cannot be read. clusterID must match the directory's
// cluster ID, if it has one.
func Rebuild(
	dataDir, nodeID, clusterID string, leave func(Rebuilding) error,
) (_ Rebuilding, err error) {
	release, err := store.Hold(dataDir)
	if err != nil {
		return Rebuilding{}, err
	}
	defer func() { err = errors.Join(err, release()) }()

	// The damage may include the identity file, so a corrupt one is treated as missing.
	old, known, err := store.LoadIdentity(dataDir)
	if err != nil && !errors.Is(err, store.ErrCorrupt) {
		return Rebuilding{}, err
	}
	member := Rebuilding{NodeID: nodeID, ClusterID: clusterID}
	if known {
		member.NodeID = old.NodeID
		member.OldServerID = string(identity.ServerID(old))
		if old.ClusterID != "" && old.ClusterID != clusterID {
			return member, fmt.Errorf(
				"%w: the directory belongs to cluster %q, but the reachable members belong to %q",
				identity.ErrOtherNode, old.ClusterID, clusterID)
		}
	}
	if !identity.ValidNodeID(member.NodeID) {
		return member, fmt.Errorf(
			"%w: the directory has no member identity: specify the node ID", ErrRefused)
	}

	now := time.Now()
	if member.Aside, err = store.AsideFor(dataDir, now); err != nil {
		return member, err
	}
	if err := leave(member); err != nil {
		return member, err
	}

	incarnation, err := identity.NewIncarnation()
	if err != nil {
		return member, err
	}
	fresh := store.Identity{
		NodeID:      member.NodeID,
		Incarnation: incarnation,
		ClusterID:   clusterID,
		Standby:     old.Standby,
	}
	_, err = store.SetAside(dataDir, fresh, now)
	return member, err
}
