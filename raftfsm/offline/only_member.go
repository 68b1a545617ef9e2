package offline

import (
	"errors"
	"io/fs"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/store"
)

// OnlyMember returns the node ID in a data directory if its cluster has exactly one member. It
// returns "" if the cluster has other members or the directory has no state.
func OnlyMember(dataDir string) (string, error) {
	id, ok, err := store.LoadIdentity(dataDir)
	if err != nil || !ok {
		return "", err
	}
	p, err := store.PrepareImage(store.Dir(dataDir).State())
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil || len(p.Configuration) == 0 || len(raft.DecodeConfiguration(p.Configuration).Servers) != 1 {
		return "", err
	}
	return id.NodeID, nil
}
