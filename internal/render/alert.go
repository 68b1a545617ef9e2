package render

import (
	"cmp"
	"fmt"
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
		parts = append(parts, "fires: "+causeNames(a.Causes))
	}
	if len(a.EndedCauses) > 0 {
		label := "ended, resolution pending: "
		if a.Problem != "" {
			label = "ended, not delivered: "
		}
		parts = append(parts, label+causeNames(a.EndedCauses))
	}
	return cmp.Or(strings.Join(parts, "; "), "quiet")
}

func causeNames(causes []AlertCause) string {
	var queues []string
	for _, c := range causes {
		name := c.Queue
		switch {
		case c.Schedule != "":
			name = "schedule " + c.Schedule
		case c.Condition == "damaged":
			name = "the files of " + c.Member
		case c.Member != "":
			name = "the clock of " + c.Member
		case c.Condition == "backup":
			name = "the backups"
		case c.Condition == "archive":
			name = "the log archive"
		case c.Condition == "omitted" && c.Queue != "":
			name = fmt.Sprintf("%.0f more in %s", c.Value, c.Queue)
		case c.Condition == "omitted":
			name = fmt.Sprintf("%.0f more", c.Value)
		case name == "":
			name = "the cluster's time"
		}
		if len(queues) == 0 || c.Condition == "omitted" || queues[len(queues)-1] != name {
			queues = append(queues, name)
		}
	}
	return strings.Join(queues, ", ")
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
