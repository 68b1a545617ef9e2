package logarchive

import (
	"context"
	"log/slog"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/store/archive"
)

// HoldoffMessage is logged when a Holdoff becomes active.
const HoldoffMessage = "the destination has backups of another cluster; not writing to it until this cluster is restored or has a task or schedule"

// Holdoff keeps an unused cluster from writing to a destination that has only other clusters'
// backups. Such a cluster has usually been started to receive one of them, and its own empty backup
// would become the newest there. The zero value is ready to use, by one goroutine.
type Holdoff struct {
	checked, foreign bool
}

// Active reports whether the cluster must not write to b yet. It lists the destination once. If
// that fails, it returns false, and the caller's own request reports the failure.
func (h *Holdoff) Active(ctx context.Context, b bucket.Bucket, cluster string, unused bool, logger *slog.Logger) bool {
	if !unused {
		return false
	}
	if h.checked {
		return h.foreign
	}
	objects, err := b.List(ctx, "")
	if err != nil {
		return false
	}
	var own, others bool
	for _, o := range objects {
		if name, ok := archive.ParseName(o.Name); ok && name.Kind == archive.Full {
			own = own || name.ClusterID == cluster
			others = others || name.ClusterID != cluster
		}
	}
	h.checked = true
	h.foreign = others && !own
	if h.foreign {
		logger.Info(HoldoffMessage, "to", b.String())
	}
	return h.foreign
}
