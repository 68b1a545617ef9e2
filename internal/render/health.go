package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/client"
)

// Health is a verdict on a schedule or queue.
type Health struct {
	Verdict   string `json:"verdict"`
	Reason    string `json:"reason,omitempty"`
	Unhealthy bool   `json:"unhealthy"`
	TaskID    string `json:"task_id,omitempty"`
}

// completeHealth makes the verdict unknown if the message has none.
func completeHealth[M any](h *Health, _ *M) { h.Verdict = cmp.Or(h.Verdict, "unknown") }

func (h Health) table(t *Table) {
	t.Pair("health", h.Verdict)
	t.Pair("reason", h.Reason)
}

// QueueHealth is the output form of a queue's health.
type QueueHealth struct {
	Health
	Code           string `json:"code,omitempty"`
	FailingWarning string `json:"failing_warning,omitempty"`
	HungWarning    string `json:"hung_warning,omitempty"`
	BreakerWarning string `json:"breaker_warning,omitempty"`
	BatchWarning   string `json:"batch_warning,omitempty"`
}

// marks returns a suffix that names the warnings, such as ",failing". Queues marks open breakers.
func (h QueueHealth) marks() (text string) {
	if h.FailingWarning != "" {
		text += ",failing"
	}
	if h.HungWarning != "" {
		text += ",hung"
	}
	if h.BatchWarning != "" {
		text += ",failed-batch"
	}
	return text
}

func (h QueueHealth) table(t *Table) {
	verdict := h.Verdict
	switch {
	case h.marks() == "" && h.BreakerWarning == "":
	case verdict == "ok":
		verdict = "warning"
	default:
		verdict += ", with a warning"
	}
	t.Pair("health", verdict)
	t.Pair("reason", h.Reason)
	t.Pair("failing", h.FailingWarning)
	t.Pair("hung", h.HungWarning)
	t.Pair("batch", h.BatchWarning)
}

// ScheduleHealth is the output form of a schedule's health.
type ScheduleHealth struct {
	Health
	LastRun      *Run       `json:"last_run,omitempty"`
	LastSuccess  *Run       `json:"last_success,omitempty"`
	UsualSeconds float64    `json:"usual_seconds,omitempty"`
	Slow         bool       `json:"slow,omitempty"`
	RecentRuns   []*Run     `json:"recent_runs,omitempty"`
	LostTicks    uint32     `json:"lost_ticks,omitempty"`
	Since        *time.Time `json:"since,omitempty"`

	LatestProblemAt *time.Time    `json:"latest_problem_at,omitempty"`
	Acknowledgement *OperatorNote `json:"acknowledgement,omitempty"`
	Pause           *OperatorNote `json:"pause,omitempty"`
}

// OperatorNote says who paused or acknowledged a schedule.
type OperatorNote struct {
	By     string     `json:"by,omitempty"`
	Reason string     `json:"reason,omitempty"`
	At     *time.Time `json:"at,omitempty"`
}

// text returns the note's time, author and reason, or "" if n is nil.
func (n *OperatorNote) text(now time.Time) string {
	if n == nil {
		return ""
	}
	text := Clock(n.At, now)
	if n.By != "" {
		text += " by " + n.By
	}
	if n.Reason != "" {
		text += ": " + n.Reason
	}
	return text
}

// Run is a run of a schedule, or a series of ticks that created none.
type Run struct {
	NominalAt       *time.Time `json:"nominal_at"`
	Outcome         string     `json:"outcome"`
	TaskID          string     `json:"task_id,omitempty"`
	WorkflowID      string     `json:"workflow_id,omitempty"`
	BatchID         string     `json:"batch_id,omitempty"`
	DurationSeconds float64    `json:"duration_seconds,omitempty"`
	EndedAt         *time.Time `json:"ended_at,omitempty"`
	Retried         bool       `json:"retried,omitempty"`
	Slow            bool       `json:"slow,omitempty"`
	Ticks           uint32     `json:"ticks,omitempty"`
}

// short returns the verdict for a list.
func (h ScheduleHealth) short() string {
	text := h.Verdict
	if h.Slow {
		text += ",slow"
	}
	if h.Acknowledgement != nil {
		text += ",acknowledged"
	}
	return text
}

// successAge returns how long ago the last successful run ended.
func (h ScheduleHealth) successAge(now time.Time) string {
	if h.LastSuccess == nil {
		return "-"
	}
	return age(h.LastSuccess.EndedAt, now)
}

// recent summarizes the recent runs, newest first, such as "3 skipped, 1 failed, 12 succeeded".
func (h ScheduleHealth) recent() string {
	var parts []string
	n := uint32(0)
	for i, r := range h.RecentRuns {
		n += max(r.Ticks, 1)
		if i+1 == len(h.RecentRuns) || h.RecentRuns[i+1].Outcome != r.Outcome {
			parts = append(parts, fmt.Sprint(n, " ", r.Outcome))
			n = 0
		}
	}
	return strings.Join(parts, ", ")
}

// health adds the schedule's health to t. A dry run has none.
func (s Schedule) health(t *Table, now time.Time) {
	if s.Revision == 0 {
		return
	}
	s.Health.table(t)
	t.Pair("acknowledged", s.Health.Acknowledgement.text(now))
	t.Pair("paused since", s.Health.Pause.text(now))
	t.Pair("last run", s.run(s.Health.LastRun, now))
	t.Pair("last success", s.run(s.Health.LastSuccess, now))
	t.Pair("usual duration", spanOf(s.Health.UsualSeconds))
	t.Pair("recent runs", s.Health.recent())
}

func (s Schedule) run(r *Run, now time.Time) string {
	if r == nil {
		return ""
	}
	parts := []string{s.local(r.NominalAt, now), r.Outcome, spanOf(r.DurationSeconds)}
	if r.Retried {
		parts[1] += " on a retry"
	}
	if r.Slow {
		parts = append(parts, "slow")
	}
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), ", ")
}

// spanOf formats a measured duration, or returns "" for 0.
func spanOf(seconds float64) string {
	if seconds == 0 {
		return ""
	}
	return Span(time.Duration(seconds * float64(time.Second)))
}

// Outcomes counts the attempts that a worker has ended.
type Outcomes struct {
	Completed        uint64     `json:"completed"`
	Failed           uint64     `json:"failed"`
	Since            *time.Time `json:"since,omitempty"`
	LastFailedTaskID string     `json:"last_failed_task_id,omitempty"`
	LastError        string     `json:"last_error,omitempty" api:"last_error.message"`
	LastFailedQueue  string     `json:"last_failed_queue,omitempty"`
}

// failures returns the failed and all attempts, such as "3/120".
func (o *Outcomes) failures() string {
	if o == nil {
		return "-"
	}
	return fmt.Sprintf("%d/%d", o.Failed, o.Failed+o.Completed)
}

func (o *Outcomes) table(t *Table, now time.Time) {
	if o == nil {
		return
	}
	t.Pair("attempts", fmt.Sprintf("%d completed and %d failed since %s", o.Completed, o.Failed, Clock(o.Since, now)))
	if o.LastFailedTaskID != "" {
		t.Pair("last failure", strings.TrimSuffix("task "+o.LastFailedTaskID+": "+o.LastError, ": "))
	}
}

// groupWorkers names the worker of a group of dead letters or counts its workers, and adds the
// labels that they share.
func groupWorkers(g *client.DeadLetterGroup) string {
	on := g.RanOn
	switch {
	case on == nil || len(on.Workers) == 0:
		return "-"
	case len(on.Workers) == 1:
		return strings.TrimSpace(on.Workers[0].WorkerID + " " + formatLabels(on.Labels))
	}
	return strings.TrimSpace(Count(on.Total, "worker") + " " + formatLabels(on.Labels))
}
