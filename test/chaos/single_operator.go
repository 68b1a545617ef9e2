package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/test/linearizability/history"
)

// operate changes tasks as an operator would. After a change with an unknown outcome, it no longer changes that task.
func (c *caller) operate() {
	doubtful := map[string]bool{}
	for n := 0; c.load.ctx.Err() == nil; n++ {
		c.rest(c.load.ctx, 30*time.Millisecond)
		if n%60 == 59 {
			c.evict()
			continue
		}
		id := c.load.any()
		if id == "" || doubtful[id] {
			continue
		}
		t, state := c.get(id)
		if t != nil && rand.IntN(2) == 0 && (state != history.Completed || rand.IntN(8) == 0) {
			doubtful[id] = !c.correct(t, n+1)
			continue
		}
		if rand.IntN(4) > 0 && state != history.Dead {
			continue
		}
		doubtful[id] = !c.change(id, "change-"+strconv.Itoa(n), state)
	}
}

// change cancels, deletes, resets or retries a task, and reports whether the outcome is known.
func (c *caller) change(id, request string, state history.State) bool {
	actions := []history.Action{history.Cancel, history.Delete, history.Reset}
	if state == history.Dead { // retry only dead letters, because retrying a finished task creates a new one
		actions = []history.Action{history.Retry}
	}
	action, ids := actions[rand.IntN(len(actions))], []string{id}
	var results []*rowlockv1.TaskResult
	o := c.callWithRetries(func(ctx context.Context, conn grpc.ClientConnInterface) error {
		api := rowlockv1.NewTaskServiceClient(conn)
		switch action {
		case history.Cancel:
			reply, err := api.CancelTasks(ctx, &rowlockv1.CancelTasksRequest{Ids: ids, RequestId: request})
			results = reply.GetResults()
			return err
		case history.Delete:
			reply, err := api.DeleteTasks(ctx, &rowlockv1.DeleteTasksRequest{Ids: ids, RequestId: request})
			results = reply.GetResults()
			return err
		case history.Retry:
			reply, err := api.RetryTasks(ctx, &rowlockv1.RetryTasksRequest{Ids: ids, RequestId: request})
			results = reply.GetResults()
			return err
		default:
			reply, err := api.ResetTasks(ctx, &rowlockv1.ResetTasksRequest{Ids: ids, RequestId: request})
			results = reply.GetResults()
			return err
		}
	})
	o.Action = action
	if o.Answer == history.Done {
		o.Answer = itemOutcome(results[0].GetError())
		if made := results[0].GetNewId(); made != "" && made != id {
			c.violation(fmt.Errorf("the retry of task %s, a dead letter, made task %s", id, made))
		}
	}
	c.history.Add(id, o)
	return o.Answer != history.Unknown
}

// evict ends a worker's session.
func (c *caller) evict() {
	session := c.load.anySession()
	if session == 0 {
		return
	}
	o, _ := c.call(func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := rowlockv1.NewWorkerServiceClient(conn).EvictWorker(ctx, &rowlockv1.EvictWorkerRequest{Worker: strconv.FormatUint(session, 10)})
		return err
	})
	o.Action = history.End
	c.history.Ended(session, o)
	c.tally.add("workers evicted")
}

// get reads a task and records the result in the history.
func (c *caller) get(id string) (*rowlockv1.Task, history.State) {
	var reply *rowlockv1.GetTaskResponse
	o, _ := c.call(func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		reply, err = rowlockv1.NewTaskServiceClient(conn).GetTask(ctx, &rowlockv1.GetTaskRequest{Id: id})
		return err
	})
	return reply.GetTask(), c.recordRead(id, o, reply.GetTask())
}

// recordRead records a read, unless it got no response.
func (s *single) recordRead(id string, o history.Operation, t *rowlockv1.Task) history.State {
	if o.Answer == history.Unknown {
		return history.Absent
	}
	o.Action = history.Read
	if o.Answer == history.Done {
		o.State = stateOf(t.GetState())
		_, o.Revision = parsePayload(t.GetPayload())
		if o.State == history.Running || o.State == history.Completed {
			o.Token = t.GetToken()
		}
	}
	s.history.Add(id, o)
	return o.State
}

func stateOf(s rowlockv1.Task_State) history.State {
	switch s {
	case rowlockv1.Task_running:
		return history.Running
	case rowlockv1.Task_completed:
		return history.Completed
	case rowlockv1.Task_cancelled:
		return history.Cancelled
	case rowlockv1.Task_dead_letter:
		return history.Dead
	default:
		return history.Waiting
	}
}

// watch repeatedly waits for a random recent task to finish.
func (c *caller) watch() {
	for c.load.ctx.Err() == nil {
		id := c.load.any()
		if id == "" {
			c.rest(c.load.ctx, 50*time.Millisecond)
			continue
		}
		var reply *rowlockv1.WaitTaskResponse
		o, _ := c.call(func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
			reply, err = rowlockv1.NewWatchServiceClient(conn).WaitTask(ctx, &rowlockv1.WaitTaskRequest{Id: id, WaitSeconds: c.scaled(500 * time.Millisecond).Seconds()})
			return err
		})
		c.recordRead(id, o, reply.GetTask())
		c.rest(c.load.ctx, 10*time.Millisecond)
	}
}

// probe repeatedly reads the newest task from one member, without waiting for responses. A frozen leader therefore has reads pending when
// it resumes, before it learns that it was deposed.
func (c *caller) probe(member int) {
	var reads sync.WaitGroup
	defer reads.Wait()
	last := ""
	for c.rest(c.load.ctx, 150*time.Millisecond) { // with callTimeout, this limits the concurrent reads to ten
		id := c.load.newest()
		if id == last { // many overlapping calls on one task make its history slow to check
			continue
		}
		last = id
		reads.Go(func() { c.caller(member).get(id) })
	}
}

// auditChanges reads all tasks after each change of leader.
func (s *single) auditChanges(ctx context.Context) error {
	var term uint64
	leader := ""
	for pause(ctx, s.scaled(100*time.Millisecond)) {
		for i := range size {
			ask, cancel := context.WithTimeout(ctx, 3*queryPause)
			now, err := rowlockv1.NewClusterServiceClient(s.cluster.conns[i]).GetStatus(ask, &rowlockv1.GetStatusRequest{})
			cancel()
			if err != nil || now.GetTerm() <= term || now.GetLeaderId() == "" {
				continue
			}
			changed := leader != "" && leader != now.GetLeaderId()
			term, leader = now.GetTerm(), now.GetLeaderId()
			if !changed {
				continue
			}
			s.report.LeaderChanges++
			if _, err := s.auditAll(ctx, leader+" leads"); err != nil && ctx.Err() == nil {
				return err
			}
		}
	}
	return nil
}

// auditAll lists all tasks, and then reads each acknowledged task that the lists did not contain.
func (s *single) auditAll(ctx context.Context, why string) (found map[string]history.State, err error) {
	acknowledged := s.history.Acknowledged()
	c := s.caller(rand.IntN(size))
	found = map[string]history.State{}
	// List live tasks first. A task may finish between the two lists, but a finished task never becomes live again.
	for _, states := range [][]rowlockv1.Task_State{nil, {rowlockv1.Task_completed, rowlockv1.Task_cancelled}} {
		for cursor, more := "", true; more; more = cursor != "" {
			var page *rowlockv1.ListTasksResponse
			var o history.Operation
			err := until(ctx, s.cluster.recovery, func(context.Context) bool {
				o, _ = c.call(func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
					page, err = rowlockv1.NewTaskServiceClient(conn).ListTasks(ctx, &rowlockv1.ListTasksRequest{
						Queue: singleQueue, States: states, Limit: 1000, Cursor: cursor,
					})
					return err
				})
				return o.Answer == history.Done || o.Answer == history.Missing // Missing means that the queue does not exist yet
			})
			if err != nil {
				return nil, fmt.Errorf("the tasks can't be listed: %w", err)
			}
			for _, t := range page.GetTasks() {
				found[t.GetId()] = s.recordRead(t.GetId(), o, t)
				enqueue, _ := parsePayload(t.GetPayload())
				s.history.Made(enqueue, t.GetId())
			}
			cursor = page.GetNextCursor()
		}
	}
	missing := slices.DeleteFunc(acknowledged, func(id string) bool { return found[id] != history.Absent })
	for _, id := range missing { // the history check fails unless the task was deleted
		c.get(id)
	}
	s.say("%s: %d tasks are there, %d are not", why, len(found), len(missing))
	return found, nil
}
