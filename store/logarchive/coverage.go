package logarchive

import (
	"context"
	"errors"
	"time"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
)

// This file works out which points in a cluster's history can be restored from a destination. A
// restore needs a full backup and every log entry from there to the point, and a log archive holds
// a range of those entries. A timeline is the cluster's history up to the next restore. Its
// archives fall into spans, the ranges without missing entries:
//
//	full backups   F       F              F
//	log archives    [---][---][--]         [---][--]
//	spans          |-------------| missing|--------|
//
// The indexes come from the object names, and the times from the manifests.

// Point is a point in the state's history.
type Point struct {
	Index uint64    `json:"index"`
	Time  time.Time `json:"time,omitzero"` // zero if unknown
}

// Clock formats the time for display.
func (p Point) Clock() string {
	if p.Time.IsZero() {
		return "unknown"
	}
	return p.Time.Format(time.RFC3339Nano)
}

// Span is a range of a timeline in which every point can be restored. It extends from a full backup
// to the end of the consecutive log archives after it. Entries are missing between two spans of a
// timeline.
type Span struct {
	ClusterID string `json:"cluster_id"`
	Timeline  string `json:"timeline"`
	From      Point  `json:"from"`
	To        Point  `json:"to"`
	Fulls     int    `json:"fulls"` // number of full backups
	Logs      int    `json:"logs"`  // number of log archives
	Bytes     int64  `json:"bytes"` // size of both
	// Missing is the number of entries between the end of the timeline's previous span and the
	// start of this one.
	Missing uint64 `json:"missing"`
	// Problem describes an unusable archive. It explains why the span ends at To or, if one of the
	// times is zero, why that time is unknown.
	Problem string `json:"problem,omitempty"`
	// Rewound is the index of the span's last entry that set the cluster's time back, or 0. Some
	// points before the next full backup can then be selected only by index.
	Rewound uint64 `json:"rewound_index,omitempty"`
	// Foreign is set in a timeline's last span if one of the timeline's log archives was skipped
	// because of its signature.
	Foreign error `json:"-"`
}

// Spans returns the ranges that a destination covers, sorted by cluster, timeline and index. It
// reads only the manifests at both ends of each span, so only a replay can show that every archive
// is intact. It returns archive.ErrSignature if a timeline ends with a log archive that lacks the
// required signature.
func Spans(
	ctx context.Context, b bucket.Bucket, cluster string, keys archive.Keys,
) (spans []Span, err error) {
	err = retryIfMissing(func() error {
		spans, err = spansOf(ctx, b, cluster, keys)
		return err
	})
	return spans, err
}

// spansOf is one attempt of Spans.
func spansOf(
	ctx context.Context, b bucket.Bucket, cluster string, keys archive.Keys,
) ([]Span, error) {
	lines, err := List(ctx, b, cluster)
	if err != nil {
		return nil, err
	}

	var spans []Span
	for i := range lines {
		more, err := lines[i].spans(ctx, b, keys)
		if err != nil {
			return nil, err
		}
		spans = append(spans, more...)
	}
	return spans, nil
}

// spans returns the spans of one timeline, sorted by index.
func (l *Line) spans(ctx context.Context, b bucket.Bucket, keys archive.Keys) ([]Span, error) {
	// spoilt lists the unusable log archives at the ends of spans, and sound is l without them.
	sound, spoilt, err := l.Sound(ctx, b, keys)
	if err != nil {
		return nil, err
	}

	var spans []Span
	for fulls := sound.Fulls; len(fulls) > 0; {
		span, err := sound.firstSpan(ctx, b, fulls, spoilt, keys)
		if err != nil {
			return nil, err
		}
		if len(spans) > 0 {
			span.Missing = span.From.Index - spans[len(spans)-1].To.Index
		}
		spans = append(spans, span)
		fulls = fulls[span.Fulls:]
	}

	// A log archive with the wrong signature is tolerated only if it does not extend beyond the
	// last span, and the time at the end of that span is known.
	for _, skipped := range spoilt {
		if !errors.Is(skipped.Err, archive.ErrSignature) {
			continue
		}
		last := &spans[len(spans)-1]
		if skipped.Last > last.To.Index || last.To.Time.IsZero() {
			return nil, skipped.Err
		}
		last.Foreign = skipped.Err
	}
	return spans, nil
}

// firstSpan returns the span that starts at fulls[0]. It includes the first Span.Fulls of those
// backups, and at least one. spoilt lists the log archives that Sound has removed from l.
func (l *Line) firstSpan(
	ctx context.Context, b bucket.Bucket, fulls []Full, spoilt []Spoilt, keys archive.Keys,
) (Span, error) {
	first := fulls[0]
	span := Span{ClusterID: l.ClusterID, Timeline: l.Timeline, From: Point{Index: first.Index}}
	if _, err := ReadManifest(ctx, b, first.Name, keys); Unusable(err) {
		// Report the backup on its own. The next span starts at the next full backup.
		span.To = span.From
		span.Fulls = 1
		span.Bytes = first.Size
		span.Problem = err.Error()
		return span, nil
	}

	reach, end := l.Reach(first.Index)
	span.To.Index = reach
	span.countArchives(fulls, l.Segments)
	for _, skipped := range spoilt {
		if hasNextEntry := skipped.First <= reach+1 && skipped.Last > reach; hasNextEntry {
			span.Problem = "nothing after it: " + skipped.Err.Error()
		}
	}

	lastName := first.Name
	if end != nil {
		lastName = end.Name
	}
	err := span.readTimes(ctx, b, first.Name, lastName, keys)
	return span, err
}

// countArchives adds up the archives within the span. fulls is sorted, and starts with the span's
// first backup.
func (s *Span) countArchives(fulls []Full, segments []Segment) {
	for _, full := range fulls {
		if full.Index > s.To.Index {
			break
		}
		s.Fulls++
		s.Bytes += full.Size
	}
	for _, segment := range segments {
		if segment.Last > s.From.Index && segment.Last <= s.To.Index {
			s.Logs++
			s.Bytes += segment.Size
		}
	}
}

// readTimes sets the times of both ends of s from the manifests of the archives first and last.
func (s *Span) readTimes(
	ctx context.Context, b bucket.Bucket, first, last string, keys archive.Keys,
) error {
	from, fromErr := ReadManifest(ctx, b, first, keys)
	to, toErr := ReadManifest(ctx, b, last, keys)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	err := errors.Join(fromErr, toErr)
	if errors.Is(err, bucket.ErrNotFound) {
		return err // the listing is out of date, so the caller lists the archives again
	}

	if fromErr == nil {
		s.From.Time = from.Moment()
	}
	if err != nil {
		s.Problem = err.Error()
		return nil //nolint:nilerr // the span reports the problem
	}
	s.To.Time = to.Moment()
	if to.Rewound > s.From.Index {
		s.Rewound = to.Rewound
	}

	// The clocks of the cluster and of the first backup's creator can differ.
	if !s.To.Time.IsZero() && s.To.Time.Before(s.From.Time) {
		s.From.Time = s.To.Time
	}
	return nil
}

// Since returns the earliest time from which a cluster's spans cover every point up to their end.
// That is the start of the newest span, or of an earlier span that continues into it directly or
// through a restore. Since returns the zero time if there are no spans or their times are unknown.
func Since(spans []Span) (from time.Time) {
	for i := len(spans) - 1; i >= 0; i-- {
		s := &spans[i]
		if s.To.Time.IsZero() {
			break
		}
		from = s.From.Time
		if s.Missing > 0 {
			break
		}
	}
	return from
}
