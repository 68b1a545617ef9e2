package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// drainTimeout limits how long the workers may take to finish the remaining tasks.
const drainTimeout = 3 * time.Minute

// Callbacks of batches.
const (
	onSuccess  = "on_success"
	onDeath    = "on_death"
	onComplete = "on_complete"
)

// finish stops the producers, lets the workers finish, and checks the ledger.
func (l *load) finish() error {
	r := l.run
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
	return firstError(func() error { return r.audit(r.ctx, true) }, r.checkAllCompleted, r.checkNoDuplicates, r.checkCallbacks, r.checkTicks)
}

// awaitDrained waits until the queues whose tasks never fail are empty.
func (r *run) awaitDrained() error {
	var left error
	err := until(r.ctx, r.scaled(drainTimeout), func(ctx context.Context) bool {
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
		return fmt.Errorf("tasks remain after %s: %w", r.scaled(drainTimeout), errors.Join(left, err))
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

// checkTicks checks that no tick of the schedule created two tasks, and that none was lost unless there was a restore.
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
	times := slices.SortedFunc(maps.Keys(made), time.Time.Compare)
	for i := 1; i < len(times) && err == nil && r.ledger.epoch() == 0; i++ {
		if times[i].Sub(times[i-1]) != r.scaled(time.Second) {
			err = fmt.Errorf("no tick between %s and %s made a task", times[i-1], times[i])
		}
	}
	return err
}

// agreeTimeout limits the wait for the members of a nearly idle cluster to reach the same log index.
const agreeTimeout = 2 * time.Minute

// checkHashes checks that no member finds a problem in its files, and that all have the same state hash at the same index.
func (r *run) checkHashes() error {
	var (
		sums     [size]*rowlockv1.CheckSummary
		findings []*rowlockv1.CheckFinding
		failure  error
	)
	err := retry(r.ctx, agreeTimeout, func(ctx context.Context) error {
		for i, conn := range r.cluster.conns {
			stream, err := rowlockv1.NewMaintenanceServiceClient(conn).CheckMember(ctx, &rowlockv1.CheckMemberRequest{})
			for sums[i] = nil; err == nil && sums[i] == nil; {
				var news *rowlockv1.CheckMemberResponse
				if news, err = stream.Recv(); news.GetFinding() != nil {
					findings = append(findings, news.GetFinding())
				}
				sums[i] = news.GetSummary()
			}
			switch {
			case !excusable(err):
				failure = fmt.Errorf("check %s: %w", name(i), err)
				return nil
			case err != nil:
				return err
			case sums[i].GetIndex() != sums[0].GetIndex():
				return errors.New("the members are not at the same index")
			}
		}
		return nil
	})
	switch {
	case failure != nil:
		return failure
	case len(findings) > 0:
		return fmt.Errorf("the members' checks find %v", findings)
	case err != nil:
		return fmt.Errorf("check the members: %w", err)
	case sums[1].GetHash() != sums[0].GetHash() || sums[2].GetHash() != sums[0].GetHash():
		return fmt.Errorf("the members' states differ: %v", sums)
	}
	r.say("check finds nothing; all states have the hash %s", sums[0].GetHash())
	return nil
}

// checkBackups checks that a restore drill reproduces the members' state, and that the archived log of every timeline can be replayed.
func (r *run) checkBackups() error {
	var drill commandResult
	err := until(r.ctx, agreeTimeout, func(ctx context.Context) bool {
		a, err := r.processes.command(ctx, 0, "backup", "drill")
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
	a, err := r.processes.command(r.ctx, 0, "backup", "coverage", "--from", r.dest, "-o", "json")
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
