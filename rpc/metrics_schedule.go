package rpc

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/rpc/internal/diagnosis"
	"github.com/rowlock/rowlock/task"
)

// maxScheduleGroups limits the queues by which alerting schedules without their own label are counted.
const maxScheduleGroups = 1000

// scheduleCollector exports the health of schedules on the leader. At most limit schedules get
// their own label, alerting ones first. The other alerting ones are counted by queue, so that an
// outage in one queue does not hide a failure in another. The totals count all schedules.
//
// The rules treat each label as an alert of its own. An alerting schedule therefore keeps its
// label, or its alert would resolve while it fails. One that has recovered without a label gets
// none, or the end of an outage would fire new alerts.
type scheduleCollector struct {
	watch *diagnosis.Watch
	limit int
	// previous has the schedules that were alerting at the previous scrape, and whether each had a
	// label. A stored map is never changed.
	previous atomic.Pointer[map[task.ID]bool]

	totals, unhealthy, alerting, grouped, verdict, lastRun, lastSuccess, duration, slow *prometheus.Desc
}

func newScheduleCollector(watch *diagnosis.Watch, limit int) *scheduleCollector {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help+" Leader only.", labels, nil)
	}
	return &scheduleCollector{
		watch: watch, limit: limit,
		totals: desc("rowlock_schedules_by_verdict", "All schedules by the verdict of their health.", "verdict"),
		unhealthy: desc("rowlock_schedule_unhealthy", "1 if the schedule is unhealthy. As many schedules as queues get their own label, "+
			"unhealthy ones first; `_other` counts the remaining unhealthy ones.", "schedule"),
		alerting: desc("rowlock_schedule_alerting", "Like `rowlock_schedule_unhealthy`, but it stays 1 for two minutes after a problem has "+
			"ended, so that no failure falls between two scrapes. An acknowledgement counts as an end.", "schedule"),
		grouped: desc("rowlock_schedules_alerting", "The schedules that `rowlock_schedule_alerting` counts as `_other`, by their first queue. "+
			"Beyond 1,000 queues, the rest are counted as `_other`.", "queue"),
		verdict: desc("rowlock_schedule_verdict", "1 for the schedule's current verdict.", "schedule", "verdict"),
		lastRun: desc("rowlock_schedule_last_run_timestamp_seconds", "Unix time of the tick of the newest run, or 0.", "schedule"),
		lastSuccess: desc("rowlock_schedule_last_success_timestamp_seconds",
			"Unix time at which the last successful run ended, or 0 if none is known.", "schedule"),
		duration: desc("rowlock_schedule_last_duration_seconds", "Duration of the newest run, or its age if it is unfinished.", "schedule"),
		slow:     desc("rowlock_schedule_slow", "1 if an unfinished run or the last run takes far longer than usual.", "schedule"),
	}
}

func (c *scheduleCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{c.totals, c.unhealthy, c.alerting, c.grouped, c.verdict, c.lastRun, c.lastSuccess, c.duration, c.slow} {
		ch <- d
	}
}

type namedHealth struct {
	id          task.ID
	name, queue string
	*diagnosis.ScheduleReport
	alerting bool
}

func (c *scheduleCollector) Collect(ch chan<- prometheus.Metric) {
	if !c.watch.Node.Status().Serving {
		c.previous.Store(nil)
		return
	}
	var previous map[task.ID]bool
	if p := c.previous.Load(); p != nil {
		previous = *p
	}
	current := map[task.ID]bool{}
	var kept, unhealthy, ended, acknowledged, others []namedHealth
	totals, one := map[string]int{}, map[bool]float64{true: 1}
	var unlabelledUnhealthy, unlabelledAlerting float64
	byQueue := map[string]float64{} // the alerting schedules without a label
	err := c.watch.Examine(context.Background(), func(s *task.Schedule, h *diagnosis.ScheduleReport, alerting bool) {
		list, queue := &others, otherQueues
		totals[h.GetVerdict()]++
		unlabelledUnhealthy += one[h.GetUnhealthy()]
		if alerting {
			if queues := s.Queues(); len(queues) > 0 {
				queue = queues[0]
			}
			unlabelledAlerting++
			byQueue[queue]++
			current[s.ID] = false
		}
		hadLabel, wasAlerting := previous[s.ID]
		switch {
		case alerting && hadLabel:
			list = &kept
		case alerting && h.GetUnhealthy():
			list = &unhealthy
		case alerting && wasAlerting:
			return
		case alerting:
			list = &ended
		case h.GetUnhealthy():
			list = &acknowledged
		}
		if len(*list) < c.limit {
			*list = append(*list, namedHealth{s.ID, s.Name, queue, h, alerting})
		}
	})
	if err != nil { // partial totals would look healthier than they are
		return
	}
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	for _, verdict := range diagnosis.ScheduleVerdicts {
		gauge(c.totals, float64(totals[verdict]), verdict)
	}
	labelled := slices.Concat(kept, unhealthy, ended, acknowledged, others)
	for _, h := range labelled[:min(len(labelled), c.limit)] {
		if h.alerting {
			current[h.id] = true
		}
		unlabelledUnhealthy -= one[h.GetUnhealthy()]
		unlabelledAlerting -= one[h.alerting]
		byQueue[h.queue] -= one[h.alerting]
		gauge(c.unhealthy, one[h.GetUnhealthy()], h.name)
		gauge(c.alerting, one[h.alerting], h.name)
		gauge(c.verdict, 1, h.name, h.GetVerdict())
		gauge(c.lastRun, float64(h.GetLastRun().GetNominalAt().GetSeconds()), h.name)
		gauge(c.lastSuccess, float64(h.GetLastSuccess().GetEndedAt().GetSeconds()), h.name)
		gauge(c.duration, h.GetLastRun().GetDurationSeconds(), h.name)
		gauge(c.slow, one[h.GetSlow()], h.name)
	}
	c.previous.Store(&current)
	gauge(c.unhealthy, unlabelledUnhealthy, otherQueues)
	gauge(c.alerting, unlabelledAlerting, otherQueues)
	maps.DeleteFunc(byQueue, func(queue string, n float64) bool { return n == 0 || queue == otherQueues })
	queues := slices.Sorted(maps.Keys(byQueue))
	for _, queue := range queues[:min(len(queues), maxScheduleGroups)] {
		unlabelledAlerting -= byQueue[queue]
		gauge(c.grouped, byQueue[queue], queue)
	}
	gauge(c.grouped, unlabelledAlerting, otherQueues) // even if it is 0, because it tells the rules that this version has the metric
}
