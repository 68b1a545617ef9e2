package store

import (
	"bytes"
	"math"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// PassFinished calls look for each task of a queue's history with a sequence number in [from, before), until look returns false. It visits
// the oldest task first, or the newest if backwards is true. It decodes only the headline of each task, which is about fifty times faster
// than decoding the task.
func (v *View) PassFinished(queue uint32, from, before uint64, backwards bool, look func(sequence uint64, h task.Headline) (more bool)) error {
	return v.PassEncoded(queue, from, before, backwards, func(sequence uint64, t task.EncodedTask) bool { return look(sequence, t.Headline) })
}

// PassEncoded is like PassFinished, but also passes each task's stored bytes. The payload is not verified.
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

// passChunk calls look for the tasks of c with sequence numbers in [from, before). It reports whether to continue.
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
		t := task.EncodedTask{Headline: h, Record: c.record(i), Payload: c.unverifiedPayload(i)}
		if !callback(func() bool { return look(s, t) }) {
			return false, nil
		}
	}
	return true, nil
}

// someDeleted reports whether any task of queue with a sequence number in [from, before) was deleted.
func (v *View) someDeleted(queue uint32, from, before uint64) bool {
	first, end := historyKey(queue, from), historyKey(queue, before)
	k, _ := v.tx.Bucket([]byte(bucketHistoryDeleted)).Cursor().Seek(first[:])
	return k != nil && bytes.Compare(k, end[:]) < 0
}

// Sieve reports whether a finished task is worth decoding. Its arguments are valid during the call only.
type Sieve func(record, payload []byte) bool

// rejects reports whether the sieve rejects a task of c. A nil sieve rejects nothing. Nor does any sieve reject a task with a damaged
// payload, so that reading the task reports the damage.
func (passes Sieve) rejects(c chunk, sequence uint64) bool {
	if passes == nil {
		return false
	}
	payload, err := c.payload(c.position(sequence))
	record := c.record(c.position(sequence))
	return err == nil && !callback(func() bool { return passes(record, payload) })
}

// siftBytes is how many bytes a sieve rejects before the next task is returned regardless, which ends the read soon.
const siftBytes = 16 * task.ReadBytes

// SiftFinished returns the tasks of a queue's history that pass a sieve, oldest first, whose sequences are at least from and below before.
// It also returns the first task of that range, so that the caller learns how far back in time the range reaches. If the tasks are large,
// it covers only the newest part of the range.
func (v *View) SiftFinished(queue uint32, from, before uint64, passes Sieve) ([]task.Task, error) {
	sifted := 0
	found, err := v.storedBefore(queue, before, from, &quota{math.MaxInt, task.ReadBytes}, func(record, payload []byte) bool {
		sifted += len(record) + len(payload)
		return sifted > siftBytes || passes(record, payload)
	})
	slices.Reverse(found)
	return decodeStored(found, err)
}
