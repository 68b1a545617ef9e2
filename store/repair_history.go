package store

import (
	"errors"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/pages"
	"github.com/rowlock/rowlock/task"
)

// histories closes the gaps in each queue's history and rebuilds the index. Lost tasks are replaced
// by deleted placeholders, which readers skip.
func (r *repair) histories() error {
	after := ""
	known := map[uint32]task.HistoryRange{}
	for {
		queues := r.machine.Queues(after, 1000)
		for i := range queues {
			known[queues[i].Number] = queues[i].History
			after = queues[i].Name
		}
		if len(queues) < 1000 {
			break
		}
	}
	var numbers []uint32
	err := r.fresh.Update(func(tx *bbolt.Tx) error {
		strays, err := r.strayChunks(tx, known)
		if err != nil {
			return err
		}
		return r.moveToQuarantine(tx.Bucket([]byte(bucketHistory)), bucketHistory, strays, "the queue has no such history")
	})
	if err != nil {
		return err
	}
	for n := range known {
		numbers = append(numbers, n)
	}
	slices.Sort(numbers)
	for _, n := range numbers {
		err := r.fresh.Update(func(tx *bbolt.Tx) error {
			h := &historyRepair{repair: r, tx: tx, queue: n, next: known[n].First}
			return h.run(known[n])
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// strayChunks returns the keys of chunks that belong to an unknown queue or extend past the end of
// their queue's history. This happens when the queue's record is lost.
func (r *repair) strayChunks(tx *bbolt.Tx, known map[uint32]task.HistoryRange) (keys [][]byte, err error) {
	err = forEach(tx.Bucket([]byte(bucketHistory)), passRecords, func(k, v []byte) error {
		c, err := decodeChunk(k, v)
		if err != nil {
			return err
		}
		if h, ok := known[c.queue]; !ok || c.last() >= h.Next {
			keys = append(keys, slices.Clone(k))
		}
		return nil
	})
	return keys, err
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
	var chunks [][2][]byte
	c := newCursor(h.tx.Bucket([]byte(bucketHistory)), passRecords, false)
	start := historyKey(h.queue, 0)
	for k, v := c.Seek(start[:]); isBelowWatermark(k, h.queue, want.Next); k, v = c.Next() {
		chunks = append(chunks, [2][]byte{slices.Clone(k), v})
	}
	for _, kv := range chunks {
		pages.WillNeed(kv[1])
		x, err := decodeChunk(kv[0], kv[1])
		if err != nil {
			return err
		}
		if x.last() < want.First {
			continue // below the watermark, waiting to be trimmed
		}
		if err := errors.Join(h.fill(x.first), h.chunk(x, kv[0], kv[1])); err != nil {
			return err
		}
		h.next = x.last() + 1
	}
	return errors.Join(h.fill(want.Next), h.index())
}

// fill writes deleted placeholders for the lost tasks in [h.next, to).
func (h *historyRepair) fill(to uint64) error {
	if h.next >= to {
		return nil
	}
	h.repair.note("the history of queue number %d has lost %d finished tasks, from %d on", h.queue, to-h.next, h.next)
	h.repair.report.LostFinishedTasks += to - h.next
	none := taskKey(0)
	lost := chunkTask{payloadCRC: checksum(none[:], nil)}
	for h.next < to {
		tasks := slices.Repeat([]chunkTask{lost}, int(min(to-h.next, chunkTasks)))
		key := historyKey(h.queue, h.next)
		if err := h.tx.Bucket([]byte(bucketHistory)).Put(key[:], encodeChunk(&h.arena, key[:], h.next, tasks)); err != nil {
			return err
		}
		for range tasks {
			if err := h.tombstone(h.next, 0); err != nil {
				return err
			}
			h.next++
		}
	}
	return nil
}

func (h *historyRepair) tombstone(sequence uint64, id task.ID) error {
	key := historyKey(h.queue, sequence)
	value := taskKey(id)
	return h.tx.Bucket([]byte(bucketHistoryDeleted)).Put(key[:], frame(&h.arena, key[:], value[:]))
}

// chunk collects the locations of a chunk's tasks for the index. It deletes tasks with a damaged
// payload, and quarantines the original chunk if there are any.
func (h *historyRepair) chunk(x chunk, k, v []byte) error {
	if len(h.locations) > 0 && h.locations[0].run != x.run {
		if err := h.index(); err != nil {
			return err
		}
	}
	deleted := h.tx.Bucket([]byte(bucketHistoryDeleted))
	var damaged []task.ID
	tasks := make([]chunkTask, x.count())
	for i := range tasks {
		sequence := x.first + uint64(i)
		id := taskKey(x.id(i))
		tasks[i] = chunkTask{id: x.id(i), record: x.record(i), payloadCRC: x.payloadCRC(i)}
		key := historyKey(h.queue, sequence)
		payload, err := x.payload(i)
		tasks[i].payload = payload
		if err != nil {
			tasks[i].payload = nil
			tasks[i].payloadCRC = checksum(id[:], nil)
			damaged = append(damaged, x.id(i))
			if deleted.Get(key[:]) == nil {
				h.repair.report.LostFinishedTasks++
			}
			if err := h.tombstone(sequence, x.id(i)); err != nil {
				return err
			}
		}
		if deleted.Get(key[:]) == nil {
			h.locations = append(h.locations, location{id: x.id(i), queue: h.queue, run: x.run, distance: uint32(sequence - x.run)})
		}
	}
	if len(damaged) == 0 {
		return nil
	}
	if err := h.repair.quarantine.put(Quarantined{
		Bucket: bucketHistory, Key: k, Value: slices.Clone(v), Tasks: damaged, Why: "payloads are damaged",
	}); err != nil {
		return err
	}
	return h.tx.Bucket([]byte(bucketHistory)).Put(k, encodeChunk(&h.arena, k, x.run, tasks))
}

// index writes the collected locations to the index.
func (h *historyRepair) index() error {
	sortLocations(h.locations)
	places := latestLocations(h.locations)
	for len(places) > 0 {
		n := 1
		for n < len(places) && sameIndexKey(places[0], places[n]) {
			n++
		}
		key := indexKey(uint64(places[0].id>>groupBits), places[0].queue, places[0].run)
		if err := h.tx.Bucket([]byte(bucketHistoryID)).Put(key[:], encodeIndex(&h.arena, key[:], places[:n])); err != nil {
			return err
		}
		places = places[n:]
	}
	h.locations = h.locations[:0]
	return nil
}
