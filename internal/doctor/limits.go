package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// nearLimit is the fraction of a limit at which doctor reports it.
const nearLimit = 0.8

// limitAdvice describes one value of the "limit" label of the rowlock_limit_ metrics.
type limitAdvice struct {
	unit, fix string
	// minWindow applies to limits that evict. Reaching one is normal, unless the records that are
	// kept cover less time than this.
	minWindow time.Duration
}

const (
	fixSchedules = "delete unused schedules (rowlock schedule delete), or make their templates smaller"
	fixDocuments = "revoke unused tokens (rowlock token revoke) and delete unused alerts (rowlock alert delete)"
	fixAudit     = "keep the full log with --audit-file on the servers, and find the busiest caller with 'rowlock audit list'"
	fixFinished  = "read outcomes promptly, or have a final task or callback record them; new work is not affected"

	minAuditWindow = 30 * 24 * time.Hour
	minRetryWindow = 5 * time.Minute
)

var limitAdvices = map[string]limitAdvice{
	"queues":                  {"queues", "delete unused queues (rowlock queue delete), or use fair keys within one queue", 0},
	"queues_created":          {"queues created in the cluster's lifetime", "reuse queue names, or use fair keys within one queue", 0},
	"schedules":               {"schedules", fixSchedules, 0},
	"schedule_bytes":          {"bytes of schedule templates", fixSchedules, 0},
	"operations":              {"unfinished bulk operations", "wait for some to finish, or abort them: rowlock operation list", 0},
	"documents":               {"tokens, alerts and settings", fixDocuments, 0},
	"document_bytes":          {"bytes of tokens, alerts and settings", fixDocuments, 0},
	"producers":               {"producers", "reuse one client per process instead of creating one per request", minRetryWindow},
	"request_ids":             {"request IDs", "retry within that time, send more tasks per request, or use unique keys", time.Hour},
	"audit_records":           {"audit records", fixAudit, minAuditWindow},
	"audit_bytes":             {"bytes of audit records", fixAudit, minAuditWindow},
	"finished_workflows":      {"finished workflows", fixFinished, minRetryWindow},
	"finished_workflow_bytes": {"bytes of finished workflows", fixFinished, minRetryWindow},
	"finished_batches":        {"finished batches", fixFinished, minRetryWindow},
	"finished_batch_bytes":    {"bytes of finished batches", fixFinished, minRetryWindow},
}

// byLimit returns the values of a gauge by its "limit" label.
func (m metrics) byLimit(name string) map[string]float64 {
	values := map[string]float64{}
	for _, series := range m[name].GetMetric() {
		for _, label := range series.GetLabel() {
			if label.GetName() == "limit" {
				values[label.GetValue()] = series.GetGauge().GetValue()
			}
		}
	}
	return values
}

// limits reports the limits that are nearly reached. Only the leader exports their usage.
func (d *Doctor) limits(ctx context.Context) {
	for _, m := range d.members {
		if m.metrics["rowlock_limit_used"] != nil {
			d.clusterLimits(m.metrics)
			if err := d.queueLimits(ctx, m.addr); err != nil {
				d.add(Unknown, "limit", "queues", "", "cannot list the queues: %s", status.Convert(err).Message())
			}
			return
		}
	}
	if len(d.members) > 0 {
		d.add(Unknown, "limit", "all", "", "no leader reports the use of the limits")
	}
}

func (d *Doctor) clusterLimits(values metrics) {
	used := values.byLimit("rowlock_limit_used")
	limits := values.byLimit("rowlock_limit_max")
	oldest := values.byLimit("rowlock_limit_oldest_timestamp_seconds")
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		if used[name] < nearLimit*limits[name] {
			continue
		}
		advice, known := limitAdvices[name]
		if !known {
			advice = limitAdvice{unit: name, fix: "run the doctor of the servers' version for advice"}
		}
		usage := fmt.Sprintf("%.0f of at most %.0f %s", used[name], limits[name], advice.unit)
		if at, evicts := oldest[name]; !evicts {
			d.add(Warning, "limit", name, advice.fix, "%s; new ones are refused at the limit", usage)
		} else if window := d.since(at); window < advice.minWindow {
			d.add(Warning, "limit", name, advice.fix, "%s cover only the last %s; the oldest are evicted at the limit", usage, formatSpan(window))
		}
	}
}

// queueLimits reports the queues that are close to their own limits.
func (d *Doctor) queueLimits(ctx context.Context, addr string) error {
	conn, err := d.dial(addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, max(scanTimeout, d.Timeout))
	defer cancel()
	return eachQueue(ctx, conn, true, func(q *rowlockv1.Queue) {
		d.queueLimit(q.GetName(), "tasks", q.GetScheduled()+q.GetBlocked()+q.GetPending()+q.GetRunning(), q.GetSettings().GetMaxTasks())
		d.queueLimit(q.GetName(), "bytes", q.GetLiveBytes(), q.GetSettings().GetMaxBytes())
	})
}

func (d *Doctor) queueLimit(queue, unit string, used, limit uint64) {
	if limit > 0 && float64(used) >= nearLimit*float64(limit) {
		fix := fmt.Sprintf("add workers, or raise the limit: rowlock queue set %s --max-%s N", advice.ShellWord(queue), advice.ShellWord(unit))
		d.add(Warning, "limit", "queue "+queue, fix, "%d of at most %d %s; new tasks are refused at the limit", used, limit, unit)
	}
}
