package store

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// Catalog iterates over the tasks of a View, a read-only snapshot of the state file, without
// building a state machine, so its memory use does not depend on the number of tasks. It is valid
// until the view is closed.
//
// A task's record refers to its queue and its worker's session by number. The catalog keeps only
// those two tables in memory, and decodes each task when it is reached.
type Catalog struct {
	view    *View
	queues  []task.Queue      // by queue number, which starts at 1; a deleted queue has no name
	workers map[uint64]string // the workers' names, by session ID
}

// Catalog returns a Catalog of v. It loads the queues and sessions, which task records refer to.
func (v *View) Catalog() (*Catalog, error) {
	c := &Catalog{
		view:    v,
		queues:  make([]task.Queue, 1), // no queue has the number 0
		workers: map[uint64]string{},
	}
	if err := c.records(task.KindQueue, c.addQueue); err != nil {
		return nil, err
	}
	err := c.records(task.KindSession, c.addSession)
	return c, err
}

// records calls fn for each record of a kind whose keys are 64-bit numbers.
func (c *Catalog) records(kind task.Kind, fn func(key uint64, value []byte) error) error {
	const keySize = 1 + 8 // the kind and the number
	bucket := bucketOf(kind)

	var number uint64
	var value []byte
	decode := func(key, framed []byte) (err error) {
		if len(key) != keySize || key[0] != byte(kind) {
			return corrupt(bucket, key, "key is not valid for this record kind")
		}
		number = binary.BigEndian.Uint64(key[1:])
		value, err = unframe(bucket, key, framed)
		return err
	}
	take := func() error { return fn(number, value) }
	return c.view.each(bucket, decode, take)
}

// addQueue decodes the record of the next queue. Queue numbers must be consecutive.
func (c *Catalog) addQueue(number uint64, record []byte) error {
	if number != uint64(len(c.queues)) {
		problem := fmt.Sprintf("queue %d follows %d others", number, len(c.queues)-1)
		return corrupt(bucketOf(task.KindQueue), nil /* key */, problem)
	}
	queue, err := task.DecodeQueue(uint32(number), record)
	c.queues = append(c.queues, queue)
	return err
}

// addSession keeps the name of a session's worker.
func (c *Catalog) addSession(id uint64, record []byte) error {
	worker, err := task.DecodeWorker(id, record)
	c.workers[id] = worker
	return err
}

// Queues returns all queues, ordered by number.
func (c *Catalog) Queues() []task.Queue {
	isDeleted := func(queue task.Queue) bool { return queue.Name == "" }
	return slices.DeleteFunc(slices.Clone(c.queues[1:]), isDeleted)
}

// queueName returns the name of a queue, or "" if it does not exist.
func (c *Catalog) queueName(number uint32) string {
	if uint64(number) < uint64(len(c.queues)) {
		return c.queues[number].Name
	}
	return ""
}

// Live calls fn for each live (unfinished) task in ID order, and stops at the first error. The
// tasks have PayloadOnDisk set instead of a payload; use Hydrate to read it.
func (c *Catalog) Live(fn func(t *task.Task) error) error {
	var id task.ID
	var stored taskValue
	decode := func(key, value []byte) (err error) {
		if len(key) != taskKeySize {
			return corrupt(bucketTask, key, "key is not a task key")
		}
		id = taskID(key)
		stored, err = decodeTaskValue(key, value)
		return err
	}
	take := func() error {
		t, err := c.decode(id, stored.record)
		if err != nil {
			return err
		}
		return fn(&t)
	}
	return c.view.each(bucketTask, decode, take)
}

// decode decodes the record of a live task, and fills in the names of its queue and its worker.
func (c *Catalog) decode(id task.ID, record []byte) (task.Task, error) {
	key := taskKey(id)
	t, err := task.DecodeTask(id, record, c.queueName)
	if err != nil {
		damage := corrupt(bucketTask, key[:], "record of task "+id.String())
		return task.Task{}, fmt.Errorf("%w: %w", damage, err)
	}
	if t.Queue == "" {
		problem := "task " + id.String() + " is in a queue that does not exist"
		return task.Task{}, corrupt(bucketTask, key[:], problem)
	}

	// The worker is the one that is running the task, or else the one that reported its last error.
	if t.State == task.Running {
		t.Worker = c.workers[t.Session]
	} else if n := len(t.Errors); n > 0 {
		t.Worker = t.Errors[n-1].Worker
	}
	return t, nil
}

// Hydrate loads the parts of t that Live leaves on disk: the whole journal, which records the
// task's steps, and the payload.
func (c *Catalog) Hydrate(t *task.Task) (err error) {
	t.Journal = t.ReadJournal(0, math.MaxInt)
	if err := c.view.JournalValues(t.ID, t.Journal.Entries); err != nil {
		return err
	}
	if t.PayloadOnDisk {
		t.Payload, err = c.view.Payload(t.ID)
		t.PayloadOnDisk = false
	}
	return err
}

// catalogStep is the most finished tasks that Finished reads at a time.
const catalogStep = 256

// Finished calls fn for each task in the history, including its payload, and stops at the first
// error. It visits one queue at a time, and each queue's tasks in the order in which they finished.
func (c *Catalog) Finished(fn func(t *task.Task) error) error {
	for _, queue := range c.queues[1:] {
		if err := c.finishedIn(&queue, fn); err != nil {
			return err
		}
	}
	return nil
}

// finishedIn is Finished for one queue.
func (c *Catalog) finishedIn(queue *task.Queue, fn func(t *task.Task) error) error {
	from := queue.History.First
	for from < queue.History.Next {
		tasks, err := c.view.FinishedFrom(queue.Number, from, catalogStep)
		if err != nil {
			return err
		}
		if len(tasks) == 0 {
			return nil // the remaining tasks were deleted
		}

		for i := range tasks {
			if err := fn(&tasks[i]); err != nil {
				return err
			}
		}
		from = tasks[len(tasks)-1].HistorySequence + 1
	}
	return nil
}

// Task returns the live or finished task with the given ID, including its payload. It reports false
// if there is no such task.
func (c *Catalog) Task(id task.ID) (task.Task, bool, error) {
	stored, isLive, err := c.liveValue(id)
	if err != nil {
		return task.Task{}, false, err
	}
	if !isLive {
		return c.finishedTask(id)
	}

	t, err := c.decode(id, stored.record)
	if err == nil {
		err = c.Hydrate(&t)
	}
	return t, err == nil, err
}

// liveValue looks for a task in the bucket of live tasks.
func (c *Catalog) liveValue(id task.ID) (stored taskValue, found bool, err error) {
	err = guard(func() (err error) {
		key := taskKey(id)
		value := c.view.tx.Bucket([]byte(bucketTask)).Get(key[:])
		found = value != nil
		if found {
			stored, err = decodeTaskValue(key[:], value)
		}
		return err
	})
	return stored, found, err
}

// finishedTask looks for a task in the history.
func (c *Catalog) finishedTask(id task.ID) (task.Task, bool, error) {
	t, found, err := c.view.Finished(id)
	if err != nil || !found {
		return task.Task{}, false, err
	}
	if uint64(t.QueueNumber) >= uint64(len(c.queues)) {
		return task.Task{}, false, nil
	}

	// View.Finished applies only the stored watermark. The queue's history may begin later.
	if t.HistorySequence < c.queues[t.QueueNumber].History.First {
		return task.Task{}, false, nil
	}
	return t, true, nil
}
