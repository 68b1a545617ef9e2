package raftfsm

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/store"
)

// identify loads the member's identity from the data directory, or creates one. If the directory
// has neither a Raft log nor a state, it assigns a new incarnation. Such a server no longer knows
// how it voted or which entries it acknowledged, so it must not act as the same member.
func identify(c Config, p store.Position) (store.Identity, error) {
	id, ok, err := store.LoadIdentity(c.DataDir)
	if err != nil {
		return id, err
	}
	blank, err := lacksRaftState(c.DataDir, p)
	if err != nil {
		return id, err
	}
	if !ok && !blank {
		return id, fmt.Errorf("%w: %s, which identifies this member, is missing",
			store.ErrCorrupt, store.Dir(c.DataDir).Identity())
	}
	if ok && id.NodeID != c.NodeID {
		return id, fmt.Errorf("%w: it belongs to %q, not %q", identity.ErrOtherNode, id.NodeID, c.NodeID)
	}
	if ok && c.ClusterID != "" && id.ClusterID != "" && id.ClusterID != c.ClusterID {
		return id, fmt.Errorf("%w: it belongs to cluster %q, not %q", identity.ErrOtherNode, id.ClusterID, c.ClusterID)
	}
	old := id
	id.NodeID = c.NodeID
	if id.Incarnation == "" || blank {
		if id.Incarnation, err = identity.NewIncarnation(); err != nil {
			return id, err
		}
	}
	switch {
	case id.ClusterID != "":
	case c.ClusterID != "":
		id.ClusterID = c.ClusterID
	case c.Bootstrap:
		if id.ClusterID, err = identity.NewClusterID(); err != nil {
			return id, err
		}
	}
	if id != old {
		err = store.SaveIdentity(c.DataDir, id)
	}
	return id, err
}

// lacksRaftState reports whether a data directory, whose state file is at position p, has neither a
// Raft log nor a state. A state without a log is accepted if it was just restored or its cluster
// has a single voter. Otherwise lacksRaftState returns store.ErrCorrupt, because other members rely
// on the entries that this member acknowledged.
func lacksRaftState(dir string, p store.Position) (bool, error) {
	exists, err := store.HasLog(dir)
	switch {
	case err != nil:
		return false, fmt.Errorf("look for the raft log: %w", err)
	case exists:
		return false, nil
	case p.Index == 0:
		return true, nil
	case p.Term == 1 && p.ConfigurationIndex == p.Index: // just restored; see foundingPosition in package offline
		return false, nil
	case len(p.Configuration) == 0 || len(votersOf(raft.DecodeConfiguration(p.Configuration).Servers)) < 2:
		return false, nil // no other voter relies on this log
	}
	return false, fmt.Errorf("%w: the raft log is missing, so entries that this member acknowledged are lost",
		store.ErrCorrupt)
}
