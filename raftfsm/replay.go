package raftfsm

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/raftfsm/setaside"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/logarchive"
	"github.com/rowlock/rowlock/task"
)

// ReplayConfig configures Replay. Fields with a zero value take their documented defaults.
type ReplayConfig struct {
	// Plan selects the archives to replay, and Bucket holds them.
	Plan   logarchive.Plan
	Bucket bucket.Bucket
	Keys   archive.Keys
	// Dir is the directory in which the state file is created. It must be empty or not exist.
	Dir string
	// SupportedLevel is the highest feature level that the replay accepts. Default
	// task.SupportedLevel.
	SupportedLevel uint32
	// Bytes is the size of the changes that triggers a write to the state file. Default 8 MiB.
	Bytes int
	// Pace throttles a replay that runs inside a serving member; see replayPace. It may be nil.
	Pace *disk.Pacer
	// Unpacking receives the progress of unpacking the full backup, in bytes. It may be nil.
	Unpacking func(done, total int64)
	// Progress periodically receives the index of the last applied entry. It may be nil.
	Progress func(index uint64)
	// Hashes maps log indexes to the state hashes that the replay must reproduce, in manifest
	// format. They come from later full backups.
	Hashes map[uint64]string
	// Check enables a check of all invariants of the final state.
	Check bool
	// SetAside, if not nil, receives the commands that panic, and the replay continues without
	// those commands. It also receives the later commands that the omission affects. If SetAside is
	// nil, a panic ends the replay with a *setaside.PanicError.
	SetAside *os.File
	// Logger is required.
	Logger *slog.Logger
}

// Replayed describes the state that a replay produced.
type Replayed struct {
	Path      string // path of the state file
	Position  store.Position
	StateTime time.Time
	Hash      uint64 // state hash
	LiveTasks uint64
	Level     uint32 // feature level
	Entries   uint64 // number of entries applied after the full backup
	// Verified is the last index at which the replayed state's hash matched the hash of the
	// cluster's majority. It is 0 if the log had no such hash.
	Verified uint64
	// SetAside describes what was written to ReplayConfig.SetAside.
	SetAside setaside.Summary
	// Audit is the state's audit log, newest record first.
	Audit []task.AuditRecord
}

var (
	// ErrReplay means that replaying the archives does not reproduce the cluster's state.
	ErrReplay = errors.New("the replayed state differs from the cluster's")
	// ErrTimelineEnds means that a restore ended the timeline before the target. It wraps ErrReplay.
	ErrTimelineEnds = fmt.Errorf("%w: a restore ends the timeline at this point: choose an earlier target", ErrReplay)
)

// FullBackupError means that a replay could not load its full backup, and so applied no entry.
type FullBackupError struct {
	Name string // the object name of the backup
	Err  error
}

func (e *FullBackupError) Error() string { return e.Name + ": " + e.Err.Error() }

func (e *FullBackupError) Unwrap() error { return e.Err }

// Replay reconstructs the state at a point in time. It unpacks a full backup and applies the
// archived log entries after it, as a member would. It verifies the state against the hashes that
// the members recorded in the log. It needs as much memory as a member with that state.
//
// If the log cannot be replayed to the target, Replay returns the error together with a description
// of the last good state, which has no Path.
//
// Errors include archive errors such as archive.ErrDamaged, logarchive.ErrGap,
// logarchive.ErrDiverged, ErrReplay, store.ErrNotEmpty, task.ErrNewerLevel and write errors. After
// an error, the contents of the directory are unusable.
func Replay(ctx context.Context, c ReplayConfig) (r Replayed, err error) {
	setDefault(&c.SupportedLevel, task.SupportedLevel)
	setDefault(&c.Bytes, 8<<20)
	if err := emptyDir(c.Dir); err != nil {
		return r, err
	}
	if err := store.MarkOwned(c.Dir); err != nil {
		return r, err
	}
	if c.SetAside == nil {
		return replayOnce(ctx, c, nil, nil)
	}
	aside := &setaside.Replay{Applied: true}
	err = aside.Run(func() error {
		if err := errors.Join(os.RemoveAll(store.Dir(c.Dir).State()), c.SetAside.Truncate(0)); err != nil {
			return err
		}
		file := bufio.NewWriter(io.NewOffsetWriter(c.SetAside, 0))
		if r, err = replayOnce(ctx, c, aside, file); err != nil {
			return err
		}
		return errors.Join(file.Flush(), c.SetAside.Sync())
	})
	r.SetAside = aside.Summary()
	return r, err
}

// replayOnce makes one pass over the archives. If aside is not nil, the entries are applied through
// aside, which writes the commands that it sets aside to file.
func replayOnce(ctx context.Context, c ReplayConfig, aside *setaside.Replay, file io.Writer) (r Replayed, err error) {
	if err := unpackFull(ctx, c); err != nil {
		return r, &FullBackupError{Name: c.Plan.Full.Name, Err: err}
	}
	s, err := store.Open(store.Options{Dir: c.Dir, Logger: c.Logger, Now: time.Now, SupportedLevel: c.SupportedLevel})
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	p := &replayer{config: c, store: s, target: c.Plan.Target, hashes: checksums{}, aside: aside, file: file}
	if err := p.load(); err != nil {
		return r, &FullBackupError{Name: c.Plan.Full.Name, Err: err}
	}
	if err := p.run(ctx); err != nil {
		return p.reachedState(), err
	}
	return p.finish()
}

// emptyDir creates dir if necessary, and returns an error unless it is empty.
func emptyDir(dir string) error {
	if err := disk.MkdirAll(dir); err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	if err == nil && len(entries) > 0 {
		err = fmt.Errorf("%w: %s: use an empty directory", store.ErrNotEmpty, dir)
	}
	return err
}

// unpackFull extracts the state file from the full backup and verifies it.
func unpackFull(ctx context.Context, c ReplayConfig) (err error) {
	o, err := c.Bucket.Open(ctx, c.Plan.Full.Name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, o.Close()) }()
	a, err := archive.Open(o, o.Size(), c.Keys)
	if err != nil {
		return err
	}
	path := store.Dir(c.Dir).State()
	paced := func(body io.Reader) io.Reader { return disk.Paced(ctx, body, c.Pace) }
	if err := a.UnpackThrough(ctx, path, c.Unpacking, paced); err != nil {
		return err
	}
	p, err := store.PrepareImage(path)
	if m := a.Manifest(); err == nil && (p.Index != m.Index || p.Term != m.Term) {
		err = fmt.Errorf("%w: the state file is at entry %d of term %d, but its manifest says %d of term %d",
			ErrReplay, p.Index, p.Term, m.Index, m.Term)
	}
	return err
}

// replayer applies archived entries to a state machine.
type replayer struct {
	config   ReplayConfig
	store    *store.Store
	target   logarchive.Target
	machine  *task.Machine
	position store.Position
	hashes   checksums
	aside    *setaside.Replay // nil unless commands may be set aside
	file     io.Writer        // receives the commands that are set aside
	result   Replayed
	now      task.Time // state time at position
	reached  bool      // whether the target has been reached
	failed   bool      // an entry failed, so machine no longer corresponds to position
}

// load loads the full backup's state and verifies its hash.
func (p *replayer) load() (err error) {
	if p.machine, p.position, err = p.store.Load(); err != nil {
		return err
	}
	p.machine.KeepEvents(0, p.position.Index)
	if want, own := p.config.Plan.Manifest.Hash, archive.HashText(p.machine.Hash()); want != "" && want != own {
		return fmt.Errorf("%w: the full backup's state has the hash %s, but its manifest says %s", ErrReplay, own, want)
	}
	p.now = p.machine.Now()
	p.reached = p.target.Index != 0 && p.position.Index >= p.target.Index
	return nil
}

// run applies the log up to the target.
func (p *replayer) run(ctx context.Context) error {
	chain := logarchive.NewChain(p.config.Bucket, p.config.Plan.Segments, logarchive.LinkOf(p.config.Plan.Manifest), p.config.Keys)
	pace := replayPace{pacer: p.config.Pace, start: time.Now(), from: p.now}
	for !p.reached {
		entries, _, err := chain.Next(ctx)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		for _, e := range entries {
			if p.pastTarget(e) {
				p.reached = true
				p.warnOfJump(e)
				break
			}
			if err := p.step(e); err != nil {
				return fmt.Errorf("apply entry %d: %w", e.Index, err)
			}
			if err := pace.wait(ctx, len(e.Data), p.now); err != nil {
				return err
			}
			p.reached = e.Index == p.target.Index
			if p.reached {
				break
			}
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if p.config.Progress != nil {
			p.config.Progress(p.position.Index)
		}
	}
	if p.target.Index > p.position.Index {
		return fmt.Errorf("%w: the archives end at index %d", logarchive.ErrNotCovered, p.position.Index)
	}
	return nil
}

// pastTarget reports whether an entry's timestamp is later than the target time.
func (p *replayer) pastTarget(e logarchive.Entry) bool {
	if p.target.Time.IsZero() || e.Type != raft.LogCommand {
		return false
	}
	h, err := task.ReadHeader(e.Data)
	return err == nil && h.Time > p.target.Time.UnixMicro()
}

// warnOfJump warns if the first entry past the target time was written by a clock that was ahead.
// Later entries may then precede the target in real time.
func (p *replayer) warnOfJump(e logarchive.Entry) {
	h, err := task.ReadHeader(e.Data)
	if at := time.UnixMicro(h.Time); (err == nil && at.Sub(p.config.Plan.Covers.To.Time) > ClockAlarm) || time.Until(at) > ClockAlarm {
		p.config.Logger.Warn("the cluster's clock jumped ahead before the target time, so later changes are missing: use --to-index to get them",
			"state_time", time.UnixMicro(p.now).UTC(), "next_index", e.Index, "next_time", at.UTC())
	}
}

// step applies an entry, and verifies the resulting state if its hash is known. After an error, the
// position is unchanged but the machine is unusable.
func (p *replayer) step(e logarchive.Entry) error {
	before := p.position
	p.position.Index = e.Index
	p.position.Term = e.Term
	err := p.applyEntry(e)
	if want, known := p.config.Hashes[e.Index]; err == nil && known {
		if own := archive.HashText(p.machine.Hash()); own != want {
			err = fmt.Errorf("%w: its hash is %s, but the full backup at that index has %s", ErrReplay, own, want)
		}
	}
	if err != nil {
		p.position = before
		p.failed = true
		return err
	}
	p.result.Entries++
	p.now = p.machine.Now()
	return nil
}

// applyEntry applies an entry of any type, as a member would.
func (p *replayer) applyEntry(e logarchive.Entry) error {
	switch e.Type {
	case raft.LogConfiguration:
		p.position.Configuration = e.Data
		p.position.ConfigurationIndex = e.Index
	case raft.LogCommand:
		return p.apply(e)
	default: // raft's internal entries do not change the state
	}
	return nil
}

// applyCommands applies a command entry to the machine.
func (p *replayer) applyCommands(l *raft.Log) (effects task.Effects, err error) {
	if p.aside == nil {
		_, effects, err = setaside.Apply(p.machine, l, false)
		return effects, err
	}
	if effects, err = p.aside.Apply(p.machine, l, p.file); p.aside.Changed() {
		effects.Checksums = nil
		p.config.Hashes = nil // these hashes describe a state that includes the omitted command
	}
	return effects, err
}

func (p *replayer) apply(e logarchive.Entry) error {
	effects, err := p.applyCommands(&raft.Log{Index: e.Index, Term: e.Term, Data: e.Data})
	switch {
	case errors.Is(err, task.ErrNewerLevel):
		return err
	case errors.Is(err, task.ErrRestored): // the members skipped this entry too
		return nil
	case err != nil:
		return fmt.Errorf("%w: %w", ErrReplay, err)
	case effects.Image.Timeline != 0:
		return ErrTimelineEnds
	}
	if len(effects.Checksums) > 0 {
		p.hashes.add(Checksum{Index: e.Index, Hash: p.machine.Hash()})
	}
	for _, verdict := range effects.Checksums {
		own, known := hashAt(p.hashes.list(), verdict.Agreed)
		if !known {
			continue
		}
		if own != verdict.Hash {
			return fmt.Errorf("%w: after entry %d its hash is %016x, the majority's was %016x", ErrReplay, verdict.Agreed, own, verdict.Hash)
		}
		p.result.Verified = verdict.Agreed
	}
	if p.machine.DirtyBytes() < p.config.Bytes {
		return nil
	}
	return p.checkpoint()
}

// checkpoint writes the changes to the state file and releases their memory.
func (p *replayer) checkpoint() error {
	p.machine.Freeze()
	for !p.machine.Capture(captureStep) {
	}
	if err := p.store.Commit(p.machine.Frozen(), p.position); err != nil {
		return err
	}
	p.machine.Committed(p.config.Bytes)
	return nil
}

// finish makes the state durable and describes it.
func (p *replayer) finish() (Replayed, error) {
	if p.config.Check {
		if broken := p.machine.Check(1); len(broken) > 0 {
			return p.reachedState(), fmt.Errorf("%w: an invariant is violated after entry %d: %s", ErrReplay, p.position.Index, broken[0])
		}
	}
	if err := p.checkpoint(); err != nil {
		return Replayed{}, err
	}
	r := p.reachedState()
	r.Path = store.Dir(p.config.Dir).State()
	r.Level = p.machine.FeatureLevel()
	r.Audit = p.machine.AuditBefore(0, math.MaxInt32)
	return r, nil
}

// reachedState describes the state after the last entry that was applied successfully.
func (p *replayer) reachedState() Replayed {
	r := p.result
	r.Position = p.position
	r.StateTime = time.UnixMicro(p.now).UTC()
	if !p.failed {
		r.Hash = p.machine.Hash()
		r.LiveTasks = p.machine.LiveTasks()
	}
	return r
}
