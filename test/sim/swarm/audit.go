package swarm

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// list returns the tasks in the given states, or the live ones.
func (r *run) list(queue string, states ...pb.Task_State) (tasks []*pb.Task, err error) {
	ctx, cancel := context.WithTimeout(r.ctx, callTimeout)
	defer cancel()
	for cursor, more := "", true; more; more = cursor != "" {
		page, err := pb.NewTaskServiceClient(r.conns[0]).ListTasks(ctx, &pb.ListTasksRequest{Queue: queue, States: states, Limit: 1000, Cursor: cursor})
		if err != nil && reason(err) != reasonNoQueue {
			return nil, err
		}
		tasks, cursor = append(tasks, page.GetTasks()...), page.GetNextCursor()
	}
	return tasks, nil
}

// drained returns an error while a worker has a task to finish.
func (r *run) drained() error {
	for _, queue := range []string{unaryQueue, sdkQueue} {
		tasks, err := r.list(queue, pb.Task_scheduled, pb.Task_pending, pb.Task_running)
		if err != nil {
			return err
		}
		if len(tasks) > 0 {
			return fmt.Errorf("%d tasks are left, such as %v", len(tasks), tasks[0])
		}
	}
	return nil
}

// audit compares all tasks with the ledger. The load may continue meanwhile.
func (r *run) audit() {
	began, found := moment{r.currentEra(), time.Now()}, map[string]*pb.Task{}
	for _, states := range [][]pb.Task_State{nil, {pb.Task_completed}} { // in this order, a task that finishes meanwhile is not missed
		r.await("a list of the tasks", func() error {
			tasks, err := r.list("", states...)
			for _, t := range tasks {
				if !hasOwnChecks(t.GetQueue()) {
					found[t.GetId()] = t
				}
			}
			return err
		})
	}
	r.compare(found, began)
}

func hasOwnChecks(queue string) bool {
	return queue == scheduleQueue || queue == orderQueue || strings.HasPrefix(queue, mixedPrefix) || strings.HasPrefix(queue, contestPrefix)
}

// compare checks the tasks, by ID, that a read has found. The read began at the given moment.
func (l *ledger) compare(found map[string]*pb.Task, began moment) {
	defer l.lock()()
	ids := map[*record]string{}
	for id, got := range found {
		t := l.identify(id, string(got.GetPayload()))
		if ids[t] != "" {
			l.fail("one enqueue of %s has created the tasks %s and %s", t.name, ids[t], id)
		}
		ids[t] = id
	}
	for _, t := range l.records {
		got := found[ids[t]]
		err := t.checkVisible(got, began)
		if err == nil && got != nil && t.sent.era == l.era {
			err = cmp.Or(t.checkCompletion(got), t.checkAttempts(got, began), l.checkQuarantine(t, got))
		}
		if err != nil {
			l.fail("%s: %v; the task is {%v}", t.name, err, got)
		}
	}
}

// checkVisible checks that a read, which began at the given moment, shows what was acknowledged before. got is nil if it found no task.
func (t *record) checkVisible(got *pb.Task, began moment) error {
	switch {
	case got != nil && t.refused:
		return fmt.Errorf("its enqueue was refused as not applied, but it exists as %s", got.GetId())
	case t.acked.precedes(began) && (got.GetId() != t.id || string(got.GetPayload()) != t.name):
		return fmt.Errorf("its enqueue was acknowledged with the ID %s, but a later read does not show it", t.id)
	case t.completed.precedes(began) && string(got.GetResult()) != t.result:
		return fmt.Errorf("its completion as %q was acknowledged, but a later read does not show it", t.result)
	case got.GetState() == pb.Task_completed && string(got.GetResult()) != result(got.GetPayload(), got.GetToken()):
		return fmt.Errorf("it has the result of another task or lease, %q", got.GetResult())
	}
	return nil
}

// checkCompletion checks that a completed task's last lease has completed it, and that the worker was not told otherwise.
func (t *record) checkCompletion(got *pb.Task) error {
	if got.GetState() != pb.Task_completed {
		return nil
	}
	for token, held := range t.leases {
		if token > got.GetToken() {
			return fmt.Errorf("it was leased under the later token %d", token)
		}
		if token == got.GetToken() && held.reports[complete].refused {
			return fmt.Errorf("its completion under token %d was refused", token)
		}
	}
	return nil
}

// checkAttempts checks the counts of each lease and of the task. Only a failure or a worker death uses an attempt. The workers' reports
// give a range for each, because a report without a response may or may not have arrived.
func (t *record) checkAttempts(got *pb.Task, began moment) error {
	var acked, sent, started uint32
	check := func(what string, failures, deaths uint32) error {
		if failures < acked || failures > sent || deaths > started {
			return fmt.Errorf("%s counts %d failures and %d worker deaths, want %d to %d failures and at most %d deaths",
				what, failures, deaths, acked, sent, started)
		}
		return nil
	}
	for _, token := range slices.Sorted(maps.Keys(t.leases)) {
		held := t.leases[token]
		deaths := held.GetWorkerDeaths()
		if err := check(fmt.Sprintf("attempt %d under token %d", held.GetAttempt(), token), held.GetAttempt()-1-deaths, deaths); err != nil {
			return err
		}
		failed := held.reports[fail].acked.precedes(began)
		acked += count(failed)
		sent += count(held.reports[fail].sent)
		started += count(held.started && !failed)
	}
	if got.GetState() == pb.Task_completed && got.GetAttempt() != got.GetRetryCount()+got.GetWorkerDeaths()+1 {
		return fmt.Errorf("its %d attempts are not its failures, its worker deaths and its completion", got.GetAttempt())
	}
	return check("it", got.GetRetryCount(), got.GetWorkerDeaths())
}

func count(condition bool) uint32 {
	if condition {
		return 1
	}
	return 0
}

// checkQuarantine checks that a dead letter has an excuse. No handler harms its worker, so only several faults can add up to one.
func (l *ledger) checkQuarantine(t *record, got *pb.Task) error {
	if got.GetState() != pb.Task_dead_letter {
		return nil
	}
	errs := got.GetErrors()
	if got.GetReason() != "poison" || len(errs) == 0 {
		return fmt.Errorf("it is a dead letter with the reason %s", got.GetReason())
	}
	partitions := 0
	for _, d := range l.disruptions {
		over := !d.ended.IsZero() && d.ended.Before(t.sent.at)
		if over || d.began.After(errs[len(errs)-1].GetAt().AsTime()) {
			continue
		}
		if partitions++; partitions > 1 || !d.partition {
			return nil
		}
	}
	return fmt.Errorf("it was quarantined by %d partition and no other fault", partitions)
}
