package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rowlock/rowlock/client"
)

// drainTimeout limits how long the workers may take to finish the remaining tasks.
const drainTimeout = 3 * time.Minute

// Callbacks of batches.
const (
	onSuccess  = "on_success"
	onDeath    = "on_death"
	onComplete = "on_complete"
)

// finish stops the producers, lets the workers finish, and runs all final checks.
func (r *run) finish(l *load) error {
	r.say("final checks")
	if err := r.cluster.awaitHealthy(r.ctx); err != nil {
		return err
	}
	l.stop()
	l.producers.Wait()
	if err := r.client.Schedules().Pause(r.ctx, scheduleName); err != nil {
		return err
	}
	if err := r.awaitDrained(); err != nil {
		return err
	}
	l.leave()
	l.workers.Wait()
	checks := []func() error{
		func() error { return r.audit(r.ctx, true) }, r.checkAllCompleted, r.checkNoDuplicates, r.checkCallbacks, r.checkTicks, r.checkHashes, r.checkBackups, r.cluster.checkAlive,
	}
	for _, check := range checks {
		if err := check(); err != nil {
			return err
		}
	}
	return context.Cause(r.ctx)
}

// awaitDrained waits until the queues whose tasks never fail are empty.
func (r *run) awaitDrained() error {
	var left error
	err := until(r.ctx, drainTimeout, func(ctx context.Context) bool {
		left = nil
		for _, name := range []string{plainQueue, streamQueue, limitedQueue, callbackQueue, tickQueue, waitedQueue} {
			q, err := r.client.Queues().Get(ctx, name)
			if errors.Is(err, client.ErrNotFound) {
				continue
			}
			if err != nil {
				left = err
				return false
			}
			if n := q.Pending + q.Scheduled + q.Blocked + q.Running + q.DeadLetter; n > 0 {
				left = errors.Join(left, fmt.Errorf("queue %s: %d pending, %d scheduled, %d blocked, %d running, %d dead letters",
					name, q.Pending, q.Scheduled, q.Blocked, q.Running, q.DeadLetter))
			}
		}
		return left == nil
	})
	if err != nil {
		return fmt.Errorf("tasks remain after %s: %w", drainTimeout, errors.Join(left, err))
	}
	r.say("drained")
	return nil
}

// checkAllCompleted checks that every task that must complete has completed.
func (r *run) checkAllCompleted() error {
	records, _, _ := r.ledger.snapshot()
	var ending []record
	for _, rec := range records {
		if rec.ends && rec.fate == live {
			ending = append(ending, rec)
		}
	}
	observations, err := find(r.ctx, r.client, ending)
	if err != nil {
		return err
	}
	r.say("%d tasks must be completed", len(observations))
	if _, completed := r.ledger.counts(); len(observations) == 0 || completed == 0 {
		return fmt.Errorf("%d tasks and %d acknowledged completions: too few for a meaningful run", len(observations), completed)
	}
	return summarizeProblems("at the end", observations, func(l *observation) string {
		if l.found == nil || l.found.State == client.Completed {
			return "" // the audit reports missing tasks
		}
		return "it is " + string(l.found.State)
	})
}

// eachTask calls see for each live or finished task of a queue.
func (r *run) eachTask(queue string, see func(*client.TaskInfo) error) error {
	for _, states := range [][]client.State{nil, {client.Completed, client.Cancelled}} {
		for t, err := range r.client.List(r.ctx, client.Query{Queue: queue, States: states, PageSize: 1000}) {
			if err != nil {
				return err
			}
			if err := see(t); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkNoDuplicates checks that no enqueue call created two tasks, even if it was retried.
func (r *run) checkNoDuplicates() error {
	first := map[numbered]string{}
	for _, queue := range []string{plainQueue, streamQueue, limitedQueue} {
		err := r.eachTask(queue, func(t *client.TaskInfo) error {
			var n numbered
			if err := t.DecodeArgs(&n); err != nil {
				return err
			}
			if other, ok := first[n]; ok && other != t.ID {
				return fmt.Errorf("one call to enqueue %+v made two tasks, %s and %s", n, other, t.ID)
			}
			first[n] = t.ID
			return nil
		})
		if err != nil {
			return err
		}
	}
	r.say("%d tasks, no duplicates", len(first))
	return nil
}

// checkCallbacks checks that no batch callback was enqueued twice, and that every ended batch has its on_complete callback.
func (r *run) checkCallbacks() error {
	type callback struct{ Batch, What string }
	came := map[callback]string{}
	err := r.eachTask(callbackQueue, func(t *client.TaskInfo) error {
		var c callback
		if err := json.Unmarshal(t.Payload, &c); err != nil {
			return err
		}
		if other, ok := came[c]; ok && other != t.ID {
			return fmt.Errorf("callback %+v came as %s and as %s", c, other, t.ID)
		}
		came[c] = t.ID
		return nil
	})
	if err != nil {
		return err
	}
	ended, unended := 0, 0
	for b, err := range r.client.Batches().List(r.ctx) {
		if err != nil {
			return err
		}
		if b.State != client.BatchEnded {
			unended++
			continue
		}
		ended++
		if id := came[callback{b.Name, onComplete}]; id == "" || b.OnComplete.TaskID != id {
			return fmt.Errorf("batch %s (%s) has ended; its callback is %+v, and task %q came", b.ID, b.Name, b.OnComplete, id)
		}
		if id := came[callback{b.Name, onSuccess}]; id != b.OnSuccess.TaskID {
			return fmt.Errorf("batch %s (%s): its callback is %+v, and task %q came", b.ID, b.Name, b.OnSuccess, id)
		}
	}
	r.say("%d callbacks, %d batches that have ended, %d that haven't", len(came), ended, unended)
	return nil
}

// checkTicks checks that no tick of the schedule created two tasks.
func (r *run) checkTicks() error {
	made := map[time.Time]string{}
	err := r.eachTask(tickQueue, func(t *client.TaskInfo) error {
		if other, ok := made[t.NominalAt]; ok && other != t.ID {
			return fmt.Errorf("the tick of %s made tasks %s and %s", t.NominalAt, other, t.ID)
		}
		made[t.NominalAt] = t.ID
		return nil
	})
	r.say("%d ticks", len(made))
	return err
}

// agreeTimeout limits the wait for the members of a nearly idle cluster to reach the same log index.
const agreeTimeout = 2 * time.Minute

// checkHashes checks that `rowlock check` finds no problem, and that all members have the same state hash at the same index.
func (r *run) checkHashes() error {
	var (
		problem error
		hash    string
	)
	err := until(r.ctx, agreeTimeout, func(ctx context.Context) bool {
		a, err := r.cluster.command(ctx, 0, "check", "-o", "json")
		if err != nil || a.code == unavailable {
			return false
		}
		var list []struct {
			Member, Hash string
			Index        uint64
		}
		if err := json.Unmarshal([]byte(a.stdout), &list); err != nil || a.code != 0 || len(list) != size {
			problem = fmt.Errorf("check: exit code %d: %s%s", a.code, a.stdout, a.stderr)
			return true
		}
		for _, m := range list[1:] {
			if m.Index != list[0].Index {
				return false // an entry was applied between the checks
			}
			if m.Hash != list[0].Hash {
				problem = fmt.Errorf("at entry %d the members' states differ: %s", m.Index, a.stdout)
			}
		}
		hash = list[0].Hash
		return true
	})
	if err != nil {
		return fmt.Errorf("the members do not reach the same index: %w", err)
	}
	if problem == nil {
		r.say("check finds nothing; all states have the hash %s", hash)
	}
	return problem
}

// checkBackups checks that a restore drill reproduces the members' state, and that the archived log of every timeline can be replayed.
func (r *run) checkBackups() error {
	var drill commandResult
	err := until(r.ctx, agreeTimeout, func(ctx context.Context) bool {
		a, err := r.cluster.command(ctx, 0, "backup", "drill")
		drill = a
		return err == nil && a.code != unavailable && a.code != refused // the leader may have just changed
	})
	if err != nil || drill.code != 0 {
		return fmt.Errorf("backup drill: exit code %d: %s%s", drill.code, drill.stdout, drill.stderr)
	}
	r.say("backup drill: %s", drill.short())
	if err := r.operateOr(nil, "backup", "verify", "latest", "--from", r.dest); err != nil {
		return err
	}
	a, err := r.cluster.command(r.ctx, 0, "backup", "coverage", "--from", r.dest, "-o", "json")
	if err != nil {
		return err
	}
	var spans []struct{ Timeline string }
	if err := json.Unmarshal([]byte(a.stdout), &spans); err != nil || a.code != 0 {
		return fmt.Errorf("backup coverage: exit code %d: %s%s", a.code, a.stdout, a.stderr)
	}
	var timelines []string
	for _, s := range spans {
		timelines = append(timelines, s.Timeline)
	}
	for _, timeline := range slices.Compact(timelines) {
		if err := r.operateOr(nil, "backup", "verify", "--log", "--from", r.dest, "--timeline", timeline, "--no-mark"); err != nil {
			return err
		}
	}
	return nil
}
