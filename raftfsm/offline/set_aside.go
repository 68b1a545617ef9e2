package offline

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/raftfsm/setaside"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/task"
)

// A command that makes the state machine panic stops a member at every start, because the member
// applies its log again. To set the command aside is to save it in a file, for the operator, and to
// continue without it.
//
// The job first replays the log in memory to find such commands (plan), and asks for confirmation.
// It then takes one of two sequences of durable steps:
//
//   - If no leader has applied the command, nothing depends on it. The job rewrites the log without
//     it, and the member stays in its cluster.
//   - With NewCluster, the job saves the replayed state, deletes the log and forms a new cluster.
//     The directory is marked as diverged meanwhile, so that the member cannot start and bring that
//     state into its old cluster.

// unfinishedSetAside is the text with which a data directory is marked as diverged during a
// set-aside with NewCluster, when the member's state may already differ from that of its cluster. A
// later run that finds this text resumes the job.
const unfinishedSetAside = "setting commands aside was interrupted: repeat 'rowlock cluster set-aside --new-cluster'"

// SetAside moves the commands that panic from the log of a stopped member to a file. Package
// setaside explains why members that do this independently remain identical.
type SetAside struct {
	DataDir string
	// NewCluster permits setting aside a command that a leader has applied. The member becomes the
	// only member of a new cluster, as with Recover.
	NewCluster bool
	// Confirm is called before anything is changed. An error cancels the operation.
	Confirm func(SetAsideReport) error
	Logger  *slog.Logger

	afterStep func() error // lets tests stop after each durable step
}

// SetAsideReport describes the result of SetAside.
type SetAsideReport struct {
	setaside.Summary

	// File is the path of the file that holds the commands, or empty if no command panics. The
	// file's name includes a digest of its content.
	File string `json:"file,omitempty"`
	// LastIndex and LastTerm identify the end of the member's log.
	LastIndex uint64 `json:"last_index"`
	LastTerm  uint64 `json:"last_term"`
	// NewClusterID is set if the member formed a new cluster.
	NewClusterID string `json:"new_cluster_id,omitempty"`
}

// Run sets the commands aside. It is idempotent: after a crash, run it again.
//
// It returns ErrRefused if a leader has applied the entry that panics and NewCluster is not set, or
// if omitting commands does not avoid the panic.
func (o SetAside) Run(ctx context.Context) (SetAsideReport, error) {
	job := &setAsideJob{SetAside: o, replay: setaside.Replay{Applied: o.NewCluster}}
	changed, err := job.changeFiles(ctx)
	if errors.Is(err, setaside.ErrCannotSetAside) {
		err = fmt.Errorf("%w: %w", ErrRefused, err)
	}
	if err == nil && changed && o.NewCluster {
		err = job.runSteps(job.formCluster, job.clearDiverged)
	}
	return job.report, err
}

// setAsideJob is one run of SetAside.
type setAsideJob struct {
	SetAside

	store  *store.Store
	log    *store.LogStore
	replay setaside.Replay
	report SetAsideReport

	// The results of the latest pass over the log.
	machine  *task.Machine
	position store.Position
	file     bytes.Buffer // the content of report.File
}

// changeFiles does the part of the job that requires the data directory's lock.
func (j *setAsideJob) changeFiles(ctx context.Context) (changed bool, err error) {
	options := store.Options{Dir: j.DataDir, Logger: j.Logger, Now: time.Now}
	if j.store, err = store.Open(options); err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, j.store.Close()) }()

	mark, _, err := store.Divergence(j.DataDir)
	if err := errors.Join(err, Finished(j.DataDir)); err != nil {
		return false, err
	}
	resuming := mark == unfinishedSetAside
	if resuming && !j.NewCluster {
		return false, fmt.Errorf("%w: %s", ErrRefused, mark)
	}

	if j.log, err = store.OpenLog(options); err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, j.log.Close()) }()

	if err := j.plan(ctx); err != nil {
		return false, err
	}
	if !j.replay.Changed() && !resuming {
		return false, nil // no command panics
	}

	if err := j.Confirm(j.report); err != nil {
		return false, err
	}
	if j.NewCluster {
		return true, j.runSteps(j.writeFile, j.markDiverged, j.checkpoint, j.dropLog)
	}
	return true, j.runSteps(j.writeFile, j.rewriteLog)
}

// runSteps runs durable steps in order, and stops at the first error.
func (j *setAsideJob) runSteps(steps ...func() error) error {
	for _, step := range steps {
		err := step()
		if err == nil && j.afterStep != nil {
			err = j.afterStep()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// plan replays the log in memory and fills in the report.
func (j *setAsideJob) plan(ctx context.Context) error {
	if _, err := j.log.Reconcile(j.store.Position()); err != nil {
		return err
	}

	var firstPanic *setaside.PanicError
	err := j.replay.Run(func() error {
		err := j.pass(ctx)
		if firstPanic == nil {
			firstPanic, _ = errors.AsType[*setaside.PanicError](err)
		}
		return err
	})

	j.report = SetAsideReport{
		Summary:   j.replay.Summary(),
		LastIndex: j.position.Index,
		LastTerm:  j.position.Term,
	}
	if firstPanic != nil {
		digest := sha256.Sum256(j.file.Bytes())
		name := fmt.Sprintf("entry-%d-%x.jsonl", firstPanic.Index, digest[:4])
		j.report.File = filepath.Join(store.Dir(j.DataDir).SetAsideCommands(), name)
	}
	return err
}

// pass loads the state file and applies the rest of the log to it.
func (j *setAsideJob) pass(ctx context.Context) (err error) {
	j.file.Reset()
	j.machine = nil // release the previous pass's state before loading another
	if j.machine, j.position, err = j.store.Load(); err != nil {
		return err
	}
	last, err := j.log.LastIndex()
	if err != nil {
		return err
	}

	// evidence looks in later entries for signs that a leader applied the first omitted command.
	var evidence *setaside.Evidence // nil until a command has been set aside
	restored := false
	for j.position.Index < last {
		var entry raft.Log
		if err := errors.Join(ctx.Err(), j.log.GetLog(j.position.Index+1, &entry)); err != nil {
			return err
		}
		if err := j.checkNotApplied(evidence, &entry); err != nil {
			return err
		}
		j.advance(&entry)

		// The commands after a restore entry apply to the restored state, not to this machine.
		if entry.Type != raft.LogCommand || restored {
			continue
		}
		before := j.machine.View().Counters()
		if restored, err = j.apply(&entry); err != nil {
			return err
		}
		if evidence == nil && j.replay.Changed() {
			evidence = &setaside.Evidence{Index: entry.Index, Term: entry.Term, Before: before}
		}
	}
	return nil
}

// checkNotApplied returns ErrRefused if entry shows that a leader applied the first command that
// was set aside. Later commands may depend on that command, so only a new cluster may omit it.
func (j *setAsideJob) checkNotApplied(evidence *setaside.Evidence, entry *raft.Log) error {
	if evidence == nil || j.NewCluster {
		return nil
	}
	if applied := evidence.Applied(entry); !applied {
		return nil
	}
	return fmt.Errorf(
		"%w: %s: entry %d shows that a leader continued past it. If the other members are serving, run 'rowlock cluster rebuild' on this one. Otherwise start the version that applied the entry, or pass --new-cluster on one member",
		ErrRefused, j.replay.Summary().Panics[0], entry.Index)
}

// advance moves the position to an entry of any type.
func (j *setAsideJob) advance(entry *raft.Log) {
	j.position.Index = entry.Index
	j.position.Term = entry.Term
	if entry.Type == raft.LogConfiguration {
		j.position.Configuration = entry.Data
		j.position.ConfigurationIndex = entry.Index
	}
}

// apply applies a command entry without the commands that panic, and reports whether the entry
// restores a backup.
func (j *setAsideJob) apply(entry *raft.Log) (restores bool, err error) {
	effects, err := j.replay.Apply(j.machine, entry, &j.file)
	if err != nil && !errors.Is(err, task.ErrRestored) {
		return false, fmt.Errorf("apply entry %d: %w", entry.Index, err)
	}
	j.position.Epochs = j.position.Epochs.Pass(entry.Index, entry.Term, entry.Data)

	restores = effects.Image.Timeline != 0
	if restores && j.NewCluster {
		return false, fmt.Errorf(
			"%w: entry %d restores a backup: restore that backup into new data directories instead",
			ErrRefused, entry.Index)
	}
	return restores, nil
}

// writeFile saves the commands that were set aside. It precedes the steps that remove them.
func (j *setAsideJob) writeFile() error {
	if j.report.File == "" { // an earlier, interrupted run has already written the file
		return nil
	}
	if err := disk.MakeOwnedDirs(filepath.Dir(j.report.File)); err != nil {
		return err
	}
	return disk.WriteDurably(j.report.File, j.file.Bytes())
}

// rewriteLog replaces all changed entries in one atomic write. Indexes, terms and votes stay the
// same, so elections are unaffected.
func (j *setAsideJob) rewriteLog() error {
	changed := j.replay.Rewritten()
	first := changed[0].Index
	entries := make([]*raft.Log, j.position.Index-first+1)
	for i := range entries {
		entries[i] = new(raft.Log)
		if err := j.log.GetLog(first+uint64(i), entries[i]); err != nil {
			return err
		}
	}

	for _, entry := range changed {
		entries[entry.Index-first] = entry
	}
	return j.log.StoreLogs(entries)
}

func (j *setAsideJob) markDiverged() error {
	return store.MarkDiverged(j.DataDir, unfinishedSetAside)
}

func (j *setAsideJob) clearDiverged() error { return store.ClearDiverged(j.DataDir) }

// checkpoint writes the replayed state to the state file.
func (j *setAsideJob) checkpoint() error { return checkpoint(j.store, j.machine, j.position) }

// dropLog deletes the log, whose entries no longer lead to the state. Members that join then
// receive a snapshot instead of those entries.
func (j *setAsideJob) dropLog() error { return j.log.DeleteRange(0, j.position.Index) }

// formCluster makes the member the only member of a new cluster. That takes the directory's
// lock, so changeFiles must have returned.
func (j *setAsideJob) formCluster() error {
	j.machine = nil // release the memory, because newCluster loads its own copy of the state
	return newCluster(j.DataDir, "" /* address */, j.Logger, func(recovery *Recovery) error {
		j.report.NewClusterID = recovery.NewClusterID
		return nil
	})
}
