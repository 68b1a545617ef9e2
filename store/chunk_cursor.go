package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/rowlock/rowlock/task"
)

// span is a half-open range of sequence numbers.
type span struct{ first, next uint64 }

func (s span) empty() bool { return s.first >= s.next }

func (s span) has(sequence uint64) bool { return sequence >= s.first && sequence < s.next }

// storedHistory returns the part of a queue's history that the file must have, according to the
// queue's record. It reports false if the file has no such record.
func (v *View) storedHistory(queue uint32) (kept span, known bool, err error) {
	name := bucketOf(task.KindQueue)
	key := recordKey(task.KindQueue, binary.BigEndian.AppendUint64(nil, uint64(queue)))
	framed := v.framed(name, key)
	if framed == nil {
		return span{}, false, nil
	}
	record, err := unframe(name, key, framed)
	if err != nil {
		return span{}, false, err
	}
	q, err := task.DecodeQueue(queue, record)
	return span{q.History.First, q.History.Next}, err == nil, err
}

// historyCursor iterates over the chunks of one queue.
type historyCursor struct {
	view      *View
	queue     uint32
	backwards bool
	cursor    *cursor
}

func (v *View) historyOf(queue uint32, use access, backwards bool) historyCursor {
	return historyCursor{
		view:      v,
		queue:     queue,
		backwards: backwards,
		cursor:    newCursor(v.tx.Bucket([]byte(bucketHistory)), use, backwards),
	}
}

// each calls visit for the chunks that have sequence numbers in [from, before), in the cursor's
// direction, until visit returns false or an error. A task that is in no intact chunk is an error,
// unless it was deleted.
func (h historyCursor) each(from, before uint64, visit func(chunk) (more bool, err error)) error {
	left := span{from, before} // what has not been visited yet
	kept, known, err := h.view.storedHistory(h.queue)
	if known {
		left = span{max(from, kept.first), min(before, kept.next)}
	}
	if err != nil || left.empty() {
		return err
	}

	var damage error  // of the chunks since the last intact one
	required := known // whether the next task must exist
	for k, b := h.start(left); k != nil && !h.isPast(k, b); k, b = h.step() {
		c, ok, err := h.decode(k, b)
		damage = cmp.Or(damage, err)
		if !ok {
			continue
		}

		skipped, reached, rest := h.split(left, c)
		if !skipped.empty() && (required || damage != nil) {
			if err := h.view.damagedRange(h.queue, skipped, damage); err != nil {
				return err
			}
		}
		damage = nil
		if !reached.empty() {
			required = true
			if more, err := visit(c); !more || err != nil {
				return err
			}
		}
		if left = rest; left.empty() {
			return nil
		}
	}
	if !known && damage == nil {
		return nil
	}
	return h.view.damagedRange(h.queue, left, damage)
}

// start moves to the chunk at which a pass over part begins, or to the one before it.
func (h historyCursor) start(part span) (key, value []byte) {
	if h.backwards {
		last := historyKey(h.queue, part.next-1)
		return h.cursor.seekBack(last[:])
	}
	first := historyKey(h.queue, part.first)
	if key, value = h.cursor.seekBack(first[:]); key != nil {
		return key, value
	}
	return h.cursor.First()
}

func (h historyCursor) step() (key, value []byte) {
	if h.backwards {
		return h.cursor.Prev()
	}
	return h.cursor.Next()
}

// isPast reports whether a chunk belongs to a queue that the pass would reach after its own. A
// damaged key may only seem to, so the chunk must be intact.
func (h historyCursor) isPast(k, b []byte) bool {
	own := watermarkKey(h.queue)
	order := bytes.Compare(k[:min(len(k), len(own))], own[:])
	if order == 0 || (order < 0) != h.backwards {
		return false
	}
	_, err := decodeChunk(k, b)
	return err == nil
}

// split divides part into what the pass reaches before c, in c, and after c.
func (h historyCursor) split(part span, c chunk) (before, in, after span) {
	low := span{part.first, min(c.first, part.next)}
	in = span{max(c.first, part.first), min(c.last()+1, part.next)}
	high := span{max(c.last()+1, part.first), part.next}
	if h.backwards {
		return high, in, low
	}
	return low, in, high
}

// gap returns the error for two chunks that should be consecutive but are not.
func gap(a, b chunk) error {
	key := historyKey(a.queue, a.last()+1)
	return corrupt(bucketHistory, key[:], fmt.Sprintf("chunks up to %d are missing", b.first))
}

// atOrBefore returns the last chunk that begins at or before the sequence.
func (h historyCursor) atOrBefore(sequence uint64) (chunk, bool, error) {
	key := historyKey(h.queue, sequence)
	return h.decode(h.cursor.seekBack(key[:]))
}

func (h historyCursor) decode(k, b []byte) (chunk, bool, error) {
	if len(k) != 12 || binary.BigEndian.Uint32(k) != h.queue {
		return chunk{}, false, nil
	}
	if used := withoutPayloads(b); len(used) > recordsHead {
		h.cursor.ahead.Need(used[recordsHead:])
	}
	c, err := decodeChunk(k, b)
	return c, err == nil, err
}
