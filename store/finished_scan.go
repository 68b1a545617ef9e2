package store

import (
	"bytes"
	"slices"

	"github.com/rowlock/rowlock/task"
)

// Pass selects the tasks of a queue's history with sequence numbers in [From, Before).
type Pass struct {
	Queue        uint32
	From, Before uint64
	Backwards    bool // the newest task comes first
	Prefilter    Prefilter
}

// Prefilter rejects finished tasks before they are decoded. A nil function rejects nothing, and
// the arguments are valid only during a call.
type Prefilter struct {
	// Record is applied first. The payload of a task that it rejects is not read.
	Record  func(record []byte) bool
	Payload Sieve
}

// Sieve reports whether a finished task is worth decoding. Its arguments are valid during the call
// only.
type Sieve func(record, payload []byte) bool

// Empty reports whether the prefilter rejects nothing.
func (f Prefilter) Empty() bool { return f.Record == nil && f.Payload == nil }

func (f Prefilter) access() access {
	if f.Record == nil && f.Payload != nil {
		return passValues
	}
	return passRecords
}

// Walk calls look for each task of a pass that was not deleted, until look returns false or an
// error. The task is valid only during that call.
func (v *View) Walk(p Pass, look func(*Encoded) (more bool, err error)) error {
	return v.guard(func() error {
		mark, err := v.mark(p.Queue)
		if err != nil {
			return err
		}
		p.From = max(p.From, mark)
		h := v.historyOf(p.Queue, p.Prefilter.access(), p.Backwards)
		e := &Encoded{cursor: h.cursor, prefilter: p.Prefilter}
		return h.each(p.From, p.Before, func(c chunk) (bool, error) {
			e.chunk = c
			e.payloadsRequested = false
			return v.walkChunk(&p, e, look)
		})
	})
}

// walkChunk calls look for the tasks of e.chunk that belong to the pass. It reports whether to
// continue.
func (v *View) walkChunk(p *Pass, e *Encoded, look func(*Encoded) (bool, error)) (more bool, err error) {
	from := max(p.From, e.chunk.first)
	before := min(p.Before, e.chunk.last()+1)
	someDeleted := v.someDeleted(p.Queue, from, before)
	for n := range before - from {
		e.Sequence = from + n
		if p.Backwards {
			e.Sequence = before - 1 - n
		}
		if someDeleted {
			gone, err := v.deleted(p.Queue, e.Sequence)
			if err != nil {
				return false, err
			}
			if gone {
				continue
			}
		}
		more = callback(func() bool {
			more, err = look(e)
			return more
		})
		if !more || err != nil {
			return false, err
		}
	}
	return true, nil
}

// someDeleted reports whether any task of queue with a sequence number in [from, before) was deleted.
func (v *View) someDeleted(queue uint32, from, before uint64) bool {
	first := historyKey(queue, from)
	end := historyKey(queue, before)
	k, _ := v.tx.Bucket([]byte(bucketHistoryDeleted)).Cursor().Seek(first[:])
	return k != nil && bytes.Compare(k, end[:]) < 0
}

// Encoded is the task that a Walk has reached. Its methods read only as much as they need.
type Encoded struct {
	Sequence uint64

	chunk             chunk
	cursor            *cursor
	prefilter         Prefilter
	payloadsRequested bool // those of chunk
}

func (e *Encoded) position() int { return e.chunk.position(e.Sequence) }

// ID returns the task's ID.
func (e *Encoded) ID() task.ID { return e.chunk.id(e.position()) }

// Size returns the stored bytes of the task's record and payload.
func (e *Encoded) Size() int {
	return len(e.chunk.record(e.position())) + len(e.chunk.unverifiedPayload(e.position()))
}

// Headline decodes the start of the task's record, which is about fifty times faster than Decode.
func (e *Encoded) Headline() (task.Headline, error) {
	h, err := task.ReadHeadline(e.chunk.record(e.position()))
	if err != nil || h.ID != e.ID() {
		key := historyKey(e.chunk.queue, e.Sequence)
		return h, corrupt(bucketHistory, key[:], "record of task "+e.ID().String()+" has an invalid header")
	}
	return h, nil
}

// Rejected reports whether the pass's prefilter rejects the task. A damaged payload is no reason
// to reject a task, so that decoding it reports the damage.
func (e *Encoded) Rejected() bool {
	record := e.chunk.record(e.position())
	if e.prefilter.Record != nil && !e.prefilter.Record(record) {
		return true
	}
	if e.prefilter.Payload == nil {
		return false
	}
	payload, err := e.payload()
	return err == nil && !e.prefilter.Payload(record, payload)
}

func (e *Encoded) payload() ([]byte, error) {
	if !e.payloadsRequested {
		e.payloadsRequested = true
		e.cursor.ahead.Need(e.chunk.payloads)
	}
	return e.chunk.payload(e.position())
}

// Decode returns a copy of the task, including its payload.
func (e *Encoded) Decode() (task.Task, error) {
	payload, err := e.payload()
	if err != nil {
		return task.Task{}, &DamagedTasksError{Tasks: []task.FinishedRef{e.chunk.ref(e.Sequence)}, Err: err}
	}
	return e.chunk.copy(e.Sequence, payload).decode()
}

// siftBytes is how many bytes of tasks one call of Sift examines, so that it ends soon.
const siftBytes = 16 * task.ReadBytes

// Sift returns the tasks with sequence numbers in [from, before) that f does not reject, newest
// first. If the tasks are large, it covers only the newest part of the range.
//
// The last task tells the caller how far back in time the result reaches. It may be a rejected
// task, which then lacks its payload.
func (v *View) Sift(queue uint32, from, before uint64, f Prefilter) (tasks []task.Task, err error) {
	examined := 0
	accepted := 0
	pass := Pass{Queue: queue, From: from, Before: before, Backwards: true, Prefilter: f}
	err = v.Walk(pass, func(e *Encoded) (bool, error) {
		size := e.Size()
		examined += size
		last := e.Sequence == from || examined > siftBytes

		var t task.Task
		var err error
		switch {
		case !e.Rejected():
			t, err = e.Decode()
			accepted += size
		case last:
			t, err = e.chunk.copy(e.Sequence, nil).decode()
		default:
			return true, nil
		}
		if err != nil && v.isErased(e.ID()) {
			return true, nil
		}
		tasks = append(tasks, t)
		return !last && accepted < task.ReadBytes, err
	})
	if err != nil {
		return nil, err
	}
	return tasks, nil
}

// SiftFinished is like Sift with a sieve, but returns the oldest task first, and with its payload.
func (v *View) SiftFinished(queue uint32, from, before uint64, passes Sieve) ([]task.Task, error) {
	tasks, err := v.Sift(queue, from, before, Prefilter{Payload: passes})
	if len(tasks) == 0 {
		return nil, err
	}
	slices.Reverse(tasks)
	oldest, err := v.FinishedFrom(queue, tasks[0].HistorySequence, 1)
	copy(tasks, oldest)
	return tasks, err
}

// PassFinished calls look with the headline of each task of a queue's history with a sequence
// number in [from, before), until look returns false. It visits the oldest task first, or the
// newest if backwards is true.
func (v *View) PassFinished(queue uint32, from, before uint64, backwards bool, look func(sequence uint64, h task.Headline) (more bool)) error {
	return v.PassEncoded(queue, from, before, backwards, func(sequence uint64, t task.EncodedTask) bool { return look(sequence, t.Headline) })
}

// PassEncoded is like PassFinished, but also passes each task's stored bytes. The payload is
// neither verified nor read ahead.
func (v *View) PassEncoded(queue uint32, from, before uint64, backwards bool, look func(uint64, task.EncodedTask) bool) error {
	pass := Pass{Queue: queue, From: from, Before: before, Backwards: backwards}
	return v.Walk(pass, func(e *Encoded) (bool, error) {
		h, err := e.Headline()
		if err != nil {
			return false, err
		}
		i := e.position()
		return look(e.Sequence, task.EncodedTask{Headline: h, Record: e.chunk.record(i), Payload: e.chunk.unverifiedPayload(i)}), nil
	})
}
