package main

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
	"github.com/rowlock/rowlock/test/history"
)

// operate changes tasks as people do. A task of which it doesn't know what became of a change is left alone from then on.
func (c *caller) operate() {
	doubtful, corrects := map[string]bool{}, false
	for n := 0; c.load.ctx.Err() == nil; n++ {
		pause(c.load.ctx, 30*time.Millisecond)
		if n%60 == 59 {
			c.evict()
			continue
		}
		id := c.load.any()
		if id == "" || doubtful[id] {
			continue
		}
		t, state := c.get(id)
		corrects = corrects || c.correctsInPlace()
		if corrects && t != nil && rand.IntN(2) == 0 && (state != history.Completed || rand.IntN(8) == 0) {
			doubtful[id] = !c.correct(t, n+1)
			continue
		}
		if rand.IntN(4) > 0 && state != history.Dead {
			continue
		}
		doubtful[id] = !c.change(id, "change-"+strconv.Itoa(n), state)
	}
}

// change cancels, deletes, resets or retries a task; false: its outcome isn't known.
func (c *caller) change(id, request string, state history.State) bool {
	actions := []history.Action{history.Cancel, history.Delete, history.Reset}
	if state == history.Dead { // a retry of a finished task would make a new one
		actions = []history.Action{history.Retry}
	}
	action, ids := actions[rand.IntN(len(actions))], []string{id}
	var results []*rowlockv1.TaskResult
	o := c.repeated(func(ctx context.Context, conn grpc.ClientConnInterface) error {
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
		o.Answer = refusal(results[0].GetError())
		if made := results[0].GetNewId(); made != "" && made != id {
			c.breach(fmt.Errorf("the retry of task %s, a dead letter, made task %s", id, made))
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

// get reads a task and notes what it has seen.
func (c *caller) get(id string) (*rowlockv1.Task, history.State) {
	var reply *rowlockv1.GetTaskResponse
	o, _ := c.call(func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		reply, err = rowlockv1.NewTaskServiceClient(conn).GetTask(ctx, &rowlockv1.GetTaskRequest{Id: id})
		return err
	})
	return reply.GetTask(), c.saw(id, o, reply.GetTask())
}

// saw notes a read; one without an answer tells nothing.
func (s *single) saw(id string, o history.Operation, t *rowlockv1.Task) history.State {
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

// watch waits for the ends of tasks.
func (c *caller) watch() {
	for c.load.ctx.Err() == nil {
		id := c.load.any()
		if id == "" {
			pause(c.load.ctx, 50*time.Millisecond)
			continue
		}
		var reply *rowlockv1.WaitTaskResponse
		o, _ := c.call(func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
			reply, err = rowlockv1.NewWatchServiceClient(conn).WaitTask(ctx, &rowlockv1.WaitTaskRequest{Id: id, WaitSeconds: 0.5})
			return err
		})
		c.saw(id, o, reply.GetTask())
		pause(c.load.ctx, 10*time.Millisecond)
	}
}

// probe reads the newest task from one member again and again, without waiting for the answers: one that has led, and doesn't know yet that
// another does, finds such reads when it wakes.
func (c *caller) probe(member int) {
	var reads sync.WaitGroup
	defer reads.Wait()
	last := ""
	for pause(c.load.ctx, 150*time.Millisecond) { // a call ends before ten others have begun
		id := c.load.newest()
		if id == last { // the check of a task takes long where many of its calls end at the same time
			continue
		}
		last = id
		reads.Go(func() { c.caller(member).get(id) })
	}
}

// auditChanges looks at all tasks each time that another member leads.
func (s *single) auditChanges(ctx context.Context) error {
	var term uint64
	leader := ""
	for pause(ctx, 100*time.Millisecond) {
		for i := range size {
			ask, cancel := context.WithTimeout(ctx, 3*askPause)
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

// auditAll looks at every task, and for each that was acknowledged before and isn't in the lists once more.
func (s *single) auditAll(ctx context.Context, why string) (found map[string]history.State, err error) {
	acknowledged := s.history.Acknowledged()
	c := s.caller(rand.IntN(size))
	found = map[string]history.State{}
	// A task may end between the lists, but none comes back from the second to the first.
	for _, states := range [][]rowlockv1.Task_State{nil, {rowlockv1.Task_completed, rowlockv1.Task_cancelled}} {
		for cursor, more := "", true; more; more = cursor != "" {
			var page *rowlockv1.ListTasksResponse
			var o history.Operation
			err := until(ctx, startTime, func(context.Context) bool {
				o, _ = c.call(func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
					page, err = rowlockv1.NewTaskServiceClient(conn).ListTasks(ctx, &rowlockv1.ListTasksRequest{
						Queue: singleQueue, States: states, Limit: 1000, Cursor: cursor,
					})
					return err
				})
				return o.Answer == history.Done || o.Answer == history.Missing // no task has created the queue yet
			})
			if err != nil {
				return nil, fmt.Errorf("the tasks can't be listed: %w", err)
			}
			for _, t := range page.GetTasks() {
				found[t.GetId()] = s.saw(t.GetId(), o, t)
				enqueue, _ := parsePayload(t.GetPayload())
				s.history.Made(enqueue, t.GetId())
			}
			cursor = page.GetNextCursor()
		}
	}
	missing := slices.DeleteFunc(acknowledged, func(id string) bool { return found[id] != history.Absent })
	for _, id := range missing { // it was deleted, or the check of the history finds that nobody did
		c.get(id)
	}
	s.say("%s: %d tasks are there, %d are not", why, len(found), len(missing))
	return found, nil
}
