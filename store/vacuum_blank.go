package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/pages"
	"github.com/rowlock/rowlock/task"
)

// Finished tasks are stored together in chunks (chunk.go), and deleting one does not rewrite its
// chunk. It only makes readers skip the task: a single deletion writes a tombstone, and trimming
// raises the queue's watermark, the sequence number below which nothing is served. The task's bytes
// can stay in the chunk, where a vacuum (vacuum.go) would copy them.
//
// A vacuum therefore begins by blanking: it rewrites each such chunk in the state file, without the
// records and payloads of the tasks that readers skip.

const (
	// blankChunks is the most chunks that blanking examines per transaction.
	blankChunks = 1024
	// blankPinned is a number of bytes. bbolt cannot reuse a replaced page while an open view may
	// still read it. Once such pages exceed blankPinned, blanking checks the free disk space before
	// each step.
	blankPinned = 16 << 20
)

// blanking holds the state of one pass over the history.
//
// Invariant: a blanked task keeps its ID and its place in its chunk, and its tombstone stays.
// Reads, the index, the file format and the state hash are therefore unchanged, and each member can
// blank at a different time.
type blanking struct {
	store   *Store
	next    []byte // blanking continues with the first chunk from this key on; nil at the end
	read    int64  // bytes of chunks that the current step has read
	damaged error  // error of the last chunk that could not be blanked
}

// blank rewrites the chunks in small transactions, between which commits continue.
func (s *Store) blank(ctx context.Context, o VacuumOptions) error {
	pass := &blanking{store: s, next: []byte{0}} // this key sorts before every chunk
	pace := newPace(VacuumOptions{BytesPerSecond: o.BytesPerSecond}, 0 /* total */)
	for pass.next != nil {
		// While views keep replaced pages from being reused, each step grows the file.
		pinned := s.Stats().PendingPageN * statePage
		if pinned > blankPinned {
			if err := checkSpaceForCopy(string(s.dir), blankPinned, o.MinFree); err != nil {
				return err
			}
		}

		start := pace.now()
		if err := pass.step(); err != nil {
			return err
		}
		if err := pace.pause(ctx, pass.read, pace.since(start)); err != nil {
			return err
		}
	}

	if pass.damaged == nil || o.Erase {
		return pass.damaged
	}
	s.options.Logger.Warn("a damaged part of the history may still contain deleted tasks",
		"error", pass.damaged)
	return nil
}

// step runs one transaction. As in Commit, any write error other than ErrNoSpace is permanent.
func (b *blanking) step() error {
	s := b.store
	s.commit.Lock()
	defer s.commit.Unlock()
	if s.failed != nil {
		return s.failed
	}

	h, err := s.use()
	if err != nil {
		return err
	}
	defer h.release()
	defer s.scratch.reset()

	watched := s.options.Watchdog.Watch("vacuum state file")
	endWatch := s.boltLogger.stopOnError(watched.Stop)
	defer endWatch()

	w := s.newWriter(watched.Progress)
	write := func() error { return b.write(w) }
	err = guard(func() error { return w.run(h.db, write) })
	if err != nil && !errors.Is(err, ErrNoSpace) {
		s.failed = err
	}
	return err
}

// write blanks as many chunks from b.next on as fit in one step, and commits if any has changed.
func (b *blanking) write(w *writer) error {
	// A full disk can keep a checkpoint from deleting its obsolete keys, the garbage. Those keys
	// can include deleted payloads, so they are removed first.
	if err := w.sweep(); err != nil {
		return err
	}

	b.read = 0
	view := &View{tx: w.tx}
	history := newCursor(w.history.Bucket, lookUp, false /* backwards */)
	changed := false
	for range blankChunks {
		if b.next == nil || b.read >= vacuumStep || w.cost.full() {
			break
		}
		w.progress()

		key, old := history.Seek(b.next) // the previous put has invalidated the cursor
		nextKey, _ := history.Next()
		b.next = bytes.Clone(nextKey)

		blanked, err := b.chunk(view, &w.arena, key, old)
		switch {
		case err != nil:
			b.damaged = err
		case blanked != nil:
			if err := w.history.put(key, old, blanked); err != nil {
				return err
			}
			changed = true
		}
		b.next = skipClean(view, history, b.next)
	}
	if !changed {
		return nil
	}

	if err := w.putDigests(); err != nil {
		return err
	}
	return disk.NoSpace(w.tx.Commit())
}

// skipClean returns the key from which blanking continues, given the key of the next chunk. It
// passes over clean chunks, which have nothing to remove, without reading them.
func skipClean(view *View, history *cursor, next []byte) []byte {
	queue, first, ok := parseHistoryKey(next)
	if !ok {
		return next
	}
	watermark, err := view.mark(queue)
	if err != nil || first < watermark {
		return next
	}

	// Above the watermark, only a chunk with a tombstone has something to remove.
	tombstones := view.tx.Bucket([]byte(bucketHistoryDeleted)).Cursor()
	tombstone, _ := tombstones.Seek(next)
	if !isInQueue(tombstone, queue) {
		endOfQueue := historyKey(queue, math.MaxUint64)
		return endOfQueue[:]
	}

	key, _ := history.seekBack(tombstone)
	if bytes.Compare(key, next) < 0 {
		return next // bbolt returns no key from a leaf that this transaction has emptied
	}
	return bytes.Clone(key)
}

// parseHistoryKey is the inverse of historyKey. It reports false if key has another length.
func parseHistoryKey(key []byte) (queue uint32, sequence uint64, ok bool) {
	const size = 4 + 8 // the queue number and the sequence number
	if len(key) != size {
		return 0, 0, false
	}
	return binary.BigEndian.Uint32(key), binary.BigEndian.Uint64(key[4:]), true
}

// isInQueue reports whether the key of a chunk or tombstone belongs to the given queue.
func isInQueue(key []byte, queue uint32) bool {
	return isBelowWatermark(key, queue, math.MaxUint64)
}

// chunk returns the blanked value of the chunk that precedes b.next, or nil if there is nothing to
// remove.
func (b *blanking) chunk(view *View, a *arena, key, value []byte) ([]byte, error) {
	queue, first, ok := parseHistoryKey(key)
	if !ok {
		return nil, nil
	}

	// The chunk ends where the next one begins, so a clean chunk is recognized without reading it.
	end := uint64(math.MaxUint64)
	if isInQueue(b.next, queue) {
		_, end, _ = parseHistoryKey(b.next)
	}
	watermark, err := view.mark(queue)
	if err != nil {
		return nil, err
	}
	if first >= watermark && !view.someDeleted(queue, first, end) {
		return nil, nil
	}

	b.read += int64(len(value))
	pages.WillNeed(value)
	c, err := decodeChunk(key, value)
	if err != nil {
		return view.emptyChunk(a, key, end, err)
	}

	tasks, removed, err := blankSkippedTasks(view, c, watermark)
	if err != nil || removed == 0 {
		return nil, err
	}
	return encodeChunk(a, key, c.run, tasks), nil
}

// blankSkippedTasks returns the tasks of a chunk, with those that readers skip blanked. It also
// returns the number of bytes that this removes.
func blankSkippedTasks(view *View, c chunk, watermark uint64) ([]chunkTask, int, error) {
	tasks := make([]chunkTask, c.count())
	removed := 0
	for i := range tasks {
		sequence := c.first + uint64(i)
		deleted, err := view.deleted(c.queue, sequence)
		if err != nil {
			return nil, 0, err
		}

		t := chunkTask{
			id:         c.id(i),
			record:     c.record(i),
			payload:    c.unverifiedPayload(i),
			payloadCRC: c.payloadCRC(i),
		}
		if deleted || sequence < watermark {
			removed += len(t.record) + len(t.payload)
			t = blankChunkTask(t.id)
		}
		tasks[i] = t
	}
	return tasks, removed, nil
}

// blankChunkTask returns a task with no record and an empty payload, whose checksum is valid.
func blankChunkTask(id task.ID) chunkTask {
	key := taskKey(id)
	return chunkTask{id: id, payloadCRC: checksum(key[:], nil)}
}
