package importer

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/base/advice"
	"github.com/rowlock/rowlock/internal/base/excerpt"
	"github.com/rowlock/rowlock/internal/importer/asynq"
	"github.com/rowlock/rowlock/internal/taskfile"
	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

const (
	// asynqChunk is the number of tasks read from Redis at a time. asynqBytes limits the total
	// payload size of one request.
	asynqChunk = 500
	asynqBytes = 3 << 20
)

// asynqParked is the run time with which an archived task is first enqueued. The task needs an ID
// from the servers before it can be replaced with a dead letter, and must not run in between. A
// task that is still scheduled for this time was left by an interrupted import.
var asynqParked = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

// Asynq imports tasks from asynq.
type Asynq struct {
	Source *asynq.Redis
	From   []string // the queues to import; empty means all
	Queue  string   // replaces the tasks' queues, unless it is empty
	Take   bool     // removes the tasks from Redis
	DryRun bool     // only validates the tasks, and needs no Tasks
	Tasks  rowlockv1.TaskServiceClient
	Done   Moved
	Warned map[string]int // imported tasks, by the servers' warning
}

// Moved counts the tasks of an import from asynq.
type Moved struct {
	Tasks       int `json:"tasks"`
	Enqueued    int `json:"enqueued"`
	DeadLetters int `json:"dead_letters"`
	Existing    int `json:"existing"` // imported by an earlier run
	Refused     int `json:"refused"`
	Running     int `json:"running"` // not imported, because asynq is running them

	FirstRejection string `json:"-"`
}

// asynqTask pairs an asynq task with its Rowlock form.
type asynqTask struct {
	asynq.Task
	next *rowlockv1.NewTask
}

// Find lists the tasks of all selected queues.
func (m *Asynq) Find(ctx context.Context) (places []asynq.Place, err error) {
	queues, err := m.Source.Queues(ctx, m.From)
	if err != nil {
		return nil, err
	}
	for _, queue := range queues {
		if m.Queue == "" && !message.ValidQueue(queue) {
			return nil, fmt.Errorf("asynq queue %q is not a valid Rowlock queue name: import it separately under a new name, "+
				"as in --from %s --queue mail", queue, advice.ShellWord(queue))
		}
		found, err := m.Source.Find(ctx, queue)
		if err != nil {
			return nil, err
		}
		places = append(places, found...)
		running, err := m.Source.Running(ctx, queue)
		if err != nil {
			return nil, err
		}
		m.Done.Running += running
	}
	return places, nil
}

// Move imports the tasks at places, in chunks from one queue at a time.
func (m *Asynq) Move(ctx context.Context, places []asynq.Place, progress func(tasks int)) error {
	m.Warned = map[string]int{}
	for len(places) > 0 {
		n := 1
		for n < min(asynqChunk, len(places)) && places[n].Queue == places[0].Queue {
			n++
		}
		if err := m.moveChunk(ctx, places[:n]); err != nil {
			return err
		}
		places = places[n:]
		progress(n)
	}
	return nil
}

// moveChunk imports tasks of one queue.
func (m *Asynq) moveChunk(ctx context.Context, places []asynq.Place) error {
	found, err := m.Source.Read(ctx, places)
	if err != nil {
		return err
	}
	valid := make([]asynq.Task, 0, len(found))
	for _, t := range found {
		m.Done.Tasks++
		if _, err := m.convert(t); err != nil {
			m.refuse(t, err.Error())
			continue
		}
		valid = append(valid, t)
	}
	if m.DryRun {
		return nil
	}
	if m.Take {
		if valid, err = m.Source.Take(ctx, valid); err != nil {
			return err
		}
	}
	var batch []asynqTask
	size := 0
	for _, t := range valid {
		next, err := m.convert(t)
		if err != nil {
			return err
		}
		size += len(t.Payload)
		if size > asynqBytes && len(batch) > 0 {
			if err := m.send(ctx, batch); err != nil {
				return err
			}
			batch = nil
			size = len(t.Payload)
		}
		batch = append(batch, asynqTask{t, next})
	}
	return m.send(ctx, batch)
}

func (m *Asynq) refuse(t asynq.Task, why string) {
	m.Done.Refused++
	if m.Done.Refused == 1 {
		m.Done.FirstRejection = fmt.Sprintf("task %s of queue %s: %s", t.ID, t.Queue, why)
	}
}

// uniqueKey returns the key that prevents a repeated import from enqueueing a task twice. A task
// that reuses the ID of an imported task is a different task, so its key includes the reuse count.
func uniqueKey(t asynq.Task) string {
	if t.Before > 0 {
		return fmt.Sprintf("asynq#%d/%s/%s", t.Before, t.Queue, t.ID)
	}
	return "asynq/" + t.Queue + "/" + t.ID
}

// convert returns the Rowlock form of an asynq task, or an error if the servers would reject it.
func (m *Asynq) convert(t asynq.Task) (*rowlockv1.NewTask, error) {
	if t.Problem != nil {
		return nil, t.Problem
	}
	next := &rowlockv1.NewTask{
		Queue: m.Queue, Kind: t.Kind, Payload: t.Payload, Labels: t.Headers, TimeoutSeconds: t.Timeout.Seconds(),
		// Allow the remaining retries, plus the next run.
		MaxAttempts: uint32(max(t.Retry-t.Retried, 0) + 1), // Both values were decoded from 32 bits.
		UniqueKey:   uniqueKey(t), UniqueMode: rowlockv1.UniqueMode_return, UniqueWindowSeconds: uniqueWindowSeconds,
	}
	if next.Queue == "" {
		next.Queue = t.Queue
	}
	from := time.Now()
	switch t.State {
	case asynq.Scheduled, asynq.Retry:
		if due := time.Unix(t.At, 0); due.After(from) {
			next.RunAt = message.TimestampOf(due)
			from = due
		}
	case asynq.Archived:
		next.RunAt = timestamppb.New(asynqParked)
		next.MaxAttempts = uint32(max(t.Retry, 0) + 1) // Retry was decoded from 32 bits.
	case asynq.Pending:
	}
	if !t.Deadline.IsZero() && t.State != asynq.Archived {
		next.TtlSeconds = max(t.Deadline.Sub(from).Seconds(), 0.001) // A task past its deadline expires at once.
	}
	if err := taskfile.Check(next); err != nil {
		return nil, err
	}
	// Validate the task now, because a task that the servers would reject must not be taken from
	// Redis.
	return next, message.NewTask(&task.NewTask{}, next)
}

// send enqueues tasks, and converts the archived ones to dead letters. The servers reject a whole
// request if one task is invalid, which encryption can cause even after validation. In that case
// send splits the batch recursively, so that the valid tasks are still imported.
func (m *Asynq) send(ctx context.Context, batch []asynqTask) error {
	if len(batch) == 0 {
		return nil
	}
	err := m.sendBatch(ctx, batch)
	switch half := len(batch) / 2; {
	case !errors.Is(err, client.ErrInvalid):
		return err
	case half == 0:
		m.refuse(batch[0].Task, err.Error())
		return nil
	default:
		return cmp.Or(m.send(ctx, batch[:half]), m.send(ctx, batch[half:]))
	}
}

func (m *Asynq) sendBatch(ctx context.Context, batch []asynqTask) error {
	req := &rowlockv1.EnqueueRequest{RequestId: rand.Text()}
	for _, t := range batch {
		req.Tasks = append(req.Tasks, t.next)
	}
	resp, err := m.Tasks.Enqueue(ctx, req)
	if err != nil {
		return err
	}
	var imported []asynq.Task
	dead := &rowlockv1.ImportTasksRequest{OnConflict: rowlockv1.ImportTasksRequest_replace, RequestId: rand.Text()}
	for i, r := range resp.GetResults() {
		t := batch[i]
		if r.GetError().GetCode() != 0 {
			m.refuse(t.Task, r.GetError().GetMessage())
			continue
		}
		imported = append(imported, t.Task)
		parked := t.State == asynq.Archived
		if parked && r.GetExisting() {
			if parked, err = m.isParked(ctx, r.GetTaskId()); err != nil {
				return err
			}
		}
		switch {
		case parked:
			dead.Tasks = append(dead.Tasks, t.deadLetter(r.GetTaskId()))
		case r.GetExisting():
			m.Done.Existing++
		default:
			m.Done.Enqueued++
		}
	}
	if err := m.importDeadLetters(ctx, dead); err != nil || !m.Take {
		return err
	}
	return m.Source.Forget(ctx, imported)
}

// isParked reports whether a task is still waiting to be converted to a dead letter.
func (m *Asynq) isParked(ctx context.Context, id string) (bool, error) {
	resp, err := m.Tasks.GetTask(ctx, &rowlockv1.GetTaskRequest{Id: id, OmitPayload: true})
	if status.Code(err) == codes.NotFound {
		return false, nil
	}
	return resp.GetTask().GetState() == rowlockv1.Task_scheduled && resp.GetTask().GetRunAt().AsTime().Equal(asynqParked), err
}

// importDeadLetters replaces parked tasks with dead letters.
func (m *Asynq) importDeadLetters(ctx context.Context, dead *rowlockv1.ImportTasksRequest) error {
	if len(dead.Tasks) == 0 {
		return nil
	}
	resp, err := m.Tasks.ImportTasks(ctx, dead)
	if err != nil {
		return err
	}
	for i, r := range resp.GetResults() {
		if code := codes.Code(r.GetError().GetCode()); code != codes.OK {
			return fmt.Errorf("task %s cannot be imported as a dead letter: %s", dead.Tasks[i].Id, r.GetError().GetMessage())
		}
		m.Done.DeadLetters++
		if warning := r.GetWarning(); warning != "" {
			m.Warned[warning]++
		}
	}
	return nil
}

// deadLetter converts an archived task to a dead letter with the given ID.
func (t asynqTask) deadLetter(id string) *rowlockv1.Task {
	n := t.next
	failures := uint32(max(t.Retried, 0) + 1) // Retried was decoded from 32 bits.
	d := &rowlockv1.Task{
		Id: id, Queue: n.Queue, Kind: n.Kind, Payload: n.Payload, Labels: n.Labels, State: rowlockv1.Task_dead_letter, Priority: 5,
		MaxAttempts: n.MaxAttempts, TimeoutSeconds: n.TimeoutSeconds, UniqueKey: n.UniqueKey, UniqueWindowSeconds: n.UniqueWindowSeconds,
		Reason: "failed", Attempt: failures, RetryCount: failures,
	}
	if !t.LastFailedAt.IsZero() {
		d.FinishedAt = message.TimestampOf(t.LastFailedAt)
		d.Errors = []*rowlockv1.TaskError{{At: d.FinishedAt, Attempt: failures, Cause: "failed", Message: excerpt.Head(t.Error, message.MaxErrorText)}}
	}
	return d
}
