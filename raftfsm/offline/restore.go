package offline

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// An offline restore turns a backup into the data directories of a new cluster, which has a new
// cluster ID. Every directory gets the same state file, called the image until it is installed, and
// the same Raft configuration. The steps are:
//
//  1. Claim all directories, which locks them.
//  2. Fetch the image into the first directory, verify it, and convert it (prepare).
//  3. Ask the caller to confirm.
//  4. Install the image and an identity in each directory (fill).
//
// Package raftfsm restores a backup into a cluster that is running.

// Member is a voter of the cluster that an offline restore creates.
type Member struct {
	NodeID string
	// Address is the Raft address, as the host:port that other members dial.
	Address string
	// Dir is the data directory. It must be empty or not exist.
	Dir string
}

// Restore creates the data directories of a new cluster from a backup.
type Restore struct {
	Members []Member // all voters, at least one
	// Fetch writes the state file of the backup.
	Fetch func(to *os.File) error
	// Hash is the expected state hash, or nil if it is unknown.
	Hash *uint64
	// Confirm is called after the backup is verified and before anything is changed. An error
	// cancels the restore.
	Confirm func(Summary) error
	// Why is the reason that the restored cluster, which starts suspended, reports until it is
	// resumed.
	Why    string
	Logger *slog.Logger
	Now    func() time.Time
}

// Summary describes a restore.
type Summary struct {
	store.Restored
	ClusterID string
}

// Run performs the restore. No member can start from any of the directories until all of them hold
// the state, and an interrupted call can be repeated.
//
// It returns store.ErrNotEmpty or store.ErrLocked if a directory cannot be used, store.ErrCorrupt
// or store.ErrHash if the backup is damaged, and task.ErrNewerLevel if the backup requires a newer
// version.
func (r *Restore) Run() (summary Summary, err error) {
	if len(r.Members) == 0 {
		return summary, fmt.Errorf("%w: specify at least one member", ErrRefused)
	}

	var dirs []string
	for _, member := range r.Members {
		dirs = append(dirs, member.Dir)
	}
	claims, err := store.ClaimForRestore(dirs)
	if err != nil {
		return summary, err
	}
	defer func() {
		for _, claim := range claims {
			err = errors.Join(err, claim.Close())
		}
	}()

	summary.ClusterID, err = identity.NewClusterID()
	if err != nil {
		return summary, err
	}
	identities, configuration, err := r.voters(summary.ClusterID)
	if err != nil {
		return summary, err
	}
	image, err := r.prepare(claims[0], configuration, &summary)
	if err != nil {
		return summary, err
	}

	if err := r.Confirm(summary); err != nil {
		return summary, err
	}
	return summary, r.fill(claims, identities, image, summary.ClusterID)
}

// voters generates the members' identities and the encoded Raft configuration. Each member gets a
// new incarnation, a random ID that distinguishes it from earlier members with the same node ID.
func (r *Restore) voters(clusterID string) ([]store.Identity, []byte, error) {
	var ids []store.Identity
	var configuration raft.Configuration
	for _, member := range r.Members {
		incarnation, err := identity.NewIncarnation()
		if err != nil {
			return nil, nil, err
		}
		id := store.Identity{NodeID: member.NodeID, Incarnation: incarnation, ClusterID: clusterID}
		ids = append(ids, id)
		configuration.Servers = append(configuration.Servers, raft.Server{
			Suffrage: raft.Voter,
			ID:       identity.ServerID(id),
			Address:  raft.ServerAddress(member.Address),
		})
	}
	return ids, raft.EncodeConfiguration(configuration), nil
}

// prepare fetches the backup into the first directory and converts it to the new cluster's state.
// It sets summary.Restored, and returns the path of the image.
func (r *Restore) prepare(
	first *store.Claim, configuration []byte, summary *Summary,
) (string, error) {
	image, err := first.CreateImage()
	if err != nil {
		return "", err
	}
	err = r.Fetch(image)
	if err := errors.Join(err, image.Close()); err != nil {
		return "", err
	}

	summary.Restored, err = store.PrepareRestore(image.Name(), store.RestoreOptions{
		Logger:      r.Logger,
		Now:         r.Now,
		Hash:        r.Hash,
		Restoration: r.restoration,
		Place: func(backup store.Position) store.Position {
			return foundingPosition(backup.Index, configuration)
		},
	})
	return image.Name(), err
}

// restoration describes how the backup's state, m, continues on the next timeline. A timeline is a
// period of a cluster's history, and each restore begins a new one.
//
// The original cluster may have issued task IDs and lease tokens after the backup. The counters
// that issue them are therefore advanced, so that no value is issued twice.
func (r *Restore) restoration(m *task.Machine, backup store.Position) (task.Restoration, error) {
	now := r.Now().UnixMicro()
	counters := m.View().Counters().Ahead() // in case the local clock is behind
	return task.Restoration{
		Now:      now,
		Index:    backup.Index,
		Timeline: m.View().Timeline().ID + 1,
		Why:      r.Why,
		Counters: counters.After(m.View().Now(), now),
	}, nil
}

// foundingPosition returns the position at which all members of a restored cluster start, as if the
// entries up to index had been written in term 1.
func foundingPosition(index uint64, configuration []byte) store.Position {
	index = max(index, 1)
	return store.Position{
		Index:              index,
		Term:               1,
		Configuration:      configuration,
		ConfigurationIndex: index,
	}
}

// fill installs the state in all directories. It marks them as unfinished first, so that no member
// starts from a partial restore after a crash.
func (r *Restore) fill(claims []*store.Claim, ids []store.Identity, image, clusterID string) error {
	for _, claim := range claims {
		if err := claim.Begin(clusterID); err != nil {
			return err
		}
	}

	// The first directory is filled last, because the others copy its image.
	for i := len(claims) - 1; i > 0; i-- {
		copied, err := copyImage(claims[i], image)
		if err != nil {
			return err
		}
		if err := claims[i].Fill(copied, ids[i]); err != nil {
			return err
		}
	}
	if err := claims[0].Fill(image, ids[0]); err != nil {
		return err
	}

	for _, claim := range claims {
		if err := claim.Finish(); err != nil {
			return err
		}
	}
	return nil
}

// copyImage copies the image into another claimed directory, and returns the path of the copy.
func copyImage(to *store.Claim, image string) (string, error) {
	from, err := os.Open(image)
	if err != nil {
		return "", fmt.Errorf("copy the state: %w", err)
	}
	defer from.Close()

	copied, err := to.CreateImage()
	if err != nil {
		return "", err
	}
	_, err = io.Copy(copied, from)
	if err := errors.Join(err, copied.Close()); err != nil {
		return "", fmt.Errorf("copy the state to %s: %w", to.Dir, err)
	}
	return copied.Name(), nil
}

// Finished returns ErrUnfinished if a restore into dir was interrupted.
func Finished(dir string) error {
	if _, marked, err := store.Unfinished(dir); err != nil || !marked {
		return err
	}
	return fmt.Errorf(
		"%w: a restore into data directory %s was interrupted: run 'rowlock backup restore' again",
		ErrUnfinished, dir)
}
