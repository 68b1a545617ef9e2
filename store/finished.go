package store

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/rowlock/rowlock/task"
)

// mark returns the queue's watermark as of the view's commit. The state machine's watermark may be
// higher.
func (v *View) mark(queue uint32) (uint64, error) {
	key := watermarkKey(queue)
	b := v.tx.Bucket([]byte(bucketHistoryMark)).Get(key[:])
	if b == nil {
		return 0, nil
	}
	return decodeWatermark(key[:], b)
}

// Finished returns a task from the history, including its payload. It reports false if the task is
// absent or below the stored watermark, even if its data is still on disk. The state machine's
// watermark may be higher, so the caller must also compare it with the task's HistorySequence.
func (v *View) Finished(id task.ID) (task.Task, bool, error) {
	found, err := v.storedByID(id)
	if err != nil || len(found) == 0 {
		return task.Task{}, false, err
	}
	t, err := found[0].decode()
	return t, err == nil, err
}

// FinishedFrom returns up to limit tasks of a queue's history, including their payloads, oldest
// first and starting at sequence. It returns fewer once they take task.ReadBytes.
func (v *View) FinishedFrom(queue uint32, sequence uint64, limit int) ([]task.Task, error) {
	return decodeStored(v.storedFrom(queue, sequence, &quota{limit, task.ReadBytes}))
}

// FinishedBefore returns up to limit tasks of a queue's history with sequence numbers in [from,
// before), including their payloads, newest first. It returns fewer once they take task.ReadBytes.
func (v *View) FinishedBefore(queue uint32, before, from uint64, limit int) ([]task.Task, error) {
	return decodeStored(v.storedBefore(queue, before, from, &quota{limit, task.ReadBytes}))
}

// quota is what a read of the history may still return. The last task may exceed the bytes.
type quota struct{ tasks, bytes int }

func (q *quota) left() bool { return q.tasks > 0 && q.bytes > 0 }

// take is appendStored for a read with a quota.
func (q *quota) take(v *View, found []stored, c chunk, sequence uint64) ([]stored, error) {
	n := len(found)
	found, err := v.appendStored(found, c, sequence)
	for _, s := range found[n:] {
		q.tasks--
		q.bytes -= len(s.record) + len(s.payload)
	}
	return found, err
}

// storedByID returns the finished task with the given ID as a slice of at most one element.
func (v *View) storedByID(id task.ID) (found []stored, err error) {
	err = v.guard(func() (err error) {
		found, err = v.lookUp(id)
		return err
	})
	return found, err
}

func (v *View) lookUp(id task.ID) ([]stored, error) {
	prefix := uint64(id >> groupBits)
	start := indexKey(prefix, 0, 0)
	c := v.tx.Bucket([]byte(bucketHistoryID)).Cursor()
	for k, b := c.Seek(start[:]); len(k) == 20 && binary.BigEndian.Uint64(k) == prefix; k, b = c.Next() {
		x, err := decodeIndex(k, b)
		if err != nil {
			return nil, err
		}
		if distance, ok := x.find(id); ok {
			queue := binary.BigEndian.Uint32(k[8:])
			run := binary.BigEndian.Uint64(k[12:])
			found, err := v.finishedAt(queue, run+uint64(distance), id)
			if err != nil || len(found) > 0 {
				return found, err
			} // This copy was deleted or trimmed, but the task may have been imported and finished again.
		}
	}
	end := indexKey(prefix+1, 0, 0)
	return nil, cmp.Or(v.confirmAbsent(bucketHistoryID, start[:]), v.confirmAbsent(bucketHistoryID, end[:]))
}

// finishedAt returns the task at a location from the index, unless it was trimmed or deleted.
func (v *View) finishedAt(queue uint32, sequence uint64, id task.ID) ([]stored, error) {
	mark, err := v.mark(queue)
	if err != nil || sequence < mark {
		return nil, err
	}
	c, ok, err := v.chunkAt(queue, sequence)
	if err == nil && (!ok || !c.has(sequence) || c.id(c.position(sequence)) != id) {
		key := historyKey(queue, sequence)
		err = corrupt(bucketHistory, key[:], "task "+id.String()+" isn't where the index says")
	}
	if err != nil {
		return nil, v.damagedTask(task.FinishedRef{ID: id, Queue: queue, Sequence: sequence}, err)
	}
	return v.appendStored(nil, c, sequence)
}

// chunkAt returns the last chunk of a queue that begins at or before the sequence. Verifying a chunk
// is most of the cost of a lookup, so lookups of neighboring tasks share one.
func (v *View) chunkAt(queue uint32, sequence uint64) (c chunk, ok bool, err error) {
	if c = v.looked; c.count() > 0 && c.queue == queue && c.has(sequence) && !v.tx.Writable() {
		return c, true, nil
	}
	v.looked, ok, err = v.historyOf(queue, lookUp, false).atOrBefore(sequence)
	return v.looked, ok, err
}

// deleted reports whether a task of the history was deleted.
func (v *View) deleted(queue uint32, sequence uint64) (bool, error) {
	key := historyKey(queue, sequence)
	b := v.tx.Bucket([]byte(bucketHistoryDeleted)).Get(key[:])
	if b == nil {
		return false, nil
	}
	_, err := unframe(bucketHistoryDeleted, key[:], b)
	return err == nil, err
}

func (v *View) storedFrom(queue uint32, sequence uint64, q *quota) (found []stored, err error) {
	err = v.guard(func() error {
		mark, err := v.mark(queue)
		if err != nil {
			return err
		}
		from := max(sequence, mark)
		return v.historyOf(queue, passValues, false).each(from, math.MaxUint64, func(c chunk) (bool, error) {
			for s := max(c.first, from); s <= c.last() && q.left() && err == nil; s++ {
				found, err = q.take(v, found, c, s)
			}
			return q.left(), err
		})
	})
	return found, err
}

func (v *View) storedBefore(queue uint32, before, from uint64, q *quota) (found []stored, err error) {
	err = v.guard(func() error {
		mark, err := v.mark(queue)
		if err != nil {
			return err
		}
		from := max(from, mark)
		return v.historyOf(queue, passValues, true).each(from, before, func(c chunk) (bool, error) {
			for end := min(c.last()+1, before); end > max(c.first, from) && q.left() && err == nil; end-- {
				found, err = q.take(v, found, c, end-1)
			}
			return q.left(), err
		})
	})
	return found, err
}

// stored is a copy of an encoded finished task. It owns its memory, so decoding it needs neither an
// open view nor guard.
type stored struct {
	id              task.ID
	queue           uint32
	sequence        uint64
	record, payload []byte
}

// appendStored appends the task of c with the given sequence number to found, unless the task was
// deleted.
func (v *View) appendStored(found []stored, c chunk, sequence uint64) ([]stored, error) {
	gone, err := v.deleted(c.queue, sequence)
	if gone || err != nil {
		return found, err
	}
	payload, err := c.payload(c.position(sequence))
	if err != nil {
		return found, v.damagedTask(c.ref(sequence), err)
	}
	return append(found, c.copy(sequence, payload)), nil
}

func (c chunk) ref(sequence uint64) task.FinishedRef {
	return task.FinishedRef{ID: c.id(c.position(sequence)), Queue: c.queue, Sequence: sequence}
}

// copy returns the task with the given sequence number and payload, in memory of its own.
func (c chunk) copy(sequence uint64, payload []byte) stored {
	i := c.position(sequence)
	record := c.record(i)
	b := append(append(make([]byte, 0, len(record)+len(payload)), record...), payload...)
	return stored{
		id: c.id(i), queue: c.queue, sequence: sequence,
		record: b[:len(record):len(record)], payload: b[len(record):],
	}
}

func (s stored) decode() (task.Task, error) {
	key := historyKey(s.queue, s.sequence)
	t, err := task.DecodeFinished(s.record)
	if err != nil {
		return task.Task{}, fmt.Errorf("%w: %w", corrupt(bucketHistory, key[:], "record of task "+s.id.String()), err)
	}
	if t.ID != s.id || t.QueueNumber != s.queue || t.HistorySequence != s.sequence {
		return task.Task{}, corrupt(bucketHistory, key[:], "record of task "+t.ID.String()+" is stored at the location of task "+s.id.String())
	}
	t.Payload = s.payload
	t.PayloadLen = uint32(len(s.payload))
	t.PayloadOnDisk = false
	return t, nil
}

func decodeStored(found []stored, err error) ([]task.Task, error) {
	if err != nil {
		return nil, err
	}
	tasks := make([]task.Task, len(found))
	for i := range found {
		if tasks[i], err = found[i].decode(); err != nil {
			return nil, err
		}
	}
	return tasks, nil
}
