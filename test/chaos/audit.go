package chaos

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/rowlock/rowlock/client"
)

const (
	auditTimeout = 4 * time.Minute
	auditReaders = 16
	// auditTasks is the number of recent records that an intermediate audit checks. The final audit checks all records.
	auditTasks = 2_000
)

// observation pairs a record with the task that the cluster returned for it. found is nil if the task does not exist.
type observation struct {
	record
	found *client.TaskInfo
}

// find reads the task of each record.
func find(ctx context.Context, c *client.Client, records []record) ([]observation, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, auditTimeout, fmt.Errorf("reading %d tasks takes longer than %s", len(records), auditTimeout))
	defer cancel()
	observations := make([]observation, len(records))
	errs := make([]error, auditReaders)
	var readers sync.WaitGroup
	for k := range auditReaders {
		readers.Go(func() {
			for i := k; i < len(records) && errs[k] == nil; i += auditReaders {
				observations[i].record = records[i]
				observations[i].found, errs[k] = c.Get(ctx, records[i].id, client.OmitPayload())
				if errors.Is(errs[k], client.ErrNotFound) {
					observations[i].found, errs[k] = nil, nil
				}
			}
		})
	}
	readers.Wait()
	return observations, errors.Join(errs...)
}

// problem describes how the task contradicts its record, or returns "" if it does not.
func (l *observation) problem() string {
	switch {
	case l.fate == open:
		return ""
	case l.fate == lost && l.found != nil:
		return fmt.Sprintf("a restore discarded it, and it is %s, enqueued %s", l.found.State, l.found.EnqueuedAt)
	case l.fate == lost:
		return ""
	case l.found == nil:
		return fmt.Sprintf("acknowledged %s, but does not exist", l.acked)
	case l.found.Queue != l.queue:
		return fmt.Sprintf("enqueued to %s, and is in %s", l.queue, l.found.Queue)
	case !l.doneAcked.IsZero() && l.found.State != client.Completed:
		return fmt.Sprintf("completion acknowledged %s, and it is %s", l.doneAcked, l.found.State)
	}
	return ""
}

// problemAt is like problem, for a state that was restored to the time at.
func (l *observation) problemAt(at time.Time) string {
	switch {
	case l.before(at) && l.found == nil:
		return fmt.Sprintf("acknowledged %s, and isn't in the state of %s", l.acked, at)
	case l.after(at) && l.found != nil:
		return fmt.Sprintf("its call began %s, and it is in the state of %s", l.began, at)
	case l.found == nil:
		return ""
	case l.doneBefore(at) && l.found.State != client.Completed:
		return fmt.Sprintf("completion acknowledged %s, and in the state of %s it is %s", l.doneAcked, at, l.found.State)
	case l.doneAfter(at) && l.found.State == client.Completed:
		return fmt.Sprintf("the call that completed it began %s, and in the state of %s it is completed", l.doneBegan, at)
	}
	return ""
}

// summarizeProblems returns an error that lists the first few problems, or nil if there are none.
func summarizeProblems(what string, observations []observation, problem func(*observation) string) error {
	var list []error
	total := 0
	for i := range observations {
		if text := problem(&observations[i]); text != "" {
			if total++; total <= 5 {
				list = append(list, fmt.Errorf("task %s: %s", observations[i].id, text))
			}
		}
	}
	if total == 0 {
		return nil
	}
	return fmt.Errorf("%s: %d of %d tasks are wrong: %w", what, total, len(observations), errors.Join(list...))
}

// audit compares the cluster with the ledger. It checks only the newest records unless all is true.
func (r *run) audit(ctx context.Context, all bool) error {
	records, _, restores := r.ledger.snapshot()
	current := records[:0]
	for _, rec := range records {
		if rec.restores == restores {
			current = append(current, rec)
		}
	}
	if !all {
		current = current[max(0, len(current)-auditTasks):]
	}
	observations, err := find(ctx, r.client, current)
	if err != nil {
		return fmt.Errorf("audit: %w", err)
	}
	r.say("audit: %d tasks", len(observations))
	return summarizeProblems("audit", observations, (*observation).problem)
}

// auditAt compares a second cluster, restored to the time at, with the operations that had been acknowledged by then.
func (r *run) auditAt(ctx context.Context, c *client.Client, at time.Time) error {
	records, _, restores := r.ledger.snapshot()
	var known []record
	for _, rec := range records {
		if rec.restores == restores && rec.fate == live {
			known = append(known, rec)
		}
	}
	known = around(known, at)
	observations, err := find(ctx, c, known)
	if err != nil {
		return fmt.Errorf("audit of the second cluster: %w", err)
	}
	r.say("audit of the second cluster: %d tasks at %s", len(observations), at.Format(timeFormat))
	return summarizeProblems("audit of the second cluster", observations, func(l *observation) string { return l.problemAt(at) })
}

// around returns up to auditTasks records that were acknowledged around the time at.
func around(records []record, at time.Time) []record {
	middle := len(records)
	for i := range records {
		if records[i].acked.After(at) {
			middle = i
			break
		}
	}
	return records[max(0, middle-auditTasks/2):min(len(records), middle+auditTasks/2)]
}

// auditRestore compares the restored cluster with the operations that had been acknowledged at the restore point, and records which tasks
// the restore discarded. The cluster must still be suspended.
func (r *run) auditRestore(ctx context.Context) error {
	records, last, restores := r.ledger.snapshot()
	var unsettled []record
	for _, rec := range records {
		if rec.restores < restores && rec.fate == live {
			unsettled = append(unsettled, rec)
		} else if rec.fate != live {
			r.ledger.settle(rec.id, rec.fate, false, restores)
		}
	}
	observations, err := find(ctx, r.client, unsettled)
	if err != nil {
		return fmt.Errorf("audit of the restore: %w", err)
	}
	again := 0
	err = summarizeProblems("audit of the restore", observations, func(l *observation) string {
		switch {
		case l.found != nil && !l.found.EnqueuedAt.Before(last.since):
			again++ // the restored cluster handled this call
			r.ledger.settle(l.id, live, false, restores)
			return ""
		case l.restores < restores-1:
			// Acknowledged too late for the previous restore's audit, so the task may not exist.
			r.ledger.settle(l.id, open, false, restores)
			return ""
		}
		f := open
		switch {
		case l.before(last.to):
			f = live
		case l.after(last.to):
			f = lost
		}
		r.ledger.settle(l.id, f, l.doneBefore(last.to), restores)
		return l.problemAt(last.to)
	})
	r.say("audit of the restore: %d tasks, of which %d are new", len(observations), again)
	return err
}
