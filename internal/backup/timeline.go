package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/logarchive"
	"github.com/rowlock/rowlock/store/scratch"
	"github.com/rowlock/rowlock/task"
)

// Replay is a range of a timeline that a test replay covered: from a full backup to the end of the
// log, or to the point at which the replay could not continue. Every point in the range can be
// restored.
type Replay struct {
	Full     logarchive.Full // the backup from which the replay started
	From, To logarchive.Point
	Entries  uint64 // the number of entries applied
	Fulls    int    // the number of later full backups whose state hash matched the replayed state
	// Compared is the last index at which the replayed state is known to equal that of a majority
	// of the members. It is 0 if the log has no such record.
	Compared uint64
	Hash     string // the state hash at To; empty if the entry after To could not be applied
	// LiveTasks is the number of live tasks at To.
	LiveTasks uint64
	// Missing is the number of unavailable entries between the previous range and this one. No
	// point in that gap can be restored.
	Missing uint64
	// Problem describes what is wrong with the full backup or with the log after To. It is nil if
	// the log ends at To.
	Problem error
}

// Timeline is the result of a test replay of a timeline.
type Timeline struct {
	ClusterID, Name string
	Replays         []Replay // at least one, ordered by index
}

// Err returns nil if every point after the first full backup can be restored. Otherwise it returns
// the problems, wrapped in ErrUnsound.
func (t *Timeline) Err() error {
	var errs []error
	for _, r := range t.Replays {
		if r.Missing > 0 {
			errs = append(errs, fmt.Errorf("%w: %d to %d", logarchive.ErrGap, r.From.Index-r.Missing+1, r.From.Index))
		}
		if r.Problem != nil {
			errs = append(errs, r.Problem)
		}
	}
	if errs == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrUnsound, errors.Join(errs...))
}

// End returns the last point that can be restored. It returns false if there is none.
func (t *Timeline) End() (logarchive.Point, bool) {
	for i := len(t.Replays) - 1; i >= 0; i-- {
		if to := t.Replays[i].To; to.Index > 0 {
			return to, true
		}
	}
	return logarchive.Point{}, false
}

// LogOptions configures VerifyLog.
type LogOptions struct {
	// ClusterID is required if the destination has archives of several clusters. Timeline is 16
	// hexadecimal digits, and defaults to the newest timeline.
	ClusterID, Timeline string
	// From is the object name of the full backup to start from. It defaults to the timeline's oldest.
	From string
	Keys archive.Keys
	// Dir is the parent of the temporary directory; see VerifyOptions.
	Dir string
	// Pace throttles the replay when it runs on a serving member. It may be nil.
	Pace *disk.Pacer
	// Unpacking is called with the number of bytes of a full backup that have been read. Replaying
	// is called with the index of the applied entry and the last index to apply. Both may be nil.
	Unpacking func(done, total int64)
	Replaying func(index, last uint64)
}

// VerifyLog checks that every point of a timeline can be restored. It restores a full backup in a
// temporary directory and applies the following log to its end. It reads and verifies every
// archive, compares the replayed state with the hashes in the log and in later full backups, and
// finally checks all invariants. If the replay cannot continue, it restarts from the next full
// backup. Problems with the archives are reported in the Timeline, not in the error.
//
// VerifyLog returns ErrNone or logarchive.ErrNotCovered if the requested full backup does not
// exist. Other errors are local failures or failures to access the destination.
func VerifyLog(ctx context.Context, b bucket.Bucket, o LogOptions) (*Timeline, error) {
	lines, err := logarchive.Request{ClusterID: o.ClusterID, Timeline: o.Timeline}.Lines(ctx, b)
	if err != nil {
		return nil, err
	}
	line := &lines[len(lines)-1]
	at := 0
	if o.From != "" {
		line, at = findFull(lines, o.From)
		if line == nil {
			return nil, fmt.Errorf("%w: %s is not a full backup of that timeline at %s", ErrNone, o.From, b)
		}
	}
	temp, err := scratch.New(o.Dir, "verify")
	if err != nil {
		return nil, fmt.Errorf("create a directory for the test replay: %w", err)
	}
	defer temp.Remove() //nolint:errcheck // the next verification removes any leftovers
	t := &Timeline{ClusterID: line.ClusterID, Name: line.Timeline}
	var reached uint64
	for at < len(line.Fulls) {
		r, err := replay(ctx, b, line, at, filepath.Join(temp.Path(), fmt.Sprint(at)), o)
		if err != nil {
			return nil, err
		}
		if n := len(t.Replays); n > 0 && reached > 0 {
			r.Missing = r.From.Index - reached
			if errors.Is(t.Replays[n-1].Problem, logarchive.ErrGap) {
				t.Replays[n-1].Problem = nil // Missing reports the same gap
			}
		}
		t.Replays = append(t.Replays, r)
		reached = max(reached, r.To.Index)
		for at++; at < len(line.Fulls) && line.Fulls[at].Index <= reached; {
			at++
		}
	}
	return t, nil
}

func findFull(lines []logarchive.Line, name string) (*logarchive.Line, int) {
	for i := range lines {
		for k, f := range lines[i].Fulls {
			if f.Name == name {
				return &lines[i], k
			}
		}
	}
	return nil, 0
}

// replay replays the log from the full backup line.Fulls[at] as far as possible.
func replay(ctx context.Context, b bucket.Bucket, line *logarchive.Line, at int, dir string, o LogOptions) (Replay, error) {
	full := line.Fulls[at]
	r := Replay{Full: full, From: logarchive.Point{Index: full.Index}}
	m, err := logarchive.ReadManifest(ctx, b, full.Name, o.Keys)
	if err != nil {
		r.Problem = err
		return r, unlessArchiveFault(err)
	}
	r.From.Time = m.Moment()
	hashes := map[uint64]string{}
	for _, f := range line.Fulls[at+1:] {
		if other, err := logarchive.ReadManifest(ctx, b, f.Name, o.Keys); err == nil { // errors are reported if a replay starts there
			hashes[f.Index] = other.Hash
		}
	}
	last, _ := line.Reach(full.Index)
	made, err := raftfsm.Replay(ctx, raftfsm.ReplayConfig{
		Plan:   logarchive.Plan{Full: full, Manifest: m, Segments: line.Behind(full.Index)},
		Bucket: b, Keys: o.Keys, Pace: o.Pace,
		Dir: dir, Hashes: hashes, Check: true, Unpacking: o.Unpacking, Logger: slog.New(slog.DiscardHandler),
		Progress: func(index uint64) {
			if o.Replaying != nil {
				o.Replaying(index, last)
			}
		},
	})
	if removed := os.RemoveAll(dir); removed != nil {
		return r, removed
	}
	if p := made.Position; p.Index > 0 {
		r.To = logarchive.Point{Index: p.Index, Time: made.StateTime}
		if made.StateTime.UnixMicro() <= 0 { // no command has set the state time yet
			r.To.Time = r.From.Time
		} else if r.To.Time.Before(r.From.Time) { // the backup has only its creator's clock
			r.From.Time = r.To.Time
		}
		r.Entries = made.Entries
		r.Compared = made.Verified
		r.LiveTasks = made.LiveTasks
		if made.Hash != 0 {
			r.Hash = archive.HashText(made.Hash)
		}
		for index := range hashes {
			if index <= p.Index {
				r.Fulls++
			}
		}
	}
	if err == nil || errors.Is(err, raftfsm.ErrTimelineEnds) {
		return r, nil
	}
	r.Problem = err
	return r, unlessArchiveFault(err)
}

// unlessArchiveFault returns nil if err is caused by the archives themselves. It returns other
// errors, such as a missing key, unchanged.
func unlessArchiveFault(err error) error {
	if Refused(err) && !errors.Is(err, archive.ErrKey) {
		return nil
	}
	for _, fault := range []error{
		logarchive.ErrGap, logarchive.ErrDiverged, logarchive.ErrCorrupt, raftfsm.ErrReplay, store.ErrCorrupt, store.ErrFormat, task.ErrNewerLevel,
	} {
		if errors.Is(err, fault) {
			return nil
		}
	}
	return err
}
