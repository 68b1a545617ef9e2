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
	NodeID, OldClusterID, ClusterID string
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
func ChangeClusterID(dataDir, id string, logger *slog.Logger, confirm func(Renaming) error) (r Renaming, err error) {
	if id != "" && (len(id) > stream.MaxClusterID || !clusterIDForm.MatchString(id)) {
		return r, fmt.Errorf("%w: cluster ID %q: want up to %d letters, digits, - and _", ErrRefused, id, stream.MaxClusterID)
	}
	s, err := store.Open(store.Options{Dir: dataDir, Logger: logger, Now: time.Now})
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := Finished(dataDir); err != nil {
		return r, err
	}
	own, ok, err := store.LoadIdentity(dataDir)
	if err != nil {
		return r, err
	}
	if !ok || own.ClusterID == "" {
		return r, fmt.Errorf("%w: the data directory does not belong to a cluster yet", ErrRefused)
	}
	generated, err := identity.NewClusterID()
	if err != nil {
		return r, err
	}
	r = Renaming{NodeID: own.NodeID, OldClusterID: own.ClusterID, ClusterID: cmp.Or(id, generated)}
	if r.ClusterID == r.OldClusterID {
		return r, nil
	}
	if err := confirm(r); err != nil {
		return r, err
	}
	own.ClusterID = r.ClusterID
	return r, store.SaveIdentity(dataDir, own)
}
