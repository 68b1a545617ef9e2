package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// quotaLimit identifies a series of the quota metrics.
type quotaLimit struct{ pattern, limit string }

// quotaFlags are the flags of 'quota set' for the limits that refuse work when they are reached.
var quotaFlags = map[string]string{
	"memory_bytes": "--max-memory", "payload_bytes": "--max-payloads", "queues": "--max-queues", "schedules": "--max-schedules",
}

func (m metrics) byQuota(name string) map[quotaLimit]float64 {
	values := map[quotaLimit]float64{}
	for _, series := range m[name].GetMetric() {
		labels := map[string]string{}
		for _, label := range series.GetLabel() {
			labels[label.GetName()] = label.GetValue()
		}
		values[quotaLimit{labels["quota"], labels["limit"]}] = series.GetGauge().GetValue()
	}
	return values
}

// quotas reports the quotas that are nearly full, and those that are too large to protect the other queues.
func (d *Doctor) quotas(leader *member) {
	used, limits := leader.values.byQuota("rowlock_quota_used"), leader.values.byQuota("rowlock_quota_max")
	budget := leader.status.GetCondition().GetMemory().GetClusterBudgetBytes()
	byName := func(a, b quotaLimit) int {
		return cmp.Or(cmp.Compare(a.pattern, b.pattern), cmp.Compare(a.limit, b.limit))
	}
	for _, k := range slices.SortedFunc(maps.Keys(limits), byName) {
		flag, refuses := quotaFlags[k.limit]
		set := fmt.Sprintf("rowlock quota set '%s' %s N", k.pattern, flag)
		switch {
		case refuses && used[k] >= nearLimit*limits[k]:
			d.add(Warning, "quota", k.pattern, "have its team finish or delete work, or raise the limit: "+set,
				"%s is %.0f of at most %.0f; new work is refused at the limit", k.limit, used[k], limits[k])
		case k.limit == "memory_bytes" && budget != 0 && limits[k] >= float64(budget):
			d.add(Warning, "quota", k.pattern, "give the members more memory, or lower the limit: "+set,
				"it allows %s, so its queues can fill the cluster's memory budget of %s", mebibytes(uint64(limits[k])), mebibytes(budget))
		}
	}
}
