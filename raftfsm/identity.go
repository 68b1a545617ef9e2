package raftfsm

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/store"
)

// A member's identity is stored in its data directory. It names the cluster, the node ID that the
// operator chose, and a random incarnation. The node ID and the incarnation together form the Raft
// server ID (package identity), so a server with a new incarnation is a new member to Raft.

// isSelf reports whether id is this member's server ID.
func (n *Node) isSelf(id raft.ServerID) bool { return id == identity.ServerID(n.identity) }

// identify loads the member's identity from the data directory, or creates one. If the directory
// has neither a Raft log nor a state, it assigns a new incarnation. Such a server no longer knows
// how it voted or which entries it acknowledged, so it must not act as the same member.
func identify(config Config, position store.Position) (store.Identity, error) {
	stored, found, err := store.LoadIdentity(config.DataDir)
	if err != nil {
		return stored, err
	}
	blank, err := lacksRaftState(config.DataDir, position)
	if err != nil {
		return stored, err
	}
	if found {
		if err := checkStoredIdentity(stored, config); err != nil {
			return stored, err
		}
	} else if !blank {
		return stored, fmt.Errorf("%w: %s, which identifies this member, is missing",
			store.ErrCorrupt, store.Dir(config.DataDir).Identity())
	}

	id := stored
	id.NodeID = config.NodeID
	if id.Incarnation == "" || blank {
		if id.Incarnation, err = identity.NewIncarnation(); err != nil {
			return id, err
		}
	}
	if id.ClusterID == "" {
		id.ClusterID = config.ClusterID
	}
	if id.ClusterID == "" && config.Bootstrap {
		if id.ClusterID, err = identity.NewClusterID(); err != nil {
			return id, err
		}
	}

	if id == stored {
		return id, nil
	}
	return id, store.SaveIdentity(config.DataDir, id)
}

// checkStoredIdentity returns identity.ErrOtherNode if the data directory belongs to another node
// or cluster than the configuration names.
func checkStoredIdentity(stored store.Identity, config Config) error {
	if stored.NodeID != config.NodeID {
		return fmt.Errorf("%w: it belongs to %q, not %q",
			identity.ErrOtherNode, stored.NodeID, config.NodeID)
	}
	bothNameCluster := stored.ClusterID != "" && config.ClusterID != ""
	if bothNameCluster && stored.ClusterID != config.ClusterID {
		return fmt.Errorf("%w: it belongs to cluster %q, not %q",
			identity.ErrOtherNode, stored.ClusterID, config.ClusterID)
	}
	return nil
}

// lacksRaftState reports whether a data directory, whose state file is at the given position, has
// neither a Raft log nor a state. A state without a log is accepted if it was just restored or its
// cluster has a single voter. Otherwise lacksRaftState returns store.ErrCorrupt, because other
// members rely on the entries that this member acknowledged.
func lacksRaftState(dir string, position store.Position) (bool, error) {
	hasLog, err := store.HasLog(dir)
	if err != nil {
		return false, fmt.Errorf("look for the raft log: %w", err)
	}
	if hasLog {
		return false, nil
	}
	if position.Index == 0 {
		return true, nil
	}

	// There is a state, but no log. An offline restore leaves the state in term 1, with the
	// configuration as its last entry (see foundingPosition in package offline).
	justRestored := position.Term == 1 && position.ConfigurationIndex == position.Index
	if justRestored || !hasSeveralVoters(position) {
		return false, nil
	}
	return false, fmt.Errorf(
		"%w: the raft log is missing, so entries that this member acknowledged are lost",
		store.ErrCorrupt)
}

// hasSeveralVoters reports whether the configuration in a state file has more than one voter.
func hasSeveralVoters(position store.Position) bool {
	if len(position.Configuration) == 0 {
		return false
	}
	servers := raft.DecodeConfiguration(position.Configuration).Servers
	return len(votersOf(servers)) > 1
}
