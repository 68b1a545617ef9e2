package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/store/logarchive"
	"github.com/rowlock/rowlock/task"
)

const (
	// eraseTimeout is how long an erasure waits until the log's entries are no longer needed, in
	// addition to the archive interval.
	eraseTimeout = 2 * time.Minute
	// minErasePoll and maxErasePoll bound the delay between its checks, which doubles each time.
	minErasePoll, maxErasePoll = 50 * time.Millisecond, 2 * time.Second
)

// prepareVacuum removes the deleted data that a vacuum of the file would otherwise keep. Unless
// erase is set, it does not fail, because a member that has no leader or no space must still be
// able to vacuum.
func (n *Node) prepareVacuum(ctx context.Context, file string, erase bool) error {
	switch {
	case file == LogFile && erase:
		return n.eraseLog(ctx)
	case file == LogFile:
		return nil
	}
	err := errors.Join(n.awaitAcknowledged(ctx), n.checkpoints.take(nil))
	switch {
	case erase && err == nil:
		return n.SweepOutput(ctx)
	case erase:
		return err
	case err != nil && ctx.Err() == nil:
		n.config.Logger.Warn("the vacuum may keep recently deleted tasks", "error", err)
	}
	return nil
}

// awaitAcknowledged waits until this member has applied every write that was acknowledged before
// the call.
func (n *Node) awaitAcknowledged(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	index, err := n.ReadIndex(ctx)
	if address, _ := n.raft.LeaderWithID(); err != nil && address != "" {
		index, err = n.peerMonitor.readIndex(ctx, string(address))
	}
	if err == nil {
		err = n.AwaitPassed(ctx, index)
	}
	if err != nil { // not wrapped, because a NotLeaderError would send the caller to another member
		return fmt.Errorf("%w: this member cannot catch up with a leader: %s", ErrRefused, err.Error())
	}
	return nil
}

// eraseLog deletes all entries that the log has now, as soon as nothing needs them. A member that
// is down then needs a snapshot.
func (n *Node) eraseLog(ctx context.Context) error {
	if err := n.awaitAcknowledged(ctx); err != nil {
		return err
	}
	if err := n.log.write(fullTimeout, n.log.Seal); err != nil {
		return err
	}
	last, err := n.log.LastIndex()
	if err != nil {
		return err
	}
	if err := n.awaitUnneeded(ctx, max(last, n.Applied())); err != nil { // the log is empty after a snapshot
		return err
	}
	if a := n.leadership.archiver; a != nil {
		a.erased.Store(true)
	}
	return n.checkpoints.takeAndRun(nil, func() error {
		first, err := n.log.FirstIndex()
		if err != nil || first == 0 {
			return err
		}
		return n.compactor.deleteRange(first, last+1)
	})
}

// awaitUnneeded waits until the entries up to last can be deleted after the next checkpoint. It
// asks the members and the archive themselves, because the compactor's pins outlast their need.
func (n *Node) awaitUnneeded(ctx context.Context, last uint64) error {
	deadline := time.Now().Add(eraseTimeout)
	if c := n.config.Archive; c != nil {
		deadline = deadline.Add(c.Every)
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
			return fmt.Errorf("%w: cannot erase the log up to entry %d: %s", ErrRefused, last, need.Error())
		case !sleep(ctx, pause):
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
	for _, s := range n.servers() {
		if p := n.peerMonitor.status(s.ID); s.ID != identity.ServerID(n.identity) && p.err == nil && p.AppliedIndex <= last {
			return fmt.Errorf("the member at %s has not caught up", s.Address)
		}
	}
	return nil
}

// neededByArchive returns why the log archive still needs an entry up to last, or nil.
func (n *Node) neededByArchive(ctx context.Context, last uint64) error {
	var archived task.Archived
	var now task.Time
	n.replica.read(func(m *task.Machine) {
		archived = m.Archived()
		now = m.Now()
	})
	switch a := n.leadership.archiver; {
	case archived.Index > last:
		return nil
	case a != nil: // the replicated position lags by up to NoteEvery
		return a.checkArchived(ctx, last+1)
	case archived.Index == 0 || now-archived.At > archiveWait:
		return nil
	}
	return errors.New("it is not archived: run 'rowlock backup log' while the vacuum waits")
}

// checkArchived returns an error unless the destination has this cluster's log up to index. Any
// member may call it.
func (a *archiver) checkArchived(ctx context.Context, index uint64) error {
	f, err := call(ctx, newBoundedCall(), a.config.Timeout, func(ctx context.Context) (chainStatus, error) {
		lines, err := logarchive.List(ctx, a.config.Bucket, a.cluster)
		if err == nil {
			err = a.lineage.verifyAll(ctx, a.config.Bucket, lines, a.config.Options.Keys())
		}
		if err != nil {
			return chainStatus{}, err
		}
		return a.findEnd(ctx, lines, a.currentTimeline())
	})
	switch {
	case err != nil:
		return fmt.Errorf("read the log archive: %w", err)
	case f.gap != nil || f.end.Index < index:
		return errors.New("it is not archived: check the log archive with 'rowlock doctor'")
	}
	return nil
}
