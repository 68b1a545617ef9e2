package logarchive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
)

// A restore to a point in time needs a full backup and the log archives from there to that point,
// the target. A timeline is the history of a cluster up to the next restore, and a span is a range
// of a timeline that the archives cover without a gap. The state time is the time of the replicated
// state, which the log entries set.
//
// MakePlan searches the timelines (list.go) from the newest to the oldest, and the full backups of
// each in the same order. It takes the first backup that can be read and is not after the target.
// The plan fails if the span of that backup (coverage.go) ends before the target.
//
// Planning reads only names and manifests. A Chain (chain.go) reads the archives of a plan.

// Target is the point to restore. The zero value means the latest point that the archives cover.
type Target struct {
	// Index selects the state directly after this log entry.
	Index uint64
	// Time selects the state after the last entry whose state time is at or before this time.
	Time time.Time
}

// String describes the target in the terms of the command-line flags.
func (t Target) String() string {
	switch {
	case t.Index != 0:
		return fmt.Sprintf("index %d", t.Index)
	case !t.Time.IsZero():
		return "time " + t.Time.UTC().Format(time.RFC3339Nano)
	}
	return "the end"
}

// Request describes what to restore from a destination.
type Request struct {
	// ClusterID is required if the destination has archives of more than one cluster.
	ClusterID string
	// Timeline is 16 hex digits. If it is empty, the newest timeline that began at or before the
	// target is used.
	Timeline string
	Target   Target
}

// Plan is a full backup and the log archives that lead from there to a target.
type Plan struct {
	Full     Full
	Manifest archive.Manifest // manifest of the full backup
	Segments []Segment        // log archives of the same timeline after the full backup
	Target   Target
	Covers   Span // the span that contains the target
	// Skipped describes later full backups that could not be used. If the log does not reach them,
	// the plan ends at an older state.
	Skipped error
}

// ErrNotCovered means that the archives at a destination do not cover the requested point.
var ErrNotCovered = errors.New("not covered")

// MakePlan selects the newest full backup at or before the target, and the log archives after it.
//
// It returns ErrNotCovered if the target is before the first full backup, after the last log
// archive, or in a gap. The message lists the ranges that are covered.
func MakePlan(
	ctx context.Context, b bucket.Bucket, r Request, keys archive.Keys,
) (plan Plan, err error) {
	err = retryIfMissing(func() error {
		plan, err = makePlan(ctx, b, r, keys)
		return err
	})
	return plan, err
}

// makePlan is one attempt of MakePlan.
func makePlan(ctx context.Context, b bucket.Bucket, r Request, keys archive.Keys) (Plan, error) {
	if r.Target.Index != 0 && !r.Target.Time.IsZero() {
		return Plan{}, errors.New("a target has an index or a time, not both")
	}
	lines, err := r.Lines(ctx, b)
	if err != nil {
		return Plan{}, err
	}

	var unread error // why full backups of later timelines could not be read
	for _, line := range slices.Backward(lines) {
		plan, decided, err := line.plan(ctx, b, r.Target, keys)
		if decided {
			plan.Skipped = errors.Join(unread, plan.Skipped)
			return plan, err
		}
		unread = errors.Join(unread, err)
	}

	// No backup is early enough. Say what can be restored instead.
	spans, err := Spans(ctx, b, lines[0].ClusterID, keys)
	if err != nil {
		return Plan{}, err
	}
	if unread != nil {
		return Plan{}, fmt.Errorf("%w: no usable full backup precedes %s: %w; %s covers %s",
			ErrNotCovered, r.Target, unread, b, describe(spans))
	}
	return Plan{}, fmt.Errorf("%w: %s is before the first full backup at %s, which covers %s",
		ErrNotCovered, r.Target, b, describe(spans))
}

// Earlier returns a plan that reaches the same state from an earlier full backup, for use if p's
// backup turns out to be damaged. It returns ErrNotCovered if there is no such backup, or if the
// log after it has a gap.
func (p *Plan) Earlier(
	ctx context.Context, b bucket.Bucket, keys archive.Keys,
) (earlier Plan, err error) {
	sameTimeline := Request{ClusterID: p.Full.ClusterID, Timeline: p.Full.Timeline}
	err = retryIfMissing(func() error {
		lines, err := sameTimeline.Lines(ctx, b)
		if err != nil {
			return err
		}
		earlier, err = p.earlierIn(ctx, b, lines[0], keys)
		return err
	})
	return earlier, err
}

// earlierIn is one attempt of Earlier, with a listing of p's timeline, which it modifies.
func (p *Plan) earlierIn(
	ctx context.Context, b bucket.Bucket, line Line, keys archive.Keys,
) (Plan, error) {
	line.Fulls = slices.DeleteFunc(line.Fulls, func(f Full) bool { return f.Index >= p.Full.Index })
	earlier, decided, err := line.plan(ctx, b, p.Target, keys)
	if decided && err != nil {
		return earlier, err
	}
	if !decided || earlier.Covers.To.Index < p.Full.Index {
		none := fmt.Errorf("%w: no earlier backup and its log lead to the same state", ErrNotCovered)
		return earlier, errors.Join(none, err)
	}

	earlier.Skipped = errors.Join(p.Skipped, earlier.Skipped)
	return earlier, nil
}

// Lines returns the timelines that match r and have a full backup, oldest first. It returns
// ErrNotCovered if there are none, and an error if they belong to more than one cluster.
func (r Request) Lines(ctx context.Context, b bucket.Bucket) ([]Line, error) {
	lines, err := List(ctx, b, r.ClusterID)
	if err != nil {
		return nil, err
	}
	lines = slices.DeleteFunc(lines, func(line Line) bool {
		otherTimeline := r.Timeline != "" && line.Timeline != r.Timeline
		return otherTimeline || len(line.Fulls) == 0
	})

	var clusters []string
	for _, line := range lines {
		if !slices.Contains(clusters, line.ClusterID) {
			clusters = append(clusters, line.ClusterID)
		}
	}
	switch {
	case len(clusters) == 0 && r.Timeline != "":
		return nil, fmt.Errorf("%w: there is no full backup of timeline %s at %s",
			ErrNotCovered, r.Timeline, b)
	case len(clusters) == 0:
		return nil, fmt.Errorf("%w: there is no full backup at %s", ErrNotCovered, b)
	case len(clusters) > 1:
		return nil, fmt.Errorf(
			"%s has backups of %d clusters (%s): select one with --cluster-id; 'rowlock backup coverage' shows the period that each covers",
			b, len(clusters), strings.Join(clusters, ", "))
	}
	return lines, nil
}

// plan makes a plan within one timeline. If decided is true, the search is over, and its result is
// the plan or err. Otherwise no usable full backup is early enough, and err describes any backups
// that could not be read.
func (l *Line) plan(
	ctx context.Context, b bucket.Bucket, target Target, keys archive.Keys,
) (_ Plan, decided bool, err error) {
	var unread error
	for _, full := range slices.Backward(l.Fulls) {
		if target.Index != 0 && full.Index > target.Index {
			continue
		}
		manifest, err := ReadManifest(ctx, b, full.Name, keys)
		if ctx.Err() != nil {
			return Plan{}, true, ctx.Err()
		}
		if err != nil { // an earlier backup can also reach the target
			unread = errors.Join(unread, err)
			continue
		}

		if !target.Time.IsZero() && manifest.Moment().After(target.Time) {
			// The backup appears to be after the target. If it has no state time, its span may
			// still begin early enough.
			begin, err := l.begin(ctx, b, full, manifest, keys)
			if err != nil {
				return Plan{}, true, err
			}
			if begin.IsZero() || begin.After(target.Time) {
				continue
			}
		}

		sound, _, err := l.Sound(ctx, b, keys)
		if err != nil {
			return Plan{}, true, err
		}
		plan := Plan{
			Full:     full,
			Manifest: manifest,
			Segments: sound.Behind(full.Index),
			Target:   target,
			Skipped:  unread,
		}
		err = plan.check(ctx, b, l, keys)
		return plan, true, err
	}
	return Plan{}, false, unread
}

// begin returns the first time that a full backup without a state time covers, consistently with
// Spans. Such a backup has only its creator's clock, which may be later than the times of the
// entries after it. begin returns the zero time if the backup has a state time.
func (l *Line) begin(
	ctx context.Context, b bucket.Bucket, full Full, manifest archive.Manifest, keys archive.Keys,
) (time.Time, error) {
	if hasStateTime := manifest.StateTime.UnixMicro() > 0; hasStateTime {
		return time.Time{}, nil
	}

	spans, err := l.spans(ctx, b, keys)
	if err != nil {
		return time.Time{}, err
	}
	for _, span := range spans {
		if span.From.Index == full.Index {
			return span.From.Time, nil
		}
	}
	return time.Time{}, nil
}

// check sets p.Covers, and returns an error unless the log archives reach the target.
func (p *Plan) check(ctx context.Context, b bucket.Bucket, line *Line, keys archive.Keys) error {
	spans, err := line.spans(ctx, b, keys)
	if err != nil {
		return err
	}
	for _, span := range spans {
		if span.From.Index <= p.Full.Index && p.Full.Index <= span.To.Index {
			p.Covers = span
		}
	}

	target := p.Target
	end := p.Covers.To
	byTime := !target.Time.IsZero()
	toLatest := target == (Target{})
	notReached := func() error {
		return fmt.Errorf("%w: the archives at %s don't reach %s: they cover %s",
			ErrNotCovered, b, target, describe(spans))
	}
	switch {
	case target.Index > end.Index:
		return notReached()
	case byTime && end.Time.IsZero(): // the problem says why the time is unknown
		return errors.New(p.Covers.Problem)
	case byTime && target.Time.After(end.Time):
		return notReached()
	case toLatest && p.Covers.Problem != "":
		return fmt.Errorf(
			"%w: the latest changes at %s cannot be restored, %s: --to-index %d is the last restorable point",
			ErrNotCovered, b, p.Covers.Problem, end.Index)
	}
	return nil
}

// describe formats spans for an error message.
func describe(spans []Span) string {
	if len(spans) == 0 {
		return "nothing"
	}
	var parts []string
	for _, s := range spans {
		parts = append(parts, fmt.Sprintf("%s (index %d) to %s (index %d)",
			s.From.Clock(), s.From.Index, s.To.Clock(), s.To.Index))
	}
	return strings.Join(parts, ", and ")
}
