package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
	"github.com/rowlock/rowlock/store/logarchive"
)

// The pause between two checks of whether the log is archived up to the last full backup grows with the backup's age, from
// firstLogPause, which is the default archive interval, to logPause. Pruning waits for that check.
const firstLogPause, logPause = 5 * time.Second, 30 * time.Second

func (s *Schedule) nextLogCheck(now time.Time) time.Time {
	return now.Add(min(max(now.Sub(s.saved.Created), firstLogPause), logPause))
}

// proveLog replays the log at the destination from the full backup before the last one on, through the last one. done: what there is to
// find out has been found out; an error then speaks against the archives.
//
// Moments behind the last full backup are proved together with the next one.
func (s *Schedule) proveLog(ctx context.Context) (done bool, err error) {
	if s.storedOnly() || len(s.Keys.Identities) == 0 && s.LogEncrypted {
		return true, nil // the metric says that it isn't proved
	}
	lines, err := logarchive.Request{ClusterID: s.ClusterID(), Timeline: s.saved.Timeline}.Lines(ctx, s.To)
	if err != nil {
		return false, err
	}
	line := &lines[len(lines)-1]
	if !archivedTo(line, s.saved.Index) {
		return false, nil
	}
	from := line.Fulls[0].Name
	for _, f := range line.Fulls {
		if f.Index < s.saved.Index {
			from = f.Name
		}
	}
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
	s.metrics.set(func() { s.metrics.logProved = end.Time })
	s.Logger.Info("verified the archived log", "at", s.To.String(), "behind", from, "index", end.Index, "until", end.Time)
	return true, MarkLog(ctx, s.To, t, s.Now())
}

// archivedTo reports whether the archives of a line go up to an entry, whatever is missing before.
func archivedTo(line *logarchive.Line, index uint64) bool {
	for _, g := range line.Segments {
		if g.Last >= index {
			return true
		}
	}
	return false
}

// logMark is what is noted of a trial replay that succeeded, in an object of its own for each timeline.
type logMark struct {
	Timeline string           `json:"timeline"`
	From     logarchive.Point `json:"from"`
	To       logarchive.Point `json:"to"`
	Verified time.Time        `json:"verified"`
}

func logMarkName(cluster, timeline string) string {
	return cluster + markDir + "log-" + timeline + markSuffix
}

// MarkLog notes at the destination up to where a trial replay succeeded, for whoever leads next.
func MarkLog(ctx context.Context, b bucket.Bucket, t *Timeline, now time.Time) error {
	last := t.Replays[len(t.Replays)-1]
	text, err := json.Marshal(logMark{Timeline: t.Name, From: last.From, To: last.To, Verified: now.UTC()})
	if err != nil {
		return err
	}
	_, err = b.Put(ctx, logMarkName(t.ClusterID, t.Name), strings.NewReader(string(text)+"\n"))
	return err
}

// readLogMark reads up to where a trial replay of a timeline last succeeded; the zero time: that isn't noted.
func readLogMark(ctx context.Context, b bucket.Bucket, cluster, timeline string) (time.Time, error) {
	text, err := readMark(ctx, b, logMarkName(cluster, timeline))
	if errors.Is(err, bucket.ErrNotFound) {
		return time.Time{}, nil
	}
	if err != nil {
		return time.Time{}, err
	}
	var m logMark
	if json.Unmarshal(text, &m) == nil && m.Timeline == timeline {
		return m.To.Time, nil
	}
	return time.Time{}, nil // not a mark: the next proof writes it again
}
