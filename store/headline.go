package store

import (
	"bytes"

	"github.com/rowlock/rowlock/task"
)

// PassFinished calls look for tasks of a queue's history, from a sequence on and below another, in order or backwards, until it returns
// false. It reads no more of each than where it begins, which takes a fiftieth of the time that the whole task takes.
func (v *View) PassFinished(queue uint32, from, before uint64, backwards bool, look func(sequence uint64, h task.Headline) (more bool)) error {
	return v.PassEncoded(queue, from, before, backwards, func(sequence uint64, t task.EncodedTask) bool { return look(sequence, t.Headline) })
}

// PassEncoded is PassFinished with each task's stored bytes.
func (v *View) PassEncoded(queue uint32, from, before uint64, backwards bool, look func(uint64, task.EncodedTask) bool) error {
	if before == 0 {
		return nil
	}
	return guard(func() error {
		mark, err := v.mark(queue)
		if err != nil {
			return err
		}
		from, h := max(from, mark), v.historyOf(queue)
		c, ok, err := h.at(from)
		next := h.next
		if backwards {
			c, ok, err = h.atOrBefore(before - 1)
			next = h.previous
		}
		for ; ok && err == nil && c.last() >= from && c.first < before; c, ok, err = next() {
			more, err := v.passChunk(c, max(from, c.first), min(before, c.last()+1), backwards, look)
			if err != nil || !more {
				return err
			}
		}
		return err
	})
}

// passChunk does so with a part of a chunk.
func (v *View) passChunk(c chunk, from, before uint64, backwards bool, look func(uint64, task.EncodedTask) bool) (more bool, err error) {
	some := v.someDeleted(c.queue, from, before)
	for n := range before - from {
		s := from + n
		if backwards {
			s = before - 1 - n
		}
		if some {
			if gone, err := v.deleted(c.queue, s); err != nil {
				return false, err
			} else if gone {
				continue
			}
		}
		i := c.position(s)
		h, err := task.ReadHeadline(c.record(i))
		if err != nil || h.ID != c.id(i) {
			key := historyKey(c.queue, s)
			return false, corrupt(bucketHistory, key[:], "record of task "+c.id(i).String()+" has an invalid header")
		}
		if !look(s, task.EncodedTask{Headline: h, Record: c.record(i), Payload: c.unverifiedPayload(i)}) {
			return false, nil
		}
	}
	return true, nil
}

// someDeleted reports whether some of a queue's tasks between two sequences were deleted.
func (v *View) someDeleted(queue uint32, from, before uint64) bool {
	first, end := historyKey(queue, from), historyKey(queue, before)
	k, _ := v.tx.Bucket([]byte(bucketHistoryDeleted)).Cursor().Seek(first[:])
	return k != nil && bytes.Compare(k, end[:]) < 0
}
