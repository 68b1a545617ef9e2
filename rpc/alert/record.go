package alert

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strconv"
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

	// Causes are the reasons why the alert is firing.
	Causes []Cause `json:"causes,omitempty"`
	// Due is the ID of the notification that is not yet known to be delivered, or empty.
	Due string `json:"due,omitempty"`

	Tries   int       `json:"tries,omitempty"` // unused since 0.5.0
	SentAt  time.Time `json:"sent_at,omitzero"`
	Problem string    `json:"problem,omitempty"` // why the last attempt failed

	// Checked is the state time up to which the ended problems of schedules have become causes.
	Checked task.Time `json:"checked,omitempty"`

	// Shared is set while the receiver may have an open incident from 0.4.0, in which all causes
	// shared one identity.
	Shared bool `json:"shared,omitempty"`

	revision  uint64
	dashboard string // see Keeper.LinkTo; set only for a notification
}

// Conditions are the thresholds of an alert. Each queue is compared with them separately. An alert
// for all queues also fires if a clock or the cluster's time is wrong, or if backups or the log
// archive are failing or overdue.
type Conditions struct {
	// Queues has names or patterns. If it is empty, the alert applies to all queues.
	Queues []string `json:"queues,omitempty"`
	// FailureRate fires if a larger share of the attempts failed.
	FailureRate *float64 `json:"failure_rate,omitempty"`
	// Age fires if a task that is pending or cannot reach its handler is older, in seconds.
	Age *float64 `json:"age_seconds,omitempty"`
	// DeadLetters fires if there are more dead letters.
	DeadLetters *uint64 `json:"dead_letters,omitempty"`
	// Schedules has names or patterns. It fires if such a schedule is unhealthy.
	Schedules []string `json:"schedules,omitempty"`

	// QueueWarnings fires if a queue's health has a warning.
	QueueWarnings bool `json:"queue_warnings,omitempty"`
}

// The values of Cause.Condition.
const (
	FailureRate = "failure_rate"
	Age         = "age_seconds"
	DeadLetters = "dead_letters"
	Failing     = "failing_seconds"
	Hung        = "hung_seconds"
	BreakerOpen = "breaker_open_seconds"
	ClockOffset = "clock_offset_seconds"
	TimeAhead   = "time_ahead_seconds"
	Schedule    = "schedule"
	Backup      = "backup"
	Archive     = "archive"
	omitted     = "omitted" // a group or the summary of the causes beyond maxCauses; see overflow
)

// Cause is a condition of a queue or member for which an alert fires.
type Cause struct {
	ID        string    `json:"id"` // see identity
	Queue     string    `json:"queue"`
	Member    string    `json:"member,omitempty"`
	Condition string    `json:"condition"`
	Value     float64   `json:"value"` // the measured value when the cause was added
	Since     time.Time `json:"since"`

	// These describe an unhealthy schedule. Error and Output are set only in notifications. Backup
	// and Archive have a Verdict and Reason. Failing, Hung and BreakerOpen have all but Schedule and
	// Verdict.
	Schedule string `json:"schedule,omitempty"`
	Verdict  string `json:"verdict,omitempty"`
	Reason   string `json:"reason,omitempty"`
	TaskID   string `json:"task_id,omitempty"`
	Error    string `json:"error,omitempty"`
	Output   string `json:"output,omitempty"`

	// Acknowledgement is set only in notifications, for a cause that is resolved although its problem
	// continues.
	Acknowledgement *Acknowledgement `json:"acknowledgement,omitempty"`

	// New is set until the receiver knows of the cause. Over is set from its resolution until the
	// receiver knows of that.
	New  bool `json:"new,omitempty"`
	Over bool `json:"over,omitempty"`

	// SentAt is when the receiver was last told of the cause, and Latest is ScheduleProblem.Latest as
	// of then. Notifications omit both.
	SentAt time.Time `json:"sent_at,omitzero"`
	Latest task.Time `json:"latest,omitempty"`

	// Members is the digest of a group's or summary's members. Notifications omit it too. Its Latest
	// is when its members were last named.
	Members string `json:"members,omitempty"`

	fingerprint string    // see ScheduleProblem.Fingerprint
	through     task.Time // see ScheduleProblem.Through
	until       task.Time // see ScheduleProblem.Until
	recovered   bool      // the condition no longer holds
}

// identity returns the ID of a cause, such as schedule/payroll. A schedule's changing verdict is
// one cause, but its stop is another.
func (c *Cause) identity() string {
	id := path.Join(c.Condition, cmp.Or(c.Schedule, c.Queue, c.Member))
	if c.Verdict == "stopped" {
		id += "/stopped"
	}
	return id
}

// find returns the cause with an ID, or nil.
func find(causes []Cause, id string) *Cause {
	for i := range causes {
		if causes[i].ID == id {
			return &causes[i]
		}
	}
	return nil
}

// filter returns a copy of the causes that match. It is not nil.
func filter(causes []Cause, match func(Cause) bool) []Cause {
	return slices.DeleteFunc(append([]Cause{}, causes...), func(c Cause) bool { return !match(c) })
}

// Firing returns the causes for which the alert is firing.
func (r *Record) Firing() []Cause {
	return filter(r.Causes, func(c Cause) bool { return !c.Over && c.ID != test })
}

// observed returns a copy of r for a notification, with the latest observation of each cause.
func (r *Record) observed(found []Cause) *Record {
	current := *r
	current.Causes = slices.Clone(r.Causes)
	for i := range current.Causes {
		cause := &current.Causes[i]
		latest := find(found, cause.ID)
		cause.recovered = latest == nil || latest.until != 0

		cause.SentAt = time.Time{}
		cause.Latest = 0
		cause.Members = ""
		if latest != nil {
			cause.Value = latest.Value
			cause.Verdict = latest.Verdict
			cause.Reason = latest.Reason
			cause.TaskID = latest.TaskID
		}
	}
	return &current
}

// String describes the cause for a notification.
func (c *Cause) String() string {
	duration := time.Duration(c.Value) * time.Second // for the conditions that measure seconds
	switch c.Condition {
	case Schedule:
		return c.scheduleText()
	case Failing, Hung, BreakerOpen:
		return c.warningText()
	case Backup, Archive:
		return c.Reason
	case omitted:
		return c.aggregateText()
	case FailureRate:
		return fmt.Sprintf("%s: %.0f %% of the attempts fail", c.Queue, 100*c.Value)
	case ClockOffset:
		return fmt.Sprintf("member %s: its clock is off by %s", c.Member, duration)
	case TimeAhead:
		return fmt.Sprintf("the cluster's time is %s ahead of the clocks", duration)
	case Age:
		return fmt.Sprintf("%s: the oldest pending task has waited for %s", c.Queue, duration)
	}
	return fmt.Sprintf("%s: %.0f dead letters", c.Queue, c.Value)
}

// Parse decodes a record from its document.
func Parse(document *task.Document) (Record, error) {
	record := Record{}
	err := json.Unmarshal(document.Body, &record)
	record.Name = document.Name
	record.revision = document.Revision

	// Version 0.4.0 and earlier wrote causes without IDs, and no causes if a resolution was due.
	dueWithoutCauses := len(record.Causes) == 0 && record.Due != ""
	causesWithoutIDs := len(record.Causes) > 0 && record.Causes[0].ID == ""
	if dueWithoutCauses || causesWithoutIDs {
		record.Shared = record.hasIncidents()
		for i := range record.Causes {
			cause := &record.Causes[i]
			cause.ID = cause.identity()
			cause.New = record.Shared || record.Due != ""
		}
	}
	return record, err
}

// maxRecord is the size limit of a document, in bytes.
const maxRecord = 64 << 10

// Put returns a command that writes the record if the stored document still has the given revision.
func (r *Record) Put(revision uint64) (*task.PutDocument, error) {
	body, err := json.Marshal(r)
	if len(body) > maxRecord { // long reasons must not prevent a notification
		brief := *r
		brief.Causes = slices.Clone(r.Causes)
		for i := range brief.Causes {
			brief.Causes[i].Reason = ""
		}
		body, err = json.Marshal(brief)
	}
	return &task.PutDocument{Space: task.SpaceAlert, Name: r.Name, Body: body, If: revision}, err
}

// settingsSize returns how many bytes of the document the conditions and the URL take.
func (r *Record) settingsSize() int {
	body, _ := json.Marshal([]any{r.Conditions, r.URL}) // Put reports the error
	return len(body)
}

// Webhook returns the URL without its path, which usually contains a secret.
func (r *Record) Webhook() string {
	parsed, err := url.Parse(r.URL)
	if err != nil {
		return ""
	}
	return parsed.Scheme + "://" + parsed.Host + "/…"
}

// hasIncidents reports whether the receiver keeps each cause open until it is resolved.
func (r *Record) hasIncidents() bool {
	return r.Format == FormatAlertmanager || r.Format == FormatPagerDuty
}

func (r *Record) sameReceiver(other *Record) bool {
	return r.URL == other.URL && r.Format == other.Format
}

func (r *Record) notificationID(at time.Time) string {
	return r.Name + "-" + strconv.FormatInt(at.UnixMicro(), 36)
}

// covers reports whether the alert applies to a queue.
func (c *Conditions) covers(queue string) bool {
	return len(c.Queues) == 0 || slices.ContainsFunc(c.Queues, func(pattern string) bool {
		return task.MatchQueue(pattern, queue)
	})
}

// Revision returns the document revision at which the record was read.
func (r *Record) Revision() uint64 { return r.revision }

// GoOn copies state from the alert that r replaces, so that its causes are still delivered and
// resolved. If r has no URL, it gets the old one. To another receiver, all causes are new.
func (r *Record) GoOn(old *Record) {
	r.URL = cmp.Or(r.URL, old.URL)
	if slices.Equal(r.Schedules, old.Schedules) && slices.Equal(r.Queues, old.Queues) {
		r.Checked = old.Checked
	}

	if !r.sameReceiver(old) {
		r.Causes = old.Firing()
		for i := range r.Causes {
			r.Causes[i].New = true
		}
		return
	}

	r.Causes = old.Causes
	r.Due = old.Due
	r.Shared = old.Shared
	r.SentAt = old.SentAt
	r.Problem = old.Problem
}
