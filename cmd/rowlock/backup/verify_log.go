package backup

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/backup"
	"github.com/rowlock/rowlock/internal/render"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
	"github.com/rowlock/rowlock/store/logarchive"
)

// verifyLogFlags select the verification of a timeline's archived log.
type verifyLogFlags struct {
	log      bool
	timeline string
}

func (f *verifyLogFlags) add(flags *pflag.FlagSet) {
	flags.BoolVar(&f.log, "log", false, "also replay the archived log after BACKUP")
	flags.StringVar(&f.timeline, "timeline", "", "with --log, the timeline ID, 16 hex digits (default: BACKUP's, or the newest)")
}

// verifiedLog is the output of 'rowlock backup verify' for a single log archive.
type verifiedLog struct {
	render.Backup
	Sound   bool   `json:"sound"`
	Follows string `json:"follows,omitempty"`
}

func (v verifiedLog) table(t *render.Table, now time.Time) {
	t.Pair("sound", "yes: every entry decodes; use --log to check the resulting state")
	follows := v.Follows
	if follows == "" {
		follows = "an archive that is not at this destination, or is unreadable"
	}
	t.Pair("follows", follows)
	v.Backup.Table(t, now)
}

// verifyLogArchive verifies a single log archive.
func verifyLogArchive(p *cli.Program, cmd *cobra.Command, w *backupSelector, o *backup.Opened, out *cli.Output) error {
	keys, err := w.read.keys()
	if err != nil {
		return err
	}
	verified, err := logarchive.Verify(cmd.Context(), o.Bucket, o.Name, keys)
	if err != nil {
		return err
	}
	view := verifiedLog{Backup: viewOpened(o), Sound: true, Follows: verified.Before}
	return out.Print(view, func(t *render.Table) { view.table(t, p.Now()) })
}

// verifiedTimeline is the output of 'rowlock backup verify --log'.
type verifiedTimeline struct {
	ClusterID   string            `json:"cluster_id"`
	Timeline    string            `json:"timeline"`
	Sound       bool              `json:"sound"`
	To          *logarchive.Point `json:"restorable_to,omitempty"`
	Replays     []replayView      `json:"replays"`
	TookSeconds float64           `json:"took_seconds"`
}

// replayView describes the replay of one continuous range of a timeline.
type replayView struct {
	Backup        string            `json:"backup"`
	From          logarchive.Point  `json:"from"`
	To            *logarchive.Point `json:"to,omitempty"`
	Entries       uint64            `json:"entries"`
	FullBackups   int               `json:"full_backups"`
	ComparedIndex uint64            `json:"compared_index,omitempty"`
	StateHash     string            `json:"state_hash,omitempty"`
	LiveTasks     uint64            `json:"live_tasks"`
	Missing       uint64            `json:"missing,omitempty"`
	Problem       string            `json:"problem,omitempty"`
}

func newVerifiedTimeline(t *backup.Timeline, took time.Duration) verifiedTimeline {
	v := verifiedTimeline{ClusterID: t.ClusterID, Timeline: t.Name, Sound: t.Err() == nil, TookSeconds: took.Seconds()}
	if end, ok := t.End(); ok {
		v.To = &end
	}
	for _, r := range t.Replays {
		one := replayView{
			Backup: r.Full.Name, From: r.From, Entries: r.Entries, FullBackups: r.Fulls + 1, ComparedIndex: r.Compared, StateHash: r.Hash,
			LiveTasks: r.LiveTasks, Missing: r.Missing,
		}
		if r.To.Index > 0 {
			one.To = &r.To
		}
		if r.Problem != nil {
			one.Problem = cli.OneLine(r.Problem.Error())
		}
		v.Replays = append(v.Replays, one)
	}
	return v
}

func (v verifiedTimeline) table(t *render.Table) {
	t.Pair("cluster", v.ClusterID)
	t.Pair("timeline", v.Timeline)
	for _, r := range v.Replays {
		if r.Missing > 0 {
			t.Pair("missing", fmt.Sprintf("%s, %d to %d: "+
				"no point in this range can be restored", render.Count(r.Missing, "entry"), r.From.Index-r.Missing+1, r.From.Index))
		}
		r.table(t)
	}
	if v.To == nil {
		t.Pair("sound", "NO: no point can be restored")
		return
	}
	sound := "yes"
	if !v.Sound {
		sound = "NO"
	}
	t.Pair("sound", fmt.Sprintf("%s: a restore is possible up to %s, entry %d (tested in %s)", sound, v.To.Clock(), v.To.Index,
		render.Span(time.Duration(v.TookSeconds*float64(time.Second)))))
}

func (r replayView) table(t *render.Table) {
	if r.To != nil {
		compared := "no state hashes to compare"
		if r.ComparedIndex > 0 {
			compared = fmt.Sprintf("hashes compared up to %d", r.ComparedIndex)
		}
		t.Pair("every moment", fmt.Sprintf("%s to %s: %s after entry %d, %s, %s", r.From.Clock(), r.To.Clock(),
			render.Count(r.Entries, "entry"), r.From.Index, render.Count(r.FullBackups, "full backup"), compared))
	}
	if r.Problem != "" {
		t.Pair("problem", r.Problem)
	}
}

// verifyTimeline replays the archived log to verify that every point after a full backup can be
// restored.
func verifyTimeline(p *cli.Program, cmd *cobra.Command, w *backupSelector, f *verifyLogFlags, temp string, mark bool, args []string, out *cli.Output) error {
	if w.from == "" && len(args) == 1 {
		w.from = args[0]
		args = nil
	}
	if _, name, err := backup.Target(cmd.Context(), bucket.Open, w.from); err == nil && name != "" {
		return cli.Usagef("%s is a single archive: --log requires the destination that also contains the log", w.from)
	}
	b, keys, err := w.destination(cmd)
	if err != nil {
		return err
	}
	o := backup.LogOptions{ClusterID: w.cluster, Timeline: f.timeline, Keys: keys, Dir: temp}
	if len(args) == 1 {
		from, err := w.find(cmd, args, keys)
		if err != nil {
			return err
		}
		m := from.Manifest()
		o.From = from.Name
		if err := from.Close(); err != nil {
			return err
		}
		if m.Kind != archive.Full {
			return cli.Usagef("%s is a log archive: with --log, specify the full backup to start from, or omit it", args[0])
		}
		if o.ClusterID == "" && o.Timeline == "" {
			o.ClusterID = m.ClusterID
			o.Timeline = m.Timeline
		}
	}
	bytes := p.Phases("B")
	entries := p.Phases("entries")
	defer bytes.Stop()
	defer entries.Stop()
	o.Unpacking = func(done, total int64) { bytes.Show("reading the full backup", done, total) }
	o.Replaying = func(index, last uint64) { entries.Show("replaying", int64(index), int64(last)) }
	start := time.Now()
	verified, err := backup.VerifyLog(cmd.Context(), b, o)
	if errors.Is(err, logarchive.ErrNotCovered) {
		return cli.Exitf(cli.ExitNotFound, "%s", err)
	}
	if err != nil {
		return err
	}
	if mark && verified.Err() == nil {
		if err := backup.MarkLog(cmd.Context(), b, verified, p.Now()); err != nil {
			fmt.Fprintf(p.Stderr, "rowlock: the log is valid, but the verification cannot be recorded (skip this "+
				"with --no-mark): %s\n", cli.OneLine(err.Error()))
		}
	}
	view := newVerifiedTimeline(verified, time.Since(start))
	if err := out.Print(view, view.table); err != nil {
		return err
	}
	if err := verified.Err(); err != nil {
		return cli.Exitf(cli.ExitFailed, "%s", cli.OneLine(err.Error()))
	}
	return nil
}
