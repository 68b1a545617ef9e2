package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/raftfsm/identity"
	"github.com/rowlock/rowlock/raftfsm/setaside"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// Recovery describes the member that Recover turns into a new cluster.
type Recovery struct {
	NodeID, ClusterID, NewClusterID string
	// Members are the node IDs in this member's last configuration. All other members are dropped.
	Members []string
	// LastIndex and LastTerm identify the end of the log. Later entries on other members are lost.
	LastIndex, LastTerm uint64
	LiveTasks           uint64
	Timeline            uint64
	// Suspension is the reason why the new cluster starts suspended, or empty if it does not.
	Suspension string
}

// unfinishedRecovery keeps a server from starting with a suspension that its log does not explain.
const unfinishedRecovery = "its recovery was interrupted: repeat 'rowlock cluster recover'"

// Recover makes a stopped member the only member of a new cluster, which keeps the member's state.
// It is for use after a majority of the old cluster has been lost permanently. confirm is called
// before the change, and an error from confirm cancels the recovery. Damaged files are refused,
// because no member could copy them.
//
// The new cluster has a new cluster ID, so an old member that returns cannot connect until the old
// member's data directory is removed. Acknowledged writes that had not reached this member are
// lost, and uncommitted entries at the end of its log are kept. Task IDs and fencing tokens advance
// past any value that the lost members could have issued. The new cluster is suspended, because
// tasks that have finished may be pending again.
func Recover(ctx context.Context, dataDir, address string, logger *slog.Logger, confirm func(Recovery) error) error {
	if err := Finished(dataDir); err != nil {
		return err
	}
	report, err := store.CheckDir(ctx, dataDir, store.CheckOptions{})
	if err != nil {
		return err
	}
	if damage := report.Damage(); damage != nil {
		return fmt.Errorf("%w: this member's files are damaged (%s): recover another survivor, restore a backup, "+
			"or recover what is readable: rowlock check --repair --data-dir %s", ErrRefused, damage, advice.ShellWord(dataDir))
	}

	return newCluster(dataDir, address, logger, func(r *Recovery) error {
		r.Suspension = "recovered from member " + r.NodeID
		return confirm(*r)
	})
}

// newCluster is like Recover, but suspends the cluster only if confirm sets Recovery.Suspension.
func newCluster(dataDir, address string, logger *slog.Logger, confirm func(*Recovery) error) (err error) {
	options := store.Options{Dir: dataDir, Logger: logger, Now: time.Now}
	s, err := store.Open(options)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := Finished(dataDir); err != nil {
		return err
	}
	id, ok, err := store.LoadIdentity(dataDir)
	if err != nil {
		return err
	}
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
	r := Recovery{NodeID: id.NodeID, ClusterID: id.ClusterID, LastIndex: p.Index, LastTerm: p.Term}
	var members raft.Configuration
	if len(p.Configuration) > 0 {
		members = raft.DecodeConfiguration(p.Configuration)
	}
	end, err := r.read(log, p, machine, &members)
	if err != nil {
		return err
	}
	r.LiveTasks = machine.View().LiveTasks()
	r.Timeline = machine.View().Timeline().ID
	if !ok || r.LastIndex == 0 {
		return fmt.Errorf("%w: the data directory holds no state to recover", ErrRefused)
	}
	own := ""
	former := "" // former is the address found by node ID, in case the identity was lost and recreated
	for _, m := range members.Servers {
		r.Members = append(r.Members, identity.NodeOf(m.ID))
		switch {
		case m.ID == identity.ServerID(id):
			own = string(m.Address)
		case identity.NodeOf(m.ID) == id.NodeID:
			former = string(m.Address)
		}
	}
	address = cmp.Or(address, own, former)
	if address == "" {
		return fmt.Errorf("%w: this member is not in the cluster configuration: specify its Raft address", ErrRefused)
	}
	if r.NewClusterID, err = identity.NewClusterID(); err != nil {
		return err
	}
	if err := confirm(&r); err != nil {
		return err
	}
	if r.Suspension != "" && end != nil { // without an end, the restore in the log suspends the cluster
		p = *end
		if err := suspend(dataDir, s, machine, p, r.Suspension); err != nil {
			return err
		}
	}
	if err := preventReplay(dataDir, log, p); err != nil {
		return err
	}
	// Write the entries before the identity. After a crash between the two, Recover can be run again.
	alone := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: identity.ServerID(id), Address: raft.ServerAddress(address)}}}
	if err := log.StoreLogs(r.entries(alone, machine.View().FeatureLevel())); err != nil {
		return err
	}
	id.ClusterID = r.NewClusterID
	id.Standby = false
	if err := store.SaveIdentity(dataDir, id); err != nil {
		return err
	}
	if why, _, err := store.Divergence(dataDir); err != nil || why != unfinishedRecovery {
		return err
	}
	return store.ClearDiverged(dataDir)
}

// suspend writes the state at position p with a suspension. No entry leads to that state, so the
// directory is first marked as diverged.
func suspend(dataDir string, s *store.Store, machine *task.Machine, p store.Position, why string) error {
	_, diverged, err := store.Divergence(dataDir)
	if err == nil && !diverged {
		err = store.MarkDiverged(dataDir, unfinishedRecovery)
	}
	if err != nil {
		return err
	}
	machine.PrepareRecovery(why)
	return commit(s, machine, p)
}

// preventReplay deletes entry 1 if the state does not follow from the log, as after a repair. A
// joining member then receives a snapshot, instead of computing a different state from the log. The
// next append makes the deletion durable.
func preventReplay(dataDir string, log *store.LogStore, p store.Position) error {
	if _, diverged, err := store.Divergence(dataDir); err != nil || !diverged || p.Index == 0 {
		return err
	}
	if first, err := log.FirstIndex(); err != nil || first != 1 {
		return err
	}
	return log.DeleteRange(1, 1)
}

// entries returns the first entries of the new cluster: its configuration and, if the feature level
// allows, a command that advances the counters past any value that lost entries may have issued.
func (r *Recovery) entries(alone raft.Configuration, level uint32) []*raft.Log {
	now := time.Now()
	list := []*raft.Log{{
		Index: r.LastIndex + 1, Term: r.LastTerm, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(alone), AppendedAt: now,
	}}
	c := &task.AdvanceCounters{Spare: task.SpareIDs, Now: now.UnixMicro()}
	if level >= task.LevelClockIDs {
		// The leader raises the IDs. This entry has no time, so IDs that it raised would seem to
		// have been ahead since the last entry.
		c.Least.LastToken = task.Counters{}.After(c.Now, c.Now).LastToken
		c.Now = 0
	}
	if level < task.LevelOf(c) {
		return list
	}
	return append(list, &raft.Log{
		Index: r.LastIndex + 2, Term: r.LastTerm, Type: raft.LogCommand, Data: task.AppendCommand(task.AppendHeader(nil, task.Header{Timeline: task.AnyTimeline}), c), AppendedAt: now,
	})
}

// read replays the log after position p to find its end, the last configuration and the feature
// level. The state file may be many entries behind in all three. It returns the position that
// machine has reached, or nil if a restore in the log replaces its state.
func (r *Recovery) read(
	log *store.LogStore, p store.Position, machine *task.Machine, members *raft.Configuration,
) (*store.Position, error) {
	first, firstErr := log.FirstIndex()
	last, lastErr := log.LastIndex()
	if err := errors.Join(firstErr, lastErr); err != nil {
		return nil, err
	}
	// Commands after a restore entry apply to the restored state, and are skipped here. The
	// machine's feature level then stops advancing, but is already high enough for
	// Recovery.entries, because a restore requires LevelFeatures.
	replaced := false
	for i := max(first, p.Index+1); i <= last; i++ {
		var entry raft.Log
		if err := log.GetLog(i, &entry); err != nil {
			return nil, err
		}
		switch {
		case entry.Type == raft.LogConfiguration:
			*members = raft.DecodeConfiguration(entry.Data)
		case entry.Type == raft.LogCommand && !replaced:
			_, effects, err := setaside.Apply(machine, &entry, false)
			if panicked, ok := errors.AsType[*setaside.PanicError](err); ok {
				return nil, refusePanic(panicked)
			}
			if err != nil && !errors.Is(err, task.ErrRestored) {
				return nil, fmt.Errorf("apply entry %d: %w", i, err)
			}
			replaced = effects.Image.Timeline != 0
		}
		r.LastIndex = entry.Index
		r.LastTerm = entry.Term
		p = advance(p, &entry)
	}
	if replaced {
		return nil, nil //nolint:nilnil // see above
	}
	return &p, nil
}
