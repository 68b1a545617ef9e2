package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
)

// ErrNeeded means that a cluster's archives must not all be removed.
var ErrNeeded = errors.New("the backups may still be needed")

// PlanRetirement plans the removal of all archives of the cluster retired, which the cluster
// current has replaced. It returns ErrNeeded unless current is another cluster, and has an intact
// backup at b that the keys accept. It returns ErrNone if retired has no archives.
func PlanRetirement(ctx context.Context, b bucket.Bucket, retired, current string, keys archive.Keys) (plan []Decision, err error) {
	if retired == current {
		return nil, fmt.Errorf("%w: %s is the running cluster", ErrNeeded, retired)
	}
	list, err := List(ctx, b, "", keys) // as a prefix, another spelling of an ID could select the same directory
	if err != nil {
		return nil, err
	}
	for i := range list {
		switch e := &list[i]; {
		case e.ClusterID != retired:
		case e.Kind == Unknown:
			return nil, fmt.Errorf("%s: %w", e.Name, e.Err)
		default:
			plan = append(plan, Decision{Entry: e, Remove: true, Why: "its cluster is retired"})
		}
	}
	if len(plan) == 0 {
		return nil, fmt.Errorf("%w: cluster %s has none at %s", ErrNone, retired, b)
	}
	for i := range slices.Backward(list) {
		if e := &list[i]; e.ClusterID == current && e.Good() && e.keyErr == nil {
			if err := VerifyStored(ctx, b, e.Name, e.Manifest, nil); err != nil {
				return nil, fmt.Errorf("%w: check the newest backup of the running cluster: %w", ErrNeeded, err)
			}
			return plan, nil
		}
	}
	return nil, fmt.Errorf("%w: the running cluster %s has no valid backup at %s: save one first", ErrNeeded, current, b)
}

// Retire carries out a plan of PlanRetirement, and also deletes the cluster's marks and recorded
// keys. It deletes those first, so that an interrupted removal can be planned again. Its results
// are those of Remove.
func Retire(ctx context.Context, b bucket.Bucket, plan []Decision) (removed int, err error) {
	cluster := plan[0].ClusterID
	objects, err := b.List(ctx, prefixOf(cluster))
	if err != nil {
		return 0, err
	}
	for _, o := range objects {
		if o.Name == protectionName(cluster) || strings.HasPrefix(o.Name, cluster+markDir) {
			if err := b.Remove(ctx, o.Name); err != nil {
				return 0, err
			}
		}
	}
	return Remove(ctx, b, plan)
}
