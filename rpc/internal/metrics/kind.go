package metrics

import (
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rowlock/rowlock/rpc/node"
	"github.com/rowlock/rowlock/task"
)

const (
	// otherKinds is the label shared by the kinds without their own label.
	otherKinds = "_other"
	// kindIdleAfter is how long a kind must have no events before it can lose its label.
	kindIdleAfter = task.Duration(time.Hour / time.Microsecond)
)

// Kinds exports attempts by queue and kind. It sums the counts of the activity history, so
// Apply does no lookup for it.
//
// A member counts only while it leads, so that increases can be summed over members. Every member
// exports the rows, so that a new leader's series exist before its first attempt. Counts arrive
// once a second, which bounds the error at a change of leader.
type Kinds struct {
	// Flush passes the newest counts to Add. It must be set before the first scrape.
	Flush func()

	node node.Inspector

	attempts, runTime *prometheus.Desc

	mu    sync.Mutex // guards table
	table kindTable
}

// NewKinds returns a collector that gives about limit pairs of queue and kind their own labels.
func NewKinds(n node.Inspector, limit int) *Kinds {
	return &Kinds{
		node:  n,
		table: newKindTable(limit),
		attempts: prometheus.NewDesc("rowlock_kind_attempts_total",
			"Attempts by outcome: `completed`, `failed` (including timeouts and the attempts of steps), `crashed` (a worker death) "+
				"or `other` (suspended, snoozed, requeued or cancelled). Only the leader counts, so sum over members.",
			[]string{"queue", "kind", "outcome"}, nil),
		runTime: prometheus.NewDesc("rowlock_kind_attempt_seconds",
			"Duration of attempts, with any outcome. Only the leader counts, so sum over members.",
			[]string{"queue", "kind"}, nil),
	}
}

// Add records new counts of the activity history.
func (c *Kinds) Add(counts []*task.TallyCount) {
	if len(counts) == 0 {
		return
	}
	leads := c.node.Status().Serving
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, count := range counts {
		if !leads {
			count = &task.TallyCount{Step: count.Step, Queue: count.Queue, Kind: count.Kind, Other: count.Other}
		}
		c.table.add(count)
	}
}

// Describe implements prometheus.Collector.
func (c *Kinds) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.attempts
	ch <- c.runTime
}

// Collect also exports zeros, because rate() misses the increase with which a series first appears.
func (c *Kinds) Collect(ch chan<- prometheus.Metric) {
	c.Flush()
	c.mu.Lock()
	rows := maps.Clone(c.table.rows)
	c.mu.Unlock()
	for labels, row := range rows {
		show := func(outcome string, n uint64) {
			ch <- prometheus.MustNewConstMetric(c.attempts, prometheus.CounterValue, float64(n), labels.queue, labels.kind, outcome)
		}
		show("completed", row.completed)
		show("failed", row.failed)
		show("crashed", row.crashed)
		show("other", row.other)
		ch <- newHistogram(c.runTime, &row.runTime, labels.queue, labels.kind)
	}
}

type kindLabels struct{ queue, kind string }

type kindRow struct {
	completed, failed, crashed, other uint64
	runTime                           task.Timing
	active                            task.Time // the step of its last event
}

// kindTable bounds the size of a scrape. It names up to limit pairs of queue and kind, plus a
// reserve for the queues that have few of them. Up to limit queues get a row for their remaining
// kinds, and one last row has the rest. Counts never move between rows.
type kindTable struct {
	limit int
	rows  map[kindLabels]kindRow
	swept task.Time // the step in which idle rows were last removed

	named    int            // rows with a kind
	namedIn  map[string]int // the same, by queue
	combined int            // rows for otherKinds
}

func newKindTable(limit int) kindTable {
	return kindTable{limit: limit, rows: map[kindLabels]kindRow{}, namedIn: map[string]int{}}
}

func (t *kindTable) add(c *task.TallyCount) {
	labels := t.labelsOf(c)
	row, exists := t.rows[labels]
	if !exists {
		t.countRow(labels, +1)
	}
	failedTasks := c.Failed - c.FailedSteps
	row.completed += c.Completed
	row.failed += c.Failed
	row.crashed += c.Crashed
	// Invariant: a task completes, fails or crashes only by leaving the running state, which adds a
	// run time to the same count. The difference therefore cannot underflow. A step can fail
	// without ending the attempt.
	row.other += c.RunTime.Count() - c.Completed - failedTasks - c.Crashed
	row.runTime.Add(&c.RunTime)
	row.active = c.Step
	t.rows[labels] = row
}

// labelsOf returns the most specific labels for which there is room.
func (t *kindTable) labelsOf(c *task.TallyCount) kindLabels {
	own := kindLabels{c.Queue, strings.ToValidUTF8(c.Kind, "?")}
	ofQueue := kindLabels{c.Queue, otherKinds}
	if !t.admits(own) {
		t.removeIdle(c.Step)
	}
	switch {
	case !c.Other && t.admits(own):
		return own
	case c.Queue != "" && t.admits(ofQueue):
		return ofQueue
	}
	return kindLabels{otherQueues, otherKinds}
}

func (t *kindTable) admits(labels kindLabels) bool {
	if _, exists := t.rows[labels]; exists {
		return true
	}
	if labels.kind == otherKinds {
		return t.combined < t.limit
	}
	return task.MayTake(t.namedIn[labels.queue], t.named, t.limit)
}

// removeIdle makes room, at most once per step.
func (t *kindTable) removeIdle(step task.Time) {
	if t.swept == step {
		return
	}
	t.swept = step
	for labels, row := range t.rows {
		if step-row.active >= kindIdleAfter || row.active > step { // time can be rewound
			delete(t.rows, labels)
			t.countRow(labels, -1)
		}
	}
}

func (t *kindTable) countRow(labels kindLabels, change int) {
	if labels.kind == otherKinds {
		t.combined += change
		return
	}
	t.named += change
	t.namedIn[labels.queue] += change
	if t.namedIn[labels.queue] == 0 {
		delete(t.namedIn, labels.queue)
	}
}
