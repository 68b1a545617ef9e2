package offline

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/raftfsm/setaside"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// Repair builds a consistent state from the readable parts of a stopped member's damaged files (see
// store.Repair). It then makes the member the only member of a new cluster (see Recover), so that
// the old cluster's members never mistake the repaired state for theirs. Use it only on the last
// copy of a state. The new cluster is suspended, unless a single server has lost nothing.
//
// nodeID is used if the directory's identity cannot be read. After a crash during Repair, the
// directory cannot serve until the call is repeated.
func Repair(ctx context.Context, dataDir, nodeID, address string, logger *slog.Logger) (*store.RepairReport, Recovery, error) {
	var done Recovery
	// If the files are intact, repairing them would only cut the member off from its cluster.
	if found, panicked, err := Check(ctx, dataDir, store.CheckOptions{}); err == nil && panicked != nil && found.Total == 1 {
		return nil, done, refusePanic(panicked)
	}
	if err := ensureIdentity(dataDir, nodeID); err != nil {
		return nil, done, err
	}
	// The report of a repeated call does not show what the interrupted one has lost.
	_, repeated, err := store.Divergence(dataDir)
	if err != nil {
		return nil, done, err
	}
	options := store.Options{Dir: dataDir, Logger: logger, Now: time.Now}
	report, err := store.Repair(ctx, options)
	if err != nil {
		return nil, done, err
	}
	if err = applyLog(options, report); err == nil {
		err = newCluster(dataDir, address, logger, func(r *Recovery) error {
			if repeated || !report.Lossless() || len(r.Members) > 1 {
				r.Suspension = "repaired from the damaged files of member " + r.NodeID
			}
			done = *r
			return nil
		})
	}
	if err != nil {
		return report, done, fmt.Errorf("the state is repaired, but is not yet a new cluster: %w", err)
	}
	report.LiveTasks = done.LiveTasks // as of the end of the log, rather than the checkpoint
	return report, done, errors.Join(store.ClearDiverged(dataDir), store.SetDamageMark(dataDir, nil), report.Save())
}

// applyLog applies the log to a repaired state file. The member could not do that at its next
// start: it would compare its state with the hashes in the log, and stop as diverged after a loss.
//
// applyLog stops at an online restore, which replaces the state, and at an entry that fails, which
// Recover then reports.
func applyLog(options store.Options, report *store.RepairReport) (err error) {
	s, err := store.Open(options)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	machine, p, err := s.Load()
	if err != nil {
		return err
	}
	log, err := store.OpenLog(options)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	if _, err := log.Reconcile(p); err != nil {
		return err
	}

	for {
		var entry raft.Log
		err := log.GetLog(p.Index+1, &entry)
		isCommand := entry.Type == raft.LogCommand
		if errors.Is(err, raft.ErrLogNotFound) || (err == nil && isCommand && task.Installs(entry.Data)) {
			warnOfReplay(report, s.Position(), p)
			return checkpoint(s, machine, p)
		}
		if err != nil {
			return err
		}
		if isCommand {
			if _, _, err := setaside.Apply(machine, &entry, false); err != nil && !errors.Is(err, task.ErrRestored) {
				return nil
			}
		}
		p = advance(p, &entry)
	}
}

// warnOfReplay adds a note if entries were applied to a state that has lost records. A lease may
// then have picked other tasks than it did at first, so that their outcomes were rejected.
func warnOfReplay(report *store.RepairReport, from, to store.Position) {
	if report.Records == 0 || to.Index == from.Index {
		return
	}
	note := fmt.Sprintf("entries %d to %d were applied without the lost records: "+
		"tasks that these entries finished may run again", from.Index+1, to.Index)
	report.Notes = slices.Insert(report.Notes, 0, note)
}

// advance returns the position after an entry has been applied at p.
func advance(p store.Position, entry *raft.Log) store.Position {
	p.Index = entry.Index
	p.Term = entry.Term
	if entry.Type == raft.LogConfiguration {
		p.Configuration = entry.Data
		p.ConfigurationIndex = entry.Index
	}
	if entry.Type == raft.LogCommand {
		p.Epochs = p.Epochs.Pass(entry.Index, entry.Term, entry.Data)
	}
	return p
}

// checkpoint writes a machine that has applied the log up to p to its state file.
func checkpoint(s *store.Store, machine *task.Machine, p store.Position) error {
	if p.Index == s.Position().Index {
		return nil
	}
	return commit(s, machine, p)
}

// commit is like checkpoint, even if the state file is already at p.
func commit(s *store.Store, machine *task.Machine, p store.Position) error {
	machine.Freeze()
	for !machine.Capture(math.MaxInt32) {
	}
	return s.Commit(machine.Frozen(), p)
}

// ensureIdentity writes a new identity if the directory's identity is missing or corrupt.
func ensureIdentity(dataDir, nodeID string) (err error) {
	release, err := store.Hold(dataDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, release()) }()
	_, ok, err := store.LoadIdentity(dataDir)
	if err != nil && !errors.Is(err, store.ErrCorrupt) {
		return err
	}
	if err == nil && ok {
		return nil
	}
	if !identity.ValidNodeID(nodeID) {
		return fmt.Errorf("%w: the directory has no member identity: specify the node ID", ErrRefused)
	}
	incarnation, err := identity.NewIncarnation()
	if err != nil {
		return err
	}
	return store.SaveIdentity(dataDir, store.Identity{NodeID: nodeID, Incarnation: incarnation})
}
