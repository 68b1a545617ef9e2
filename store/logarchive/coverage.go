package logarchive

import (
	"context"
	"errors"
	"time"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
)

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
	Fulls     int    `json:"fulls"`
	Logs      int    `json:"logs"`
	Bytes     int64  `json:"bytes"`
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
func Spans(ctx context.Context, b bucket.Bucket, cluster string, keys archive.Keys) (spans []Span, err error) {
	err = retryIfMissing(func() error {
		spans, err = spansOf(ctx, b, cluster, keys)
		return err
	})
	return spans, err
}

func spansOf(ctx context.Context, b bucket.Bucket, cluster string, keys archive.Keys) ([]Span, error) {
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

func (l *Line) spans(ctx context.Context, b bucket.Bucket, keys archive.Keys) (spans []Span, err error) {
	sound, spoilt, err := l.Sound(ctx, b, keys)
	if err != nil {
		return nil, err
	}
	l = &sound
	for i := 0; i < len(l.Fulls); {
		first := l.Fulls[i]
		s := Span{ClusterID: l.ClusterID, Timeline: l.Timeline, From: Point{Index: first.Index}}
		if n := len(spans); n > 0 {
			s.Missing = s.From.Index - spans[n-1].To.Index
		}
		if _, err := ReadManifest(ctx, b, first.Name, keys); Unusable(err) { // the span starts at the next full backup instead
			s.To = s.From
			s.Fulls = 1
			s.Bytes = first.Size
			s.Problem = err.Error()
			spans = append(spans, s)
			i++
			continue
		}
		reach, end := l.Reach(first.Index)
		last := first.Name
		if end != nil {
			last = end.Name
		}
		for ; i < len(l.Fulls) && l.Fulls[i].Index <= reach; i++ {
			s.Fulls++
			s.Bytes += l.Fulls[i].Size
		}
		for _, g := range l.Segments {
			if g.Last > first.Index && g.Last <= reach {
				s.Logs++
				s.Bytes += g.Size
			}
		}
		s.To.Index = reach
		for _, lost := range spoilt {
			if lost.First <= reach+1 && lost.Last > reach {
				s.Problem = "nothing after it: " + lost.Err.Error()
			}
		}
		if err := s.readTimes(ctx, b, first.Name, last, keys); err != nil {
			return nil, err
		}
		spans = append(spans, s)
	}
	for _, lost := range spoilt {
		if last := &spans[len(spans)-1]; errors.Is(lost.Err, archive.ErrSignature) {
			if lost.Last > last.To.Index || last.To.Time.IsZero() {
				return nil, lost.Err
			}
			last.Foreign = lost.Err
		}
	}
	return spans, nil
}

// readTimes sets the times of both ends of s from the manifests of the archives first and last.
func (s *Span) readTimes(ctx context.Context, b bucket.Bucket, first, last string, keys archive.Keys) error {
	from, err1 := ReadManifest(ctx, b, first, keys)
	to, err2 := ReadManifest(ctx, b, last, keys)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err := errors.Join(err1, err2); errors.Is(err, bucket.ErrNotFound) {
		return err
	} else if err != nil {
		s.Problem = err.Error()
		if err1 == nil {
			s.From.Time = from.Moment()
		}
		return nil
	}
	s.From.Time = from.Moment()
	s.To.Time = to.Moment()
	if to.Rewound > s.From.Index {
		s.Rewound = to.Rewound
	}
	if !s.To.Time.IsZero() && s.To.Time.Before(s.From.Time) { // the clocks of the cluster and of the first backup's creator can differ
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
