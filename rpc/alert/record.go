package alert

import (
	"encoding/json"
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"time"

	"github.com/rowlock/rowlock/task"
)

// Record is an alert. It is stored as a JSON document in task.SpaceAlert.
type Record struct {
	Name string `json:"-"`
	Conditions
	Format    string    `json:"format"`
	URL       string    `json:"url"` // confidential; see Webhook
	ChangedAt time.Time `json:"changed_at"`
	// OmitOutput keeps the errors and output of runs out of notifications.
	OmitOutput bool `json:"omit_output,omitempty"`

	Causes  []Cause   `json:"causes,omitempty"` // why the alert is firing
	Due     string    `json:"due,omitempty"`    // ID of the notification that is not yet known to be delivered, or empty
	Tries   int       `json:"tries,omitempty"`  // attempts to send that notification
	SentAt  time.Time `json:"sent_at,omitzero"`
	Problem string    `json:"problem,omitempty"` // why the last attempt failed

	revision uint64
}

// Conditions are the thresholds of an alert. Each queue is compared with them separately. An alert for all queues also fires if a
// clock or the cluster's time is wrong, or if backups or the log archive are failing or overdue.
type Conditions struct {
	Queues      []string `json:"queues,omitempty"`       // names or patterns; empty means all
	FailureRate *float64 `json:"failure_rate,omitempty"` // fires if a larger share of the attempts failed
	Age         *float64 `json:"age_seconds,omitempty"`  // fires if the oldest pending task is older
	DeadLetters *uint64  `json:"dead_letters,omitempty"` // fires if there are more dead letters
	Schedules   []string `json:"schedules,omitempty"`    // names or patterns; fires if such a schedule is unhealthy
}

// The values of Cause.Condition.
const (
	FailureRate = "failure_rate"
	Age         = "age_seconds"
	DeadLetters = "dead_letters"
	ClockOffset = "clock_offset_seconds"
	TimeAhead   = "time_ahead_seconds"
	Schedule    = "schedule"
	Backup      = "backup"
	Archive     = "archive"
)

// Cause is a condition of a queue or member for which an alert fires.
type Cause struct {
	Queue     string    `json:"queue"`
	Member    string    `json:"member,omitempty"`
	Condition string    `json:"condition"`
	Value     float64   `json:"value"` // the measured value when the cause was added
	Since     time.Time `json:"since"`

	// These describe an unhealthy schedule. Error and Output are set only in notifications. Backup and Archive have a Verdict and Reason.
	Schedule string `json:"schedule,omitempty"`
	Verdict  string `json:"verdict,omitempty"`
	Reason   string `json:"reason,omitempty"`
	TaskID   string `json:"task_id,omitempty"`
	Error    string `json:"error,omitempty"`
	Output   string `json:"output,omitempty"`
}

// key returns the fields that identify a cause. A schedule's changing verdict is one cause, but its stop is reported as another.
func (c *Cause) key() Cause {
	key := Cause{Queue: c.Queue, Member: c.Member, Condition: c.Condition, Schedule: c.Schedule}
	if c.Verdict == "stopped" {
		key.Verdict = c.Verdict
	}
	return key
}

func (c *Cause) is(other *Cause) bool { return c.key() == other.key() }

// replaces reports whether c is another cause of the same schedule as old.
func (c *Cause) replaces(old *Cause) bool {
	return c.Schedule != "" && c.Schedule == old.Schedule && !c.is(old)
}

// holding returns the latest observation of each of the alert's causes that is among found. The others only wait to be resolved.
func (r *Record) holding(found []Cause) (causes []Cause) {
	for i := range r.Causes {
		if at := slices.IndexFunc(found, func(f Cause) bool { return f.is(&r.Causes[i]) }); at >= 0 {
			c := found[at]
			c.Since = r.Causes[i].Since
			causes = append(causes, c)
		}
	}
	return causes
}

// String describes the cause for a notification.
func (c *Cause) String() string {
	switch c.Condition {
	case Schedule:
		return c.scheduleText()
	case Backup, Archive:
		return c.Reason
	case FailureRate:
		return fmt.Sprintf("%s: %.0f %% of the attempts fail", c.Queue, 100*c.Value)
	case ClockOffset:
		return fmt.Sprintf("member %s: its clock is off by %s", c.Member, time.Duration(c.Value)*time.Second)
	case TimeAhead:
		return fmt.Sprintf("the cluster's time is %s ahead of the clocks", time.Duration(c.Value)*time.Second)
	case Age:
		return fmt.Sprintf("%s: the oldest pending task has waited for %s", c.Queue, time.Duration(c.Value)*time.Second)
	}
	return fmt.Sprintf("%s: %.0f dead letters", c.Queue, c.Value)
}

// Parse decodes a record from its document.
func Parse(d *task.Document) (Record, error) {
	r := Record{}
	err := json.Unmarshal(d.Body, &r)
	r.Name, r.revision = d.Name, d.Revision
	return r, err
}

// Put returns a command that writes the record if the stored document still has the given revision.
func (r *Record) Put(revision uint64) (*task.PutDocument, error) {
	body, err := json.Marshal(r)
	return &task.PutDocument{Space: task.SpaceAlert, Name: r.Name, Body: body, If: revision}, err
}

// Webhook returns the URL without its path, which usually contains a secret.
func (r *Record) Webhook() string {
	u, err := url.Parse(r.URL)
	if err != nil {
		return ""
	}
	return u.Scheme + "://" + u.Host + "/…"
}

// covers reports whether the alert applies to a queue.
func (c *Conditions) covers(queue string) bool {
	return len(c.Queues) == 0 || slices.ContainsFunc(c.Queues, func(name string) bool { return task.MatchQueue(name, queue) })
}

// Revision returns the document revision at which the record was read.
func (r *Record) Revision() uint64 { return r.revision }

// GoOn copies state from the alert that r replaces. If r has no URL, it gets the old one. If the conditions, URL and format are unchanged,
// r also keeps the old causes and delivery state.
func (r *Record) GoOn(old *Record) {
	if r.URL == "" {
		r.URL = old.URL
	}
	if !reflect.DeepEqual(r.Conditions, old.Conditions) || r.URL != old.URL || r.Format != old.Format {
		return
	}
	r.Causes, r.Due, r.Tries, r.SentAt, r.Problem = old.Causes, old.Due, old.Tries, old.SentAt, old.Problem
}
