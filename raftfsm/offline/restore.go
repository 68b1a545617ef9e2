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
	// Why is the reason that the cluster reports while it is suspended.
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
func (r *Restore) Run() (done Summary, err error) {
	if len(r.Members) == 0 {
		return done, fmt.Errorf("%w: specify at least one member", ErrRefused)
	}
	var dirs []string
	for _, m := range r.Members {
		dirs = append(dirs, m.Dir)
	}
	claims, err := store.ClaimForRestore(dirs)
	if err != nil {
		return done, err
	}
	defer func() {
		for _, c := range claims {
			err = errors.Join(err, c.Close())
		}
	}()
	if done.ClusterID, err = identity.NewClusterID(); err != nil {
		return done, err
	}
	identities, configuration, err := r.voters(done.ClusterID)
	if err != nil {
		return done, err
	}
	image, err := r.prepare(claims[0], configuration, &done)
	if err != nil {
		return done, err
	}
	if err := r.Confirm(done); err != nil {
		return done, err
	}
	return done, r.fill(claims, identities, image, done.ClusterID)
}

// voters generates the members' identities and the encoded Raft configuration.
func (r *Restore) voters(clusterID string) ([]store.Identity, []byte, error) {
	var ids []store.Identity
	var c raft.Configuration
	for _, m := range r.Members {
		incarnation, err := identity.NewIncarnation()
		if err != nil {
			return nil, nil, err
		}
		id := store.Identity{NodeID: m.NodeID, Incarnation: incarnation, ClusterID: clusterID}
		ids = append(ids, id)
		c.Servers = append(c.Servers, raft.Server{Suffrage: raft.Voter, ID: identity.ServerID(id), Address: raft.ServerAddress(m.Address)})
	}
	return ids, raft.EncodeConfiguration(c), nil
}

// prepare fetches the backup into the first directory and converts it to the new cluster's state.
func (r *Restore) prepare(first *store.Claim, configuration []byte, done *Summary) (string, error) {
	f, err := first.CreateImage()
	if err != nil {
		return "", err
	}
	if err := errors.Join(r.Fetch(f), f.Close()); err != nil {
		return "", err
	}
	done.Restored, err = store.PrepareRestore(f.Name(), store.RestoreOptions{
		Logger: r.Logger, Now: r.Now, Hash: r.Hash,
		Restoration: func(m *task.Machine, p store.Position) (task.Restoration, error) {
			now := r.Now().UnixMicro()
			return task.Restoration{
				Now: now, Index: p.Index, Timeline: m.Timeline().ID + 1, Why: r.Why,
				Counters: m.Counters().Ahead().After(m.Now(), now), // Ahead, in case the local clock is behind
			}, nil
		},
		Place: func(p store.Position) store.Position { return foundingPosition(p.Index, configuration) },
	})
	return f.Name(), err
}

// foundingPosition returns the position at which all members of a restored cluster start, as if the
// entries up to index had been written in term 1.
func foundingPosition(index uint64, configuration []byte) store.Position {
	index = max(index, 1)
	return store.Position{Index: index, Term: 1, Configuration: configuration, ConfigurationIndex: index}
}

// fill installs the state in all directories. It marks them as unfinished first, so that no member
// starts from a partial restore after a crash.
func (r *Restore) fill(claims []*store.Claim, ids []store.Identity, image, clusterID string) error {
	for _, c := range claims {
		if err := c.Begin(clusterID); err != nil {
			return err
		}
	}
	for i := len(claims) - 1; i >= 0; i-- { // fill the first directory last, because the others copy its image
		path := image
		if i > 0 {
			var err error
			if path, err = copyImage(claims[i], image); err != nil {
				return err
			}
		}
		if err := claims[i].Fill(path, ids[i]); err != nil {
			return err
		}
	}
	for _, c := range claims {
		if err := c.Finish(); err != nil {
			return err
		}
	}
	return nil
}

func copyImage(to *store.Claim, image string) (string, error) {
	from, err := os.Open(image)
	if err != nil {
		return "", fmt.Errorf("copy the state: %w", err)
	}
	defer from.Close()
	f, err := to.CreateImage()
	if err != nil {
		return "", err
	}
	_, err = io.Copy(f, from)
	if err = errors.Join(err, f.Close()); err != nil {
		return "", fmt.Errorf("copy the state to %s: %w", to.Dir, err)
	}
	return f.Name(), nil
}

// Finished returns ErrUnfinished if a restore into dir was interrupted.
func Finished(dir string) error {
	if _, marked, err := store.Unfinished(dir); err != nil || !marked {
		return err
	}
	return fmt.Errorf("%w: a restore into data directory %s was interrupted: run 'rowlock backup restore' again", ErrUnfinished, dir)
}
