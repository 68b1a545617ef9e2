package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/logarchive"
)

// firstLogPause and logPause bound the delay between checks of whether the log has been archived up
// to the last full backup. Within these bounds, the delay equals the backup's age. firstLogPause is
// the default archive interval. Pruning waits for the check.
const firstLogPause, logPause = 5 * time.Second, 30 * time.Second

func (s *Schedule) nextLogCheck(now time.Time) time.Time {
	return now.Add(min(max(now.Sub(s.verifiedManifest.Created), firstLogPause), logPause))
}

// verifyLog replays the archived log from the previous full backup through the newest one. If done
// is true, the result is final, and an error means that the log cannot be restored with the
// available archives and keys. Otherwise the caller should try again later.
//
// The log after the newest full backup is verified together with the next backup.
func (s *Schedule) verifyLog(ctx context.Context) (done bool, err error) {
	if s.cannotDecrypt() || (len(s.Keys.Identities) == 0 && s.LogEncrypted) {
		return true, nil // the metric shows that the log is unverified
	}
	lines, err := logarchive.Request{ClusterID: s.ClusterID(), Timeline: s.verifiedManifest.Timeline}.Lines(ctx, s.To)
	if err != nil {
		return false, err
	}
	line := &lines[len(lines)-1]
	if !slices.ContainsFunc(line.Segments, func(g logarchive.Segment) bool { return g.Last >= s.verifiedManifest.Index }) { // not archived yet
		return false, nil
	}
	from := s.previousBackup(ctx, line)
	t, err := VerifyLog(ctx, s.To, LogOptions{
		ClusterID: line.ClusterID, Timeline: line.Timeline, From: from, Keys: s.Keys, Dir: s.TempDir, Pace: s.Pace,
	})
	switch {
	case errors.Is(err, archive.ErrKey):
		return true, fmt.Errorf("cannot verify the log: %w", err)
	case err != nil:
		return false, err
	}
	if err := t.Err(); err != nil {
		return true, fmt.Errorf("the log after %s: %w", from, err)
	}
	end, _ := t.End()
	s.metrics.set(func() { s.metrics.lastLogVerified = end.Time })
	s.Logger.Info("verified the archived log", "at", s.To.String(), "behind", from, "index", end.Index, "until", end.Time)
	return true, MarkLog(ctx, s.To, t, s.Now())
}

// previousBackup returns the name of the last readable full backup with this member's keys before
// the saved one or, if there is none, of the saved one.
func (s *Schedule) previousBackup(ctx context.Context, line *logarchive.Line) string {
	for _, f := range slices.Backward(line.Fulls) {
		if f.Index >= s.verifiedManifest.Index {
			continue
		}
		e := Entry{Name: f.Name}
		switch err := cmp.Or(e.read(ctx, s.To, s.Keys), e.Err); {
		case errors.Is(err, bucket.ErrUnreadable), errors.Is(err, archive.ErrSignature):
		case err != nil || e.writtenWith(s.Archive): // the replay reports the error
			return f.Name
		}
	}
	return s.verifiedManifest.Name().String()
}

// logMark records a successful test replay. Each timeline has one, stored as a separate object.
type logMark struct {
	Timeline string           `json:"timeline"`
	From     logarchive.Point `json:"from"`
	To       logarchive.Point `json:"to"`
	Verified time.Time        `json:"verified"`
}

func logMarkName(cluster, timeline string) string {
	return cluster + markDir + "log-" + timeline + markSuffix
}

// MarkLog records at the destination how far a test replay succeeded, for later leaders.
func MarkLog(ctx context.Context, b bucket.Bucket, t *Timeline, now time.Time) error {
	last := t.Replays[len(t.Replays)-1]
	return writeJSON(ctx, b, logMarkName(t.ClusterID, t.Name), logMark{Timeline: t.Name, From: last.From, To: last.To, Verified: now.UTC()})
}

// readLogMark returns the time up to which a timeline's last test replay succeeded, or the zero
// time if no record can be read.
func readLogMark(ctx context.Context, b bucket.Bucket, cluster, timeline string) (time.Time, error) {
	text, err := readUpTo(ctx, b, logMarkName(cluster, timeline), maxMark)
	if errors.Is(err, bucket.ErrNotFound) || errors.Is(err, bucket.ErrUnreadable) {
		return time.Time{}, nil
	}
	if err != nil {
		return time.Time{}, err
	}
	var m logMark
	if json.Unmarshal(text, &m) == nil && m.Timeline == timeline {
		return m.To.Time, nil
	}
	return time.Time{}, nil // the stored logMark is invalid; the next verification overwrites it
}
