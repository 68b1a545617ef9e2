package store

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/rowlock/rowlock/task"
)

// A read of the history fails at a damaged task rather than omit it. The index still knows where
// the task is, so it can be deleted. Reads then pass over it, and a vacuum removes the damage.

// DamagedTasksError is the ErrCorrupt of finished tasks that cannot be read, but can be deleted.
type DamagedTasksError struct {
	Tasks []task.FinishedRef // at most maxDamaged; once they are deleted, a read names the next ones
	Err   error              // the damage
}

// maxDamaged keeps the text of a DamagedTasksError well within the 8 KiB that gRPC clients accept.
const maxDamaged = 200

func (e *DamagedTasksError) Error() string {
	ids := make([]string, len(e.Tasks))
	for i, t := range e.Tasks {
		ids[i] = t.ID.String()
	}
	shellIDs := strings.Join(ids, " ")
	return fmt.Sprintf("%s: if no other member has an intact copy, remove the damaged finished tasks with "+
		"'rowlock task delete %s', and then run 'rowlock vacuum'. To try to keep them, stop the server and "+
		"run 'rowlock check --repair' instead", e.Err, shellIDs)
}

func (e *DamagedTasksError) Unwrap() error { return e.Err }

// IgnoreDamage makes reads pass over the damaged finished tasks for which erased returns true,
// because they were deleted after the view's commit. erased may be nil.
func (v *View) IgnoreDamage(erased func(task.ID) bool) { v.erased = erased }

func (v *View) isErased(id task.ID) bool { return v.erased != nil && v.erased(id) }

// damagedTask returns the error for a task that cannot be read, or nil if it was deleted.
func (v *View) damagedTask(t task.FinishedRef, damage error) error {
	if gone, err := v.deleted(t.Queue, t.Sequence); gone || err != nil || v.isErased(t.ID) {
		return err
	}
	return &DamagedTasksError{Tasks: []task.FinishedRef{t}, Err: damage}
}

// maxUnreadable is the length of a range beyond which damagedRange does not look for deletions.
const maxUnreadable = 1 << 20

// damagedRange returns the error for a part of a history that is in no intact chunk, or nil if all
// its tasks were deleted. damage is nil if the chunks are missing.
func (v *View) damagedRange(queue uint32, lost span, damage error) error {
	if damage == nil {
		key := historyKey(queue, lost.first)
		damage = corrupt(bucketHistory, key[:], fmt.Sprintf("chunks up to %d are missing", lost.next))
	}
	if lost.next-lost.first > maxUnreadable {
		return damage
	}
	remaining := map[uint64]bool{}
	for sequence := lost.first; sequence < lost.next; sequence++ {
		if gone, _ := v.deleted(queue, sequence); !gone { // a damaged tombstone deletes nothing
			remaining[sequence] = true
		}
	}
	if len(remaining) == 0 {
		return nil
	}

	var tasks []task.FinishedRef
	v.eachIndexed(queue, lost, func(p location) (more bool) {
		sequence := p.run + uint64(p.distance)
		if remaining[sequence] && !v.isErased(p.id) {
			tasks = append(tasks, task.FinishedRef{ID: p.id, Queue: queue, Sequence: sequence})
		}
		delete(remaining, sequence)
		return len(remaining) > 0 && len(tasks) < maxDamaged
	})
	switch {
	case len(tasks) > 0:
		return &DamagedTasksError{Tasks: tasks, Err: damage}
	case len(remaining) > 0: // the index is damaged too
		return damage
	}
	return nil
}

// eachIndexed calls visit with the locations that the index has for a part of a queue's history,
// until visit returns false. The index is ordered by ID, so this passes over all of it.
func (v *View) eachIndexed(queue uint32, part span, visit func(location) (more bool)) {
	c := newCursor(v.tx.Bucket([]byte(bucketHistoryID)), passValues, false)
	for k, b := c.First(); k != nil; k, b = c.Next() {
		if len(k) != 20 || len(b) < indexHead || binary.BigEndian.Uint32(k[8:]) != queue {
			continue
		}
		run := binary.BigEndian.Uint64(k[12:])
		largest := binary.BigEndian.Uint32(b[crcSize:])
		if run >= part.next || run+uint64(largest) < part.first {
			continue
		}
		x, _ := decodeIndex(k, b) // a damaged value has no entries
		group := task.ID(binary.BigEndian.Uint64(k) << groupBits)
		for e := x.entries; len(e) > 0; e = e[indexEntry:] {
			id := group | task.ID(binary.BigEndian.Uint16(e))
			p := location{id: id, queue: queue, run: run, distance: binary.BigEndian.Uint32(e[2:])}
			if part.has(run+uint64(p.distance)) && !visit(p) {
				return
			}
		}
	}
}

// emptyChunk returns a replacement for a damaged chunk whose tasks were all deleted, with their IDs
// and nothing else. Otherwise it returns damage. end is where the queue's next chunk begins.
func (v *View) emptyChunk(a *arena, key []byte, end uint64, damage error) ([]byte, error) {
	queue := binary.BigEndian.Uint32(key)
	kept, known, err := v.storedHistory(queue)
	part := span{binary.BigEndian.Uint64(key[4:]), min(end, kept.next)}
	if err != nil || !known || part.empty() || part.next-part.first > chunkTasks {
		return nil, damage
	}
	for sequence := max(part.first, kept.first); sequence < part.next; sequence++ {
		if gone, _ := v.deleted(queue, sequence); !gone {
			return nil, damage
		}
	}

	tasks := make([]chunkTask, part.next-part.first)
	run := part.first
	v.eachIndexed(queue, part, func(p location) (more bool) {
		run = p.run
		tasks[run+uint64(p.distance)-part.first].id = p.id
		return true
	})
	for i := range tasks {
		id := taskKey(tasks[i].id)
		tasks[i].payloadCRC = checksum(id[:], nil)
	}
	return encodeChunk(a, key, run, tasks), nil
}
