package store

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/task"
)

// stageHistory stages the chunks of finished tasks, and collects their locations for the index.
func (w *writer) stageHistory(runs []task.HistoryChunk) error {
	for i := range runs {
		run := &runs[i]
		w.locations = slices.Grow(w.locations, len(run.Tasks))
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
	first, size := run.Tasks[0].Sequence, 0
	w.tasks = w.tasks[:0]
	for i := from; i < len(run.Tasks) && i-from < chunkTasks; i++ {
		w.reportProgress(i)
		f := &run.Tasks[i]
		if f.Sequence != first+uint64(i) {
			return fmt.Errorf("sequence %d follows %d", f.Sequence, first+uint64(i)-1)
		}
		t, err := w.chunkTask(f)
		if err != nil {
			return fmt.Errorf("task %s: %w", f.ID, err)
		}
		size += t.size()
		if i > from && size > chunkBytes {
			break
		}
		w.tasks = append(w.tasks, t)
		w.locations = append(w.locations, location{id: f.ID, queue: run.Queue, run: first, distance: uint32(i)})
	}
	w.historyAdded++
	key := historyKey(run.Queue, first+uint64(from))
	return w.stage(w.history, key[:], encodeChunk(&w.arena, key[:], first, w.tasks))
}

func (w *writer) chunkTask(f *task.Finished) (chunkTask, error) {
	t := chunkTask{id: f.ID, record: f.Record, payload: f.Payload}
	if f.LacksValues() {
		values, err := w.table(bucketOf(task.KindJournalValue))
		if err != nil {
			return t, err
		}
		t.record = f.StoredRecord(valueReader(values.get, func(err error) {
			w.logger.Warn("omitting a damaged journal value from the history", "task", f.ID, "error", err)
		}))
	}
	key := taskKey(f.ID)
	if !f.PayloadOnDisk {
		t.payloadCRC = checksum(key[:], f.Payload)
		return t, nil
	}
	var err error
	if f.PayloadFrom != 0 {
		t.payload, t.payloadCRC, err = w.copiedPayload(f.ID, f.PayloadFrom)
	} else {
		t.payload, t.payloadCRC, err = w.storedPayload(f.ID, key[:])
	}
	return t, err
}

func (w *writer) writeIndex(places []location) error {
	sortLocations(places)
	places = latestLocations(places)
	for len(places) > 0 {
		n := 1
		for n < len(places) && sameIndexKey(places[0], places[n]) {
			n++
		}
		key := indexKey(uint64(places[0].id>>groupBits), places[0].queue, places[0].run)
		if err := w.historyID.put(key[:], w.historyID.get(key[:]), encodeIndex(&w.arena, key[:], places[:n])); err != nil {
			return fmt.Errorf("index of the history: %w", err)
		}
		places = places[n:]
	}
	return nil
}

// writeDeleted writes a tombstone for each deleted task of the history. Its data stays in its chunk
// until a trim or a scrub.
func (w *writer) writeDeleted(refs []task.FinishedRef) error {
	for _, r := range refs {
		key, id := historyKey(r.Queue, r.Sequence), taskKey(r.ID)
		if err := w.historyDelete.put(key[:], w.historyDelete.get(key[:]), frame(&w.arena, key[:], id[:])); err != nil {
			return fmt.Errorf("delete finished task %s: %w", r.ID, err)
		}
		w.historyAdded++
	}
	return nil
}

// trimBudget is how many chunks and tombstones one commit may delete, plus two for each that it
// adds, so that deletion outpaces any load. Later commits delete the rest, which readers do not see
// because they honour the watermark.
const trimBudget = 2048

// trims maps a queue number to its watermark, for queues that may still have chunks below the
// watermark.
type trims map[uint32]uint64

// with returns a copy of t that also includes more.
func (t trims) with(more []task.HistoryTrim) trims {
	sum := maps.Clone(t)
	if sum == nil {
		sum = trims{}
	}
	for _, m := range more {
		sum[m.Queue] = max(sum[m.Queue], m.Before)
	}
	return sum
}

// readTrims returns the watermarks of all queues. The file does not record which trims are
// complete, so all are treated as pending.
func readTrims(tx *bbolt.Tx) (trims, error) {
	t := trims{}
	err := tx.Bucket([]byte(bucketHistoryMark)).ForEach(func(k, v []byte) error {
		mark, err := decodeMark(k, v)
		if err == nil {
			t[binary.BigEndian.Uint32(k)] = mark
		}
		return err
	})
	return t, err
}

func markKey(queue uint32) [4]byte {
	var k [4]byte
	binary.BigEndian.PutUint32(k[:], queue)
	return k
}

func decodeMark(key, framed []byte) (uint64, error) {
	v, err := unframe(bucketHistoryMark, key, framed)
	if err != nil {
		return 0, err
	}
	if len(key) != 4 || len(v) != 8 {
		return 0, corrupt(bucketHistoryMark, key, "size is out of bounds")
	}
	return binary.BigEndian.Uint64(v), nil
}

// trim writes the watermarks that moved, and deletes as much history below the watermarks in todo
// as the budget allows. It returns the unfinished trims.
func (w *writer) trim(todo trims, moved []task.HistoryTrim) (trims, error) {
	for _, m := range moved {
		key := markKey(m.Queue)
		var before [8]byte
		binary.BigEndian.PutUint64(before[:], todo[m.Queue])
		if err := w.historyMark.put(key[:], w.historyMark.get(key[:]), frame(&w.arena, key[:], before[:])); err != nil {
			return nil, fmt.Errorf("watermark of queue %d: %w", m.Queue, err)
		}
	}
	budget := trimBudget + 2*w.historyAdded
	for _, queue := range slices.Sorted(maps.Keys(todo)) {
		n, err := w.trimQueue(queue, todo[queue], budget)
		if err != nil {
			return nil, fmt.Errorf("trim history of queue %d: %w", queue, err)
		}
		budget -= n
		if budget <= 0 {
			break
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
	stones := w.tombstonesBelow(queue, before, budget-len(keys))
	for _, key := range stones {
		if err := w.historyDelete.remove(key, w.historyDelete.get(key)); err != nil {
			return 0, err
		}
	}
	return len(keys) + len(stones), nil
}

// trimChunks returns the keys of up to budget chunks that are entirely below the watermark, and
// deletes their index values.
func (w *writer) trimChunks(queue uint32, before uint64, budget int) ([][]byte, error) {
	var keys [][]byte
	start := historyKey(queue, 0)
	c := newCursor(w.history.Bucket, passRecords, false)
	for k, v := c.Seek(start[:]); belowMark(k, queue, before) && len(keys) < budget; {
		chunk, err := decodeChunk(k, v)
		next, nextValue := c.Next()
		switch {
		case err == nil && chunk.last() >= before:
			return keys, nil
		case err == nil:
			if err := w.trimIndex(chunk); err != nil {
				return nil, err
			}
		case !belowMark(next, queue, before+1):
			// The end of a damaged chunk is unknown. No other chunk starts at or before the watermark, so
			// this one may contain retained tasks. Keep it.
			return keys, nil
		default:
			// The damaged chunk is entirely below the watermark. Its index values remain, but readers
			// treat locations below the watermark as not found.
			w.logger.Warn("dropping a damaged chunk of the history, which is past its retention", "error", err)
		}
		keys = append(keys, k)
		k, v = next, nextValue
	}
	return keys, nil
}

// trimIndex deletes the index values whose last location is in c.
func (w *writer) trimIndex(c chunk) error {
	for i := range c.count() {
		group := uint64(c.id(i) >> groupBits)
		if i > 0 && group == uint64(c.id(i-1)>>groupBits) {
			continue
		}
		key := indexKey(group, c.queue, c.run)
		v := w.historyID.get(key[:])
		if v == nil {
			continue
		}
		x, err := decodeIndex(key[:], v)
		if err != nil {
			w.logger.Warn("dropping damaged parts of the history", "error", err)
		} else if c.run+uint64(x.largest) > c.last() {
			continue
		}
		if err := w.historyID.remove(key[:], v); err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) tombstonesBelow(queue uint32, before uint64, budget int) [][]byte {
	var keys [][]byte
	start := historyKey(queue, 0)
	c := w.historyDelete.Cursor()
	for k, _ := c.Seek(start[:]); belowMark(k, queue, before) && len(keys) < budget; k, _ = c.Next() {
		keys = append(keys, k)
	}
	return keys
}

// belowMark reports whether key, from the history or history_deleted bucket, belongs to queue and
// has a sequence number below before.
func belowMark(key []byte, queue uint32, before uint64) bool {
	return len(key) == 12 && binary.BigEndian.Uint32(key) == queue && binary.BigEndian.Uint64(key[4:]) < before
}
