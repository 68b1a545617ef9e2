package backup

import (
	"cmp"
	"slices"
	"time"

	"github.com/rowlock/rowlock/store/archive"
)

// timelineArchives holds the archives of one timeline that may still be needed.
type timelineArchives struct {
	fulls []*Decision // only the readable full backups
	logs  []*Decision
}

// keepLogs decides which log archives to keep, after the policy has selected the full backups. It
// also keeps the full backups from which the retained logs start.
//
// Invariant: every point after the oldest retained full backup that was restorable before pruning
// remains restorable. If the policy is Bounded, this holds for every point in the recovery window
// instead.
func keepLogs(all []Decision, p Policy) {
	oldest := oldestKept(all)
	base := windowBase(all, p.Moments)
	if base != nil && base.Remove {
		base.Remove = false
		base.Why = "the recovery window starts from it"
	}
	if base != nil && (p.Bounded || inOrder(base.Entry, oldest.Entry) < 0) {
		oldest = base
	}
	lines := map[string]*timelineArchives{}
	line := func(d *Decision) *timelineArchives {
		if lines[d.Timeline] == nil {
			lines[d.Timeline] = &timelineArchives{}
		}
		return lines[d.Timeline]
	}
	for i := range all {
		d := &all[i]
		switch {
		case d.Kind == archive.Full:
			if d.Err == nil && inOrder(d.Entry, oldest.Entry) >= 0 {
				line(d).fulls = append(line(d).fulls, d)
			}
		case inOrder(d.Entry, oldest.Entry) <= 0:
			d.Remove = true
			d.Why = "outside the recovery window"
		default:
			d.Why = "follows a retained full backup"
			if d.Timeline != oldest.Timeline {
				d.Why = "on a later timeline than a retained full backup"
			}
			if d.Err != nil {
				d.Why = "it cannot be read: " + d.Err.Error()
			}
			line(d).logs = append(line(d).logs, d)
		}
	}
	for _, l := range lines {
		l.keepBases()
	}
}

// oldestKept returns the retained, readable full backup with the earliest log position. The caller
// guarantees that there is one.
func oldestKept(all []Decision) (oldest *Decision) {
	for i := range all {
		d := &all[i]
		if d.Kind == archive.Full && d.Err == nil && !d.Remove && (oldest == nil || inOrder(d.Entry, oldest.Entry) < 0) {
			oldest = d
		}
	}
	return oldest
}

// maxArchiveGap caps the time that windowBase counts between two consecutive archives. The log is
// archived at least once a day, so a longer gap may come from a clock jump or a copied destination.
// The cap prevents such a gap from making recent archives look old.
const maxArchiveGap = 25 * time.Hour

// windowBase returns the full backup from which a recovery window of the given length starts. It
// returns nil if there is no window, no log archive or no readable full backup. A backup's age is
// the sum of the gaps between the modification times of the archives that follow it.
func windowBase(all []Decision, length time.Duration) (base *Decision) {
	list := make([]*Decision, 0, len(all))
	logs := false
	for i := range all {
		list = append(list, &all[i])
		logs = logs || all[i].Kind == archive.Log
	}
	if !logs || length <= 0 {
		return nil
	}
	slices.SortFunc(list, func(a, b *Decision) int { return inOrder(b.Entry, a.Entry) })
	var unagreed *Decision // the newest backup that is old enough, used only if no good one is
	age := time.Duration(0)
	since := list[0].Modified
	for _, d := range list {
		if d.Modified.Before(since) {
			age += min(since.Sub(d.Modified), maxArchiveGap)
			since = d.Modified
		}
		switch {
		case d.Kind != archive.Full || d.Err != nil:
		case age < length:
			base = d
		case d.Good():
			return d
		case unagreed == nil:
			unagreed = d
		}
	}
	return cmp.Or(unagreed, base)
}

// keepBases keeps a full backup if log archives follow it that no other retained backup reaches.
// Without the backup, those archives could not be restored. A backup with other keys does not count
// as reaching them, because those keys may be lost.
func (l *timelineArchives) keepBases() {
	slices.SortFunc(l.fulls, func(a, b *Decision) int { return inOrder(a.Entry, b.Entry) })
	slices.SortFunc(l.logs, func(a, b *Decision) int { return cmp.Compare(a.First, b.First) })
	var base *Entry // the last retained backup
	covered := uint64(0)
	for _, d := range l.fulls {
		reach := l.reach(d.Index)
		if d.Remove && reach > d.Index && (base == nil || d.Index > covered || !sameKeys(d.Entry, base)) {
			d.Remove = false
			d.Why = "retained log archives start from it"
		}
		if !d.Remove {
			base = d.Entry
			covered = max(covered, reach)
		}
	}
}

// reach returns the last index of the contiguous, readable log that follows the index from.
func (l *timelineArchives) reach(from uint64) uint64 {
	for _, g := range l.logs {
		if g.First > from+1 {
			break
		}
		if g.Err == nil {
			from = max(from, g.Index)
		}
	}
	return from
}
