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

// This file has the stored form of an alert: its settings, and what its receiver has been told.
//
// The receiver is the service at the alert's webhook URL. A cause is one reason for which the alert
// fires, such as too many dead letters in one queue. It stays in the record from when it is found
// until the receiver has accepted its resolution. Alertmanager and PagerDuty keep an incident open
// for each cause in the meantime.
//
// The flags New and Over say what the receiver has yet to be told about a cause:
//
//	found ──▶ New ──delivered──▶ firing ──resolved──▶ Over ──delivered──▶ removed
//	           ▲                                       │
//	           └───────────── found again ─────────────┘
//
// An alert lists only maxCauses causes of queues and schedules. Further ones become the members of
// an aggregate, which is a single cause that stands for all of them (overflow.go). An aggregate is
// either a group, whose members have the same queue and error, or the summary of all the rest.

// Record is an alert. It is stored as a JSON document in task.SpaceAlert.
type Record struct {
	Name string `json:"-"`
	Conditions
	Format    string    `json:"format"`
	URL       string    `json:"url"` // may contain a secret, so display Webhook instead
	ChangedAt time.Time `json:"changed_at"`
	// OmitOutput keeps the errors and output of runs out of notifications. It is true unless the
	// document says false.
	OmitOutput bool `json:"omit_output"`
	// Declared is set if a cluster file declares the alert.
	Declared task.Declaration `json:"declared,omitempty"`

	// Causes are the reasons why the alert is firing.
	Causes []Cause `json:"causes,omitempty"`
	// Due is the ID of the notification that is not yet known to be delivered, or empty.
	Due string `json:"due,omitempty"`

	SentAt  time.Time `json:"sent_at,omitzero"`  // when a notification was last delivered
	Problem string    `json:"problem,omitempty"` // why the last delivery failed, or empty

	// Checked is the state time (the clock of the replicated state) at which the schedules were last
	// examined for this alert. A schedule's problem is reported even if it ended between two
	// evaluations. Problems that ended by this time have been handled, and are not reported again.
	Checked task.Time `json:"checked,omitempty"`

	// Shared is set while the receiver may have an open incident from version 0.4.0, which opened one
	// incident for the whole alert instead of one for each cause.
	Shared bool `json:"shared,omitempty"`

	revision  uint64 // the document's revision when it was last read or written
	dashboard string // the address that links point to; set only for a notification
}

// Conditions are the thresholds of an alert. Each queue is compared with them separately. An alert
// for all queues also fires if a clock or the cluster's time is wrong, if a member is damaged, or
// if backups or the log archive are failing or overdue.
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
	FailedBatch = "failed_batch_seconds"
	ClockOffset = "clock_offset_seconds"
	TimeAhead   = "time_ahead_seconds"
	Schedule    = "schedule"
	Backup      = "backup"
	Archive     = "archive"
	Damaged     = "damaged"
	omitted     = "omitted" // an aggregate of the causes beyond maxCauses
)

// Cause is a condition of a queue or member for which an alert fires.
type Cause struct {
	ID        string    `json:"id"` // the same in every evaluation; see identity
	Queue     string    `json:"queue"`
	Member    string    `json:"member,omitempty"`
	Condition string    `json:"condition"`
	Value     float64   `json:"value"` // the measured value when the cause was added
	Since     time.Time `json:"since"`

	// Schedule is the name of the unhealthy schedule, if the condition is Schedule.
	Schedule string `json:"schedule,omitempty"`
	// Verdict is the health of the schedule, the backups or the log archive, such as "failing".
	Verdict string `json:"verdict,omitempty"`
	// Reason describes the problem of a schedule, the backups or the log archive, or a queue's
	// warning (Failing, Hung, BreakerOpen or FailedBatch). For an aggregate, it names the newest
	// members.
	Reason string `json:"reason,omitempty"`
	// TaskID is a task that shows the problem of a schedule or the warning of a queue, if any.
	TaskID string `json:"task_id,omitempty"`
	// Link is the dashboard's page for the cause, if the dashboard's address is known. It is set
	// only in notifications.
	Link string `json:"link,omitempty"`
	// Error is the last error of the task TaskID. It is set only in notifications.
	Error string `json:"error,omitempty"`
	// Output is the end of the output of the task TaskID. It is set only in notifications.
	Output string `json:"output,omitempty"`

	// Acknowledgement is set if the cause is resolved because an operator has acknowledged a problem
	// that continues. It is set only in notifications.
	Acknowledgement *Acknowledgement `json:"acknowledgement,omitempty"`

	// New means that the receiver has yet to be told that the cause fires. It is set again to
	// repeat a cause, such as for a PagerDuty reminder or for an aggregate's new members.
	New bool `json:"new,omitempty"`
	// Over means that the cause is resolved. The cause is removed from the record once the receiver
	// has accepted the resolution.
	Over bool `json:"over,omitempty"`
	// Ended means that the condition did not hold at the last evaluation. Notifications omit it.
	Ended bool `json:"ended,omitempty"`

	// SentAt is when the receiver was last told of the cause. Notifications omit it.
	SentAt time.Time `json:"sent_at,omitzero"`

	// Latest lets an evaluation detect that something has happened since the receiver was told.
	// Notifications omit it. Its meaning depends on the condition:
	//   - For a schedule, it is when the newest problem that the receiver knows of began.
	//   - For an aggregate, it is when a notification last named the members.
	//
	// In a cause that an evaluation has just found, it is when the newest problem began or the newest
	// member joined, so a value above the stored one means that there is news.
	Latest task.Time `json:"latest,omitempty"`

	// Members is a digest of the IDs of an aggregate's members. A new leader uses it to learn whether
	// the receiver already knows the current members. Notifications omit it.
	Members string `json:"members,omitempty"`

	// fingerprint is the same for errors of schedules that differ only in details. Causes with the
	// same queue and fingerprint can form a group.
	fingerprint string
	// acknowledgedThrough is the time of the schedule's newest problem that an operator has
	// acknowledged, or 0.
	acknowledgedThrough task.Time
	// endedAt is when the schedule's problem ended, or 0 if the problem continues.
	endedAt task.Time
	// recovered means that the condition no longer holds, although the cause may not be resolved yet.
	// It is set only for a notification.
	recovered bool
}

// identity returns the ID of a cause, such as schedule/payroll. A schedule keeps its cause ID when
// its verdict changes, except that a stopped schedule has its own ID.
func (c *Cause) identity() string {
	id := path.Join(c.Condition, cmp.Or(c.Schedule, c.Queue, c.Member))
	if c.Verdict == "stopped" {
		id += "/stopped"
	}
	return id
}

// findCause returns the cause with an ID, or nil.
func findCause(causes []Cause, id string) *Cause {
	for i := range causes {
		if causes[i].ID == id {
			return &causes[i]
		}
	}
	return nil
}

// filterCauses returns a copy of the causes that match. It is not nil.
func filterCauses(causes []Cause, match func(Cause) bool) []Cause {
	return slices.DeleteFunc(append([]Cause{}, causes...), func(c Cause) bool { return !match(c) })
}

// Firing returns the causes for which the alert is firing. It omits resolved causes, and the one
// that stands for a test notification.
func (r *Record) Firing() []Cause {
	return filterCauses(r.Causes, func(c Cause) bool { return !c.Over && c.ID != test })
}

// forNotification returns a copy of r for a notification. Its causes have the current values from
// found, the result of this evaluation, and lack the fields that notifications omit.
func (r *Record) forNotification(found []Cause) *Record {
	current := *r
	current.Causes = slices.Clone(r.Causes)
	for i := range current.Causes {
		cause := &current.Causes[i]
		measured := findCause(found, cause.ID)
		cause.recovered = measured == nil || measured.endedAt != 0

		cause.SentAt = time.Time{}
		cause.Ended = false
		cause.Latest = 0
		cause.Members = ""
		if measured != nil {
			cause.Value = measured.Value
			cause.Verdict = measured.Verdict
			cause.Reason = measured.Reason
			cause.TaskID = measured.TaskID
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
	case Failing, Hung, BreakerOpen, FailedBatch:
		return c.warningText()
	case Backup, Archive:
		return c.Reason
	case omitted:
		return c.aggregateText()
	case FailureRate:
		return fmt.Sprintf("%s: %.0f %% of the attempts fail", c.Queue, 100*c.Value)
	case ClockOffset:
		return fmt.Sprintf("member %s: its clock is off by %s", c.Member, duration)
	case Damaged:
		return fmt.Sprintf("member %s: %s", c.Member, c.Reason)
	case TimeAhead:
		return fmt.Sprintf("the cluster's time is %s ahead of the clocks", duration)
	case Age:
		return fmt.Sprintf("%s: the oldest pending task has waited for %s", c.Queue, duration)
	}
	return fmt.Sprintf("%s: %.0f dead letters", c.Queue, c.Value)
}

// Parse decodes a record from its document.
func Parse(document *task.Document) (Record, error) {
	record := Record{OmitOutput: true}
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

// maxRecordBytes is the size limit of a document, in bytes.
const maxRecordBytes = 64 << 10

// Put returns a command that writes the record if the stored document still has the given revision.
func (r *Record) Put(revision uint64) (*task.PutDocument, error) {
	body, err := json.Marshal(r)
	if len(body) > maxRecordBytes { // long reasons must not prevent a notification
		brief := *r
		brief.Causes = slices.Clone(r.Causes)
		for i := range brief.Causes {
			brief.Causes[i].Reason = ""
		}
		body, err = json.Marshal(brief)
	}
	return &task.PutDocument{Space: task.SpaceAlert, Name: r.Name, Body: body, If: revision}, err
}

// settings encodes the part of the record that users set.
func (r *Record) settings() []byte {
	body, _ := json.Marshal([]any{r.Conditions, r.Format, r.URL, r.OmitOutput, r.Declared}) // Put reports the error
	return body
}

// ETag returns the tag of the alert's settings. Causes and notifications do not change it.
func (r *Record) ETag() task.ETag { return task.ETagOf(r.settings()) }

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

func (r *Record) hasSameReceiver(other *Record) bool {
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

// GoOn carries the state of old over to r, which replaces it when a user changes the alert. If r
// has no URL, it keeps that of old.
//
// If the receiver is the same, r takes over the causes and any undelivered notification, so that
// the receiver still learns of each resolution. A different receiver knows nothing yet, so r takes
// over only the firing causes, and marks them as new.
func (r *Record) GoOn(old *Record) {
	r.URL = cmp.Or(r.URL, old.URL)
	if slices.Equal(r.Schedules, old.Schedules) && slices.Equal(r.Queues, old.Queues) {
		r.Checked = old.Checked
	}

	if !r.hasSameReceiver(old) {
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
