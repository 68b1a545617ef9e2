package render

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Queue is a queue as the command line prints it, in JSON, in YAML or as a table. NewQueue fills
// its fields from the API's message, except for those with the tag api:"-".
type Queue struct {
	Name                string        `json:"name"`
	Paused              bool          `json:"paused"`
	Draining            bool          `json:"draining"`
	Pending             uint64        `json:"pending"`
	Held                *uint64       `json:"held,omitempty"` // nil if the queue has no holds
	Scheduled           uint64        `json:"scheduled"`
	Blocked             uint64        `json:"blocked"`
	Running             uint64        `json:"running"`
	DeadLetter          uint64        `json:"dead_letter"`
	EnqueuedTotal       uint64        `json:"enqueued_total"`
	CompletedTotal      uint64        `json:"completed_total"`
	CancelledTotal      uint64        `json:"cancelled_total"`
	FailedAttemptsTotal uint64        `json:"failed_attempts_total"`
	OldestPendingAt     *time.Time    `json:"oldest_pending_at,omitempty"`
	Workers             uint32        `json:"workers"`
	HistoryTasks        uint64        `json:"history_tasks"`
	HistoryBytes        uint64        `json:"history_bytes"`
	HistoryLimitBytes   *uint64       `json:"history_limit_bytes,omitempty"` // 0 is no limit; nil in a list
	LiveBytes           uint64        `json:"live_bytes"`
	JournalBytes        uint64        `json:"journal_bytes,omitempty"`
	Settings            QueueSettings `json:"settings"`
	Health              QueueHealth   `json:"health"`
	Quotas              []Quota       `json:"quotas,omitempty" api:"-"` // set only by 'queue get'

	// Holds lists the holds, which keep some pending tasks from starting. It has those on the whole
	// queue, on kinds of tasks and on the first few keys. It is empty in a list of queues.
	Holds []Hold `json:"holds,omitempty" api:"-"`

	// MoreHolds reports that more keys are held than Holds lists.
	MoreHolds bool `json:"more_holds,omitempty" api:"-"`

	OpenBreakers *OpenBreakers `json:"open_breakers,omitempty"`

	ETag  string `json:"etag,omitempty"`
	Owner string `json:"owner,omitempty" api:"declared.owner"`
}

// QueueSettings holds a queue's limits and task defaults. An omitted field has its built-in default.
type QueueSettings struct {
	MaxAttempts      uint32   `json:"max_attempts,omitempty"`
	MaxWorkerDeaths  uint32   `json:"max_worker_deaths,omitempty"`
	TimeoutSeconds   float64  `json:"timeout_seconds,omitempty"`
	TTLSeconds       float64  `json:"ttl_seconds,omitempty"`
	Backoff          *Backoff `json:"backoff,omitempty"`
	RetentionSeconds float64  `json:"retention_seconds,omitempty"`
	RetentionBytes   uint64   `json:"retention_bytes,omitempty"`
	RetentionTasks   uint64   `json:"retention_tasks,omitempty"`

	MaxRunning           uint32            `json:"max_running,omitempty"`
	Rate                 *Rate             `json:"rate,omitempty"`
	KeyMaxRunning        uint32            `json:"key_max_running,omitempty"`
	KeyRate              *Rate             `json:"key_rate,omitempty"`
	FairWeights          map[string]uint32 `json:"fair_weights,omitempty"`
	PriorityAgingSeconds float64           `json:"priority_aging_seconds,omitempty"`
	StickyWaitSeconds    float64           `json:"sticky_wait_seconds,omitempty"`

	MaxTasks        uint64 `json:"max_tasks,omitempty"`
	MaxBytes        uint64 `json:"max_bytes,omitempty"`
	DeadLetterQueue string `json:"dead_letter_queue,omitempty"`

	DeadLetterRetentionSeconds float64 `json:"dead_letter_retention_seconds,omitempty"`
	KeepStepValues             bool    `json:"keep_step_values,omitempty"`

	Fairness   *string `json:"fairness,omitempty"`
	BegunFirst bool    `json:"begun_first,omitempty"`
	Breaker    *string `json:"breaker,omitempty"`
}

// Rate is a limit on how fast tasks start.
type Rate struct {
	Tasks      uint32  `json:"tasks"`
	PerSeconds float64 `json:"per_seconds"`
	Burst      uint32  `json:"burst,omitempty"`
}

// text describes the rate. It returns "" if r is nil.
func (r *Rate) text() string {
	if r == nil {
		return ""
	}
	text := fmt.Sprintf("%d in %s", r.Tasks, seconds(r.PerSeconds))
	if r.Burst > 0 {
		text += fmt.Sprintf(", burst %d", r.Burst)
	}
	return text
}

// BurstNote returns a warning that a rate can start more than rate.Tasks tasks in one period, or ""
// if it cannot. flag is the name of the flag that sets the burst.
//
// A rate is a token bucket that holds burst tokens, and gains rate.Tasks tokens per period at even
// intervals. A full bucket starts burst tasks at once. Another rate.Tasks-1 tokens arrive before
// the period ends. For example, a rate of 10 per minute with a burst of 10 starts 10 tasks at once
// and one every 6 seconds after that, which makes 19 in the first minute.
func BurstNote(rate *rowlockv1.Rate, flag string) string {
	burst := cmp.Or(rate.GetBurst(), rate.GetTasks())
	if burst <= 1 {
		return ""
	}

	period := seconds(cmp.Or(rate.GetPerSeconds(), 1))
	most := uint64(rate.GetTasks()) + uint64(burst) - 1
	return fmt.Sprintf(
		"A rate of %d in %s with a burst of %d can start up to %d tasks in the first %[2]s, and after an idle period. "+
			"To stay within %[1]d, set %[5]s 1.",
		rate.GetTasks(), period, burst, most, flag)
}

// NewQueue converts a queue from the API.
func NewQueue(q *rowlockv1.Queue) Queue { return one[Queue](q) }

// NewQueues converts a page of queues.
func NewQueues(list []*rowlockv1.Queue) []Queue { return all[Queue](list) }

func (q Queue) mode() string {
	switch {
	case q.Paused:
		return "paused"
	case q.Draining:
		return "draining"
	}
	return "open"
}

// Queues returns a function that adds a row for each queue.
func Queues(now time.Time) func(*Table, []Queue) {
	return func(table *Table, page []Queue) {
		table.Head("name", "mode", "pending", "running", "scheduled", "blocked",
			"dead letter", "completed", "workers", "oldest")
		for _, queue := range page {
			table.Row(queue.Name, queue.modeColumn(),
				queue.Pending, queue.Running, queue.Scheduled, queue.Blocked,
				queue.DeadLetter, queue.CompletedTotal, queue.Workers,
				age(queue.OldestPendingAt, now))
		}
	}
}

// modeColumn returns the queue's mode for a list, followed by a mark for each notable condition.
func (q Queue) modeColumn() string {
	mode := q.mode()

	// Of the health verdicts, only "stuck" is added. The others are evident from the other columns,
	// and the table must fit into 80 characters.
	if q.Health.Verdict == "stuck" {
		mode += ",stuck"
	}
	mode += q.Health.marks()
	if q.Held != nil {
		mode += ",holds"
	}
	if q.OpenBreakers != nil {
		mode += ",breaker"
	}
	return mode
}

// Table adds the queue's details to table.
func (q Queue) Table(table *Table, now time.Time) {
	table.Pair("name", q.Name)
	table.Pair("owner", q.Owner)
	table.Pair("mode", q.mode())
	q.Health.table(table)
	q.OpenBreakers.Table(table, q.Name, math.MaxInt, now)
	q.addHolds(table, now)

	counts := []struct {
		name  string
		value uint64
	}{
		{"pending", q.Pending},
		{"running", q.Running},
		{"scheduled", q.Scheduled},
		{"blocked", q.Blocked},
		{"dead letter", q.DeadLetter},
		{"workers", uint64(q.Workers)},
		{"enqueued in all", q.EnqueuedTotal},
		{"completed in all", q.CompletedTotal},
		{"cancelled in all", q.CancelledTotal},
		{"failed attempts in all", q.FailedAttemptsTotal},
	}
	for _, count := range counts {
		table.Pair(count.name, fmt.Sprint(count.value))
	}
	table.Pair("oldest pending", Clock(q.OldestPendingAt, now))

	history := fmt.Sprintf("%s, %s", Count(q.HistoryTasks, "task"), Size(q.HistoryBytes))
	table.Pair("history", history)
	table.Pair("history limit", q.historyLimit())
	decimal := func(n uint64) string { return fmt.Sprint(n) }
	table.Pair("live tasks", formatUsage(q.liveTasks(), q.Settings.MaxTasks, decimal))
	table.Pair("live payloads", formatUsage(q.LiveBytes, q.Settings.MaxBytes, Size))
	if q.JournalBytes > 0 {
		table.Pair("with journals", Size(q.LiveBytes+q.JournalBytes))
	}

	for i := range q.Quotas {
		table.Pair("quota", q.Quotas[i].summary())
	}
	q.Settings.addSettings(table)
}

// historyLimit describes the limit on the history's size, or returns "" if it is unknown.
func (q Queue) historyLimit() string {
	switch {
	case q.HistoryLimitBytes == nil:
		return ""
	case *q.HistoryLimitBytes == 0:
		return "none"
	}
	return Size(*q.HistoryLimitBytes)
}

func (q Queue) addHolds(table *Table, now time.Time) {
	for _, hold := range q.Holds {
		table.Pair("hold", hold.Summary(now))
	}
	if q.MoreHolds {
		hint := fmt.Sprintf("more keys; 'rowlock queue keys %s --held' lists them", advice.ShellWord(q.Name))
		table.Pair("hold", hint)
	}
	if q.Held != nil {
		table.Pair("held", Count(*q.Held, "pending task"))
	}
}

// liveTasks returns the number of tasks that count towards the queue's MaxTasks limit.
func (q Queue) liveTasks() uint64 { return q.Pending + q.Running + q.Scheduled + q.Blocked }

// formatUsage formats an amount and its share of a limit. A limit of 0 means unlimited.
func formatUsage(used, limit uint64, format func(uint64) string) string {
	if limit == 0 {
		return format(used)
	}
	percent := uint64(float64(used) / float64(limit) * 100)
	return fmt.Sprintf("%s of at most %s (%d%%)", format(used), format(limit), percent)
}

// addSettings adds the settings that are set. Table.Pair omits a pair whose value is empty.
func (s QueueSettings) addSettings(table *Table) {
	count := func(name string, n uint64) {
		if n > 0 {
			table.Pair(name, fmt.Sprint(n))
		}
	}

	count("max attempts", uint64(s.MaxAttempts))
	count("max worker deaths", uint64(s.MaxWorkerDeaths))
	table.Pair("timeout", seconds(s.TimeoutSeconds))
	table.Pair("time to live", seconds(s.TTLSeconds))
	table.Pair("backoff", s.Backoff.text())

	table.Pair("retention", seconds(s.RetentionSeconds))
	if s.RetentionBytes > 0 {
		table.Pair("retention size", Size(s.RetentionBytes))
	}
	count("retention tasks", s.RetentionTasks)
	if s.KeepStepValues {
		table.Pair("keep step values", "yes")
	}

	count("max running", uint64(s.MaxRunning))
	table.Pair("rate", s.Rate.text())
	count("max running of a key", uint64(s.KeyMaxRunning))
	table.Pair("rate of a key", s.KeyRate.text())
	table.Pair("weights", formatWeights(s.FairWeights))
	table.Pair("fairness", s.fairnessText())
	if s.BegunFirst {
		table.Pair("begun first", "yes")
	}
	if s.Breaker != nil {
		table.Pair("breaker", *s.Breaker)
	}
	table.Pair("priority aging", seconds(s.PriorityAgingSeconds))
	table.Pair("sticky wait", seconds(s.StickyWaitSeconds))

	table.Pair("dead letter queue", s.DeadLetterQueue)
	table.Pair("dead letter retention", seconds(s.DeadLetterRetentionSeconds))
}

// fairnessText describes the fairness setting. It returns "" for the default.
func (s QueueSettings) fairnessText() string {
	switch {
	case s.Fairness == nil:
		return ""
	case s.Rate != nil:
		return *s.Fairness + ", but a queue with a rate keeps turns"
	}
	return *s.Fairness
}

// formatWeights lists the weights of fair keys, sorted by key.
func formatWeights(byKey map[string]uint32) string {
	var list []string
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		list = append(list, fmt.Sprintf("%s=%d", key, byKey[key]))
	}
	return strings.Join(list, ", ")
}

// text describes the backoff. It returns "" if b is nil.
func (b *Backoff) text() string {
	if b == nil {
		return ""
	}
	if len(b.DelaysSeconds) > 0 {
		var delays []string
		for _, d := range b.DelaysSeconds {
			delays = append(delays, seconds(d))
		}
		return strings.Join(delays, ", ")
	}

	multiplier := ""
	if b.Multiplier != 0 {
		multiplier = fmt.Sprint(b.Multiplier)
	}
	return fmt.Sprintf("initial %s, maximum %s, multiplier %s",
		orDash(seconds(b.InitialSeconds)), orDash(seconds(b.MaximumSeconds)), orDash(multiplier))
}

// Size formats a number of bytes with a binary unit.
func Size(size uint64) string {
	const unit = 1024
	if size < unit {
		return fmt.Sprintf("%d B", size)
	}

	value := float64(size) / unit
	prefix := 0
	for value >= unit && prefix < 4 {
		value /= unit
		prefix++
	}
	return fmt.Sprintf("%.1f %ciB", value, "KMGTP"[prefix])
}
