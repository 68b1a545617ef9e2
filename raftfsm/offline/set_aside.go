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

// unfinishedSetAside is the divergence mark of a data directory during a set-aside with NewCluster,
// when its state may already differ from that of its cluster.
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
	j := &setAsideJob{SetAside: o, replay: setaside.Replay{Applied: o.NewCluster}}
	changed, err := j.changeFiles(ctx)
	if errors.Is(err, setaside.ErrCannotSetAside) {
		err = fmt.Errorf("%w: %w", ErrRefused, err)
	}
	if err == nil && changed && o.NewCluster {
		err = j.steps(j.formCluster, func() error { return store.ClearDiverged(o.DataDir) })
	}
	return j.report, err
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
	file     bytes.Buffer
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
	if err := j.plan(ctx); err != nil || (!j.replay.Changed() && !resuming) {
		return false, err
	}
	if err := j.Confirm(j.report); err != nil {
		return false, err
	}
	if !j.NewCluster {
		return true, j.steps(j.writeFile, j.rewriteLog)
	}
	return true, j.steps(j.writeFile, func() error { return store.MarkDiverged(j.DataDir, unfinishedSetAside) }, j.checkpoint, j.dropLog)
}

func (j *setAsideJob) steps(steps ...func() error) error {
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
	var first *setaside.PanicError
	err := j.replay.Run(func() error {
		err := j.pass(ctx)
		if first == nil {
			errors.As(err, &first)
		}
		return err
	})
	j.report = SetAsideReport{Summary: j.replay.Summary(), LastIndex: j.position.Index, LastTerm: j.position.Term}
	if first != nil {
		digest := sha256.Sum256(j.file.Bytes())
		j.report.File = filepath.Join(store.Dir(j.DataDir).SetAsideCommands(), fmt.Sprintf("entry-%d-%x.jsonl", first.Index, digest[:4]))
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
	var evidence *setaside.Evidence
	restored := false // set after a restore entry, because later entries apply to the restored state
	for p := &j.position; p.Index < last; {
		var l raft.Log
		if err := errors.Join(ctx.Err(), j.log.GetLog(p.Index+1, &l)); err != nil {
			return err
		}
		if evidence != nil && !j.NewCluster && evidence.Applied(&l) {
			return fmt.Errorf("%w: %s: entry %d shows that a leader continued past it. If the other members are serving, run 'rowlock cluster rebuild' on this one. Otherwise start the version that applied the entry, or pass --new-cluster on one member",
				ErrRefused, j.replay.Summary().Panics[0], l.Index)
		}
		p.Index = l.Index
		p.Term = l.Term
		if l.Type == raft.LogConfiguration {
			p.Configuration = l.Data
			p.ConfigurationIndex = l.Index
		}
		if l.Type != raft.LogCommand || restored {
			continue
		}
		before := j.machine.Counters()
		effects, err := j.replay.Apply(j.machine, &l, &j.file)
		if err != nil && !errors.Is(err, task.ErrRestored) {
			return fmt.Errorf("apply entry %d: %w", l.Index, err)
		}
		p.Epochs = p.Epochs.Pass(l.Index, l.Term, l.Data)
		if evidence == nil && j.replay.Changed() {
			evidence = &setaside.Evidence{Index: l.Index, Term: l.Term, Before: before}
		}
		restored = effects.Image.Timeline != 0
		if restored && j.NewCluster {
			return fmt.Errorf("%w: entry %d restores a backup: restore that backup into new data directories instead", ErrRefused, l.Index)
		}
	}
	return nil
}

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
	for _, l := range changed {
		entries[l.Index-first] = l
	}
	return j.log.StoreLogs(entries)
}

func (j *setAsideJob) checkpoint() error { return checkpoint(j.store, j.machine, j.position) }

// dropLog deletes the log, whose entries no longer lead to the state. Members that join then
// receive a snapshot instead of those entries.
func (j *setAsideJob) dropLog() error { return j.log.DeleteRange(0, j.position.Index) }

func (j *setAsideJob) formCluster() error {
	j.machine = nil // release the memory, because Recover loads its own copy of the state
	return Recover(j.DataDir, "", j.Logger, func(r Recovery) error {
		j.report.NewClusterID = r.NewClusterID
		return nil
	})
}
