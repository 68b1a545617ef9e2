package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/logarchive"
	"github.com/rowlock/rowlock/task"
)

// errNoFull means that the destination has no full backup on which log archives could build.
var errNoFull = errors.New("there is no full backup of this timeline to start from")

// chainStatus describes the chain at the destination. A chain is a full backup and the consecutive
// log archives after it.
type chainStatus struct {
	end  *logarchive.Link
	line *logarchive.Line // the timeline's archives, if end is valid
	gap  error            // why a new full backup is needed, or nil if end is valid
}

// locate finds the end of the chain at the destination and resumes from it. If there is no chain,
// or the log no longer reaches back to its end, locate starts a new chain with a full backup.
func (a *archiver) locate(ctx context.Context) error {
	timeline := a.timeline
	f, err := call(ctx, a.calls, a.config.Timeout, func(ctx context.Context) (chainStatus, error) { return a.inspect(ctx, timeline) })
	if err != nil {
		return err
	}
	a.located = time.Now()
	if f.gap != nil {
		return a.startOver(ctx, 0, f.gap)
	}
	if err := a.coverNewKeys(ctx, f); err != nil {
		return err
	}
	from, err := call(ctx, a.calls, a.config.Timeout, func(ctx context.Context) (*logarchive.Link, error) {
		return a.resumePoint(ctx, f)
	})
	if err != nil {
		return err
	}
	return a.resume(ctx, from)
}

// resumePoint returns the position after which this member continues a chain whose end it has
// applied.
//
// A full backup can be ahead of the log archives, and resuming after it would leave a gap.
// Archiving therefore resumes after the last log archive, unless the next entry is no longer in
// this member's log.
func (a *archiver) resumePoint(ctx context.Context, f chainStatus) (*logarchive.Link, error) {
	tail, ok, err := f.line.Tail(ctx, a.config.Bucket, a.config.Options.Keys())
	if err != nil {
		return nil, err
	}
	if !ok || tail.Index >= f.end.Index {
		return f.end, nil
	}
	_, err = a.log.read(tail.Index, 1, func(LogEntry) error { return nil })
	if errors.Is(err, ErrLogGap) {
		return f.end, nil
	}
	return &tail, err
}

// coverNewKeys saves a full backup if this member's keys alone cannot restore the end of the chain,
// because the log archives that it is about to add would be useless to them. The chain still
// continues from its end, so that a holder of both keys finds no gap.
func (a *archiver) coverNewKeys(ctx context.Context, f chainStatus) error {
	if a.checkContinuity(*f.end) != nil { // resume starts a new chain or fails
		return nil //nolint:nilerr // see above
	}
	same, err := call(ctx, a.calls, a.config.Timeout, func(ctx context.Context) (bool, error) {
		return f.line.EncryptedTo(ctx, a.config.Bucket, a.config.Options, f.end.Index)
	})
	if same || err != nil {
		return err
	}
	m, err := call(ctx, a.calls, a.config.FullTimeout, a.full)
	if err != nil {
		return fmt.Errorf("full backup for the new keys: %w", err)
	}
	a.logger.Info("saved a full backup, because the archive had other keys", "to", a.config.Bucket.String(), "index", m.Index)
	return nil
}

// inspect lists the destination, verifies that its archives belong to this cluster's history, and
// finds the end of the timeline's chain.
func (a *archiver) inspect(ctx context.Context, timeline string) (f chainStatus, err error) {
	lines, err := logarchive.List(ctx, a.config.Bucket, a.cluster)
	if err != nil {
		return f, err
	}
	if err := a.lineage.verifyAll(ctx, a.config.Bucket, lines, a.config.Options.Keys()); err != nil {
		return f, err
	}
	if err := a.config.Admit(ctx, a.cluster, true); err != nil {
		return f, err
	}
	return a.findEnd(ctx, lines, timeline)
}

// findEnd finds the end of the timeline's newest chain that starts from a usable full backup.
func (a *archiver) findEnd(ctx context.Context, lines []logarchive.Line, timeline string) (f chainStatus, err error) {
	for i := range lines {
		l := &lines[i]
		if l.Timeline != timeline || len(l.Fulls) == 0 {
			continue
		}
		end, err := l.Restorable(ctx, a.config.Bucket, a.config.Options.Keys(), func(err error) {
			a.logger.Warn("skipping an unusable archive", "to", a.config.Bucket.String(), "error", err)
		})
		if err != nil || end.Index > 0 {
			return chainStatus{end: &end, line: l}, err
		}
	}
	f.gap = errNoFull
	return f, nil
}

// checkContinuity returns ErrLogGap if this member's log cannot continue the chain from end. The
// chain must belong to this cluster's history.
func (a *archiver) checkContinuity(end logarchive.Link) error {
	_, err := a.log.term(end.Index)
	if errors.Is(err, ErrLogGap) && end.Index < a.log.applied() { // only the next entry is needed
		_, err = a.log.term(end.Index + 1)
	}
	return err
}

// recheck periodically verifies that the chain is still at the destination. An operator or a bucket
// lifecycle rule may have removed the full backup, without which the log archives are useless.
// Archiving then resumes from the remaining archives, or restarts with a full backup.
//
// The first recheck comes early, to detect a second writer. A cluster started from a copy of a data
// directory cannot tell the original cluster's archive from its own until one of the two clusters
// writes to the archive. The original writes at least once every NoteEvery.
func (a *archiver) recheck(ctx context.Context) error {
	every := a.config.RecheckEvery
	if a.fresh {
		every = min(every, 2*a.config.NoteEvery)
	}
	if time.Since(a.located) < every {
		return nil
	}
	timeline := a.timeline
	resumedAt := a.resumedAt
	wrote := a.wrote
	f, err := call(ctx, a.calls, a.config.Timeout, func(ctx context.Context) (chainStatus, error) {
		if err := a.withdraw(ctx, timeline, resumedAt, wrote); err != nil {
			return chainStatus{}, err
		}
		return a.inspect(ctx, timeline)
	})
	if err != nil {
		return err
	}
	a.fresh = false
	a.wrote = nil
	a.located = time.Now()
	if f.gap == nil && f.end.Index >= a.end.Index {
		return nil
	}
	a.metrics.gaps.Inc()
	foundUpTo := uint64(0)
	if f.end != nil {
		foundUpTo = f.end.Index
	}
	a.logger.Error("archives were removed from the destination; earlier points may no longer be restorable (see 'rowlock backup coverage')",
		"to", a.config.Bucket.String(), "archived_up_to", a.end.Index, "found_up_to", foundUpTo)
	if f.gap != nil {
		return a.startOver(ctx, 0, f.gap)
	}
	return a.resume(ctx, f.end)
}

// withdraw checks whether another cluster has archived a different history beyond the index after,
// at which this member began writing. If so, it removes the archives that this member wrote,
// because the destination belonged to the other cluster first.
//
// It also reads the archives that this member wrote, because the other cluster overwrites those
// that cover the same indexes.
func (a *archiver) withdraw(ctx context.Context, timeline string, after uint64, wrote []string) error {
	if len(wrote) == 0 {
		return nil
	}
	lines, err := logarchive.List(ctx, a.config.Bucket, a.cluster)
	if err != nil {
		return err
	}
	for i := range lines {
		if lines[i].Timeline != timeline {
			continue
		}
		for _, s := range lines[i].Behind(after) {
			m, err := logarchive.ReadManifest(ctx, a.config.Bucket, s.Name, a.config.Options.Keys())
			if err != nil { // the archive was merged into a later one, or is damaged
				continue
			}
			if err := a.verifyAsLeader(ctx, m); err != nil {
				if errors.Is(err, ErrOtherHistory) {
					err = errors.Join(err, a.removeOwn(ctx, wrote))
				}
				return err
			}
		}
	}
	return nil
}

// verifyAsLeader is like lineage.verify, but confirms leadership before it reports ErrOtherHistory.
// A leader that does not know that it has been deposed would otherwise mistake its successor's
// archives for another history, and remove archives on which the successor's archives build.
func (a *archiver) verifyAsLeader(ctx context.Context, m archive.Manifest) error {
	if err := a.lineage.verify(ctx, m); !errors.Is(err, ErrOtherHistory) {
		return err
	}
	if err := a.awaitReadIndex(ctx); err != nil {
		return err
	}
	return a.lineage.verify(ctx, m)
}

// removeOwn removes the archives that this member has written, except any that the other cluster
// has since overwritten.
func (a *archiver) removeOwn(ctx context.Context, wrote []string) error {
	for _, name := range wrote {
		if m, err := logarchive.ReadManifest(ctx, a.config.Bucket, name, a.config.Options.Keys()); err != nil || a.lineage.verify(ctx, m) != nil {
			continue
		}
		if err := a.config.Bucket.Remove(ctx, name); err != nil {
			return err
		}
		a.logger.Warn("removing the new archive: the destination belongs to a different history",
			"to", a.config.Bucket.String(), "name", name)
	}
	return nil
}

// resume continues the chain from end. If the log no longer reaches back that far, it starts a new
// chain with a full backup.
func (a *archiver) resume(ctx context.Context, end *logarchive.Link) error {
	err := a.checkContinuity(*end)
	if errors.Is(err, ErrLogGap) {
		return a.startOver(ctx, end.Index, err)
	}
	if err != nil {
		return err
	}
	a.end = end
	a.pieces = logarchive.Pieces{}
	a.fresh = true
	a.resumedAt = end.Index
	a.wrote = nil
	a.condition.reach(*a.end)
	a.logger.Info("archiving the log", "to", a.config.Bucket.String(), "timeline", a.timeline, "behind", a.end.Index)
	return nil
}

// startOver starts a new chain with a full backup, and makes the members keep the entries that
// follow the backup. oldEnd is the last index of the previous chain, or 0.
func (a *archiver) startOver(ctx context.Context, oldEnd uint64, why error) error {
	a.end = nil
	a.pieces = logarchive.Pieces{}
	if errors.Is(why, ErrLogGap) && a.lastGap != oldEnd { // report each gap once, even if the full backup is retried
		a.lastGap = oldEnd
		a.metrics.gaps.Inc()
		a.logger.Warn("the archive has a gap because the next entries were compacted; restarting it with a full backup",
			"to", a.config.Bucket.String(), "error", why)
	}
	var level uint32
	a.read(func(m *task.Machine) { level = m.FeatureLevel() })
	if level < task.LevelFeatures {
		// For its first few seconds, a new cluster's feature level is too low for NoteArchived. Pin
		// the local log instead, or under load the entries after the backup would be compacted.
		defer a.hold(a.log.applied())(true)
	} else if err := a.announce(ctx, a.log.applied()); err != nil {
		return err
	}
	m, err := call(ctx, a.calls, a.config.FullTimeout, a.full)
	if err != nil {
		return fmt.Errorf("full backup: %w", err)
	}
	if m.Timeline != a.timeline {
		return fmt.Errorf("full backup: it is on timeline %s, but the log is on %s", m.Timeline, a.timeline)
	}
	end := logarchive.LinkOf(m)
	a.end = &end
	a.condition.reach(end)
	a.logger.Info("starting the archive with a full backup", "to", a.config.Bucket.String(), "index", m.Index)
	return nil
}
