package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/raftfsm/offline"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/disk"
)

// Report receives the reason why a stopped member's repair waits.
type Report func(reason string)

// Resume continues the repair for which Watch has asked to stop the node. Unless it returns an
// error, the member can be started again.
func (r *Repairer) Resume(ctx context.Context) error {
	restart := r.restart
	r.restart = nil
	if restart.vanished {
		if err := cmp.Or(disk.MakeDirs(r.Dir), store.MarkOwned(r.Dir)); err != nil {
			return err
		}
		// It has nothing left to lose, and its join will replace the old member.
		return r.setAside(restart.clusterID, restart.problem, func() error { return nil })
	}

	defer r.dropCopy()
	release, err := store.Hold(r.Dir)
	if err != nil {
		return err
	}
	log, err := r.readLog(ctx)
	if err == nil {
		err = r.swapState(log, restart.problem)
	}
	if err != nil { // the member could run before, so it is better off running while it tries again
		r.Logger.Warn("self-repair: starting with the old state file", "because", err)
		r.backoff.fail(err, time.Minute)
	}
	return release()
}

// Repair repairs a member that cannot start because of damage, and requires Config.Probe. It waits
// for as long as the other members cannot help. It returns an error if ctx is done first, or if it
// must not repair the member.
func (r *Repairer) Repair(ctx context.Context, damage error, report Report) error {
	clusterID, err := r.repairState(ctx, damage, report)
	if errors.Is(err, errLogIsLost) {
		return r.rebuild(ctx, clusterID, store.ProblemOf(damage), report)
	}
	return err
}

// TryRepairState replaces the damaged state file of a member that may still be able to start. It
// therefore neither waits for the other members, who may need this one, nor leaves the cluster.
func (r *Repairer) TryRepairState(ctx context.Context, damage error) {
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	_, _ = r.repairState(ctx, damage, func(string) { giveUp() }) // the start finds what remains
}

// errLogIsLost means that the member no longer knows what it has acknowledged or how it has voted.
var errLogIsLost = errors.New("the log, the vote or the identity is damaged")

// stoppedLog describes the intact log of a stopped member.
type stoppedLog struct {
	store.Identity
	first uint64 // index of the first entry
}

// readLog verifies the identity, the log and the vote. With errLogIsLost, it still returns the
// identity if that is intact. The caller must hold the directory's lock.
func (r *Repairer) readLog(ctx context.Context) (log stoppedLog, err error) {
	var known bool
	log.Identity, known, err = store.LoadIdentity(r.Dir)
	if known && log.NodeID != r.NodeID {
		return log, fmt.Errorf("%w: it belongs to %q, not %q", identity.ErrOtherNode, log.NodeID, r.NodeID)
	}
	if known {
		log.first, err = store.ScrubStoppedLog(ctx, r.Dir)
	}
	if err != nil && !store.IsDamage(err) {
		return log, err
	}

	// After a snapshot, the log can be empty. Only the state file then knew where it ends. An
	// interrupted rebuild may have moved any of the files.
	rebuilding, asideErr := store.SettingAside(r.Dir)
	if err != nil || log.first == 0 || rebuilding {
		return log, errLogIsLost
	}
	return log, asideErr
}

// repairState replaces the state file, unless it returns errLogIsLost. It also returns the member's
// cluster ID, if that is known.
func (r *Repairer) repairState(ctx context.Context, damage error, report Report) (_ string, err error) {
	if err := cmp.Or(r.checkInterval(), offline.Finished(r.Dir)); err != nil {
		return "", err
	}
	r.Logger.Error("this member's files are damaged; repairing them before its start", "error", damage)

	release, err := r.hold()
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, release()) }()

	log, err := r.readLog(ctx)
	if err != nil {
		return log.ClusterID, err
	}
	continuesLog := func(c *stateCopy) error {
		return c.continues(string(identity.ServerID(log.Identity)), log.first)
	}

	defer r.dropCopy()
	err = r.retry(ctx, report, func() error {
		found, err := r.findCluster(ctx, log.ClusterID)
		if err != nil {
			return err
		}
		return r.fetchCopy(ctx, found.id, found.addresses, continuesLog)
	})
	if err != nil {
		return log.ClusterID, err
	}
	return log.ClusterID, r.swapState(log, store.ProblemOf(damage))
}

// swapState makes r.copy the state file. The caller must hold the directory's lock.
func (r *Repairer) swapState(log stoppedLog, problem string) error {
	if err := r.copy.continues(string(identity.ServerID(log.Identity)), log.first); err != nil {
		return err
	}

	note := store.RepairNote{Action: replacedState, Problem: problem}
	r.recordIntent(note)
	if err := disk.MoveDurably(r.copy.path, store.Dir(r.Dir).State()); err != nil {
		return err
	}
	r.recordApplied(note)
	return store.SetDamageMark(r.Dir, nil)
}

// rebuild does what 'rowlock cluster rebuild' does, once it has proof that the member can get an
// intact state afterward. clusterID is empty if the member does not know its cluster.
func (r *Repairer) rebuild(ctx context.Context, clusterID, problem string, report Report) error {
	clusterID, err := r.proveDonor(ctx, clusterID, report)
	if err != nil {
		return err
	}

	return r.setAside(clusterID, problem, func() error {
		return r.retry(ctx, report, func() error {
			found, err := r.findCluster(ctx, clusterID)
			if err != nil {
				return err
			}
			return r.askCluster(ctx, found, Leave)
		})
	})
}

// setAside empties the data directory for a new member of the cluster, once leave has succeeded.
func (r *Repairer) setAside(clusterID, problem string, leave func() error) error {
	note := store.RepairNote{Action: rebuilt, Problem: problem}
	_, err := offline.Rebuild(r.Dir, r.NodeID, clusterID, func(member offline.Rebuilding) error {
		if err := leave(); err != nil {
			return err
		}

		// The directory of an interrupted 'rowlock cluster rebuild' belongs to the operator.
		aside := filepath.Base(member.Aside)
		resumes, err := store.SettingAside(r.Dir)
		if !resumes || (r.last != nil && r.last.Aside == aside) {
			note.Aside = aside
		}
		r.recordIntent(note)
		return err
	})
	if err == nil {
		r.recordApplied(note)
	}
	return err
}

// proveDonor waits until the member could leave its cluster, and another member has sent an intact
// state that fits on the disk. It returns the cluster's ID.
func (r *Repairer) proveDonor(ctx context.Context, clusterID string, report Report) (_ string, err error) {
	release, err := r.hold()
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, release()) }()

	defer r.dropCopy()
	var found cluster
	err = r.retry(ctx, report, func() (err error) {
		if found, err = r.findCluster(ctx, clusterID); err != nil {
			return err
		}
		if err := r.checkOwnCluster(found, clusterID != ""); err != nil {
			return err
		}
		if err := r.askCluster(ctx, found, checkCanLeave); err != nil {
			return err
		}
		return r.fetchCopy(ctx, found.id, found.addresses, func(*stateCopy) error { return nil })
	})
	return found.id, err
}

// hold locks the data directory, and deletes the copies that a killed repair may have left.
func (r *Repairer) hold() (release func() error, err error) {
	release, err = store.Hold(r.Dir)
	if err != nil {
		return nil, err
	}
	if err := store.RemoveTemporary(r.Dir); err != nil {
		return nil, errors.Join(err, release())
	}
	return release, nil
}

// retry calls attempt until it succeeds or ctx is done.
func (r *Repairer) retry(ctx context.Context, report Report, attempt func() error) error {
	for {
		err := attempt()
		if err == nil {
			return nil
		}
		if ctx.Err() == nil {
			report("its files are damaged, and " + r.waiting(err))
		}
		if sleep.For(ctx, pollInterval) != nil {
			return ctx.Err()
		}
	}
}
