package store

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// Catalog iterates over the tasks of a View without building a state machine, so its memory use
// does not depend on the number of tasks. It is valid until the view is closed.
type Catalog struct {
	view    *View
	queues  []task.Queue // indexed by queue number, which starts at 1
	workers map[uint64]string
}

// Catalog returns a Catalog of v. It loads the queues and sessions, which task records refer to.
func (v *View) Catalog() (*Catalog, error) {
	c := &Catalog{view: v, queues: make([]task.Queue, 1), workers: map[uint64]string{}}
	if err := c.records(task.KindQueue, c.queue); err != nil {
		return nil, err
	}
	return c, c.records(task.KindSession, c.session)
}

// records calls fn for each record of a kind whose keys are 64-bit numbers.
func (c *Catalog) records(kind task.Kind, fn func(key uint64, value []byte) error) error {
	bucket := bucketOf(kind)
	var key uint64
	var value []byte
	decode := func(k, framed []byte) (err error) {
		if len(k) != 9 || k[0] != byte(kind) {
			return corrupt(bucket, k, "key is not valid for this record kind")
		}
		key = binary.BigEndian.Uint64(k[1:])
		value, err = unframe(bucket, k, framed)
		return err
	}
	return c.view.each(bucket, decode, func() error { return fn(key, value) })
}

func (c *Catalog) queue(number uint64, value []byte) error {
	if number != uint64(len(c.queues)) {
		return corrupt(bucketOf(task.KindQueue), nil, fmt.Sprintf("queue %d follows %d others", number, len(c.queues)-1))
	}
	q, err := task.DecodeQueue(uint32(number), value)
	c.queues = append(c.queues, q)
	return err
}

func (c *Catalog) session(id uint64, value []byte) (err error) {
	c.workers[id], err = task.DecodeWorker(id, value)
	return err
}

// Queues returns all queues, ordered by number.
func (c *Catalog) Queues() []task.Queue {
	return slices.DeleteFunc(slices.Clone(c.queues[1:]), func(q task.Queue) bool { return q.Name == "" }) // skip deleted queues
}

func (c *Catalog) queueName(number uint32) string {
	if uint64(number) < uint64(len(c.queues)) {
		return c.queues[number].Name
	}
	return ""
}

// Live calls fn for each live task in ID order, and stops at the first error. The tasks have
// PayloadOnDisk set instead of a payload; use Hydrate to read it.
func (c *Catalog) Live(fn func(t *task.Task) error) error {
	var id task.ID
	var stored taskValue
	decode := func(k, b []byte) (err error) {
		if len(k) != 8 {
			return corrupt(bucketTask, k, "key is not a task key")
		}
		id = taskID(k)
		stored, err = decodeTaskValue(k, b)
		return err
	}
	return c.view.each(bucketTask, decode, func() error {
		t, err := c.decode(id, stored.record)
		if err != nil {
			return err
		}
		return fn(&t)
	})
}

func (c *Catalog) decode(id task.ID, record []byte) (task.Task, error) {
	t, err := task.DecodeTask(id, record, c.queueName)
	key := taskKey(id)
	if err != nil {
		return task.Task{}, fmt.Errorf("%w: %w", corrupt(bucketTask, key[:], "record of task "+id.String()), err)
	}
	if t.Queue == "" {
		return task.Task{}, corrupt(bucketTask, key[:], "task "+id.String()+" is in a queue that does not exist")
	}
	if n := len(t.Errors); n > 0 {
		t.Worker = t.Errors[n-1].Worker
	}
	if t.State == task.Running {
		t.Worker = c.workers[t.Session]
	}
	return t, nil
}

// Hydrate loads the whole journal of t, and its payload if that is still on disk.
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
	for _, q := range c.queues[1:] {
		for from := q.History.First; from < q.History.Next; {
			tasks, err := c.view.FinishedFrom(q.Number, from, catalogStep)
			if err != nil {
				return err
			}
			if len(tasks) == 0 { // the remaining tasks were deleted
				break
			}
			for i := range tasks {
				if err := fn(&tasks[i]); err != nil {
					return err
				}
			}
			from = tasks[len(tasks)-1].HistorySequence + 1
		}
	}
	return nil
}

// Task returns the live or finished task with the given ID, including its payload. It reports false
// if there is no such task.
func (c *Catalog) Task(id task.ID) (task.Task, bool, error) {
	var stored taskValue
	found := false
	err := guard(func() (err error) {
		key := taskKey(id)
		b := c.view.tx.Bucket([]byte(bucketTask)).Get(key[:])
		found = b != nil
		if found {
			stored, err = decodeTaskValue(key[:], b)
		}
		return err
	})
	if err != nil {
		return task.Task{}, false, err
	}
	if found {
		t, err := c.decode(id, stored.record)
		if err == nil {
			err = c.Hydrate(&t)
		}
		return t, err == nil, err
	}
	t, ok, err := c.view.Finished(id)
	if err != nil || !ok || uint64(t.QueueNumber) >= uint64(len(c.queues)) || t.HistorySequence < c.queues[t.QueueNumber].History.First {
		return task.Task{}, false, err
	}
	return t, true, nil
}
