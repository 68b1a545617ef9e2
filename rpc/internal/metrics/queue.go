package metrics

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/internal/diagnosis"
	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

// This file exports the metrics of queues. A scrape takes one queueSample for each queue, adds its
// health (package diagnosis), and lets queueLabels merge the samples that get no label of their
// own. queueDescs then turns each sample into metrics.

const (
	// otherQueues is the label shared by the queues without their own label. It is not a valid queue
	// name.
	otherQueues = "_other"
	// DefaultLabels is the default number of queues, kinds and schedules that get their own label.
	DefaultLabels = 100
)

// queueCollector exports queue metrics. Only the leader exports them, so that a sum over members
// counts each task once.
type queueCollector struct {
	node   node.Lessor
	now    func() time.Time
	queues queueDescs

	sessions, leases *prometheus.Desc

	mu     sync.Mutex // guards labels
	labels queueLabels
}

// NewQueues returns the collector for queues. At most limit of them get their own label.
func NewQueues(member node.Lessor, limit int, now func() time.Time) prometheus.Collector {
	return &queueCollector{
		node:   member,
		now:    now,
		queues: newQueueDescs(),
		labels: queueLabels{limit: limit},
		sessions: prometheus.NewDesc("rowlock_worker_sessions",
			"Open worker sessions. Leader only.", nil, nil),
		leases: prometheus.NewDesc("rowlock_leases", "Live leases. Leader only.", nil, nil),
	}
}

func (c *queueCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.sessions
	ch <- c.leases
	c.queues.describe(ch)
}

// Collect reads the queues in batches, so that it holds the state's lock only briefly.
func (c *queueCollector) Collect(ch chan<- prometheus.Metric) {
	if !c.node.Status().Serving {
		return
	}

	const queuesPerRead = 500
	var meters []task.QueueMeter
	sessions := 0
	c.node.Inspect(func(state task.View) {
		for range state.EachSession() {
			sessions++
		}
	})

	// MeterQueues returns the queue number from which to continue, or 0 after the last queue.
	var from uint32
	for {
		c.node.Inspect(func(state task.View) {
			meters, from = state.MeterQueues(meters, from, queuesPerRead)
		})
		if from == 0 {
			break
		}
	}

	running := uint64(0)
	samples := make([]queueSample, len(meters))
	for i := range meters {
		running += meters[i].Live[task.Running]
		samples[i] = queueSample{QueueMeter: &meters[i]}
	}

	now := c.now()
	workers := diagnosis.NewWorkers(c.node.Sessions())
	for batch := range slices.Chunk(samples, diagnosis.ExaminedAtOnce) {
		c.addWorkers(batch, workers)
		c.addHealth(batch, workers, now)
	}

	c.mu.Lock()
	samples = c.labels.assign(samples)
	c.mu.Unlock()

	for i := range samples {
		c.queues.collect(ch, &samples[i], now)
	}
	ch <- prometheus.MustNewConstMetric(c.sessions, prometheus.GaugeValue, float64(sessions))
	ch <- prometheus.MustNewConstMetric(c.leases, prometheus.GaugeValue, float64(running))
}

// addWorkers adds to each sample the number of the queue's workers.
func (c *queueCollector) addWorkers(samples []queueSample, workers *diagnosis.Workers) {
	c.node.Inspect(func(state task.View) {
		for i := range samples {
			samples[i].workers = workers.Serving(state, samples[i].Name)
			samples[i].hasWorkers = true
		}
	})
}

// addHealth adds to each sample the queue's verdict (the word for its health), its symptoms (signs
// of failing or hung tasks, open circuit breakers and failed batches) and the time since which a task
// has been due. A queue that cannot be read gets no verdict.
func (c *queueCollector) addHealth(samples []queueSample, workers *diagnosis.Workers, now time.Time) {
	_ = c.node.Read(context.Background(), true /* stale */, func(view *raftfsm.View) error {
		readsNoQueue := func(string) bool { return false }
		exam := diagnosis.NewExaminer(view, workers, now, readsNoQueue)
		for i := range samples {
			sample := &samples[i]
			queue, ok := view.Queue(sample.Name)
			if !ok {
				continue
			}

			health := exam.JudgeQueue(&queue)
			sample.verdicts = map[queueVerdict]int{{health.GetVerdict(), health.GetCode()}: 1}
			sample.symptoms = exam.Symptoms(&queue)
			sample.breakerTasks = view.BreakerBacklog(sample.Name).Tasks
			sample.stuck = health.GetVerdict() == "stuck"
			if health.GetVerdict() != "paused" {
				sample.dueSince = view.DueSince(sample.Name)
			}
		}
		return nil
	})
}

// queueVerdict holds the labels of a verdict.
type queueVerdict struct{ verdict, code string }

// queueSample holds the values that are exported under one queue label.
type queueSample struct {
	*task.QueueMeter
	workers    uint32
	hasWorkers bool // whether workers is valid

	// verdicts counts the queues with each verdict. Only a merged sample covers more than one
	// queue.
	verdicts map[queueVerdict]int

	stuck    bool
	dueSince task.Time // 0 if no task is due
	symptoms diagnosis.Symptoms

	breakerTasks uint64 // pending tasks that wait for an open breaker
}

// queueLabels bounds the size of a scrape. At most limit queues get their own label: first the
// stuck ones, then those with a warning, and then the busiest. The rest are summed under
// otherQueues. A queue keeps its label until another is twice as busy, so that labels do not change
// at every scrape.
//
// A Prometheus counter must never decrease, but a plain sum over the unlabelled queues would when
// one of them gains a label. The counters of otherQueues therefore accumulate only the increases
// that occur while a queue has no label. For example, with a limit of 1:
//
//	scrape   total of a   total of b   has the label   plain sum   exported as _other
//	1        100          40           a               40          40
//	2        110          45           a               45          45
//	3        112          90           b               112         47
//	4        200          91           a               91          48
type queueLabels struct {
	limit int

	// labelled has the numbers of the queues with their own label. It is nil until the limit is first
	// exceeded.
	labelled map[uint32]bool

	// previousTotals has every queue's totals at the previous scrape, by queue number.
	previousTotals map[uint32]task.QueueTotals

	// otherTotals has the totals that are exported under otherQueues.
	otherTotals task.QueueTotals
}

// assign returns the samples to export: those with their own label, and one for the rest if the
// limit has ever been exceeded. It sorts its argument in place.
func (l *queueLabels) assign(all []queueSample) []queueSample {
	if len(all) <= l.limit && l.labelled == nil {
		return all
	}

	const (
		stuckRank   = 1 << 63
		warningRank = 1 << 62
	)

	// A queue's rank is its number of live and recently finished tasks, doubled if it already has a
	// label. The top two bits put stuck queues first, and then those with a warning.
	rankOf := func(sample *queueSample) uint64 {
		rank := sample.Recent + 1
		for _, live := range sample.Live {
			rank += live
		}
		if l.labelled[sample.Number] {
			rank *= 2
		}
		if sample.stuck { // without a label, the alert could not name the stuck queue
			rank |= stuckRank
		} else if sample.symptoms.Warns() {
			rank |= warningRank
		}
		return rank
	}
	slices.SortStableFunc(all, func(a, b queueSample) int {
		return cmp.Compare(rankOf(&b), rankOf(&a))
	})

	own := min(l.limit, len(all))
	rest := &task.QueueMeter{Name: otherQueues}
	others := queueSample{QueueMeter: rest, verdicts: map[queueVerdict]int{}}
	named := make(map[uint32]bool, own)
	last := make(map[uint32]task.QueueTotals, len(all))
	for i := range all {
		sample := &all[i]
		last[sample.Number] = sample.QueueTotals
		if i < own {
			named[sample.Number] = true
			continue
		}

		// Add only the increase of this queue's counters since the previous scrape.
		before := l.previousTotals[sample.Number]
		l.otherTotals.Add(&sample.QueueTotals, &before)
		others.merge(sample)
	}

	l.labelled = named
	l.previousTotals = last
	rest.QueueTotals = l.otherTotals
	return append(all[:own:own], others)
}

// merge adds a queue's gauges to o. The result has the oldest pending task of all merged queues,
// and the smallest worker count of those with pending tasks.
func (o *queueSample) merge(other *queueSample) {
	for state, n := range other.Live {
		o.Live[state] += n
	}
	o.Bytes += other.Bytes
	o.Held += other.Held
	o.OpenBreakers += other.OpenBreakers
	o.breakerTasks += other.breakerTasks
	for verdict, n := range other.verdicts {
		o.verdicts[verdict] += n
	}
	o.dueSince = earliest(o.dueSince, other.dueSince)

	o.symptoms.Failing.Since = earliest(o.symptoms.Failing.Since, other.symptoms.Failing.Since)
	o.symptoms.FailingTasks += other.symptoms.FailingTasks
	o.symptoms.FailedBatches += other.symptoms.FailedBatches
	o.symptoms.Hung.Since = earliest(o.symptoms.Hung.Since, other.symptoms.Hung.Since)
	o.symptoms.Breaker.Since = earliest(o.symptoms.Breaker.Since, other.symptoms.Breaker.Since)

	// A queue with only held tasks, or none, needs no worker and has no task that waits for one.
	needsWorker := other.Live[task.Pending] != other.Held
	if !needsWorker {
		return
	}
	o.OldestAt = earliest(o.OldestAt, other.OldestAt)
	if !o.hasWorkers || other.workers < o.workers {
		o.workers = other.workers
		o.hasWorkers = true
	}
}

// earliest returns the earlier of two times, of which 0 means none.
func earliest(a, b task.Time) task.Time { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// queueDescs describes the metrics with a queue label.
type queueDescs struct {
	size, tasks, bytes, oldest, due *prometheus.Desc
	failing, failingTasks, hung     *prometheus.Desc
	verdict, workers, failedBatches *prometheus.Desc

	openBreakers, breakerAge, breakerTasks *prometheus.Desc

	// These totals come from the replicated state, so they continue across leader changes.
	enqueued, completed, failed *prometheus.Desc
	waited, ran                 *prometheus.Desc
}

func newQueueDescs() queueDescs {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, append([]string{"queue"}, labels...), nil)
	}
	return queueDescs{
		size: desc("task_queue_size",
			"Pending tasks that are not held. Leader only."),
		tasks: desc("rowlock_queue_tasks",
			"Live tasks by state. Held tasks count as `held` instead of `pending`. Leader only.",
			"state"),
		bytes: desc("rowlock_queue_live_bytes",
			"Payload bytes of live tasks, excluding dead letters. They count toward `max_bytes`. Leader only."),
		oldest: desc("rowlock_queue_oldest_pending_seconds",
			"Time since the oldest pending task was enqueued, or 0 if none is pending. Leader only."),
		due: desc("rowlock_queue_due_seconds",
			"Longest time for which a pending task has been due, which excludes its delay or backoff. "+
				"Held tasks and paused queues count as 0. Leader only."),

		failing: desc("rowlock_queue_failing_seconds",
			"Time since the first of three or more failed attempts without a success, or 0. "+
				"Leader only."),
		failingTasks: desc("rowlock_queue_failing_tasks",
			"Tasks whose failures `rowlock_queue_failing_seconds` covers. Leader only."),
		hung: desc("rowlock_queue_hung_seconds",
			"Time since a running task last started, reported progress or recorded a step. "+
				"It is 0 if that is under a minute, if no task is due, or if a running task has a timeout. "+
				"Leader only."),
		failedBatches: desc("rowlock_queue_failed_batches",
			"Batches that have failed because of a dead letter or callback of the queue. Leader only."),

		openBreakers: desc("rowlock_queue_open_breakers",
			"Open circuit breakers of kinds or fair keys. Leader only."),
		breakerAge: desc("rowlock_queue_breaker_open_seconds",
			"Longest time for which the circuit breaker of a kind has been open, or 0. "+
				"Those of fair keys, and paused or held queues, count as 0. Leader only."),
		breakerTasks: desc("rowlock_queue_breaker_tasks",
			"Pending tasks that wait for an open circuit breaker. "+
				"Held tasks and paused queues count as 0. Leader only."),

		verdict: desc("rowlock_queue_verdict",
			"1 for the queue's current verdict and its reason code, as in `rowlock queue get`. Leader only.",
			"verdict", "code"),
		workers: desc("rowlock_queue_workers",
			"Workers that serve the queue, by name or pattern. Leader only."),

		enqueued: desc("rowlock_queue_enqueued_total",
			"Tasks enqueued since the queue was created. Leader only."),
		completed: desc("rowlock_queue_completed_total",
			"Tasks completed since the queue was created. Leader only."),
		failed: desc("rowlock_queue_failed_attempts_total",
			"Failed attempts since the queue was created, including those after which a step was retried. Leader only."),
		waited: desc("rowlock_queue_wait_seconds",
			"Time from a task becoming ready until it is leased. Leader only."),
		ran: desc("rowlock_queue_attempt_seconds",
			"Duration of attempts, with any outcome. Leader only."),
	}
}

func (d *queueDescs) describe(ch chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{
		d.size, d.tasks, d.bytes, d.oldest, d.due,
		d.failing, d.failingTasks, d.hung,
		d.verdict, d.workers, d.failedBatches,
		d.openBreakers, d.breakerAge, d.breakerTasks,
		d.enqueued, d.completed, d.failed, d.waited, d.ran,
	} {
		ch <- desc
	}
}

// gaugeStates are the states that have a gauge.
var gaugeStates = []task.State{
	task.Scheduled,
	task.Blocked,
	task.Pending,
	task.Running,
	task.DeadLetter,
}

// collect exports the metrics of one sample.
func (d *queueDescs) collect(ch chan<- prometheus.Metric, sample *queueSample, now time.Time) {
	show := func(
		desc *prometheus.Desc,
		kind prometheus.ValueType,
		value float64,
		labels ...string,
	) {
		labels = append([]string{sample.Name}, labels...)
		ch <- prometheus.MustNewConstMetric(desc, kind, value, labels...)
	}
	age := func(since task.Time) float64 { // 0 if since is 0
		return seconds(max(now.UnixMicro()-cmp.Or(since, now.UnixMicro()), 0))
	}

	// Held tasks do not count as pending, because autoscalers take the pending tasks as demand.
	live := sample.Live
	if sample.Held > 0 {
		live[task.Pending] -= sample.Held
		show(d.tasks, prometheus.GaugeValue, float64(sample.Held), "held")
	}
	show(d.size, prometheus.GaugeValue, float64(live[task.Pending]))
	show(d.bytes, prometheus.GaugeValue, float64(sample.Bytes))
	show(d.oldest, prometheus.GaugeValue, age(sample.OldestAt))
	show(d.due, prometheus.GaugeValue, age(sample.dueSince))

	show(d.hung, prometheus.GaugeValue, age(sample.symptoms.Hung.Since))
	show(d.openBreakers, prometheus.GaugeValue, float64(sample.OpenBreakers))
	show(d.breakerAge, prometheus.GaugeValue, age(sample.symptoms.Breaker.Since))
	show(d.breakerTasks, prometheus.GaugeValue, float64(sample.breakerTasks))
	show(d.failing, prometheus.GaugeValue, age(sample.symptoms.Failing.Since))
	show(d.failingTasks, prometheus.GaugeValue, float64(sample.symptoms.FailingTasks))
	show(d.failedBatches, prometheus.GaugeValue, float64(sample.symptoms.FailedBatches))

	for key, n := range sample.verdicts {
		show(d.verdict, prometheus.GaugeValue, float64(n), key.verdict, key.code)
	}
	if sample.hasWorkers {
		show(d.workers, prometheus.GaugeValue, float64(sample.workers))
	}
	for _, state := range gaugeStates {
		show(d.tasks, prometheus.GaugeValue, float64(live[state]), state.String())
	}

	show(d.enqueued, prometheus.CounterValue, float64(sample.Enqueued))
	show(d.completed, prometheus.CounterValue, float64(sample.Completed))
	show(d.failed, prometheus.CounterValue, float64(sample.Failures))
	exportHistogram(ch, d.waited, &sample.Waited, sample.Name)
	exportHistogram(ch, d.ran, &sample.Ran, sample.Name)
}

// exportHistogram exports a queue's timing, unless it is empty.
func exportHistogram(
	ch chan<- prometheus.Metric,
	desc *prometheus.Desc,
	timing *task.Timing,
	queue string,
) {
	if timing.Count() > 0 {
		ch <- newHistogram(desc, timing, queue)
	}
}

// newHistogram converts a timing to a Prometheus histogram, whose buckets are cumulative.
func newHistogram(desc *prometheus.Desc, timing *task.Timing, labels ...string) prometheus.Metric {
	buckets := map[float64]uint64{}
	total := uint64(0)
	for i, limit := range task.TimingBounds() {
		total += timing.Buckets[i]
		buckets[seconds(limit)] = total
	}
	return prometheus.MustNewConstHistogram(desc, timing.Count(), seconds(timing.Sum),
		buckets, labels...)
}

func seconds(d task.Duration) float64 { return float64(d) / 1e6 }
