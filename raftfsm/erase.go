package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/store/logarchive"
	"github.com/rowlock/rowlock/task"
)

// The data of a deleted task stays on a member's disk for some time: in the state file, in the log
// entries that carried it, and in the task's output. A vacuum (vacuum.go) rewrites one of the
// member's files. An erasure is a vacuum that must leave none of that data behind.
//
// This file has the work that precedes the rewrite. The member first catches up with the leader, so
// that it has applied every acknowledged deletion. To erase the log, it then waits until neither
// the other members nor the log archive need the existing entries, and deletes them all.

const (
	// eraseTimeout is how long an erasure waits until the log's entries are no longer needed, in
	// addition to the archive interval.
	eraseTimeout = 2 * time.Minute
	// minErasePoll and maxErasePoll bound the delay between its checks, which doubles each time.
	minErasePoll = 50 * time.Millisecond
	maxErasePoll = 2 * time.Second
)

// prepareVacuum removes the deleted data that a vacuum of the file would otherwise keep. Unless
// erase is set, it does not fail, because a member that has no leader or no space must still be
// able to vacuum.
func (n *Node) prepareVacuum(ctx context.Context, file string, erase bool) error {
	if file == LogFile {
		if erase {
			return n.eraseLog(ctx)
		}
		return nil
	}

	// Bring the state file up to date, so that it has all deletions.
	catchUpErr := n.awaitAcknowledged(ctx)
	checkpointErr := n.checkpoints.take(nil /* floor */)
	err := errors.Join(catchUpErr, checkpointErr)

	if !erase {
		if err != nil && ctx.Err() == nil {
			n.config.Logger.Warn("the vacuum may keep recently deleted tasks", "error", err)
		}
		return nil
	}
	if err != nil {
		return err
	}
	return n.SweepOutput(ctx)
}

// awaitAcknowledged waits until this member has applied every write that was acknowledged before
// the call.
func (n *Node) awaitAcknowledged(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()

	// ReadIndex succeeds only on the leader. Any other member asks the leader for the index.
	index, err := n.ReadIndex(ctx)
	if leader, _ := n.raft.LeaderWithID(); err != nil && leader != "" {
		index, err = n.peerMonitor.readIndex(ctx, string(leader))
	}
	if err == nil {
		err = n.AwaitPassed(ctx, index)
	}
	if err != nil {
		// err is not wrapped, because a NotLeaderError would send the caller to another member.
		return fmt.Errorf("%w: this member cannot catch up with a leader: %s",
			ErrRefused, err.Error())
	}
	return nil
}

// eraseLog deletes all entries that the log has now, as soon as nothing needs them. A member that
// is down then needs a snapshot.
func (n *Node) eraseLog(ctx context.Context) error {
	if err := n.awaitAcknowledged(ctx); err != nil {
		return err
	}

	// Separate the existing entries from later ones, so that the vacuum leaves none of their bytes.
	if err := n.log.write(fullTimeout, n.log.Seal); err != nil {
		return err
	}
	last, err := n.log.LastIndex()
	if err != nil {
		return err
	}

	// The log is empty after a snapshot, so last can be below the applied index.
	if err := n.awaitUnneeded(ctx, max(last, n.Applied())); err != nil {
		return err
	}
	if archiver := n.leadership.archiver; archiver != nil {
		archiver.erased.Store(true) // it must not write these entries again in a merge
	}

	deleteEntries := func() error {
		first, err := n.log.FirstIndex()
		if err != nil || first == 0 {
			return err
		}
		return n.compactor.deleteRange(first, last+1)
	}
	return n.checkpoints.takeAndRun(nil /* inspect */, deleteEntries)
}

// awaitUnneeded waits until the entries up to last can be deleted after the next checkpoint. It
// asks the members and the archive themselves, because the compactor, which normally deletes old
// entries, goes by pins that keep entries for longer than they are needed.
func (n *Node) awaitUnneeded(ctx context.Context, last uint64) error {
	deadline := time.Now().Add(eraseTimeout)
	if archiving := n.config.Archive; archiving != nil {
		deadline = deadline.Add(archiving.Every)
	}

	for pause := minErasePoll; ; pause = min(2*pause, maxErasePoll) {
		if n.Applied() <= last {
			// The log must keep the entry at the state file's position. A hash check adds an entry
			// that has no data, even in an idle cluster. A failed request is repeated in the next
			// round.
			_ = n.requestConsistencyCheck(ctx)
		}

		need := n.neededByMembers(last)
		if need == nil {
			need = n.neededByArchive(ctx, last)
		}
		switch {
		case need == nil:
			return nil
		case n.stopping.Load():
			return ErrStopped
		case time.Now().After(deadline):
			return fmt.Errorf("%w: cannot erase the log up to entry %d: %s",
				ErrRefused, last, need.Error())
		}

		if sleep.For(ctx, pause) != nil {
			return ctx.Err()
		}
	}
}

// neededByMembers returns why a running member still needs an entry up to last, or nil.
func (n *Node) neededByMembers(last uint64) error {
	if n.Applied() <= last {
		return errors.New("this member has not applied a later entry")
	}
	if n.raft.State() != raft.Leader {
		return nil
	}

	for _, server := range n.servers() {
		status := n.peerMonitor.status(server.ID)
		running := status.err == nil
		if !n.isSelf(server.ID) && running && status.AppliedIndex <= last {
			return fmt.Errorf("the member at %s has not caught up", server.Address)
		}
	}
	return nil
}

// neededByArchive returns why the log archive still needs an entry up to last, or nil.
func (n *Node) neededByArchive(ctx context.Context, last uint64) error {
	var archived task.Archived
	var now task.Time
	n.replica.read(func(state task.View) {
		archived = state.Archived()
		now = state.Now()
	})

	archiver := n.leadership.archiver
	switch {
	case archived.Index > last:
		return nil
	case archiver != nil:
		// Ask the archive's bucket, because archived.Index is updated only every NoteEvery.
		return archiver.checkArchived(ctx, last+1)
	case archived.Index == 0:
		return nil // the log has never been archived
	case now-archived.At > archiveWait:
		return nil // the compactor no longer keeps entries for this archive either
	}
	return errors.New("it is not archived: run 'rowlock backup log' while the vacuum waits")
}

// checkArchived returns an error unless the destination has this cluster's log up to index. Any
// member may call it.
func (a *archiver) checkArchived(ctx context.Context, index uint64) error {
	findEnd := func(ctx context.Context) (chainStatus, error) {
		lines, err := logarchive.List(ctx, a.config.Bucket, a.cluster)
		if err != nil {
			return chainStatus{}, err
		}
		if err := a.verifyHistory(ctx, lines); err != nil {
			return chainStatus{}, err
		}
		return a.findEnd(ctx, lines, a.currentTimeline())
	}

	// a.calls may be busy with a request of run, so this request has its own bound.
	chain, err := call(ctx, newBoundedCall(), a.config.Timeout, findEnd)
	if err != nil {
		return fmt.Errorf("read the log archive: %w", err)
	}
	if chain.gap != nil || chain.end.Index < index {
		return errors.New("it is not archived: check the log archive with 'rowlock doctor'")
	}
	return nil
}
