package metrics

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/rpc/internal/diagnosis"
	"github.com/rowlock/rowlock/task"
)

// maxScheduleGroups limits the queue labels of rowlock_schedules_alerting, which counts by queue
// the alerting schedules that have no label of their own.
const maxScheduleGroups = 1000

// scheduleCollector exports the health of schedules on the leader. A schedule is "alerting" while
// it has a problem that no operator has acknowledged, and for a short time after the problem has
// ended.
//
// At most limit schedules get their own label, alerting ones first. The other alerting ones are
// counted by queue, so that an outage in one queue does not hide a failure in another. The totals
// count all schedules.
//
// Prometheus alerting rules raise a separate alert for each label, which constrains how labels may
// move. An alerting schedule keeps its label, because losing it would resolve the alert while the
// schedule still fails. A schedule that had no label during its problem gets none while it is
// recovering, because the end of an outage would otherwise fire new alerts. For example, with a
// limit of 1:
//
//	scrape   schedule a            schedule b             has the label
//	1        fails                 healthy                a
//	2        fails                 fails                  a; b counts as _other
//	3        no longer alerting    recovered, alerting    a; b counts as _other
type scheduleCollector struct {
	watch *diagnosis.Watch
	limit int

	// previous has the schedules that were alerting at the previous scrape, and whether each had a
	// label. A stored map is never changed.
	previous atomic.Pointer[map[task.ID]bool]

	totals, grouped                      *prometheus.Desc
	unhealthy, alerting, verdict         *prometheus.Desc
	lastRun, lastSuccess, duration, slow *prometheus.Desc
}

// NewSchedules returns the collector for schedules. At most limit of them get their own label.
func NewSchedules(watch *diagnosis.Watch, limit int) prometheus.Collector {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help+" Leader only.", labels, nil)
	}
	return &scheduleCollector{
		watch: watch,
		limit: limit,

		totals: desc("rowlock_schedules_by_verdict",
			"All schedules by the verdict of their health.",
			"verdict"),
		unhealthy: desc("rowlock_schedule_unhealthy",
			"1 if the schedule is unhealthy. As many schedules as queues get their own label, "+
				"unhealthy ones first; `_other` counts the remaining unhealthy ones.",
			"schedule"),
		alerting: desc("rowlock_schedule_alerting",
			"Like `rowlock_schedule_unhealthy`, but it stays 1 for two minutes after a problem has ended, "+
				"so that no failure falls between two scrapes. An acknowledgement counts as an end.",
			"schedule"),
		grouped: desc("rowlock_schedules_alerting",
			"The schedules that `rowlock_schedule_alerting` counts as `_other`, by their first queue. "+
				"Beyond 1,000 queues, the rest are counted as `_other`.",
			"queue"),
		verdict: desc("rowlock_schedule_verdict",
			"1 for the schedule's current verdict.",
			"schedule", "verdict"),
		lastRun: desc("rowlock_schedule_last_run_timestamp_seconds",
			"Unix time of the tick of the newest run, or 0.",
			"schedule"),
		lastSuccess: desc("rowlock_schedule_last_success_timestamp_seconds",
			"Unix time at which the last successful run ended, or 0 if none is known.",
			"schedule"),
		duration: desc("rowlock_schedule_last_duration_seconds",
			"Duration of the newest run, or its age if it is unfinished.",
			"schedule"),
		slow: desc("rowlock_schedule_slow",
			"1 if an unfinished run or the last run takes far longer than usual.",
			"schedule"),
	}
}

func (c *scheduleCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{
		c.totals, c.unhealthy, c.alerting, c.grouped, c.verdict,
		c.lastRun, c.lastSuccess, c.duration, c.slow,
	} {
		ch <- desc
	}
}

// labelCandidate is a schedule that may get its own label.
type labelCandidate struct {
	id          task.ID
	name, queue string
	*diagnosis.ScheduleReport
	alerting bool
}

// scheduleScrape collects the health of all schedules for one scrape.
type scheduleScrape struct {
	limit int

	// previous has the schedules that were alerting at the previous scrape, and whether each had a
	// label.
	previous map[task.ID]bool
	current  map[task.ID]bool // the same for this scrape
	totals   map[string]int   // by verdict

	// The candidates for a label, in their order of precedence. Each list has at most limit entries.
	kept         []labelCandidate // alerting, and had a label while alerting at the previous scrape
	unhealthy    []labelCandidate // alerting, with a current problem
	ended        []labelCandidate // newly alerting, for a problem that has already ended
	acknowledged []labelCandidate // unhealthy, but not alerting
	healthy      []labelCandidate // neither unhealthy nor alerting

	// A schedule counts as unlabelled until assignLabels gives it a label.
	unlabelledUnhealthy float64
	unlabelledAlerting  float64
	byQueue             map[string]float64 // the alerting schedules without a label
}

// add counts a schedule, and makes it a candidate for a label.
func (s *scheduleScrape) add(
	schedule *task.Schedule, report *diagnosis.ScheduleReport, alerting bool,
) {
	s.totals[report.GetVerdict()]++
	s.unlabelledUnhealthy += oneIf(report.GetUnhealthy())
	queue := otherQueues
	if alerting {
		if queues := schedule.Queues(); len(queues) > 0 {
			queue = queues[0]
		}
		s.unlabelledAlerting++
		s.byQueue[queue]++
		s.current[schedule.ID] = false
	}

	hadLabel, wasAlerting := s.previous[schedule.ID]
	list := &s.healthy
	switch {
	case alerting && hadLabel:
		list = &s.kept
	case alerting && report.GetUnhealthy():
		list = &s.unhealthy
	case alerting && wasAlerting:
		return // it has recovered without a label, so a label would fire a new alert
	case alerting:
		list = &s.ended
	case report.GetUnhealthy():
		list = &s.acknowledged
	}
	if len(*list) < s.limit {
		*list = append(*list, labelCandidate{schedule.ID, schedule.Name, queue, report, alerting})
	}
}

// assignLabels returns the schedules that get their own label, and removes them from the counts of
// those without one.
func (s *scheduleScrape) assignLabels() []labelCandidate {
	candidates := slices.Concat(s.kept, s.unhealthy, s.ended, s.acknowledged, s.healthy)
	labelled := candidates[:min(len(candidates), s.limit)]
	for _, health := range labelled {
		s.unlabelledUnhealthy -= oneIf(health.GetUnhealthy())
		if health.alerting {
			s.current[health.id] = true
			s.unlabelledAlerting--
			s.byQueue[health.queue]--
		}
	}
	return labelled
}

// Collect examines all schedules and exports their health, if this member is the leader.
func (c *scheduleCollector) Collect(ch chan<- prometheus.Metric) {
	if !c.watch.Node.Status().Serving {
		c.previous.Store(nil)
		return
	}

	scrape := &scheduleScrape{
		limit:   c.limit,
		current: map[task.ID]bool{},
		totals:  map[string]int{},
		byQueue: map[string]float64{},
	}
	if previous := c.previous.Load(); previous != nil {
		scrape.previous = *previous
	}
	if err := c.watch.Examine(context.Background(), scrape.add); err != nil {
		return // partial totals would look healthier than they are
	}

	gauge := func(desc *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labels...)
	}
	for _, verdict := range diagnosis.ScheduleVerdicts {
		gauge(c.totals, float64(scrape.totals[verdict]), verdict)
	}

	for _, health := range scrape.assignLabels() {
		gauge(c.unhealthy, oneIf(health.GetUnhealthy()), health.name)
		gauge(c.alerting, oneIf(health.alerting), health.name)
		gauge(c.verdict, 1, health.name, health.GetVerdict())

		lastRunAt := health.GetLastRun().GetNominalAt()
		gauge(c.lastRun, float64(lastRunAt.GetSeconds()), health.name)
		lastSuccessAt := health.GetLastSuccess().GetEndedAt()
		gauge(c.lastSuccess, float64(lastSuccessAt.GetSeconds()), health.name)
		gauge(c.duration, health.GetLastRun().GetDurationSeconds(), health.name)
		gauge(c.slow, oneIf(health.GetSlow()), health.name)
	}
	current := scrape.current // a pointer into scrape would keep its reports in memory
	c.previous.Store(&current)
	gauge(c.unhealthy, scrape.unlabelledUnhealthy, otherQueues)
	gauge(c.alerting, scrape.unlabelledAlerting, otherQueues)

	maps.DeleteFunc(scrape.byQueue, func(queue string, count float64) bool {
		return count == 0 || queue == otherQueues
	})
	queues := slices.Sorted(maps.Keys(scrape.byQueue))
	ungrouped := scrape.unlabelledAlerting
	for _, queue := range queues[:min(len(queues), maxScheduleGroups)] {
		ungrouped -= scrape.byQueue[queue]
		gauge(c.grouped, scrape.byQueue[queue], queue)
	}

	// This series is exported even if it is 0, because its presence tells the alerting rules that
	// the server's version has this metric.
	gauge(c.grouped, ungrouped, otherQueues)
}

// oneIf returns the value of a gauge for a condition.
func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}
