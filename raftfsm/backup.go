package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/logarchive"
	"github.com/rowlock/rowlock/task"
)

// Backup is a copy of this member's state immediately after one log entry, with metadata about that
// state. The caller must close it, because the copy occupies as much disk space as the state file.
//
// Reads are throttled while the member is busy. See disk.Pacer.
type Backup struct {
	*store.Image
	paced             io.Reader // throttled reader of Image
	ClusterID, NodeID string
	Index, Term       uint64 // last entry included
	// Hash is the state hash. It is computed under the same lock that froze the state for the
	// image, so the hash always matches the image.
	Hash         uint64
	Timeline     uint64
	FeatureLevel uint32
	StateTime    task.Time
	LiveTasks    uint64
	Queues       int
	Epoch        *archive.Epoch // epoch of that entry, or nil if unknown
}

// Read reads the copy. It fails once the context passed to Node.Backup is done.
func (b *Backup) Read(to []byte) (int, error) { return b.paced.Read(to) }

// Manifest returns the backup's manifest. The creation time, verdict and body are filled in when
// the archive is written.
func (b *Backup) Manifest(version string) archive.Manifest {
	return archive.Manifest{
		Kind: archive.Full, ClusterID: b.ClusterID, NodeID: b.NodeID, Version: version, Timeline: logarchive.TimelineName(b.Timeline),
		Index: b.Index, Term: b.Term, StateTime: time.UnixMicro(b.StateTime).UTC(), FeatureLevel: b.FeatureLevel, Hash: archive.HashText(b.Hash),
		LiveTasks: b.LiveTasks, Queues: uint64(b.Queues), Epoch: b.Epoch,
	}
}

// errNoState means that there is no state to copy yet.
var errNoState = errors.New("this member has not applied any entries yet")

// catchUpTimeout is how long a backup waits for this member to catch up with the leader.
const catchUpTimeout = 10 * time.Second

// catchUpWithLeader waits until this member has applied every write that was acknowledged before
// the call. If no leader responds, it returns nil and the backup uses the local state. Without a
// leader, such a backup gets no verdict either.
func (n *Node) catchUpWithLeader(ctx context.Context) error {
	if n.leadership.serving() { // the leader applies each write before acknowledging it
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	address, _ := n.raft.LeaderWithID()
	if address == "" {
		return nil
	}
	index, err := n.peerMonitor.readIndex(ctx, string(address))
	if err != nil {
		n.config.Logger.Warn("cannot get the read index from the leader; backing up this member's local state", "error", err)
		return nil
	}
	if err := n.AwaitPassed(ctx, index); err != nil {
		return fmt.Errorf("back up: this member is behind the leader and has not applied entry %d yet: use another member: %w", index, err)
	}
	return nil
}

// Backup writes a checkpoint and copies the state file, without blocking writes. Any member can
// make a backup, even without a leader. If a leader is reachable, the backup includes every write
// that was acknowledged before the call. ctx also governs reads from the returned Backup.
//
// The copy is verified before Backup returns. If it is damaged, Backup marks the member and returns
// ErrRefused. It returns store.ErrNoSpace if the disk has no space for the copy, and ErrStopped if
// the member is stopping or has failed.
func (n *Node) Backup(ctx context.Context) (*Backup, error) {
	b, err := n.backup(ctx)
	if store.IsDamage(err) {
		n.damage.suspect(err)
		return nil, n.damagedBackupError(err)
	}
	return b, err
}

func (n *Node) damagedBackupError(err error) error {
	remedy := n.remedy()
	if !n.hasOnlyCopy() {
		remedy = "back up another member (--addr), then " + remedy
	}
	return fmt.Errorf("%w: the state of member %s is damaged, so nothing was saved (%w): %s",
		ErrRefused, n.identity.NodeID, err, remedy)
}

func (n *Node) backup(ctx context.Context) (*Backup, error) {
	if n.stopping.Load() || n.fatal.get() != nil {
		return nil, ErrStopped
	}
	// The copy must not use up the space that the member needs to keep running.
	if err := n.space.Fits(n.store.Bytes(), "a backup can be taken"); err != nil {
		return nil, err
	}
	if err := n.catchUpWithLeader(ctx); err != nil {
		return nil, err
	}
	b := &Backup{ClusterID: n.identity.ClusterID, NodeID: n.identity.NodeID}
	var view *store.View
	err := n.checkpoints.takeAndRun(b.describe, func() (err error) {
		view, err = n.store.View()
		return err
	})
	if err != nil {
		if errors.Is(err, store.ErrClosed) {
			return nil, ErrStopped
		}
		return nil, fmt.Errorf("back up: %w", err)
	}
	defer view.Close()
	p := view.Position()
	switch {
	case p.Index == 0 || len(p.Configuration) == 0:
		return nil, errNoState
	case p.Index != b.Index:
		return nil, fmt.Errorf("back up: the state file is at entry %d, but the recorded state is at %d", p.Index, b.Index)
	}
	if b.Image, err = n.store.ImageOf(ctx, view, n.pacer); err != nil {
		return nil, fmt.Errorf("back up: %w", err)
	}

	view.Close() // the state file can reuse its pages while the copy is verified
	if err := b.Verify(ctx, store.ScrubOptions{Pacer: n.pacer}); err != nil {
		return nil, errors.Join(fmt.Errorf("verify the copy: %w", err), b.Close())
	}
	b.paced = disk.Paced(ctx, b.Image, n.pacer)
	return b, nil
}

// BackupPacer returns the pacer that throttles state copies, so that backups do not slow down this
// member's other work.
func (n *Node) BackupPacer() *disk.Pacer { return n.pacer }

// describe records the metadata of the machine at position p. The caller must hold the machine's
// lock.
func (b *Backup) describe(m *task.Machine, p store.Position) {
	b.Index = p.Index
	b.Term = p.Term
	b.Epoch = epochOf(p, p.Index)
	b.Hash = m.Hash()
	b.Timeline = m.View().Timeline().ID
	b.FeatureLevel = m.View().FeatureLevel()
	b.StateTime = m.View().Now()
	b.LiveTasks = m.View().LiveTasks()
	b.Queues = m.View().QueueCount()
}

// TimelineName returns the name that archives use for the timeline of a state.
func TimelineName(state task.View) string { return logarchive.TimelineName(state.Timeline().ID) }
