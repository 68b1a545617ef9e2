package backup

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/rowlock/rowlock/store/archive"
	"github.com/rowlock/rowlock/store/bucket"
)

// planCautiously plans one cluster's archives. An unreadable backup may be lost, or may return from cold storage, so an archive is removed
// only if it is unnecessary in both cases.
func planCautiously(list []Entry, p Policy) []Decision {
	plan, recovered := planCluster(list, p), slices.Clone(list)
	for i := range recovered {
		if e := &recovered[i]; e.Kind == archive.Full && errors.Is(e.Err, bucket.ErrUnreadable) {
			e.Err, e.Manifest.Agreed = nil, &archive.Agreed{}
		}
	}
	for i, d := range planCluster(recovered, p) {
		if plan[i].Remove && !d.Remove {
			plan[i].Remove, plan[i].Why = false, "needed if an unreadable backup becomes readable again"
		}
	}
	return plan
}

// maxProbes limits the log archives that PlanAt reads.
const maxProbes = 4096

// PlanAt is like Plan, but first checks that the log archives that would replace a removed full backup are readable. It sets Err on those
// that are not, and then keeps the backup after them.
func PlanAt(ctx context.Context, b bucket.Bucket, list []Entry, p Policy) ([]Decision, error) {
	logs := replacingLogs(Plan(list, p))
	var readers errgroup.Group
	readers.SetLimit(manifestReaders)
	for _, e := range logs[:min(len(logs), maxProbes)] {
		readers.Go(func() error {
			o, err := OpenAt(ctx, b, e.Name, archive.Keys{})
			switch {
			case err == nil:
				return o.Close()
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

// replacingLogs returns the retained log archives that lie between a removed full backup and the retained one before it.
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
