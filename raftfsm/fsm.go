package raftfsm

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// fsm connects raft to the state machine. raft calls it from a single goroutine, on every member,
// for three purposes:
//
//   - ApplyBatch applies committed entries. On the member that proposed an entry, it also delivers
//     the results to the callers that wait in the entry's batch; see proposer.
//   - Snapshot makes the state durable as a checkpoint, which writes the changes in memory to the
//     state file. That file is the snapshot; see checkpointer.
//   - Restore installs the leader's state file on a member that is too far behind to catch up
//     from the log.
//
// A restore from a backup does not go through Restore. It is a log entry that names a state file,
// which every member installs when it applies that entry; see installImage.
//
// raft gives an FSM no way to reject a committed entry. If one cannot be applied, fsm stops the
// node and ignores all later entries; see stopAt.
//
// Invariant: entries are applied in order, each at most once, and only when they are on this
// member's disk.
type fsm struct {
	replica     *replica      // the state machine and its log position
	proposer    *proposer     // holds the callers that wait for results
	checkpoints *checkpointer // writes the applied changes to store
	snapshots   *snapshots    // receives state files from the leader
	leadership  *leadership   // the components that run only on the leader
	store       *store.Store  // the state file
	log         *raftLog
	payloads    *hydrator // reads evicted data of leased tasks from disk
	fatal       *fatal    // stops the node
	logger      *slog.Logger
	metrics     *metrics

	broken    bool  // an entry could not be applied, so no later entry may be applied
	responses []any // all nil; reused as the result of ApplyBatch
}

var _ raft.BatchingFSM = (*fsm)(nil)

// Apply implements raft.FSM. raft calls ApplyBatch instead.
func (f *fsm) Apply(entry *raft.Log) any { return f.ApplyBatch([]*raft.Log{entry})[0] }

// ApplyBatch applies committed entries once they are on this member's disk (see logTail).
// Results go directly to the callers of Submit, not through raft.
func (f *fsm) ApplyBatch(logs []*raft.Log) []any {
	committedAt := time.Now()
	if !f.broken {
		last := logs[len(logs)-1].Index
		if err := f.log.tail.waitWritten(last, true /* waitForSpace */); err != nil {
			f.broken = true // the node is stopping
		}
	}
	writtenAt := time.Now()

	for _, entry := range logs {
		alreadyApplied := entry.Index <= f.replica.applied.index.Load()
		if f.broken || alreadyApplied {
			continue
		}

		switch entry.Type {
		case raft.LogCommand:
			f.apply(entry, committedAt, writtenAt)
		case raft.LogConfiguration:
			f.replica.configure(entry)
		default: // raft passes no other types
		}
		if !f.broken {
			f.replica.applied.advance(entry.Index)
		}
	}

	// raft requires one response per entry.
	for len(f.responses) < len(logs) {
		f.responses = append(f.responses, nil)
	}
	return f.responses[:len(logs)]
}

// apply applies a command entry, carries out its effects and notifies those who wait for it. The
// times are for metrics: committedAt is when raft reported the entry as committed, and writtenAt
// is when the entry was also on this member's disk.
func (f *fsm) apply(entry *raft.Log, committedAt, writtenAt time.Time) {
	ours := f.takeBatch(entry)
	hasCallers := ours != nil
	if hasCallers {
		f.metrics.committed(ours.sealed, entry.AppendedAt, committedAt, writtenAt)
	}

	// Change the state, after waiting for a checkpoint if too many changes are unwritten.
	f.checkpoints.throttle()
	start := time.Now()
	out, err := f.replica.apply(entry, hasCallers)
	f.metrics.applySeconds.Observe(time.Since(start).Seconds())
	if errors.Is(err, task.ErrRestored) {
		f.skipStale(entry, ours, err)
		return
	}
	if err != nil {
		f.stopAt(entry, ours, err)
		return
	}
	f.checkpoints.setDirty(out.dirty)

	// Carry out the effects. No caller gets a result until those that can fail have succeeded.
	if err := f.enforceChecksum(out.effects.Checksums); err != nil {
		f.stopAt(entry, ours, err)
		return
	}
	dispatcher := f.leadership.noteApplied(ours, &out) // nil unless this member serves as leader
	if hasCallers {
		// Complete the leases in the results before they go to workers: add the data that is only
		// on disk, and mark the tasks that must wait for memory before they run steps.
		f.payloads.hydrate(out.results)
		f.proposer.memory.steps.pauseLeases(out.results)
	}
	isRestore := out.effects.Image.Timeline != 0
	if isRestore {
		if err := f.installImage(entry, out.effects.Image); err != nil {
			f.stopAt(entry, ours, err)
			return
		}
	}

	// Notify the callers and then the dispatcher, in the order that Dispatcher promises.
	if hasCallers {
		f.replica.applied.advance(entry.Index) // a caller with a result must see it as applied
		ours.deliver(out.results)
	}
	if dispatcher != nil {
		dispatcher.Applied(out.effects)
	}
	if hasCallers {
		f.proposer.release(ours)
	}
}

// takeBatch returns the batch of an entry that this process proposed, or nil if no caller waits
// for the entry here. The batch must be delivered or failed, and then released.
func (f *fsm) takeBatch(entry *raft.Log) *batch {
	header, err := task.ReadHeader(entry.Data)
	if err != nil || header.Node != f.proposer.node {
		return nil // replica.apply reports a damaged header
	}
	return f.proposer.take(header.Seq)
}

// enforceChecksum returns an error if this member's state has diverged. Each verdict is the hash
// that a majority of the members computed at an earlier entry; see consistencyChecker.
func (f *fsm) enforceChecksum(verdicts []task.Checksum) error {
	for _, v := range verdicts {
		majority := Checksum{Index: v.Agreed, Hash: v.Hash}
		if err := f.replica.checksums.check(majority); err != nil {
			return err
		}
	}
	return nil
}

// stopAt stops the node at an entry that is corrupt or requires a newer version, because
// skipping the entry would make this member diverge from the others. It is also called if the
// entry shows that this member has already diverged.
//
// ours is the entry's batch, or nil. Its callers get ErrUnknownOutcome, because the entry is
// committed and other members may apply it.
func (f *fsm) stopAt(entry *raft.Log, ours *batch, err error) {
	f.broken = true
	f.fatal.fail(fmt.Sprintf("apply entry %d of term %d", entry.Index, entry.Term), err)
	if ours != nil {
		ours.fail(ErrUnknownOutcome)
		f.proposer.release(ours)
	}
}

// skipStale skips an entry that was proposed before a restore from a backup, because its commands
// refer to the replaced state. If ours, the entry's batch, is not nil, its callers get err.
func (f *fsm) skipStale(entry *raft.Log, ours *batch, err error) {
	f.logger.Warn("skipping an entry proposed before the restore",
		"index", entry.Index, "term", entry.Term)
	f.metrics.staleEntries.Inc()
	if ours != nil {
		ours.fail(err)
		f.proposer.release(ours)
	}
}

// Snapshot implements raft.FSM. It captures no state. Persist later writes a checkpoint, which
// is at least as recent as this call and records its own position.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if f.broken {
		return nil, errors.New("the state is behind the log")
	}
	return localSnapshot{f.checkpoints}, nil
}

// Restore replaces this member's state with a snapshot from the leader. If it fails before the
// state file is swapped, nothing has changed and the leader retries. A later failure stops the
// node, which restarts from the state file that is then on disk.
func (f *fsm) Restore(stream io.ReadCloser) error {
	defer stream.Close()

	// f.snapshots has already saved the snapshot in a file, so the stream is not read.
	received := f.snapshots.take()
	if received == nil {
		return errors.New("restore: no state has been received")
	}

	// raft never passes an entry to the FSM twice. After installing an older state, this member
	// would permanently lack the entries that it has applied beyond that state.
	applied := f.replica.at().Index
	if received.position.Index < applied {
		err := fmt.Errorf("restore: the state is at entry %d, but this member has applied %d",
			received.position.Index, applied)
		return errors.Join(err, os.Remove(received.path))
	}

	err := f.checkpoints.replaceState(func() error { return f.install(received) })
	if err != nil {
		return err
	}

	f.metrics.installs.Inc()
	f.metrics.installSeconds.Observe(time.Since(received.began).Seconds())
	f.logger.Info("installed the leader's state",
		"index", received.position.Index, "term", received.position.Term)
	f.leadership.resyncTickers()
	return nil
}

// install swaps the state file for the received one, and loads it. No checkpoint may be running.
func (f *fsm) install(received *image) error {
	before := f.store.Position()
	if err := f.store.Replace(received.path); err != nil {
		swapped := f.store.Position().Index != before.Index
		if swapped {
			f.fatal.fail("install the leader's state", err)
		}
		return err
	}

	// The state in memory no longer matches the file, so every error from here on is fatal.
	machine, position, err := f.store.Load()
	if err != nil {
		f.fatal.fail("load the leader's state", err)
		f.broken = true
		return err
	}
	f.proposer.enterTimeline(machine.View().Timeline().ID)
	if err := f.log.reconcileSnapshot(position); err != nil {
		f.fatal.fail("reconcile the raft log with the leader's state", err)
		f.broken = true
		return err
	}

	f.replica.replace(machine, position)
	return nil
}
