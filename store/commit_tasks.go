package store

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"sort"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/task"
)

// This file writes a checkpoint's changes to live tasks, which are those that have not moved to
// the history. commit.go describes the whole commit.
//
// A task is stored as its record, which changes with its state, and its payload. A payload of up to
// inlinePayload bytes shares the record's value in the task bucket. A larger one is "outside", in
// the payload bucket, so that a change of state does not rewrite it. task_value.go has the layout.
//
// The writer makes three passes over the changes:
//
//  1. liveTasks.read loads the value that each task has on disk. The functions below receive it
//     as old, which is nil for a new task.
//  2. stagePayloads stages the large payloads of new tasks: it writes them ahead of their tasks,
//     in several transactions if necessary.
//  3. writeTasks inserts, updates and deletes the tasks.

// stagePayloads stages the payloads that go in the payload bucket, for the tasks that are not
// on disk yet.
func (w *writer) stagePayloads(changes []task.TaskChange) error {
	for i := range changes {
		change := &changes[i]

		var err error
		switch {
		case change.PayloadFrom != 0:
			err = w.stageCopy(change)
		case len(change.Payload) > inlinePayload && w.live.at(i) == nil:
			err = w.stagePayload(change.ID, change.Payload)
		}
		if err != nil {
			return fmt.Errorf("task %s: %w", change.ID, err)
		}
	}
	return nil
}

// stagePayload stages one value of the payload bucket.
func (w *writer) stagePayload(id task.ID, payload []byte) error {
	key := taskKey(id)
	framed := frame(&w.arena, key[:], payload)
	return w.stage(w.payload, key[:], framed)
}

// stageCopy reads the payload that a new task copies from another task, before writeTasks changes
// or deletes that one. It saves the result in w.copies, and also stages the payload if it is large.
func (w *writer) stageCopy(change *task.TaskChange) error {
	payload, crc, err := w.copiedPayload(change.ID, change.PayloadFrom)
	if err != nil {
		return err
	}

	value := taskValue{
		payloadLen: len(payload),
		payloadCRC: crc,
		outside:    len(payload) > inlinePayload,
	}
	if !value.outside {
		value.payload = bytes.Clone(payload) // the transaction may end before writeTasks
	}
	if w.copies == nil {
		w.copies = map[task.ID]taskValue{}
	}
	w.copies[change.ID] = value

	if value.outside {
		return w.stagePayload(change.ID, payload)
	}
	return nil
}

// copiedPayload returns the payload of the live task from, and its checksum as a payload of the
// task id. A checksum covers the task's key, so it has to be computed again. Any mismatch of the
// stored checksum is carried over to the new one: a damaged payload then does not fail the commit,
// but is still detected when the copy is read.
func (w *writer) copiedPayload(id, from task.ID) (payload []byte, crc uint32, err error) {
	source := taskKey(from)
	payload, stored, err := w.storedPayload(from, source[:])
	if err != nil {
		return nil, 0, err
	}
	damage := stored ^ checksum(source[:], payload) // 0 if the payload is intact

	key := taskKey(id)
	return payload, checksum(key[:], payload) ^ damage, nil
}

// writeTasks writes the changes to live tasks. A task without a record is deleted. The same changes
// must have been passed to w.live.read and stagePayloads.
func (w *writer) writeTasks(changes []task.TaskChange) error {
	for i := range changes {
		w.reportProgress(i)
		change := &changes[i]
		key := taskKey(change.ID)
		old := w.live.at(i)

		var err error
		switch {
		case change.Record == nil:
			err = w.deleteTask(change.ID, key[:], old)
		case change.KeepPayload:
			err = w.updateTask(key[:], old, change.Record)
		case change.PayloadFrom != 0:
			encoded := encodeTaskValue(&w.arena, key[:], change.Record, w.copies[change.ID])
			err = w.task.put(key[:], old, encoded)
		default:
			err = w.putTask(change, key[:], old)
		}
		if err != nil {
			return fmt.Errorf("task %s: %w", change.ID, err)
		}
	}
	return nil
}

// putTask writes a task's record and payload. The large payload of a new task is the exception,
// because stagePayloads has already written it.
func (w *writer) putTask(change *task.TaskChange, key, old []byte) error {
	payload := change.Payload
	if len(payload) > maxPayload {
		return fmt.Errorf("payload of %d bytes", len(payload))
	}
	value := taskValue{
		payloadLen: len(payload),
		payloadCRC: checksum(key, payload),
		outside:    len(payload) > inlinePayload,
	}

	var err error
	switch {
	case !value.outside:
		// A small payload is stored with its task, and may replace a large one.
		value.payload = payload
		err = w.discard(w.payload, key, w.oldPayload(change.ID, key))
	case old != nil:
		// The task is already on disk, so its payload could not be staged.
		framed := frame(&w.arena, key, payload)
		err = w.payload.put(key, w.oldPayload(change.ID, key), framed)
	}
	if err != nil {
		return err
	}

	return w.task.put(key, old, encodeTaskValue(&w.arena, key, change.Record, value))
}

// updateTask writes a task's record and keeps the payload that is on disk, with its checksum.
func (w *writer) updateTask(key, old, record []byte) error {
	value, err := decodeStoredTask(key, old)
	if err != nil {
		return err
	}
	return w.task.put(key, old, encodeTaskValue(&w.arena, key, record, value))
}

// deleteTask deletes a live task and its payload.
func (w *writer) deleteTask(id task.ID, key, old []byte) error {
	if err := w.discard(w.payload, key, w.oldPayload(id, key)); err != nil {
		return err
	}
	return w.task.remove(key, old)
}

// oldPayload returns the value of a task in the payload bucket, or nil. It skips the lookup if
// the task cannot have one.
func (w *writer) oldPayload(id task.ID, key []byte) []byte {
	if !w.hasPayloads || id > w.lastTask {
		return nil
	}
	return w.payload.get(key)
}

// decodeStoredTask decodes the value of a live task that must exist. It returns ErrCorrupt if b
// is nil.
func decodeStoredTask(key, b []byte) (taskValue, error) {
	if b == nil {
		return taskValue{}, corrupt(bucketTask, key,
			"the task is missing, but its stored payload is needed")
	}
	return decodeTaskValue(key, b)
}

// storedPayload returns the payload of a live task and its stored checksum, without verifying
// the payload.
func (w *writer) storedPayload(id task.ID, key []byte) (payload []byte, crc uint32, err error) {
	value, err := decodeStoredTask(key, w.live.find(id))
	if err != nil {
		return nil, 0, err
	}
	if !value.outside {
		return value.payload, value.payloadCRC, nil
	}

	framed := w.payload.get(key)
	if len(framed) != crcSize+value.payloadLen {
		return nil, 0, corrupt(bucketPayload, key, "payload is missing or has the wrong size")
	}
	return framed[crcSize:], value.payloadCRC, nil
}

// taskID is the inverse of taskKey.
func taskID(key []byte) task.ID { return task.ID(binary.BigEndian.Uint64(key)) }

// liveTasks holds the stored values of the tasks that a checkpoint changes, read in one cursor
// pass before any task is written. A commit needs them to keep or move payloads, and to update
// the bucket's digest. Separate lookups would take a quarter of the commit time.
//
// Invariant: the values point into the current transaction. writer.begin therefore reads them
// again.
type liveTasks struct {
	changes []task.TaskChange
	values  [][]byte // parallel to a prefix of changes; nil or absent if the task is not on disk
	next    int      // index at which find expects the next task
}

// maxCursorSteps is the number of keys to skip with a cursor before a seek becomes cheaper.
const maxCursorSteps = 16

// read loads the stored values for changes, which must be sorted by ID. It stops after last,
// the largest ID on disk.
func (l *liveTasks) read(cursor *bbolt.Cursor, changes []task.TaskChange, last task.ID) {
	l.changes = changes
	l.values = slices.Grow(l.values[:0], len(changes))
	l.next = 0

	var key, value []byte // at the cursor; a nil key calls for a seek
	for i := range changes {
		if changes[i].ID > last {
			return
		}
		wanted := taskKey(changes[i].ID)

		// Changed tasks are often neighbors, so try a few steps before seeking.
		for steps := 0; key != nil && bytes.Compare(key, wanted[:]) < 0; steps++ {
			if steps == maxCursorSteps {
				key = nil
				break
			}
			key, value = cursor.Next()
		}
		if key == nil {
			key, value = cursor.Seek(wanted[:])
		}

		if bytes.Equal(key, wanted[:]) {
			l.values = append(l.values, value)
		} else {
			l.values = append(l.values, nil)
		}
	}
}

// at returns the stored value for the i-th change, or nil if the task is not on disk.
func (l *liveTasks) at(i int) []byte {
	if i >= len(l.values) {
		return nil
	}
	return l.values[i]
}

// find returns the stored value of a changed task, or nil. It first tries the position after
// the previous match, because tasks finish roughly in ID order.
func (l *liveTasks) find(id task.ID) []byte {
	i := l.next
	if i >= len(l.values) || l.changes[i].ID != id {
		i = sort.Search(len(l.values), func(i int) bool { return l.changes[i].ID >= id })
		if i == len(l.values) || l.changes[i].ID != id {
			return nil
		}
	}
	l.next = i + 1
	return l.values[i]
}

// reset drops the values, which are valid only during their transaction.
func (l *liveTasks) reset() {
	clear(l.values)
	l.changes = nil
	l.values = l.values[:0]
}
