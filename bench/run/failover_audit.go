package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/test/cluster"
)

// ledger records the producers' calls and the worker's attempts for the audit.
type ledger struct {
	calls  atomic.Int64 // Enqueue calls started; it also numbers their payloads
	failed atomic.Int64 // Enqueue calls that were rejected or whose outcome is unknown

	mu     sync.Mutex      // guards the fields below
	acked  map[string]int  // the number of calls that returned each task ID
	ran    map[string]bool // the IDs of tasks that reached a handler
	reruns int
}

func newLedger() *ledger { return &ledger{acked: map[string]int{}, ran: map[string]bool{}} }

func (l *ledger) recordAck(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acked[id]++
}

func (l *ledger) recordRun(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ran[id] {
		l.reruns++
	}
	l.ran[id] = true
}

// findings is the result of comparing the ledger with the queue's history.
type findings struct {
	Acked       int `json:"acked"`
	FailedCalls int `json:"failed_calls"` // the tasks of these calls may or may not exist
	Completed   int `json:"completed"`
	Reruns      int `json:"reruns"` // attempts after a task's first, which at-least-once delivery allows

	// The remaining fields count violations and must be 0.
	Lost           int `json:"lost"`            // tasks that were acknowledged but not completed
	CompletedTwice int `json:"completed_twice"` // extra completions, in the history or in the queue's counter
	EnqueuedTwice  int `json:"enqueued_twice"`  // extra tasks created by a single call
	Shared         int `json:"shared"`          // calls that returned the task ID of another call
	Unexpected     int `json:"unexpected"`      // completed tasks that no call accounts for
}

// completion is an entry in the queue's history.
type completion struct {
	id   string
	call uint64 // the number of the Enqueue call that created the task; 0 if unknown, and a duplicate then counts as unexpected
}

// audit waits until the queue is empty, and compares its history with the ledger.
func audit(ctx context.Context, c *client.Client, l *ledger) (*findings, error) {
	var q *client.QueueInfo
	err := cluster.Until(ctx, drainTime, func(ctx context.Context) (_ bool, err error) {
		if q, err = c.Queues().Get(ctx, queue); err != nil {
			return false, err
		}
		left := q.Pending + q.Scheduled + q.Blocked + q.Running
		return left == 0, fmt.Errorf("%d tasks are unfinished", left)
	})
	if err != nil {
		return nil, err
	}
	var history []completion
	for task, err := range c.List(ctx, client.Query{Queue: queue, States: []client.State{client.Completed}, PageSize: 1000}) {
		if err != nil {
			return nil, fmt.Errorf("reading the history: %w", err)
		}
		history = append(history, completion{task.ID, taskNumber(task.Payload)})
	}
	return l.compare(history, int(q.CompletedTotal)), nil
}

// compare counts the differences between the ledger and the history. counted is the queue's own count of completions.
func (l *ledger) compare(history []completion, counted int) *findings {
	ids, calls := map[string]bool{}, map[completion]bool{}
	for _, c := range history {
		ids[c.id] = true
		if c.call != 0 {
			c.id = ""
		}
		calls[c] = true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	f := &findings{
		Acked: len(l.acked), FailedCalls: int(l.failed.Load()), Completed: len(history), Reruns: l.reruns,
		CompletedTwice: max(len(history), counted) - len(ids),
		EnqueuedTwice:  len(ids) - len(calls),
	}
	for id, acks := range l.acked {
		if !ids[id] {
			f.Lost++
		}
		f.Shared += acks - 1
	}
	unacked := len(ids) - (len(l.acked) - f.Lost)
	f.Unexpected = max(unacked-f.FailedCalls, 0)
	return f
}

// verdict returns an error if the audit found a violation.
func (f *findings) verdict() error {
	if f.Lost+f.CompletedTwice+f.EnqueuedTwice+f.Shared+f.Unexpected == 0 {
		return nil
	}
	return errors.New("the audit found lost or duplicated tasks")
}
