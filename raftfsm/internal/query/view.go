package query

import (
	"errors"
	"fmt"

	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// View is a consistent view of the state in memory and on disk. It is valid only inside the
// callback that receives it. That callback blocks the application of entries, so it must be quick
// and must not propose.
//
// The methods of the embedded Machine read only memory. The methods of View also read the disk.
type View struct {
	*task.Machine
	store *store.Store
	disk  *store.View // opened on first use
	index uint64
}

// WithView calls fn with a view of machine m, which has applied the log up to index, and store s.
// The caller must hold the machine's read lock.
func WithView(m *task.Machine, s *store.Store, index uint64, fn func(*View) error) error {
	v := &View{Machine: m, store: s, index: index}
	defer v.close()
	return fn(v)
}

func (v *View) close() {
	if v.disk != nil {
		v.disk.Close()
	}
}

func (v *View) open() (*store.View, error) {
	if v.disk == nil {
		d, err := v.store.View()
		if err != nil {
			return nil, err
		}
		v.disk = d
	}
	return v.disk, nil
}

// takeDisk returns the view of the state file and transfers its ownership. The caller may use it
// after the callback returns, and must close it.
func (v *View) takeDisk() (*store.View, error) {
	disk, err := v.open()
	v.disk = nil
	return disk, err
}

// Index returns the index of the last log entry that the view includes.
func (v *View) Index() uint64 { return v.index }

// WatchPosition returns the position from which a watch receives the changes after the view.
func (v *View) WatchPosition() task.Position { return v.Marked(task.EndOf(v.index)) }

// Task returns a live or finished task with its payload. It returns false if the task does not
// exist or has been trimmed from the history, and store.ErrCorrupt if the data on disk is damaged.
func (v *View) Task(id task.ID) (task.Task, bool, error) {
	t, ok := v.Machine.Task(id)
	if !ok {
		return v.storedTask(id)
	}
	err := v.fillValues(&t)
	if err == nil {
		err = v.hydrate(&t)
	}
	return t, err == nil, err
}

// fillValues loads the values that a task lacks if it has just finished. They are with the
// journal's other values until a checkpoint moves them to the history, which the machine learns
// only afterwards.
func (v *View) fillValues(t *task.Task) error {
	if !t.LacksValues() {
		return nil
	}
	stored, moved, err := v.storedTask(t.ID)
	if err != nil {
		return err
	}
	if moved && stored.QueueNumber == t.QueueNumber && stored.HistorySequence == t.HistorySequence {
		*t = stored
		return nil
	}
	return v.disk.FillValues(t) // storedTask has opened the disk
}

// storedTask returns a task from the part of the history that is on disk.
func (v *View) storedTask(id task.ID) (task.Task, bool, error) {
	disk, err := v.open()
	if err != nil {
		return task.Task{}, false, err
	}
	t, ok, err := disk.Finished(id)
	if err != nil || !ok || t.HistorySequence < v.watermark(t.QueueNumber) || v.Erased(id) {
		return task.Task{}, false, err
	}
	v.CorrectFinished(&t)
	return t, true, nil
}

// PeekTask returns a live or finished task, or the zero value. Unlike Task, it does not read the
// payload of a live task from the disk.
func (v *View) PeekTask(id task.ID) (task.Task, error) {
	if t, ok := v.Machine.Task(id); ok {
		return t, nil
	}
	t, _, err := v.Task(id)
	return t, err
}

// watermark returns the oldest sequence number in a queue's history that may be served.
func (v *View) watermark(queue uint32) uint64 {
	q, ok := v.QueueByNumber(queue)
	if !ok {
		return 0
	}
	return q.History.First
}

// hydrate loads the payload of t if it has been evicted from memory.
func (v *View) hydrate(t *task.Task) error {
	if !t.PayloadOnDisk {
		return nil
	}
	disk, err := v.open()
	if err != nil {
		return err
	}
	return hydrate(disk, t)
}

// hydrate loads the evicted payload of t from disk. The caller must have opened disk and read t
// without releasing the state lock in between.
func hydrate(disk *store.View, t *task.Task) error {
	if !t.PayloadOnDisk {
		return nil
	}
	payload, err := disk.Payload(t.ID)
	if errors.Is(err, store.ErrNotFound) && t.State.Finished() { // a checkpoint has already moved the task to the history
		var f task.Task
		var ok bool
		if f, ok, err = disk.Finished(t.ID); err == nil && !ok {
			err = fmt.Errorf("payload of task %s: %w", t.ID, store.ErrNotFound)
		}
		payload = f.Payload
	}
	if errors.Is(err, store.ErrNotFound) && t.Failure != nil { // no checkpoint has copied the payload of the dead letter yet
		payload, err = disk.Payload(t.Failure.ID)
	}
	if err != nil {
		return err
	}
	t.Payload, t.PayloadOnDisk = payload, false
	return nil
}

// StateOf returns the state of a live or finished task without reading a live task's payload. It
// returns task.None if the task does not exist or has been trimmed from the history.
func (v *View) StateOf(id task.ID) (task.State, error) {
	if s := v.LiveState(id); s != task.None {
		return s, nil
	}
	t, _, err := v.Task(id)
	return t.State, err
}
