package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
)

// Policy specifies which archives are kept.
//
// Last keeps that many of the newest full backups, regardless of their age. Hourly, Daily, Weekly
// and Monthly keep the last full backup in each of that many of the most recent periods that have a
// backup. Periods are in UTC.
//
// Moments is the length of the recovery window. If the log is archived at the same destination,
// every point in the window remains restorable, whichever full backups the other fields keep.
type Policy struct {
	Last, Hourly, Daily, Weekly, Monthly int

	Moments time.Duration
	// Bounded removes the log archives that precede the recovery window, even if an older full
	// backup is kept.
	Bounded bool
	// Unencrypted keeps the newest unencrypted backup. It protects a caller that may have no key
	// for the newer ones.
	Unencrypted bool
}

// IsZero reports whether the policy selects no full backups.
func (p Policy) IsZero() bool { return max(p.Last, p.Hourly, p.Daily, p.Weekly, p.Monthly) == 0 }

// Decision states whether an archive is kept or removed.
type Decision struct {
	*Entry
	Remove bool
	Why    string // the reason for keeping or removing it
}

// Plan decides which archives to remove, separately for each cluster. Archives are ordered by
// timeline and log index, because clocks may have been wrong. Regardless of the policy, Plan keeps:
//
//   - each cluster's newest good full backup, and its newest backup that passed a test restore;
//   - all archives of a cluster that has no good full backup;
//   - full backups that cannot be verified, and the log from each to the next backup that can;
//   - what the policy would keep if those backups could be verified;
//   - all archives of a cluster that has an unreadable directory, whose contents may depend on them;
//   - log archives with entries after the oldest retained full backup, including those of later
//     timelines;
//   - the full backups from which such log archives start, for example after a gap, a restore or a
//     change of keys.
func Plan(list []Entry, p Policy) []Decision {
	var out []Decision
	for len(list) > 0 {
		n := slices.IndexFunc(list, func(e Entry) bool { return e.ClusterID != list[0].ClusterID })
		if n < 0 {
			n = len(list)
		}
		out = append(out, planCautiously(list[:n], p)...)
		list = list[n:]
	}
	return out
}

func planCluster(list []Entry, p Policy) []Decision {
	out := make([]Decision, len(list))
	if i := slices.IndexFunc(list, func(e Entry) bool { return e.Kind == Unknown }); i >= 0 {
		for j := range list {
			out[j] = Decision{Entry: &list[j], Why: list[i].Name + " is unreadable, and other archives may depend on it"}
		}
		return out
	}
	var fulls []*Decision // the full backups that can be opened, newest first
	for i := range list {
		out[i].Entry = &list[i]
		switch {
		case list[i].Kind != archive.Full:
		case errors.Is(list[i].Err, archive.ErrDamaged):
			out[i].Why = "it is damaged: remove it manually"
		case list[i].Err != nil:
			out[i].Why = "it cannot be verified, so remove it manually: " + list[i].Err.Error()
		default:
			fulls = append(fulls, &out[i])
		}
	}
	slices.SortFunc(fulls, func(a, b *Decision) int { return inOrder(b.Entry, a.Entry) })
	good := slices.IndexFunc(fulls, func(d *Decision) bool { return d.Good() })
	if good < 0 {
		for i := range out {
			out[i].Why = cmp.Or(out[i].Why, "the cluster has no valid full backup")
		}
		return out
	}
	keepBy(fulls, p)
	fulls[good].Why = cmp.Or(fulls[good].Why, "the newest valid backup")
	if v := slices.IndexFunc(fulls, func(d *Decision) bool { return d.Good() && !d.Verified.IsZero() }); v >= 0 {
		fulls[v].Why = cmp.Or(fulls[v].Why, "the newest verified backup")
	}
	for _, d := range fulls {
		if d.Why == "" {
			d.Remove = true
			d.Why = "outside the retention policy"
		}
	}
	keepLogs(out, p)
	keepLogsOfUnverifiable(out)
	if u := slices.IndexFunc(fulls, func(d *Decision) bool { return d.Good() && !d.Manifest.Body.Encrypted() }); p.Unencrypted && u >= 0 && fulls[u].Remove {
		fulls[u].Remove = false
		fulls[u].Why = "the newest unencrypted backup: pass the --identity of the newer ones to remove it"
	}
	return out
}

// keepBy sets Why on the backups that the policy keeps. In each period it keeps the last good
// backup, or the last backup if none is good.
func keepBy(fulls []*Decision, p Policy) {
	for i, d := range fulls {
		if i < p.Last {
			d.Why = fmt.Sprintf("one of the last %d", p.Last)
		}
	}
	for _, rule := range []struct {
		n      int
		name   string
		period func(t time.Time) string
	}{
		{p.Hourly, "hourly", func(t time.Time) string { return t.Format("2006-01-02 15") }},
		{p.Daily, "daily", func(t time.Time) string { return t.Format("2006-01-02") }},
		{p.Weekly, "weekly", func(t time.Time) string { y, w := t.ISOWeek(); return fmt.Sprint(y, " ", w) }},
		{p.Monthly, "monthly", func(t time.Time) string { return t.Format("2006-01") }},
	} {
		best := map[string]*Decision{}
		var order []string
		for _, d := range fulls {
			period := rule.period(d.At().UTC())
			switch b := best[period]; {
			case b == nil:
				best[period] = d
				order = append(order, period)
			case !b.Good() && d.Good():
				best[period] = d
			}
		}
		for _, period := range order[:min(rule.n, len(order))] {
			best[period].Why = cmp.Or(best[period].Why, rule.name)
		}
	}
}

// Remove deletes the archives that the plan marks for removal. It deletes log archives and
// verification marks before their full backups, so that an interruption leaves nothing that depends
// on a deleted object. It returns the number of deleted archives even if it fails.
func Remove(ctx context.Context, b bucket.Bucket, plan []Decision) (removed int, err error) {
	for _, kind := range []string{archive.Log, archive.Full} {
		for i := range plan {
			d := &plan[i]
			if !d.Remove || d.Kind != kind {
				continue
			}
			if kind == archive.Full && !d.Verified.IsZero() {
				if err := b.Remove(ctx, markName(d.Name)); err != nil {
					return removed, err
				}
			}
			if err := b.Remove(ctx, d.Name); err != nil {
				return removed, err
			}
			removed++
		}
	}
	return removed, nil
}
