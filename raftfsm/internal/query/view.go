package query

import (
	"errors"
	"fmt"

	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// A task's data can be in memory, in the state file, or partly in each. The machine in memory has
// every live task, but may have evicted its payload to the file. A finished task belongs to its
// queue's history, and stays in memory only until a checkpoint has written it to the file. A
// checkpoint commits to the file first and tells the machine afterwards, so the two can disagree
// about where a task is. The methods of View combine them:
//
//	stage of a finished task                 machine   history in the file
//	finished since the last checkpoint       has it    lacks it
//	checkpoint committed, machine not told   has it    has it
//	machine told                             lacks it  has it
//	trimmed or erased                        lacks it  may have it; see storedTask

// View is a consistent view of the state in memory and on disk. It is valid only inside the
// callback that receives it. That callback blocks the application of entries, so it must be quick
// and must not propose.
//
// The methods of the embedded Memory do not read the disk. Those of View do.
type View struct {
	Memory
	store *store.Store
	disk  *store.View // opened on first use
	index uint64
}

// Memory is the part of a View that is in memory.
type Memory = task.View

// WithView calls fn with a view of a machine, which has applied the log up to index, and of its
// state file. The caller must hold the machine's read lock.
func WithView(state task.View, stateFile *store.Store, index uint64, fn func(*View) error) error {
	view := &View{Memory: state, store: stateFile, index: index}
	defer view.close()
	return fn(view)
}

func (v *View) close() {
	if v.disk != nil {
		v.disk.Close()
	}
}

// openDisk returns the view of the state file, which it opens on first use.
func (v *View) openDisk() (*store.View, error) {
	if v.disk == nil {
		disk, err := v.store.View()
		if err != nil {
			return nil, err
		}
		disk.IgnoreDamage(v.Erased)
		v.disk = disk
	}
	return v.disk, nil
}

// takeDisk returns the view of the state file and transfers its ownership. The caller may use it
// after the callback returns, and must close it.
func (v *View) takeDisk() (*store.View, error) {
	disk, err := v.openDisk()
	if err != nil {
		return nil, err
	}
	disk.IgnoreDamage(nil) // the machine may be read only during the callback
	v.disk = nil
	return disk, nil
}

// Index returns the index of the last log entry that the view includes.
func (v *View) Index() uint64 { return v.index }

// WatchPosition returns the position from which a watch receives the changes after the view.
func (v *View) WatchPosition() task.Position { return v.Marked(task.EndOf(v.index)) }

// Task returns a live or finished task with its payload. It returns false if the task does not
// exist or has been trimmed from the history, and store.ErrCorrupt if the data on disk is damaged.
func (v *View) Task(id task.ID) (task.Task, bool, error) {
	found, ok := v.Memory.Task(id)
	if !ok {
		return v.storedTask(id)
	}

	err := v.fillValues(&found)
	if err == nil {
		err = v.loadPayload(&found)
	}
	return found, err == nil, err
}

// fillValues loads from the disk the journal values, such as step results, that a task lacks in
// memory if it has just finished.
//
// The values are in one of two places. Until the next checkpoint, they are stored as they were
// while the task was live. That checkpoint moves them into the task's record in the history. The
// machine learns of the move only afterwards, so fillValues looks in the history first.
func (v *View) fillValues(finished *task.Task) error {
	if !finished.LacksValues() {
		return nil
	}

	stored, moved, err := v.storedTask(finished.ID)
	if err != nil {
		return err
	}
	sameEntry := stored.QueueNumber == finished.QueueNumber &&
		stored.HistorySequence == finished.HistorySequence
	if moved && sameEntry {
		*finished = stored
		return nil
	}
	return v.disk.FillValues(finished) // storedTask has opened the disk
}

// storedTask returns a task from the part of the history that is on disk.
func (v *View) storedTask(id task.ID) (task.Task, bool, error) {
	disk, err := v.openDisk()
	if err != nil {
		return task.Task{}, false, err
	}
	stored, ok, err := disk.Finished(id)
	if err != nil || !ok {
		return task.Task{}, false, err
	}

	// The file can still have a task that the machine has trimmed from the history or erased.
	trimmed := stored.HistorySequence < v.historyWatermark(stored.QueueNumber)
	if trimmed || v.Erased(id) {
		return task.Task{}, false, nil
	}

	// If the cluster's time was rewound after the task finished, its stored times need correcting.
	v.CorrectFinished(&stored)
	return stored, true, nil
}

// PeekTask returns a live or finished task, or the zero value. Unlike Task, it does not read the
// payload of a live task from the disk.
func (v *View) PeekTask(id task.ID) (task.Task, error) {
	if t, ok := v.Memory.Task(id); ok {
		return t, nil
	}
	t, _, err := v.Task(id)
	return t, err
}

// DamagedTask returns the location of a finished task if err, from a read of that task, means that
// the task is damaged but can be deleted.
func (*View) DamagedTask(id task.ID, err error) (task.FinishedRef, bool) {
	damaged, ok := errors.AsType[*store.DamagedTasksError](err)
	if !ok || damaged.Tasks[0].ID != id {
		return task.FinishedRef{}, false
	}
	return damaged.Tasks[0], true
}

// historyWatermark returns the sequence number of the oldest task in the history of the queue with
// the given number. Tasks with lower sequence numbers have been trimmed, and must not be returned.
func (v *View) historyWatermark(number uint32) uint64 {
	queue, ok := v.QueueByNumber(number)
	if !ok {
		return 0
	}
	return queue.History.First
}

// loadPayload loads a task's payload if it has been evicted from memory.
func (v *View) loadPayload(evicted *task.Task) error {
	if !evicted.PayloadOnDisk {
		return nil
	}
	disk, err := v.openDisk()
	if err != nil {
		return err
	}
	return loadPayloadFrom(disk, evicted)
}

// loadPayloadFrom loads a task's evicted payload from disk. The caller must have opened disk and
// read the task without releasing the state lock in between.
func loadPayloadFrom(disk *store.View, evicted *task.Task) error {
	if !evicted.PayloadOnDisk {
		return nil
	}
	payload, err := disk.Payload(evicted.ID)

	// A checkpoint may have moved a finished task to the history already.
	if errors.Is(err, store.ErrNotFound) && evicted.State.Finished() {
		var stored task.Task
		var ok bool
		stored, ok, err = disk.Finished(evicted.ID)
		if err == nil && !ok {
			err = fmt.Errorf("payload of task %s: %w", evicted.ID, store.ErrNotFound)
		}
		payload = stored.Payload
	}

	// A failure task, which is created to handle another task's failure, has that task's payload.
	// Until a checkpoint has copied the payload, it is stored only under the failed task's ID.
	if errors.Is(err, store.ErrNotFound) && evicted.Failure != nil {
		payload, err = disk.Payload(evicted.Failure.ID)
	}
	if err != nil {
		return err
	}

	evicted.Payload = payload
	evicted.PayloadOnDisk = false
	return nil
}

// StateOf returns the state of a live or finished task without reading a live task's payload. It
// returns task.None if the task does not exist or has been trimmed from the history.
func (v *View) StateOf(id task.ID) (task.State, error) {
	if state := v.LiveState(id); state != task.None {
		return state, nil
	}
	t, _, err := v.Task(id)
	return t.State, err
}
