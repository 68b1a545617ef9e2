package repair

import (
	"context"
	"errors"

	"github.com/rowlock/rowlock/internal/base/aligned"
	"github.com/rowlock/rowlock/internal/base/sleep"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/store"
)

// restart describes the repair for which Watch has asked to stop the node.
type restart struct {
	problem   string
	clusterID string
	vanished  bool // the data directory is gone; otherwise Repairer.copy replaces the state file
}

// Watch repairs the damage that a running node finds, until ctx is done. It returns true if the
// repair needs a restart. The caller must then stop the node and call Resume.
func (r *Repairer) Watch(ctx context.Context, node *raftfsm.Node) (restart bool) {
	for sleep.For(ctx, aligned.Next(pollInterval)) == nil {
		switch damage := node.Damage(); {
		case damage == nil:
			r.finish(ctx, node)
		case damage.Files != raftfsm.DamagedFiles{}:
			healing := &healing{Repairer: r, node: node, problem: damage.Problem}
			if healing.run(ctx) {
				return true
			}
		}
	}
	return false
}

// healing is one repair of a running member. It may take several steps, one for each damaged file.
type healing struct {
	*Repairer
	node    *raftfsm.Node
	problem string

	repaired   raftfsm.DamagedFiles // the files that have had their step
	releaseLog func()               // nil unless the log is held for a copy
}

// run takes steps until the damage is gone or ctx is done, or a restart is due.
func (h *healing) run(ctx context.Context) (restart bool) {
	for ctx.Err() == nil {
		damage := h.node.Damage()
		if damage == nil || damage.Files == (raftfsm.DamagedFiles{}) { // a read may have marked it again
			break
		}

		err := h.step(ctx, damage.Files)
		if h.restart != nil {
			return true // the log stays held, because the node compacts it as it stops
		}
		if err != nil && ctx.Err() == nil {
			h.node.ReportRepair(h.waiting(err))
			_ = sleep.For(ctx, pollInterval)
		}
	}
	h.discardCopy()
	return false
}

// step repairs one of the damaged files, or returns why it cannot.
func (h *healing) step(ctx context.Context, files raftfsm.DamagedFiles) error {
	if h.repaired == (raftfsm.DamagedFiles{}) {
		if err := h.checkInterval(); err != nil {
			return err
		}
	}

	switch {
	case store.Vanished(h.Dir): // the member only seems to run: nothing that it acknowledges is durable
		return h.rejoin(ctx)
	case files.Votes:
		// Only leaving can repair a vote, and a member that runs is still worth its place.
		return errors.New("a running member cannot repair its vote, so restart it")
	case files.Identity:
		rewrite := func() error { return h.node.SetStandby(h.node.Describe().Held) }
		return h.inPlace(ctx, &h.repaired.Identity, rewroteIdentity, rewrite)
	case files.Log:
		return h.dropLog(ctx, files.State)
	}
	return h.replaceState(ctx)
}

// inPlace makes a change that needs no restart, once, and scrubs the files again.
func (h *healing) inPlace(ctx context.Context, done *bool, action string, change func() error) error {
	if *done {
		return errors.New("it " + action + ", but the damage remains")
	}
	if err := h.backoff.attempt(change); err != nil {
		return err
	}
	*done = true
	h.recordApplied(store.RepairNote{Action: action, Problem: h.problem})
	return h.node.Scrub(ctx)
}

// dropLog deletes the log's entries, which the state file includes. If that is damaged too, the
// entries may be needed to salvage it, unless another member is intact.
func (h *healing) dropLog(ctx context.Context, stateIsDamaged bool) error {
	if stateIsDamaged {
		status := h.node.Status()
		peers := h.connect(status.ClusterID)
		defer func() { _ = peers.Close() }()
		if _, err := h.findDonors(ctx, peers, otherAddresses(status)); err != nil {
			return err
		}
	}
	return h.inPlace(ctx, &h.repaired.Log, droppedLog, func() error {
		_, err := h.node.Vacuum(ctx, raftfsm.LogFile, raftfsm.VacuumOptions{Erase: true})
		return err
	})
}

// replaceState fetches a copy of the state while the member keeps voting, and then claims the
// restart at which the files are swapped.
func (h *healing) replaceState(ctx context.Context) error {
	status := h.node.Status()
	if err := checkSpare(status, true /* keepsLog */); err != nil {
		return err
	}
	continuesLog := func(c *stateCopy) error {
		first, err := h.node.FirstIndex()
		return errors.Join(err, c.continues(status.ServerID, first))
	}

	// A snapshot, a restore or an erasure may have cut the log since the copy was fetched, or new
	// tasks may need its space.
	if h.copy != nil && (continuesLog(h.copy) != nil || h.checkRoom(0) != nil) {
		h.discardCopy()
	}
	if h.copy == nil {
		h.releaseLog = h.node.HoldLog()
		h.node.ReportRepair("self-repair is fetching a copy of the state")
		if err := h.fetchCopy(ctx, status.ClusterID, otherAddresses(status), continuesLog); err != nil {
			h.discardCopy()
			return err
		}
	}
	return h.claimRestart(ctx, restart{problem: h.problem, clusterID: status.ClusterID})
}

func (h *healing) discardCopy() {
	h.dropCopy()
	if h.releaseLog != nil {
		h.releaseLog()
		h.releaseLog = nil
	}
}

// rejoin claims the restart after which a member without files is rebuilt.
func (h *healing) rejoin(ctx context.Context) error {
	status := h.node.Status()
	if err := checkSpare(status, false /* keepsLog */); err != nil {
		return err
	}
	if h.Probe == nil {
		return errors.New("it needs --join to find the other members")
	}
	return h.claimRestart(ctx, restart{problem: h.problem, clusterID: status.ClusterID, vanished: true})
}

func (h *healing) claimRestart(ctx context.Context, why restart) error {
	if err := h.node.ClaimRestart(ctx); err != nil {
		return err
	}
	h.Logger.Warn("self-repair: restarting this member")
	h.restart = &why
	return nil
}

// checkSpare returns an error if the cluster would have no quorum while this member restarts. An only
// voter that keeps its log is the exception: it cannot hand over the leadership, so its damage fails
// requests until it has restarted with a standby's state.
func checkSpare(status raftfsm.Status, keepsLog bool) error {
	self, voters := votersOf(status)
	switch {
	case len(status.Members) == 1:
		return errors.New("there is no other member")
	case voters == 1 && keepsLog:
	case self.Voter && voters < 3:
		return errors.New("a restart would cost the quorum, so add a third voter")
	}
	return nil
}

// votersOf returns this member, or the zero Member if it is not listed, and the number of voters.
func votersOf(status raftfsm.Status) (self raftfsm.Member, voters int) {
	for _, m := range status.Members {
		if m.ServerID == status.ServerID {
			self = m
		}
		if m.Voter {
			voters++
		}
	}
	return self, voters
}

func otherAddresses(status raftfsm.Status) (addresses []string) {
	for _, m := range status.Members {
		if m.ServerID != status.ServerID {
			addresses = append(addresses, m.Address)
		}
	}
	return addresses
}
