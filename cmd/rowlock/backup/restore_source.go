package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/raftfsm/offline"
	"github.com/rowlock/rowlock/raftfsm/setaside"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
	"github.com/rowlock/rowlock/store/logarchive"
	"github.com/rowlock/rowlock/store/scratch"
	"github.com/rowlock/rowlock/task"
)

// restoreSourceFlags select a backup and the point in time to restore.
type restoreSourceFlags struct {
	from, cluster, timeline, toTime, tempDir string
	setAside                                 string
	toIndex                                  uint64
	keys                                     readFlags
}

func (f *restoreSourceFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&f.from, "from", "", "archive or backup destination: a file, a directory, file:///dir or s3://bucket/prefix")
	flags.StringVar(&f.toTime, "to-time", "", "use the state as of this RFC 3339 time, such as 2026-05-04T10:15:00Z")
	flags.Uint64Var(&f.toIndex, "to-index", 0, "use the state as of this log index")
	flags.StringVar(&f.timeline, "timeline", "", "timeline ID, 16 hex digits (default: the newest at the target point)")
	clusterFlag(flags, &f.cluster)
	flags.StringVar(&f.tempDir, "temp-dir", "", "working directory; needs twice the state's size (default: system temporary directory)")
	refuseDash(flags, "from", "temp-dir")
	f.keys.add(flags, "")
	cli.Settings(flags, "from")
}

// stagedState is the state to restore, in a local temporary file.
type stagedState struct {
	dir, path string
	remove    func() error // removes dir
	name      string       // name of the backup
	cluster   string
	hash      uint64
	time      time.Time
	endOf     string // the timeline that ended before the target time, if any; see detectTimelineEnd
	progress  *cli.Phases
	skipped   error             // later backups that could not be used
	deletions []deletion        // set only for the latest state of a destination
	setAside  *setaside.Summary // nil if no command was set aside
}

// stage builds the selected state in a temporary directory. The caller must call s.remove.
func (f *restoreSourceFlags) stage(ctx context.Context, p *cli.Program, logger *slog.Logger) (s *stagedState, err error) {
	target, err := f.target()
	if err != nil {
		return nil, err
	}
	keys, err := f.keys.keys()
	if err != nil {
		return nil, err
	}
	b, name, err := f.locate(ctx)
	if err != nil {
		return nil, err
	}
	s = &stagedState{progress: p.Phases("B")}
	defer s.progress.Stop()
	temp, err := scratch.New(f.tempDir, "restore")
	if err != nil {
		return nil, err
	}
	s.dir = temp.Path()
	s.remove = temp.Remove
	switch {
	case name == "":
		err = s.replay(ctx, b, f, target, keys, logger)
	case target != (logarchive.Target{}):
		err = cli.Usagef("--from %s is a single archive: --to-time and --to-index require the destination that "+
			"also contains the log", f.from)
	default:
		err = s.unpack(ctx, b, name, f.from, keys)
	}
	if err != nil {
		return nil, errors.Join(err, s.remove())
	}
	warnOfSkipped(p.Stderr, s.skipped)
	return s, nil
}

// locate returns the bucket that --from refers to and the name of the archive in it. name is empty
// if --from is a destination rather than a single archive.
func (f *restoreSourceFlags) locate(ctx context.Context) (b bucket.Bucket, name string, err error) {
	if info, statErr := os.Stat(f.from); statErr == nil && info.Mode().IsRegular() { // A file can have any name.
		b, err = bucket.Open(ctx, filepath.Dir(f.from))
		name = filepath.Base(f.from)
	} else {
		b, name, err = backup.Target(ctx, bucket.Open, f.from)
	}
	if err != nil {
		err = cli.Usagef("--from %s: %s", f.from, err)
	}
	return b, name, err
}

// target returns the point in time or the log index to restore.
func (f *restoreSourceFlags) target() (t logarchive.Target, err error) {
	switch {
	case f.from == "":
		return t, cli.Usagef("--from is required: an archive or a backup destination")
	case f.toTime != "" && f.toIndex != 0:
		return t, cli.Usagef("--to-time and --to-index are mutually exclusive")
	case f.toTime != "":
		if t.Time, err = input.Time(f.toTime); err != nil {
			return t, cli.Usagef("--to-time %q: %s", f.toTime, err)
		}
	}
	t.Index = f.toIndex
	return t, nil
}

// unpack stages the state from a single full backup.
func (s *stagedState) unpack(ctx context.Context, b bucket.Bucket, name, path string, keys archive.Keys) error {
	a, err := backup.OpenAt(ctx, b, name, keys)
	if err != nil {
		return err
	}
	defer func() { _ = a.Close() }() // The backup was only read.
	m := a.Manifest()
	if m.Kind != archive.Full {
		return cli.Usagef("%s is a log archive: specify a full backup, or the destination that contains both", path)
	}
	s.name = path
	s.cluster = m.ClusterID
	s.time = m.StateTime
	s.path = filepath.Join(s.dir, "state.db")
	if s.hash, err = strconv.ParseUint(m.Hash, 16, 64); err != nil {
		return fmt.Errorf("%s: its manifest has no state hash", path)
	}
	if err := a.Unpack(ctx, s.path, s.unpacking); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

func (s *stagedState) unpacking(done, total int64) {
	s.progress.Show("reading the backup", done, total)
}

// replay stages the state by applying the archived log to a full backup.
func (s *stagedState) replay(ctx context.Context, b bucket.Bucket, f *restoreSourceFlags, target logarchive.Target, keys archive.Keys, logger *slog.Logger) error {
	plan, err := logarchive.MakePlan(ctx, b, logarchive.Request{ClusterID: f.cluster, Timeline: f.timeline, Target: target}, keys)
	if err != nil {
		if errors.Is(err, logarchive.ErrNotCovered) {
			return cli.Exitf(cli.ExitNotFound, "%s", err)
		}
		return err
	}
	plan, made, err := f.replayPastDamage(ctx, raftfsm.ReplayConfig{
		Plan: plan, Bucket: b, Keys: keys, Dir: filepath.Join(s.dir, "replay"), Logger: logger, Unpacking: s.unpacking,
	})
	brokenLog := logarchive.Unusable(err) || errors.Is(err, logarchive.ErrGap) || errors.Is(err, logarchive.ErrCorrupt)
	if brokenLog && made.Position.Index > 0 {
		return fmt.Errorf("%w: to get the last state before that, pass --to-index %d", err, made.Position.Index)
	}
	if err != nil {
		return err
	}
	s.path = made.Path
	s.hash = made.Hash
	s.time = made.StateTime
	if len(made.SetAside.Panics) > 0 {
		s.setAside = &made.SetAside
	}
	s.cluster = plan.Full.ClusterID
	s.name = plan.Full.Name
	s.skipped = plan.Skipped
	if target == (logarchive.Target{}) {
		plan.Covers.To.Index = made.Position.Index // The archive may have grown during the replay.
		s.deletions = deletionsIn(made.Audit, plan.Covers)
	}
	if err := s.detectTimelineEnd(ctx, b, plan, made); err != nil {
		return err
	}
	if made.Entries > 0 {
		s.name = fmt.Sprintf("%s and %s of the log after it", s.name, render.Count(made.Entries, "entry"))
	}
	return nil
}

// replayPastDamage replays c.Plan and returns the plan that succeeded. A plan checks only
// manifests, so its full backup may still be damaged, or encrypted to another key. The replay then
// starts from an earlier backup, provided that it reaches the same state.
func (f *restoreSourceFlags) replayPastDamage(ctx context.Context, c raftfsm.ReplayConfig) (logarchive.Plan, raftfsm.Replayed, error) {
	var damage, first error
	for {
		made, err := f.replay(ctx, c)
		if !needsEarlierBackup(err) {
			c.Plan.Skipped = errors.Join(c.Plan.Skipped, damage)
			return c.Plan, made, err
		}
		damage = errors.Join(damage, err)
		first = cmp.Or(first, err)
		if err := os.RemoveAll(c.Dir); err != nil { // a replay needs an empty directory
			return c.Plan, made, errors.Join(damage, err)
		}
		if c.Plan, err = c.Plan.Earlier(ctx, c.Bucket, c.Keys); errors.Is(err, logarchive.ErrNotCovered) {
			if len(c.Keys.Identities) == 0 && errors.Is(first, archive.ErrKey) { // the remedy is a key, not another backup
				return c.Plan, made, first
			}
			return c.Plan, made, fmt.Errorf("%w; no earlier backup and its log lead to the same state: "+
				"choose another backup from 'rowlock backup list', and pass its entry as --to-index", damage)
		} else if err != nil {
			return c.Plan, made, errors.Join(damage, err)
		}
	}
}

// needsEarlierBackup reports whether a replay failed because of its full backup. An intact archive
// can still hold a damaged state.
func needsEarlierBackup(err error) bool {
	if _, ok := errors.AsType[*raftfsm.FullBackupError](err); !ok {
		return false
	}
	badState := errors.Is(err, store.ErrCorrupt) || errors.Is(err, raftfsm.ErrReplay)
	return badState || logarchive.Unusable(err) || errors.Is(err, archive.ErrKey)
}

// replay calls raftfsm.Replay with the file of --set-aside. The file is kept only if the replay
// succeeds and sets a command aside.
func (f *restoreSourceFlags) replay(ctx context.Context, c raftfsm.ReplayConfig) (made raftfsm.Replayed, err error) {
	if f.setAside == "" {
		made, err = raftfsm.Replay(ctx, c)
		if panicked, ok := errors.AsType[*setaside.PanicError](err); ok {
			err = fmt.Errorf("%w: use the version that wrote the archive, stop before the entry with --to-index %d, "+
				"or omit the command with 'backup restore --set-aside FILE'", panicked, panicked.Index-1)
		}
		return made, err
	}
	if c.SetAside, err = os.OpenFile(f.setAside, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600); err != nil {
		return made, cli.Usagef("--set-aside %s: %s: name a new file", f.setAside, cli.Cause(err))
	}
	made, err = raftfsm.Replay(ctx, c)
	if err = errors.Join(err, c.SetAside.Close()); err != nil || len(made.SetAside.Panics) == 0 {
		os.Remove(f.setAside)
	}
	return made, err
}

// fetch copies the staged state file to another file.
func (s *stagedState) fetch(to *os.File) error {
	from, err := os.Open(s.path)
	if err != nil {
		return err
	}
	defer from.Close()
	_, err = io.Copy(to, from)
	return err
}

// dryRun verifies, loads and prepares a copy of the staged state, as a restore would, and then
// removes the copy.
func (s *stagedState) dryRun(now time.Time, logger *slog.Logger) (r store.Restored, err error) {
	trial := filepath.Join(s.dir, "trial.db")
	to, err := os.OpenFile(trial, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return r, err
	}
	if err := errors.Join(s.fetch(to), to.Close()); err != nil {
		return r, err
	}
	r, err = store.PrepareRestore(trial, store.RestoreOptions{
		Logger: logger, Now: time.Now, Hash: &s.hash,
		Restoration: func(_ *task.Machine, p store.Position) (task.Restoration, error) {
			return task.Restoration{Now: now.UnixMicro(), Index: p.Index}, nil
		},
	})
	return r, errors.Join(err, os.Remove(trial))
}

// restoreError assigns ExitRefused to the errors with which a restore is refused.
func restoreError(err error) error {
	for _, refused := range []error{store.ErrNotEmpty, store.ErrLocked, offline.ErrRefused, task.ErrNewerLevel, raftfsm.ErrLevel} {
		if errors.Is(err, refused) {
			return cli.Exitf(cli.ExitRefused, "%s", err)
		}
	}
	return err
}

// detectTimelineEnd sets s.endOf if the target time is after the last entry of its timeline and a
// later timeline exists. The cluster was then suspended after a restore at the target time, and a
// suspended cluster is not archived until it is resumed.
func (s *stagedState) detectTimelineEnd(ctx context.Context, b bucket.Bucket, plan logarchive.Plan, made raftfsm.Replayed) error {
	if plan.Target.Time.IsZero() || !made.StateTime.Before(plan.Target.Time) || made.Position.Index < plan.Covers.To.Index {
		return nil
	}
	lines, err := logarchive.Request{ClusterID: plan.Full.ClusterID}.Lines(ctx, b)
	if err != nil {
		return err
	}
	for _, l := range lines {
		if l.Timeline > plan.Full.Timeline { // Both have 16 hexadecimal digits, so they compare as strings.
			s.endOf = plan.Full.Timeline
		}
	}
	return nil
}
