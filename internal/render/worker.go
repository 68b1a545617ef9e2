package render

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Worker is the output form of a worker session.
type Worker struct {
	SessionID   uint64            `json:"session_id"`
	WorkerID    string            `json:"worker_id" api:"info.worker_id"`
	Queues      []QueueWeight     `json:"queues" api:"info.queues"`
	Kinds       []string          `json:"kinds" api:"info.kinds"`
	Pool        string            `json:"pool" api:"info.pool"`
	Labels      map[string]string `json:"labels,omitempty" api:"info.labels"`
	Running     uint32            `json:"running"`
	OpenedAt    *time.Time        `json:"opened_at"`
	HeartbeatAt *time.Time        `json:"heartbeat_at,omitempty"`
	SilentSince *time.Time        `json:"silent_since,omitempty"`
	State       string            `json:"state" api:"-"` // active, paused, silent or draining; for a lost worker, expired or evicted
	Outcomes    *Outcomes         `json:"outcomes,omitempty"`

	PausedReason string     `json:"paused_reason,omitempty"`
	PausedSince  *time.Time `json:"paused_since,omitempty"`

	LostAt     *time.Time `json:"lost_at,omitempty"`
	LostReason string     `json:"lost_reason,omitempty"`
}

// QueueWeight is a queue that a worker serves.
type QueueWeight struct {
	Queue      string `json:"queue"`
	Weight     uint32 `json:"weight"`
	MaxRunning uint32 `json:"max_running,omitempty"`
}

// NewWorkers converts a page of workers.
func NewWorkers(list []*rowlockv1.Worker) []Worker { return all[Worker](list) }

// NewWorker converts a worker from the API.
func NewWorker(w *rowlockv1.Worker) Worker { return one[Worker](w) }

func (w *Worker) complete(p *rowlockv1.Worker) {
	switch {
	case w.LostAt != nil:
		w.State = w.LostReason
	case p.GetDraining():
		w.State = "draining"
	case w.SilentSince != nil:
		w.State = "silent"
	case w.PausedReason != "":
		w.State = "paused"
	default:
		w.State = "active"
	}
}

func (q *QueueWeight) complete(*rowlockv1.QueueWeight) { q.Weight = max(q.Weight, 1) }

// Workers returns a function that adds a row for each worker.
func Workers(now time.Time) func(*Table, []Worker) {
	return func(t *Table, page []Worker) {
		t.Head("session", "worker", "state", "pool", "queues", "kinds", "running", "connected", "last heartbeat", "failed", "labels")
		for i := range page {
			w := &page[i]
			session := strconv.FormatUint(w.SessionID, 10) // a number would be aligned right, and indent the header
			t.Row(session, w.WorkerID, w.State, orDash(w.Pool), w.queues(), orDash(strings.Join(w.Kinds, ",")), w.Running,
				age(w.OpenedAt, now), age(w.HeartbeatAt, now), w.Outcomes.failures(), orDash(formatLabels(w.Labels)))
		}
	}
}

// LostWorkers returns a function that adds a row for each lost worker.
func LostWorkers(now time.Time) func(*Table, []Worker) {
	return func(t *Table, page []Worker) {
		t.Head("session", "worker", "state", "lost", "last seen", "held tasks", "queues", "labels")
		for i := range page {
			w := &page[i]
			t.Row(strconv.FormatUint(w.SessionID, 10), w.WorkerID, w.State, Clock(w.LostAt, now), Clock(w.HeartbeatAt, now), w.Running,
				w.queues(), orDash(formatLabels(w.Labels)))
		}
	}
}

func (w *Worker) queues() string {
	queues := make([]string, len(w.Queues))
	for i, q := range w.Queues {
		queues[i] = fmt.Sprintf("%s=%d", q.Queue, q.Weight)
	}
	return strings.Join(queues, ",")
}

// BusyWorker is a worker session with the tasks that it runs.
type BusyWorker struct {
	Worker
	Tasks []Task `json:"tasks"`
}

// Table adds the worker's details and tasks to t.
func (w *BusyWorker) Table(t *Table, now time.Time) {
	t.Pair("session", fmt.Sprint(w.SessionID))
	t.Pair("worker", w.WorkerID)
	t.Pair("state", w.State)
	if w.PausedReason != "" {
		t.Pair("paused", fmt.Sprintf("for %s: %s", age(w.PausedSince, now), w.PausedReason))
	}
	t.Pair("pool", w.Pool)
	t.Pair("labels", formatLabels(w.Labels))
	t.Pair("queues", w.queues())
	t.Pair("kinds", strings.Join(w.Kinds, ","))
	t.Pair("connected", Clock(w.OpenedAt, now))
	t.Pair("last heartbeat", Clock(w.HeartbeatAt, now))
	w.Outcomes.table(t, now)
	t.Pair("running", fmt.Sprint(w.Running))
	for i := range w.Tasks {
		x := &w.Tasks[i]
		t.Pair("task", fmt.Sprintf("%s of queue %s, attempt %d, running for %s, last progress %s ago%s",
			x.ID, x.Queue, x.Attempt, age(x.StartedAt, now), age(x.HeartbeatAt, now), x.progressSuffix()))
	}
	if more := int(w.Running) - len(w.Tasks); more > 0 {
		t.Pair("", fmt.Sprintf("and %d more", more))
	}
}

// Title returns a phrase that identifies the worker in a sentence.
func (w *Worker) Title() string {
	return fmt.Sprintf("worker %s (session %d)", w.WorkerID, w.SessionID)
}
