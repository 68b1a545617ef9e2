package offline

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/store"
)

// Repair builds a consistent state from the readable parts of a stopped member's damaged files (see
// store.Repair). It then makes the member the only member of a new cluster (see Recover), so that
// the old cluster's members never mistake the repaired state for theirs. Use it only on the last
// copy of a state.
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
	report, err := store.Repair(ctx, store.Options{Dir: dataDir, Logger: logger, Now: time.Now})
	if err != nil {
		return nil, done, err
	}
	err = Recover(dataDir, address, logger, func(r Recovery) error {
		done = r
		return nil
	})
	if err != nil {
		return report, done, fmt.Errorf("the state is repaired, but is not yet a new cluster: %w", err)
	}
	report.LiveTasks = done.LiveTasks // as of the end of the log, rather than the checkpoint
	return report, done, errors.Join(store.ClearDiverged(dataDir), report.Save())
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
