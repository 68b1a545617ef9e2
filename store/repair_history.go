package store

import (
	"errors"
	"maps"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/pages"
	"github.com/rowlock/rowlock/task"
)

// This file has the step of a repair (repair.go) that restores the history of finished tasks.
//
// Each finished task has a sequence number in its queue's history, and consecutive tasks are stored
// together in a chunk (chunk.go). A queue's record names a range of sequence numbers, which its
// chunks must cover without a gap. A lost chunk is therefore replaced by placeholders, which are
// empty tasks with a tombstone: a record that marks a finished task as deleted, so that readers
// skip it. A task with a damaged payload gets a tombstone too.
//
// The index (index.go), which finds a finished task by its ID, is then built from the tasks that
// remain. The index locates a task by its run, the tasks that one checkpoint added to the queue's
// history, and by its distance from the run's first sequence number.

// repairHistories closes the gaps in each queue's history and rebuilds the index.
func (r *repair) repairHistories() error {
	ranges := map[uint32]task.HistoryRange{} // by queue number
	forEachQueue(r.machine.View(), func(queue *task.Queue) { ranges[queue.Number] = queue.History })

	err := r.fresh.Update(func(tx *bbolt.Tx) error {
		strays, err := r.strayChunks(tx, ranges)
		if err != nil {
			return err
		}
		history := tx.Bucket([]byte(bucketHistory))
		return r.moveToQuarantine(history, bucketHistory, strays, "the queue has no such history")
	})
	if err != nil {
		return err
	}

	for _, queue := range slices.Sorted(maps.Keys(ranges)) {
		want := ranges[queue]
		err := r.fresh.Update(func(tx *bbolt.Tx) error {
			h := &historyRepair{repair: r, tx: tx, queue: queue, next: want.First}
			return h.run(want)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// strayChunks returns the keys of chunks that belong to an unknown queue or extend past the end of
// their queue's history. This happens when the queue's record is lost.
func (r *repair) strayChunks(tx *bbolt.Tx, ranges map[uint32]task.HistoryRange) ([][]byte, error) {
	var strays [][]byte
	history := tx.Bucket([]byte(bucketHistory))
	err := forEach(history, passRecords, func(key, value []byte) error {
		c, err := decodeChunk(key, value)
		if err != nil {
			return err
		}
		want, known := ranges[c.queue]
		if !known || c.last() >= want.Next {
			strays = append(strays, slices.Clone(key))
		}
		return nil
	})
	return strays, err
}

// historyRepair repairs the history of one queue.
type historyRepair struct {
	repair    *repair
	tx        *bbolt.Tx
	arena     arena
	queue     uint32
	next      uint64     // first sequence number that has not been repaired yet
	locations []location // locations in the current run, not yet indexed
}

// run visits the queue's chunks in sequence order, and repairs them so that they cover want.
func (h *historyRepair) run(want task.HistoryRange) error {
	for _, stored := range h.chunksBefore(want.Next) {
		pages.WillNeed(stored.value)
		c, err := decodeChunk(stored.key, stored.value)
		if err != nil {
			return err
		}
		if c.last() < want.First {
			continue // older than the queue's retained history, and waiting to be trimmed
		}

		fillErr := h.fill(c.first)
		chunkErr := h.chunk(c, stored)
		if err := errors.Join(fillErr, chunkErr); err != nil {
			return err
		}
		h.next = c.last() + 1
	}

	fillErr := h.fill(want.Next)
	indexErr := h.index()
	return errors.Join(fillErr, indexErr)
}

// encodedChunk is a record of the history bucket.
type encodedChunk struct{ key, value []byte }

// chunksBefore returns the queue's chunks that begin before a sequence number. They are collected
// in advance, because the repair's writes would invalidate a cursor.
func (h *historyRepair) chunksBefore(end uint64) []encodedChunk {
	cursor := newCursor(h.tx.Bucket([]byte(bucketHistory)), passRecords, false /* backwards */)
	start := historyKey(h.queue, 0 /* sequence */)

	var chunks []encodedChunk
	key, value := cursor.Seek(start[:])
	for isBelowWatermark(key, h.queue, end) {
		chunks = append(chunks, encodedChunk{key: slices.Clone(key), value: value})
		key, value = cursor.Next()
	}
	return chunks
}

// fill writes deleted placeholders for the lost tasks in [h.next, to).
func (h *historyRepair) fill(to uint64) error {
	if h.next >= to {
		return nil
	}
	lost := to - h.next
	h.repair.note("the history of queue number %d has lost %d finished tasks, from %d on",
		h.queue, lost, h.next)
	h.repair.report.LostFinishedTasks += lost

	const unknownID task.ID = 0
	placeholder := blankChunkTask(unknownID)
	for h.next < to {
		count := int(min(to-h.next, chunkTasks))
		tasks := slices.Repeat([]chunkTask{placeholder}, count)
		key := historyKey(h.queue, h.next)
		if err := h.putChunk(key[:], h.next /* run */, tasks); err != nil {
			return err
		}

		for range tasks {
			if err := h.tombstone(h.next, unknownID); err != nil {
				return err
			}
			h.next++
		}
	}
	return nil
}

func (h *historyRepair) putChunk(key []byte, run uint64, tasks []chunkTask) error {
	value := encodeChunk(&h.arena, key, run, tasks)
	return h.tx.Bucket([]byte(bucketHistory)).Put(key, value)
}

// tombstone marks a task as deleted.
func (h *historyRepair) tombstone(sequence uint64, id task.ID) error {
	key := historyKey(h.queue, sequence)
	idKey := taskKey(id)
	value := frame(&h.arena, key[:], idKey[:])
	return h.tx.Bucket([]byte(bucketHistoryDeleted)).Put(key[:], value)
}

func (h *historyRepair) hasTombstone(sequence uint64) bool {
	key := historyKey(h.queue, sequence)
	return h.tx.Bucket([]byte(bucketHistoryDeleted)).Get(key[:]) != nil
}

// chunk collects the locations of a chunk's tasks for the index. It deletes tasks with a damaged
// payload, and quarantines the original chunk if there are any.
func (h *historyRepair) chunk(c chunk, stored encodedChunk) error {
	// An index value covers one run, so the previous run is indexed when the next one begins.
	if len(h.locations) > 0 && h.locations[0].run != c.run {
		if err := h.index(); err != nil {
			return err
		}
	}

	var damaged []task.ID
	tasks := make([]chunkTask, c.count())
	for i := range tasks {
		payload, err := c.payload(i)
		if err == nil {
			tasks[i] = chunkTask{
				id:         c.id(i),
				record:     c.record(i),
				payload:    payload,
				payloadCRC: c.payloadCRC(i),
			}
			h.addLocation(c, i)
			continue
		}

		tasks[i] = blankChunkTask(c.id(i))
		tasks[i].record = c.record(i)
		damaged = append(damaged, c.id(i))
		if err := h.deleteDamaged(c, i); err != nil {
			return err
		}
	}
	if len(damaged) == 0 {
		return nil
	}

	err := h.repair.quarantine.put(Quarantined{
		Bucket: bucketHistory,
		Key:    stored.key,
		Value:  slices.Clone(stored.value),
		Tasks:  damaged,
		Why:    "payloads are damaged",
	})
	if err != nil {
		return err
	}
	return h.putChunk(stored.key, c.run, tasks)
}

// addLocation collects the location of the i-th task of a chunk, unless the task was deleted.
func (h *historyRepair) addLocation(c chunk, i int) {
	sequence := c.first + uint64(i)
	if h.hasTombstone(sequence) {
		return
	}
	h.locations = append(h.locations, location{
		id:       c.id(i),
		queue:    h.queue,
		run:      c.run,
		distance: uint32(sequence - c.run),
	})
}

// deleteDamaged deletes the i-th task of a chunk. It counts as lost unless it was deleted already.
func (h *historyRepair) deleteDamaged(c chunk, i int) error {
	sequence := c.first + uint64(i)
	if !h.hasTombstone(sequence) {
		h.repair.report.LostFinishedTasks++
	}
	return h.tombstone(sequence, c.id(i))
}

// index writes the collected locations to the index.
func (h *historyRepair) index() error {
	sortLocations(h.locations)
	rest := latestLocations(h.locations)

	// Locations with the same key are now adjacent, and become one value.
	for len(rest) > 0 {
		first := rest[0]
		count := 1
		for count < len(rest) && sameIndexKey(first, rest[count]) {
			count++
		}

		key := indexKey(uint64(first.id>>groupBits), first.queue, first.run)
		value := encodeIndex(&h.arena, key[:], rest[:count])
		if err := h.tx.Bucket([]byte(bucketHistoryID)).Put(key[:], value); err != nil {
			return err
		}
		rest = rest[count:]
	}

	h.locations = h.locations[:0]
	return nil
}
