package render

import (
	"fmt"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Batch is the output form of a batch.
type Batch struct {
	ID              string         `json:"id"`
	Name            string         `json:"name"`
	State           string         `json:"state"`
	Outcome         string         `json:"outcome,omitempty"`
	OutcomeReason   string         `json:"outcome_reason,omitempty"`
	FailedTaskID    string         `json:"failed_task_id,omitempty"`
	CancelRequested bool           `json:"cancel_requested"`
	Total           uint64         `json:"total"`
	Waiting         uint64         `json:"waiting"`
	Running         uint64         `json:"running"`
	Completed       uint64         `json:"completed"`
	Cancelled       uint64         `json:"cancelled"`
	Deleted         uint64         `json:"deleted"`
	DeadLetter      uint64         `json:"dead_letter"`
	CreatedAt       *time.Time     `json:"created_at"`
	ClosedAt        *time.Time     `json:"closed_at,omitempty"`
	EndedAt         *time.Time     `json:"ended_at,omitempty"`
	IdleTimeout     float64        `json:"idle_timeout_seconds"`
	ExpiresAt       *time.Time     `json:"expires_at,omitempty"`
	Expired         bool           `json:"expired"`
	ResultsDropped  bool           `json:"results_dropped"`
	OnSuccess       *BatchCallback `json:"on_success,omitempty"`
	OnDeath         *BatchCallback `json:"on_death,omitempty"`
	OnComplete      *BatchCallback `json:"on_complete,omitempty"`
}

// BatchCallback is a task that a batch enqueues.
type BatchCallback struct {
	Queue    string     `json:"queue"`
	Kind     string     `json:"kind"`
	State    string     `json:"state"`
	TaskID   string     `json:"task_id,omitempty"`
	Error    string     `json:"error,omitempty" api:"error.message"`
	At       *time.Time `json:"at,omitempty"`
	Refusals uint32     `json:"refusals,omitempty"`
	NextAt   *time.Time `json:"next_at,omitempty"`
}

// NewBatch converts a batch from the API.
func NewBatch(b *rowlockv1.Batch) Batch { return one[Batch](b) }

// NewBatches converts a page of batches.
func NewBatches(list []*rowlockv1.Batch) []Batch { return all[Batch](list) }

// Batches returns a function that adds a row for each batch.
func Batches(now time.Time) func(*Table, []Batch) {
	return func(t *Table, page []Batch) {
		t.Head("id", "name", "state", "total", "waiting", "running", "completed", "cancelled", "deleted", "dead letter", "age")
		for _, b := range page {
			t.Row(b.ID, orDash(b.Name), b.state(), b.Total, b.Waiting, b.Running, b.Completed, b.Cancelled, b.Deleted, b.DeadLetter, age(b.CreatedAt, now))
		}
	}
}

func (b Batch) state() string {
	switch {
	case b.CancelRequested:
		return b.State + ", cancelled"
	case b.Expired && b.Outcome != "failed":
		return b.State + ", expired"
	case b.Outcome != "":
		return b.State + ", " + b.Outcome
	}
	return b.State
}

// Table adds the batch's details to t.
func (b Batch) Table(t *Table, now time.Time) {
	t.Pair("id", b.ID)
	t.Pair("name", b.Name)
	t.Pair("state", b.state())
	t.Pair("reason", b.OutcomeReason)
	t.Pair("failed task", b.FailedTaskID)
	for _, n := range []struct {
		name  string
		value uint64
	}{
		{"tasks", b.Total}, {"waiting", b.Waiting}, {"running", b.Running}, {"completed", b.Completed}, {"cancelled", b.Cancelled},
		{"deleted", b.Deleted}, {"dead letter", b.DeadLetter},
	} {
		t.Pair(n.name, fmt.Sprint(n.value))
	}
	t.Pair("created", Clock(b.CreatedAt, now))
	t.Pair("closed", Clock(b.ClosedAt, now))
	t.Pair("ended", Clock(b.EndedAt, now))
	if b.ExpiresAt != nil {
		t.Pair("expires", fmt.Sprintf("%s unless a task is added or the batch is closed", Clock(b.ExpiresAt, now)))
	}
	if b.ResultsDropped {
		t.Pair("results", "incomplete: some finished tasks have left the history")
	}
	t.Pair("on success", b.OnSuccess.text(now))
	t.Pair("on death", b.OnDeath.text(now))
	t.Pair("on complete", b.OnComplete.text(now))
}

// text describes the callback. It returns "" if c is nil.
func (c *BatchCallback) text(now time.Time) string {
	if c == nil {
		return ""
	}
	what := c.Queue
	if c.Kind != "" {
		what += "/" + c.Kind
	}
	switch c.State {
	case rowlockv1.BatchCallback_enqueued.String():
		return fmt.Sprintf("%s: task %s, enqueued %s", what, c.TaskID, Clock(c.At, now))
	case rowlockv1.BatchCallback_retrying.String():
		next := "at once"
		if c.NextAt != nil {
			next = Clock(c.NextAt, now)
		}
		return fmt.Sprintf("%s: %s, last %s: %s; next retry %s", what, Count(c.Refusals, "refusal"), Clock(c.At, now), c.Error, next)
	case rowlockv1.BatchCallback_refused.String():
		return fmt.Sprintf("%s: refused %s: %s", what, Clock(c.At, now), c.Error)
	case rowlockv1.BatchCallback_never.String():
		return what + ": will never be enqueued"
	}
	return what + ": waiting"
}
