package render

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Alert is the output form of an alert.
type Alert struct {
	Name        string       `json:"name"`
	Queues      []string     `json:"queues"`
	FailureRate *float64     `json:"failure_rate,omitempty"`
	AgeSeconds  *float64     `json:"age_seconds,omitempty"`
	DeadLetters *uint64      `json:"dead_letters,omitempty"`
	Format      string       `json:"format"`
	Webhook     string       `json:"webhook"`
	Causes      []AlertCause `json:"causes"`
	ChangedAt   *time.Time   `json:"changed_at,omitempty"`
	SentAt      *time.Time   `json:"sent_at,omitempty"`
	Problem     string       `json:"problem,omitempty"`
	Schedules   []string     `json:"schedules,omitempty"`
	OmitOutput  bool         `json:"omit_output"`

	QueueWarnings bool `json:"queue_warnings,omitempty"`

	EndedCauses []AlertCause `json:"ended_causes,omitempty"`

	ETag  string `json:"etag,omitempty"`
	Owner string `json:"owner,omitempty" api:"declared.owner"`
}

// AlertCause is a condition for which an alert fires.
type AlertCause struct {
	Queue     string     `json:"queue"`
	Member    string     `json:"member,omitempty"`
	Condition string     `json:"condition"`
	Value     float64    `json:"value"`
	Since     *time.Time `json:"since,omitempty"`
	Schedule  string     `json:"schedule,omitempty"`
	Verdict   string     `json:"verdict,omitempty"`
	Reason    string     `json:"reason,omitempty"`
	TaskID    string     `json:"task_id,omitempty"`

	Current *AlertReading `json:"current,omitempty"`
}

// AlertReading is the latest measurement of a cause.
type AlertReading struct {
	Value   float64    `json:"value"`
	Verdict string     `json:"verdict,omitempty"`
	Reason  string     `json:"reason,omitempty"`
	TaskID  string     `json:"task_id,omitempty"`
	At      *time.Time `json:"at,omitempty"`
}

// NewAlert converts an alert from the API.
func NewAlert(a *rowlockv1.Alert) Alert { return one[Alert](a) }

// NewAlerts converts a page of alerts.
func NewAlerts(list []*rowlockv1.Alert) []Alert { return all[Alert](list) }

func (a *Alert) complete(*rowlockv1.Alert) {
	if len(a.Queues) == 0 {
		a.Queues = []string{"*"}
	}
}

// when describes the alert's thresholds.
func (a *Alert) when() string {
	var parts []string
	if len(a.Schedules) > 0 {
		parts = append(parts, "schedule "+strings.Join(a.Schedules, " or ")+" is unhealthy")
	}
	if a.QueueWarnings {
		parts = append(parts, "a queue has a warning")
	}
	if a.FailureRate != nil {
		parts = append(parts, fmt.Sprintf("over %g %% fail", 100**a.FailureRate))
	}
	if a.AgeSeconds != nil {
		parts = append(parts, fmt.Sprintf("a task waits over %s", time.Duration(*a.AgeSeconds*float64(time.Second))))
	}
	if a.DeadLetters != nil {
		parts = append(parts, fmt.Sprintf("over %d dead letters", *a.DeadLetters))
	}
	return strings.Join(parts, ", ")
}

// state describes whether the alert is firing, and for which queues.
func (a *Alert) state() string {
	var parts []string
	if len(a.Causes) > 0 {
		parts = append(parts, "fires: "+causeList(a.Causes, (*AlertCause).withValue))
	}
	if len(a.EndedCauses) > 0 {
		label := "ended, resolution pending: "
		if a.Problem != "" {
			label = "ended, not delivered: "
		}
		parts = append(parts, label+causeList(a.EndedCauses, (*AlertCause).name))
	}
	return cmp.Or(strings.Join(parts, "; "), "quiet")
}

// causeList describes causes, and omits repetitions.
func causeList(causes []AlertCause, describe func(*AlertCause) string) string {
	texts := make([]string, len(causes))
	for i := range causes {
		texts[i] = describe(&causes[i])
	}
	return strings.Join(slices.Compact(texts), ", ")
}

// name says what a cause is about.
func (c *AlertCause) name() string {
	switch {
	case c.Schedule != "":
		return "schedule " + c.Schedule
	case c.Condition == "damaged":
		return "the files of " + c.Member
	case c.Member != "":
		return "the clock of " + c.Member
	case c.Condition == "backup":
		return "the backups"
	case c.Condition == "archive":
		return "the log archive"
	case c.Condition == "omitted" && c.Queue != "":
		return fmt.Sprintf("%.0f more in %s", c.Value, c.Queue)
	case c.Condition == "omitted":
		return fmt.Sprintf("%.0f more", c.Value)
	}
	return cmp.Or(c.Queue, "the cluster's time")
}

// withValue returns the name of a firing cause and its present value.
func (c *AlertCause) withValue() string {
	switch {
	case c.Condition == "omitted" || c.Condition == "damaged": // the name says it all
		return c.name()
	case c.Current == nil:
		return c.name() + " (present value unknown)"
	}
	return c.name() + " (" + c.Current.describe(c.Condition) + ")"
}

// describe returns the value of a condition, with its unit.
func (r *AlertReading) describe(condition string) string {
	span := Span(time.Duration(math.Abs(r.Value) * float64(time.Second)))
	switch condition {
	case "failure_rate":
		return fmt.Sprintf("%.3g %% fail", 100*r.Value)
	case "dead_letters":
		return Count(int(r.Value), "dead letter")
	case "age_seconds":
		return "a task has waited " + span
	case "failing_seconds":
		return "failing for " + span
	case "hung_seconds":
		return "hung for " + span
	case "breaker_open_seconds":
		return "a breaker is open for " + span
	case "failed_batch_seconds":
		return "a batch failed " + span + " ago"
	case "clock_offset_seconds":
		return "off by " + span
	case "time_ahead_seconds":
		return "ahead by " + span
	}
	return cmp.Or(r.Verdict, fmt.Sprint(r.Value))
}

// Table adds the alert's details to table.
func (a *Alert) Table(table *Table) {
	table.Pair("name", a.Name)
	table.Pair("owner", a.Owner)
	table.Pair("queues", strings.Join(a.Queues, ", "))
	table.Pair("when", a.when())
	table.Pair("state", a.state())
	table.Pair("webhook", a.Webhook)
	if !a.OmitOutput {
		table.Pair("also sends", "errors and output of tasks")
	}
	table.Pair("problem", a.Problem)
}

// Alerts returns a function that adds a row for each alert.
func Alerts(now time.Time) func(*Table, []Alert) {
	return func(table *Table, list []Alert) {
		table.Head("name", "queues", "when", "state", "last sent", "webhook", "problem")
		for i := range list {
			a := &list[i]
			sent := "never"
			if a.SentAt != nil {
				sent = Clock(a.SentAt, now)
			}
			table.Row(a.Name, strings.Join(a.Queues, ", "), a.when(), a.state(), sent, a.Webhook, a.Problem)
		}
	}
}
