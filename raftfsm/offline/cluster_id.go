package offline

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"time"

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/raftfsm/stream"
	"github.com/rowlock/rowlock/store"
)

// Renaming describes a change of cluster ID.
type Renaming struct {
	NodeID       string
	OldClusterID string
	ClusterID    string // the new ID
}

// clusterIDForm matches the cluster IDs that are also valid in archive names.
var clusterIDForm = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]*$`)

// ChangeClusterID assigns a new cluster ID to the data directory of a stopped member. It lets a
// copy of a cluster run without connecting to the original or mixing with its backups. If id is
// empty, a random ID is used. All members of the copy must get the same ID, because members with
// different IDs reject each other. confirm is called before the change, and an error from it
// cancels the change.
//
// The change is one atomic rename, so an interrupted call can be repeated. Nothing changes if the
// directory already has the ID.
func ChangeClusterID(
	dataDir, id string, logger *slog.Logger, confirm func(Renaming) error,
) (_ Renaming, err error) {
	if id != "" && !validClusterID(id) {
		return Renaming{}, fmt.Errorf("%w: cluster ID %q: want up to %d letters, digits, - and _",
			ErrRefused, id, stream.MaxClusterID)
	}

	// The store is opened for its lock, which keeps the member from starting during the change.
	locked, err := store.Open(store.Options{Dir: dataDir, Logger: logger, Now: time.Now})
	if err != nil {
		return Renaming{}, err
	}
	defer func() { err = errors.Join(err, locked.Close()) }()

	member, err := loadClusterMember(dataDir)
	if err != nil {
		return Renaming{}, err
	}
	generated, err := identity.NewClusterID()
	if err != nil {
		return Renaming{}, err
	}
	renaming := Renaming{
		NodeID:       member.NodeID,
		OldClusterID: member.ClusterID,
		ClusterID:    cmp.Or(id, generated),
	}
	if renaming.ClusterID == renaming.OldClusterID {
		return renaming, nil
	}

	if err := confirm(renaming); err != nil {
		return renaming, err
	}
	member.ClusterID = renaming.ClusterID
	return renaming, store.SaveIdentity(dataDir, member)
}

// validClusterID reports whether id can be sent to other members and used in archive names.
func validClusterID(id string) bool {
	return len(id) <= stream.MaxClusterID && clusterIDForm.MatchString(id)
}

// loadClusterMember returns the identity in a data directory. It fails if a restore into the
// directory is unfinished, or if the member has no cluster.
func loadClusterMember(dataDir string) (store.Identity, error) {
	if err := Finished(dataDir); err != nil {
		return store.Identity{}, err
	}
	member, found, err := store.LoadIdentity(dataDir)
	if err != nil {
		return store.Identity{}, err
	}
	if !found || member.ClusterID == "" {
		return store.Identity{}, fmt.Errorf(
			"%w: the data directory does not belong to a cluster yet", ErrRefused)
	}
	return member, nil
}
