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

// A replay reconstructs the cluster's state at a point in time, outside Raft. It unpacks a full
// backup into a directory, and applies the archived log entries that follow the backup to a state
// machine of its own. Package logarchive selects the archives (Plan) and reads them (Chain).
// The target is the log index or the time at which the replay stops.
//
// A state hash is a checksum of the whole state machine. The result is compared with every state
// hash that is known:
//
//   - the hash in the manifest of the full backup (replayer.load)
//   - the hashes of later full backups (replayer.checkBackupHash)
//   - the hashes on which a majority of the members agreed, which are in the log
//     (replayer.checkAgreedHashes)

// defaultReplayBytes is the default of ReplayConfig.Bytes.
const defaultReplayBytes = 8 << 20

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
	// ErrTimelineEnds means that a restore ended the timeline before the target. A timeline is a
	// period of a cluster's history, and each restore begins a new one. The error wraps ErrReplay.
	ErrTimelineEnds = fmt.Errorf(
		"%w: a restore ends the timeline at this point: choose an earlier target", ErrReplay)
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
func Replay(ctx context.Context, config ReplayConfig) (Replayed, error) {
	setDefault(&config.SupportedLevel, task.SupportedLevel)
	setDefault(&config.Bytes, defaultReplayBytes)
	if err := emptyDir(config.Dir); err != nil {
		return Replayed{}, err
	}
	if err := store.MarkOwned(config.Dir); err != nil {
		return Replayed{}, err
	}

	if config.SetAside != nil {
		return replaySettingAside(ctx, config)
	}
	return replayOnce(ctx, config, nil /* aside */, nil /* file */)
}

// replaySettingAside replays the archives without the commands that panic. Each panic starts
// another pass, which first discards the files of the previous one.
func replaySettingAside(ctx context.Context, config ReplayConfig) (result Replayed, err error) {
	aside := &setaside.Replay{Applied: true}
	err = aside.Run(func() (err error) {
		err = os.RemoveAll(store.Dir(config.Dir).State())
		if err := errors.Join(err, config.SetAside.Truncate(0)); err != nil {
			return err
		}

		file := bufio.NewWriter(io.NewOffsetWriter(config.SetAside, 0))
		result, err = replayOnce(ctx, config, aside, file)
		if err != nil {
			return err
		}
		return errors.Join(file.Flush(), config.SetAside.Sync())
	})
	result.SetAside = aside.Summary()
	return result, err
}

// replayOnce makes one pass over the archives. If aside is not nil, the entries are applied through
// aside, which writes the commands that it sets aside to file.
func replayOnce(
	ctx context.Context, config ReplayConfig, aside *setaside.Replay, file io.Writer,
) (_ Replayed, err error) {
	if err := unpackFull(ctx, config); err != nil {
		return Replayed{}, &FullBackupError{Name: config.Plan.Full.Name, Err: err}
	}
	state, err := store.Open(store.Options{
		Dir:            config.Dir,
		Logger:         config.Logger,
		Now:            time.Now,
		SupportedLevel: config.SupportedLevel,
	})
	if err != nil {
		return Replayed{}, err
	}
	defer func() { err = errors.Join(err, state.Close()) }()

	p := &replayer{
		config: config,
		store:  state,
		target: config.Plan.Target,
		hashes: checksums{},
		aside:  aside,
		file:   file,
	}
	if err := p.load(); err != nil {
		return Replayed{}, &FullBackupError{Name: config.Plan.Full.Name, Err: err}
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
func unpackFull(ctx context.Context, config ReplayConfig) (err error) {
	object, err := config.Bucket.Open(ctx, config.Plan.Full.Name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, object.Close()) }()
	backup, err := archive.Open(object, object.Size(), config.Keys)
	if err != nil {
		return err
	}

	path := store.Dir(config.Dir).State()
	paced := func(body io.Reader) io.Reader { return disk.Paced(ctx, body, config.Pace) }
	if err := backup.UnpackThrough(ctx, path, config.Unpacking, paced); err != nil {
		return err
	}

	position, err := store.PrepareImage(path)
	if err != nil {
		return err
	}
	manifest := backup.Manifest()
	if position.Index != manifest.Index || position.Term != manifest.Term {
		return fmt.Errorf(
			"%w: the state file is at entry %d of term %d, but its manifest says %d of term %d",
			ErrReplay, position.Index, position.Term, manifest.Index, manifest.Term)
	}
	return nil
}

// replayer applies archived entries to a state machine.
type replayer struct {
	config ReplayConfig
	store  *store.Store
	target logarchive.Target
	aside  *setaside.Replay // nil unless commands may be set aside
	file   io.Writer        // receives the commands that are set aside

	machine  *task.Machine
	position store.Position // of the last entry that was applied successfully
	now      task.Time      // state time at position
	hashes   checksums      // the machine's hashes at recent consistency checks

	result  Replayed // its Entries and Verified; reachedState adds the rest
	reached bool     // whether the target has been reached
	failed  bool     // an entry failed, so machine no longer corresponds to position
}

// load loads the full backup's state and verifies its hash.
func (p *replayer) load() (err error) {
	if p.machine, p.position, err = p.store.Load(); err != nil {
		return err
	}
	p.machine.KeepEvents(0 /* number */, p.position.Index)

	want := p.config.Plan.Manifest.Hash
	own := archive.HashText(p.machine.Hash())
	if want != "" && want != own {
		return fmt.Errorf("%w: the full backup's state has the hash %s, but its manifest says %s",
			ErrReplay, own, want)
	}

	p.now = p.machine.View().Now()
	targetIsIndex := p.target.Index != 0
	p.reached = targetIsIndex && p.position.Index >= p.target.Index
	return nil
}

// run applies the log up to the target.
func (p *replayer) run(ctx context.Context) error {
	start := logarchive.LinkOf(p.config.Plan.Manifest)
	chain := logarchive.NewChain(p.config.Bucket, p.config.Plan.Segments, start, p.config.Keys)
	pace := replayPace{pacer: p.config.Pace, start: time.Now(), from: p.now}
	for !p.reached {
		entries, _, err := chain.Next(ctx)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}

		if err := p.applyArchive(ctx, entries, &pace); err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if p.config.Progress != nil {
			p.config.Progress(p.position.Index)
		}
	}

	if p.target.Index > p.position.Index {
		return fmt.Errorf("%w: the archives end at index %d",
			logarchive.ErrNotCovered, p.position.Index)
	}
	return nil
}

// applyArchive applies the entries of one archive. At the target, it stops and sets p.reached.
func (p *replayer) applyArchive(
	ctx context.Context, entries []logarchive.Entry, pace *replayPace,
) error {
	for _, entry := range entries {
		if p.pastTarget(entry) {
			p.reached = true
			p.warnOfJump(entry)
			return nil
		}

		if err := p.step(entry); err != nil {
			return fmt.Errorf("apply entry %d: %w", entry.Index, err)
		}
		if err := pace.wait(ctx, len(entry.Data), p.now); err != nil {
			return err
		}
		if entry.Index == p.target.Index {
			p.reached = true
			return nil
		}
	}
	return nil
}

// pastTarget reports whether an entry's timestamp is later than the target time.
func (p *replayer) pastTarget(entry logarchive.Entry) bool {
	if p.target.Time.IsZero() || entry.Type != raft.LogCommand {
		return false
	}
	header, err := task.ReadHeader(entry.Data)
	return err == nil && header.Time > p.target.Time.UnixMicro()
}

// warnOfJump warns if the first entry past the target time was written by a clock that was ahead.
// The replay stops at that entry, although the entry and later ones may have been written before
// the target in real time.
//
// A timestamp counts as ahead if it is more than ClockAlarm after the end of the archives, or after
// the present.
func (p *replayer) warnOfJump(entry logarchive.Entry) {
	header, err := task.ReadHeader(entry.Data)
	at := time.UnixMicro(header.Time)
	afterArchives := err == nil && at.Sub(p.config.Plan.Covers.To.Time) > ClockAlarm
	inFuture := time.Until(at) > ClockAlarm
	if !afterArchives && !inFuture {
		return
	}
	p.config.Logger.Warn(
		"the cluster's clock jumped ahead before the target time, so later changes are missing: use --to-index to get them",
		"state_time", time.UnixMicro(p.now).UTC(),
		"next_index", entry.Index,
		"next_time", at.UTC())
}

// step applies an entry, and verifies the resulting state if its hash is known. After an error, the
// position is unchanged but the machine is unusable.
func (p *replayer) step(entry logarchive.Entry) error {
	before := p.position
	p.position.Index = entry.Index
	p.position.Term = entry.Term

	err := p.applyEntry(entry)
	if err == nil {
		err = p.checkBackupHash(entry.Index)
	}
	if err != nil {
		p.position = before
		p.failed = true
		return err
	}

	p.result.Entries++
	p.now = p.machine.View().Now()
	return nil
}

// checkBackupHash compares the state with the full backup that was taken at index, if there is one.
func (p *replayer) checkBackupHash(index uint64) error {
	want, known := p.config.Hashes[index]
	if !known {
		return nil
	}
	if own := archive.HashText(p.machine.Hash()); own != want {
		return fmt.Errorf("%w: its hash is %s, but the full backup at that index has %s",
			ErrReplay, own, want)
	}
	return nil
}

// applyEntry applies an entry of any type, as a member would.
func (p *replayer) applyEntry(entry logarchive.Entry) error {
	switch entry.Type {
	case raft.LogConfiguration:
		p.position.Configuration = entry.Data
		p.position.ConfigurationIndex = entry.Index
	case raft.LogCommand:
		return p.apply(entry)
	default: // raft's internal entries do not change the state
	}
	return nil
}

// apply applies a command entry and acts on its effects. It writes a checkpoint once enough changes
// have accumulated.
func (p *replayer) apply(entry logarchive.Entry) error {
	effects, err := p.applyCommands(&raft.Log{Index: entry.Index, Term: entry.Term, Data: entry.Data})
	beginsTimeline := effects.Image.Timeline != 0 // the entry restores a backup
	switch {
	case errors.Is(err, task.ErrNewerLevel):
		return err
	case errors.Is(err, task.ErrRestored):
		// The entry was proposed for a timeline that a restore has ended. The members skipped it
		// too.
		return nil
	case err != nil:
		return fmt.Errorf("%w: %w", ErrReplay, err)
	case beginsTimeline:
		return ErrTimelineEnds
	}

	if err := p.checkAgreedHashes(entry.Index, &effects); err != nil {
		return err
	}
	if p.machine.DirtyBytes() < p.config.Bytes {
		return nil
	}
	return p.checkpoint()
}

// applyCommands passes the commands of an entry to the machine, through p.aside if it is set.
func (p *replayer) applyCommands(entry *raft.Log) (effects task.Effects, err error) {
	if p.aside == nil {
		_, effects, err = setaside.Apply(p.machine, entry, false /* want results */)
		return effects, err
	}

	effects, err = p.aside.Apply(p.machine, entry, p.file)
	if p.aside.Changed() {
		// The known hashes describe a state that includes the omitted command.
		effects.Checksums = nil
		p.config.Hashes = nil
	}
	return effects, err
}

// checkAgreedHashes handles the consistency checks in the entry at index. A check makes every
// member record its hash, and also carries the majority's hash at an earlier check. The replay does
// the same as a member: it records its own hash, and compares its earlier one.
func (p *replayer) checkAgreedHashes(index uint64, effects *task.Effects) error {
	if len(effects.Checksums) == 0 {
		return nil
	}
	p.hashes.add(Checksum{Index: index, Hash: p.machine.Hash()})

	for _, verdict := range effects.Checksums {
		own, known := hashAt(p.hashes.list(), verdict.Agreed)
		if !known {
			continue
		}
		if own != verdict.Hash {
			return fmt.Errorf("%w: after entry %d its hash is %016x, the majority's was %016x",
				ErrReplay, verdict.Agreed, own, verdict.Hash)
		}
		p.result.Verified = verdict.Agreed
	}
	return nil
}

// checkpoint writes the changes to the state file and releases their memory.
func (p *replayer) checkpoint() error {
	p.machine.Freeze()
	for captured := false; !captured; {
		captured = p.machine.Capture(captureStep)
	}
	if err := p.store.Commit(p.machine.Frozen(), p.position); err != nil {
		return err
	}
	p.machine.Committed(p.config.Bytes)
	repeatUntilDone(func() bool { return p.machine.Compact(memoryCompactionStep) })
	return nil
}

// finish makes the state durable and describes it.
func (p *replayer) finish() (Replayed, error) {
	if p.config.Check {
		if broken := p.machine.Check(1 /* limit */); len(broken) > 0 {
			return p.reachedState(), fmt.Errorf("%w: an invariant is violated after entry %d: %s",
				ErrReplay, p.position.Index, broken[0])
		}
	}
	if err := p.checkpoint(); err != nil {
		return Replayed{}, err
	}

	result := p.reachedState()
	result.Path = store.Dir(p.config.Dir).State()
	result.Audit = p.machine.View().AuditBefore(0, math.MaxInt32) // all records
	return result, nil
}

// reachedState describes the state after the last entry that was applied successfully.
func (p *replayer) reachedState() Replayed {
	result := p.result
	result.Position = p.position
	result.StateTime = time.UnixMicro(p.now).UTC()
	if !p.failed {
		result.Hash = p.machine.Hash()
		result.LiveTasks = p.machine.View().LiveTasks()
	}
	return result
}
