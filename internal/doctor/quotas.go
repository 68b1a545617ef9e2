package doctor

import (
	"context"
	"fmt"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// quotas checks the quotas that the caller can see. It uses the API, because a team's token cannot
// read the metrics.
func (d *Doctor) quotas(ctx context.Context, conn *grpc.ClientConn) error {
	var budget uint64
	for _, m := range d.members {
		budget = max(budget, m.status.GetCondition().GetMemory().GetClusterBudgetBytes())
	}
	for request := (&rowlockv1.ListQuotasRequest{Limit: 1000}); ; {
		page, err := rowlockv1.NewQuotaServiceClient(conn).ListQuotas(ctx, request)
		if err != nil {
			return err
		}
		for _, q := range page.GetQuotas() {
			d.quota(q, budget)
		}
		request.Cursor = page.GetNextCursor()
		if request.Cursor == "" {
			return nil
		}
	}
}

// quota reports the limits of a quota that are nearly reached, and a memory limit that is too large
// to protect the other queues.
func (d *Doctor) quota(q *rowlockv1.Quota, budget uint64) {
	use := q.GetUse()
	limits := q.GetLimits()
	for _, l := range []struct {
		name, flag string
		used, max  uint64
	}{
		{"memory_bytes", "--max-memory", use.GetMemoryBytes(), limits.GetMemoryBytes()},
		{"payload_bytes", "--max-payloads", use.GetPayloadBytes(), limits.GetPayloadBytes()},
		{"queues", "--max-queues", use.GetQueues(), limits.GetQueues()},
		{"schedules", "--max-schedules", use.GetSchedules(), limits.GetSchedules()},
	} {
		set := fmt.Sprintf("rowlock quota set %s %s N", advice.ShellWord(q.GetPattern()), advice.ShellWord(l.flag))
		switch {
		case l.max != 0 && float64(l.used) >= nearLimit*float64(l.max):
			d.add(Warning, "quota", q.GetPattern(), "free what 'rowlock quota get' lists, or have an administrator raise the limit: "+set,
				"%s is %d of at most %d; new work is refused at the limit", l.name, l.used, l.max)
		case l.name == "memory_bytes" && budget != 0 && l.max >= budget:
			d.add(Warning, "quota", q.GetPattern(), "give the members more memory, or lower the limit: "+set,
				"it allows %s, so its queues can fill the cluster's memory budget of %s", mebibytes(l.max), mebibytes(budget))
		}
	}
}
