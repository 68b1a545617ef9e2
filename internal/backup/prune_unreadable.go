package backup

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/disk"
)

// planCautiously plans one cluster's archives. A backup that cannot be verified may be lost, but it
// may also have other keys or return from cold storage, so an archive is removed only if it is
// unnecessary in both cases.
func planCautiously(list []Entry, p Policy) []Decision {
	plan := planCluster(list, p)
	recovered := slices.Clone(list)
	for i := range recovered {
		if e := &recovered[i]; e.unverifiable() != nil {
			e.Err = nil
			e.Manifest.Agreed = &archive.Agreed{}
		}
	}
	for i, d := range planCluster(recovered, p) {
		if plan[i].Remove && !d.Remove {
			plan[i].Remove = false
			plan[i].Why = "needed if a backup that cannot be verified is valid"
		}
	}
	return plan
}

// keepLogsOfUnverifiable keeps the log from each backup that cannot be verified to the next backup
// of its timeline that can.
func keepLogsOfUnverifiable(all []Decision) {
	for _, f := range all {
		if f.unverifiable() == nil {
			continue
		}
		next := uint64(math.MaxUint64)
		for _, d := range all {
			if d.Kind == archive.Full && d.Err == nil && d.Timeline == f.Timeline && d.Index > f.Index {
				next = min(next, d.Index)
			}
		}
		for i := range all {
			if d := &all[i]; d.Remove && d.Kind == archive.Log && d.Timeline == f.Timeline && d.Index > f.Index && d.First <= next {
				d.Remove = false
				d.Why = "follows a backup that cannot be verified"
			}
		}
	}
}

// maxProbes limits the log archives that PlanAt reads.
const maxProbes = 4096

// PlanAt is like Plan, but first checks the archives that would replace the removed ones: that the
// full backups are intact, and that the log archives are readable. It sets Err on those that are
// not and on the backups that the identities cannot decrypt, and plans without them. keys must be
// those with which the archives were listed. pace throttles the reads, and may be nil.
func PlanAt(ctx context.Context, b bucket.Bucket, list []Entry, keys archive.Keys, p Policy, pace *disk.Pacer) ([]Decision, error) {
	for i := range list {
		list[i].Err = cmp.Or(list[i].Err, list[i].keyErr)
	}
	if err := checkReplacingFulls(ctx, b, list, p, pace); err != nil {
		return nil, err
	}
	return planWithReadableLogs(ctx, b, list, keys, p)
}

// planWithReadableLogs sets Err on the unreadable log archives that would replace a removed full
// backup, and then keeps that backup.
func planWithReadableLogs(ctx context.Context, b bucket.Bucket, list []Entry, keys archive.Keys, p Policy) ([]Decision, error) {
	logs := replacingLogs(Plan(list, p))
	var readers errgroup.Group
	readers.SetLimit(manifestReaders)
	for _, e := range logs[:min(len(logs), maxProbes)] {
		readers.Go(func() error {
			o, err := OpenAt(ctx, b, e.Name, keys)
			if err == nil {
				err = errors.Join(o.checkIdentities(keys), o.Close())
			}
			switch {
			case Refused(err):
				e.Err = err
			case !errors.Is(err, ErrNone): // a missing archive was merged into a later one
				return err
			}
			return nil
		})
	}
	if err := readers.Wait(); err != nil {
		return nil, err
	}
	return Plan(list, p), nil
}

// checkReplacingFulls reads the backups that replacingFulls selects, and sets Err on those that are
// damaged. A past test restore does not show that a backup is still intact. Damage changes the
// plan, and with it the backups to check.
func checkReplacingFulls(ctx context.Context, b bucket.Bucket, list []Entry, p Policy, pace *disk.Pacer) error {
	checked := map[*Entry]bool{}
	for {
		fulls := slices.DeleteFunc(replacingFulls(Plan(list, p)), func(e *Entry) bool { return checked[e] })
		if len(fulls) == 0 {
			return nil
		}
		e := fulls[0]
		checked[e] = true
		err := VerifyStored(ctx, b, e.Name, e.Manifest, pace)
		if err != nil && !Refused(err) && !errors.Is(err, ErrUnsound) && !errors.Is(err, ErrNone) {
			return err
		}
		e.Err = err
	}
}

// replacingFulls returns the retained full backups that take the place of removed archives: the
// first one at or after a removed archive, and the last one before a removed backup. The result may
// have duplicates.
func replacingFulls(plan []Decision) (fulls []*Entry) {
	retained := map[string][]*Entry{}
	for _, d := range plan { // sorted by log position
		if d.Kind == archive.Full && d.Err == nil && !d.Remove {
			retained[d.ClusterID] = append(retained[d.ClusterID], d.Entry)
		}
	}
	for _, d := range plan {
		if !d.Remove {
			continue
		}
		kept := retained[d.ClusterID]
		next, _ := slices.BinarySearchFunc(kept, d.Entry, inOrder)
		first := next
		if d.Kind == archive.Full {
			first = max(next-1, 0)
		}
		fulls = append(fulls, kept[first:min(next+1, len(kept))]...)
	}
	return fulls
}

// replacingLogs returns the retained log archives that lie between a removed full backup and the
// retained one before it.
func replacingLogs(plan []Decision) (logs []*Entry) {
	var fulls []*Decision
	for i := range plan { // sorted by log position
		if d := &plan[i]; d.Kind == archive.Full && d.Err == nil {
			fulls = append(fulls, d)
		}
	}
	for _, g := range plan {
		if g.Kind != archive.Log || g.Remove || g.Err != nil {
			continue
		}
		next := slices.IndexFunc(fulls, func(f *Decision) bool {
			return f.ClusterID == g.ClusterID && f.Timeline == g.Timeline && f.Index >= g.First
		})
		if next >= 0 && fulls[next].Remove {
			logs = append(logs, g.Entry)
		}
	}
	return logs
}
