package store

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/task"
)

// This file has the part of a commit that writes the history of finished tasks. Each finished task
// has a sequence number within its queue.
//
// A run is the tasks that one checkpoint adds to one queue's history, and is identified by its
// first sequence number. It arrives as a task.HistoryChunk, and is stored as one or more chunks,
// each of which is one value in the file. An index finds tasks by ID. Each index value locates the
// tasks of one run that are in one group, which is a set of IDs that differ only in their low
// groupBits bits.
//
// Deleting a single task does not rewrite its chunk. It adds a tombstone, which hides the task from
// readers. Trimming deletes whole chunks that are past their retention.
//
// A queue's watermark is the sequence number below which its history is past its retention. Readers
// ignore everything below the watermark, so a trim can delete that data over several commits.
//
// For example, a run with the sequence numbers 100 to 109, whose tasks are all in one group:
//
//	chunks        [100..103]  [104..107]  [108..109]
//	index value   [100 ........................ 109]
//	watermark                      ^ 106
//
// A trim deletes only the first chunk. Tasks 104 and 105 stay in the file, but readers ignore them.
// The index value is deleted with the last chunk.

// stageHistory stages the chunks of finished tasks, and collects their locations for the index.
func (w *writer) stageHistory(runs []task.HistoryChunk) error {
	for i := range runs {
		run := &runs[i]
		w.locations = slices.Grow(w.locations, len(run.Tasks))

		// stageChunk decides how many tasks fit in a chunk, and leaves those tasks in w.tasks.
		for from := 0; from < len(run.Tasks); from += len(w.tasks) {
			if err := w.stageChunk(run, from); err != nil {
				return fmt.Errorf("history of queue %d: %w", run.Queue, err)
			}
		}
	}
	return nil
}

// stageChunk stages the chunk that starts at run.Tasks[from], and leaves its tasks in w.tasks.
func (w *writer) stageChunk(run *task.HistoryChunk, from int) error {
	first := run.Tasks[0].Sequence
	size := 0
	w.tasks = w.tasks[:0]

	for i := from; i < len(run.Tasks) && i-from < chunkTasks; i++ {
		w.reportProgress(i)
		finished := &run.Tasks[i]
		if finished.Sequence != first+uint64(i) {
			return fmt.Errorf("sequence %d follows %d", finished.Sequence, first+uint64(i)-1)
		}
		converted, err := w.toChunkTask(finished)
		if err != nil {
			return fmt.Errorf("task %s: %w", finished.ID, err)
		}

		// A chunk has at least one task, whatever its size.
		size += converted.size()
		if i > from && size > chunkBytes {
			break
		}
		w.tasks = append(w.tasks, converted)
		w.locations = append(w.locations, location{
			id:       finished.ID,
			queue:    run.Queue,
			run:      first,
			distance: uint32(i),
		})
	}

	w.historyAdded++
	key := historyKey(run.Queue, first+uint64(from))
	return w.stage(w.history, key[:], encodeChunk(&w.arena, key[:], first, w.tasks))
}

// toChunkTask converts a finished task to the form in which a chunk stores it. It reads the journal
// values and the payload that are only on disk.
func (w *writer) toChunkTask(finished *task.Finished) (chunkTask, error) {
	converted := chunkTask{id: finished.ID, record: finished.Record, payload: finished.Payload}
	if finished.LacksValues() {
		values, err := w.table(bucketOf(task.KindJournalValue))
		if err != nil {
			return converted, err
		}
		onDamage := func(err error) {
			w.logger.Warn("omitting a damaged journal value from the history",
				"task", finished.ID, "error", err)
		}
		converted.record = finished.StoredRecord(valueReader(values.get, onDamage))
	}

	key := taskKey(finished.ID)
	if !finished.PayloadOnDisk {
		converted.payloadCRC = checksum(key[:], finished.Payload)
		return converted, nil
	}

	var err error
	if finished.PayloadFrom != 0 {
		source := finished.PayloadFrom
		converted.payload, converted.payloadCRC, err = w.copiedPayload(finished.ID, source)
	} else {
		converted.payload, converted.payloadCRC, err = w.storedPayload(finished.ID, key[:])
	}
	return converted, err
}

// writeIndex adds locations to the index of the history. Those with the same index key share one
// value.
func (w *writer) writeIndex(locations []location) error {
	sortLocations(locations)
	locations = latestLocations(locations)
	for len(locations) > 0 {
		count := 1
		for count < len(locations) && sameIndexKey(locations[0], locations[count]) {
			count++
		}

		first := locations[0]
		key := indexKey(uint64(first.id>>groupBits), first.queue, first.run)
		old := w.historyID.get(key[:])
		value := encodeIndex(&w.arena, key[:], locations[:count])
		if err := w.historyID.put(key[:], old, value); err != nil {
			return fmt.Errorf("index of the history: %w", err)
		}
		locations = locations[count:]
	}
	return nil
}

// writeTombstones writes a tombstone for each deleted task of the history. Its data stays in its
// chunk until a trim or blanking.
func (w *writer) writeTombstones(refs []task.FinishedRef) error {
	for _, ref := range refs {
		key := historyKey(ref.Queue, ref.Sequence)
		id := taskKey(ref.ID)
		old := w.historyDelete.get(key[:])
		value := frame(&w.arena, key[:], id[:])
		if err := w.historyDelete.put(key[:], old, value); err != nil {
			return fmt.Errorf("delete finished task %s: %w", ref.ID, err)
		}
		w.historyAdded++
	}
	return nil
}

// trimBudget is how many chunks and tombstones one commit may delete. The commit may delete two
// more for each that it adds, so that deletion outpaces any load. Later commits delete the rest,
// which readers ignore because it is below the watermark.
const trimBudget = 2048

// trims maps a queue number to its watermark, for queues that may still have chunks below the
// watermark.
type trims map[uint32]uint64

// mergedWith returns a copy of t that also includes more.
func (t trims) mergedWith(more []task.HistoryTrim) trims {
	merged := maps.Clone(t)
	if merged == nil {
		merged = trims{}
	}
	for _, trim := range more {
		merged[trim.Queue] = max(merged[trim.Queue], trim.Before)
	}
	return merged
}

// readTrims returns the watermarks of all queues. The file does not record which trims are
// complete, so all are treated as pending.
func readTrims(tx *bbolt.Tx) (trims, error) {
	marks := trims{}
	err := tx.Bucket([]byte(bucketHistoryMark)).ForEach(func(key, value []byte) error {
		mark, err := decodeWatermark(key, value)
		if err == nil {
			marks[binary.BigEndian.Uint32(key)] = mark
		}
		return err
	})
	return marks, err
}

func watermarkKey(queue uint32) [4]byte {
	var key [4]byte
	binary.BigEndian.PutUint32(key[:], queue)
	return key
}

// decodeWatermark decodes a watermark, and checks the size of its key.
func decodeWatermark(key, framed []byte) (uint64, error) {
	value, err := unframe(bucketHistoryMark, key, framed)
	if err != nil {
		return 0, err
	}
	if len(key) != 4 || len(value) != 8 {
		return 0, corrupt(bucketHistoryMark, key, "size is out of bounds")
	}
	return binary.BigEndian.Uint64(value), nil
}

// trim stores the new watermarks of the queues in moved, and deletes as much history as the budget
// allows. todo has the watermark of every queue that may have history to delete, including those in
// moved. trim removes the queues that it completes from todo, and returns todo.
func (w *writer) trim(todo trims, moved []task.HistoryTrim) (trims, error) {
	for _, trim := range moved {
		key := watermarkKey(trim.Queue)
		var before [8]byte
		binary.BigEndian.PutUint64(before[:], todo[trim.Queue])
		old := w.historyMark.get(key[:])
		value := frame(&w.arena, key[:], before[:])
		if err := w.historyMark.put(key[:], old, value); err != nil {
			return nil, fmt.Errorf("watermark of queue %d: %w", trim.Queue, err)
		}
	}

	budget := trimBudget + 2*w.historyAdded
	for _, queue := range slices.Sorted(maps.Keys(todo)) {
		deleted, err := w.trimQueue(queue, todo[queue], budget)
		if err != nil {
			return nil, fmt.Errorf("trim history of queue %d: %w", queue, err)
		}

		budget -= deleted
		if budget <= 0 {
			break // the queue may have more to delete, so it stays in todo
		}
		delete(todo, queue)
	}
	return todo, nil
}

// trimQueue deletes up to budget chunks and tombstones of a queue, and returns the number deleted.
func (w *writer) trimQueue(queue uint32, before uint64, budget int) (int, error) {
	keys, err := w.trimChunks(queue, before, budget)
	if err != nil {
		return 0, err
	}
	for _, key := range keys {
		if err := w.discard(w.history, key, w.history.get(key)); err != nil {
			return 0, err
		}
	}

	tombstones := w.tombstonesBelow(queue, before, budget-len(keys))
	for _, key := range tombstones {
		if err := w.historyDelete.remove(key, w.historyDelete.get(key)); err != nil {
			return 0, err
		}
	}
	return len(keys) + len(tombstones), nil
}

// trimChunks returns the keys of up to budget chunks that are entirely below the watermark, and
// deletes their index values.
func (w *writer) trimChunks(queue uint32, before uint64, budget int) ([][]byte, error) {
	var keys [][]byte
	start := historyKey(queue, 0)
	cursor := newCursor(w.history.Bucket, passRecords, false /* backwards */)

	key, value := cursor.Seek(start[:])
	for isBelowWatermark(key, queue, before) && len(keys) < budget {
		chunk, err := decodeChunk(key, value)
		next, nextValue := cursor.Next()
		switch {
		case err == nil && chunk.last() >= before:
			return keys, nil
		case err == nil:
			if err := w.trimIndex(chunk); err != nil {
				return nil, err
			}
		case !isBelowWatermark(next, queue, before+1):
			// The end of a damaged chunk is unknown. No other chunk starts at or before the
			// watermark, so this one may contain retained tasks. Keep it.
			return keys, nil
		default:
			// The damaged chunk is entirely below the watermark. Its index values remain, but readers
			// treat locations below the watermark as not found.
			w.logger.Warn("dropping a damaged chunk of the history, which is past its retention",
				"error", err)
		}

		keys = append(keys, key)
		key = next
		value = nextValue
	}
	return keys, nil
}

// trimIndex deletes the index values whose last task is in a chunk that is being trimmed. One value
// can locate tasks in several chunks of a run, so it must stay until the last of those chunks is
// deleted.
func (w *writer) trimIndex(chunk chunk) error {
	for i := range chunk.count() {
		group := uint64(chunk.id(i) >> groupBits)
		if i > 0 && group == uint64(chunk.id(i-1)>>groupBits) {
			continue
		}

		key := indexKey(group, chunk.queue, chunk.run)
		value := w.historyID.get(key[:])
		if value == nil {
			continue
		}

		index, err := decodeIndex(key[:], value)
		if err != nil {
			w.logger.Warn("dropping damaged parts of the history", "error", err)
		} else if lastLocated := chunk.run + uint64(index.largest); lastLocated > chunk.last() {
			continue // the value also locates tasks in a later chunk
		}
		if err := w.historyID.remove(key[:], value); err != nil {
			return err
		}
	}
	return nil
}

// tombstonesBelow returns the keys of up to budget tombstones of a queue that are below the
// watermark.
func (w *writer) tombstonesBelow(queue uint32, before uint64, budget int) [][]byte {
	var keys [][]byte
	start := historyKey(queue, 0)
	cursor := w.historyDelete.Cursor()

	key, _ := cursor.Seek(start[:])
	for isBelowWatermark(key, queue, before) && len(keys) < budget {
		keys = append(keys, key)
		key, _ = cursor.Next()
	}
	return keys
}

// isBelowWatermark reports whether key, from the history or history_deleted bucket, belongs to
// queue and has a sequence number below before.
func isBelowWatermark(key []byte, queue uint32, before uint64) bool {
	// The key is a queue number of 4 bytes, followed by a sequence number of 8 bytes.
	return len(key) == 12 &&
		binary.BigEndian.Uint32(key) == queue &&
		binary.BigEndian.Uint64(key[4:]) < before
}
