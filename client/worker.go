package client

import (
	"context"
	"time"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// WorkerInfo describes a worker's session.
type WorkerInfo struct {
	SessionID   uint64            `json:"session_id"`
	WorkerID    string            `json:"worker_id" api:"info.worker_id"`
	Queues      map[string]int    `json:"queues" api:"-"` // queue names and their weights
	Kinds       []string          `json:"kinds,omitempty" api:"info.kinds"`
	Pool        string            `json:"pool,omitempty" api:"info.pool"`
	Labels      map[string]string `json:"labels,omitempty" api:"info.labels"`
	Running     int               `json:"running"`
	OpenedAt    time.Time         `json:"opened_at,omitzero"`
	HeartbeatAt time.Time         `json:"heartbeat_at,omitzero"`
	// SilentSince is set once the worker has sent no heartbeat for a third of its session TTL.
	SilentSince time.Time `json:"silent_since,omitzero"`
	Draining    bool      `json:"draining,omitempty"` // the worker accepts no new tasks
	// PausedReason is why the worker has paused leasing, such as a failing endpoint. It is empty if
	// the worker is not paused.
	PausedReason string    `json:"paused_reason,omitempty"`
	PausedSince  time.Time `json:"paused_since,omitzero"`
	// MaxRunning is the number of tasks that the worker runs at once, for the queues that it limits.
	MaxRunning map[string]int `json:"max_running,omitempty" api:"-"`
	Outcomes   WorkerOutcomes `json:"outcomes,omitzero"`
	// DeadLetters is set only by EvictWorker. It has the IDs of the tasks that became dead letters,
	// because they allow one worker death and had started.
	DeadLetters []string `json:"dead_letters,omitempty" api:"-"`
}

// WorkerOutcomes counts the attempts that a worker has ended since its session opened, or since the
// leader last restarted.
type WorkerOutcomes struct {
	Completed uint64    `json:"completed"`
	Failed    uint64    `json:"failed"`
	Since     time.Time `json:"since,omitzero"`
	// The last failed attempt, if the caller may see its queue.
	LastFailedTaskID string    `json:"last_failed_task_id,omitempty"`
	LastFailedQueue  string    `json:"last_failed_queue,omitempty"`
	LastError        TaskError `json:"last_error,omitzero"`
}

// Workers lists the workers whose sessions are open.
func (c *Client) Workers(ctx context.Context) ([]*WorkerInfo, error) {
	resp, err := c.workers.ListWorkers(ctx, &rowlockv1.ListWorkersRequest{})
	return all[WorkerInfo](resp.GetWorkers(), err)
}

func (w *WorkerInfo) complete(p *rowlockv1.Worker) {
	w.Queues = map[string]int{}
	w.MaxRunning = map[string]int{}
	for _, q := range p.GetInfo().GetQueues() {
		w.Queues[q.GetQueue()] = int(q.GetWeight())
		if n := q.GetMaxRunning(); n > 0 {
			w.MaxRunning[q.GetQueue()] = int(n)
		}
	}
}

// Worker returns a session and up to 100 of its running tasks. worker is a session ID, or a
// worker_id that only one session has.
//
// It returns ErrNotFound if there is no such open session, and ErrState if several sessions have
// the worker_id.
func (c *Client) Worker(ctx context.Context, worker string) (*WorkerInfo, []*TaskInfo, error) {
	resp, err := c.workers.GetWorker(ctx, &rowlockv1.GetWorkerRequest{Worker: worker})
	if err != nil {
		return nil, nil, err
	}
	tasks := make([]*TaskInfo, 0, len(resp.GetTasks()))
	for _, p := range resp.GetTasks() {
		tasks = append(tasks, c.task(ctx, p))
	}
	return convert[WorkerInfo](resp.GetWorker()), tasks, nil
}

// DrainWorker makes a worker finish its leased tasks and exit without accepting new ones. It is
// idempotent. See Worker for the argument and errors.
func (c *Client) DrainWorker(ctx context.Context, worker string) (*WorkerInfo, error) {
	resp, err := c.workers.DrainWorker(ctx, &rowlockv1.DrainWorkerRequest{Worker: worker})
	return one[WorkerInfo](resp.GetWorker(), err)
}

// EvictWorker closes the session of a worker that is known to be dead, and returns the session's
// last state. Its tasks are requeued immediately without counting an attempt, except those in
// DeadLetters. Later outcomes are rejected, and a worker that is still alive opens a new session.
// See Worker for the argument and errors.
func (c *Client) EvictWorker(ctx context.Context, worker string) (*WorkerInfo, error) {
	resp, err := c.workers.EvictWorker(ctx, &rowlockv1.EvictWorkerRequest{Worker: worker})
	info, err := one[WorkerInfo](resp.GetWorker(), err)
	if err != nil {
		return nil, err
	}
	info.DeadLetters = resp.GetDeadLetterIds()
	return info, nil
}
