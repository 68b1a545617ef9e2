package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math"

	"github.com/rowlock/rowlock/store/disk"
	"github.com/rowlock/rowlock/store/pages"
)

const (
	// blankChunks is the most chunks that blanking examines per transaction.
	blankChunks = 1024
	// blankPinned is how many bytes of replaced pages open views may keep from reuse before blanking
	// checks the free space.
	blankPinned = 16 << 20
)

// blanking is the first phase of a vacuum. It removes the records and payloads of the finished tasks
// that readers skip: those that have a tombstone or are below their queue's watermark.
//
// Invariant: a blanked task keeps its ID and its place in its chunk, and its tombstone stays.
// Reads, the index, the file format and the state hash are therefore unchanged, and each member can
// blank whenever it likes.
type blanking struct {
	store   *Store
	next    []byte // blanking continues with the first chunk from this key on; nil at the end
	read    int64  // bytes of chunks that the current step has read
	damaged error  // about the last chunk that could not be blanked
}

// blank rewrites the chunks in small transactions, between which commits continue.
func (s *Store) blank(ctx context.Context, o VacuumOptions) error {
	x := &blanking{store: s, next: []byte{0}}
	pace := newPace(VacuumOptions{BytesPerSecond: o.BytesPerSecond}, 0)
	for x.next != nil {
		if s.Stats().PendingPageN*statePage > blankPinned { // each step grows the file
			if err := checkSpaceForCopy(string(s.dir), blankPinned, o.MinFree); err != nil {
				return err
			}
		}
		start := pace.now()
		if err := x.step(); err != nil {
			return err
		}
		if err := pace.pause(ctx, x.read, pace.now().Sub(start)); err != nil {
			return err
		}
	}
	if x.damaged == nil || o.Erase {
		return x.damaged
	}
	s.options.Logger.Warn("a damaged part of the history may still contain deleted tasks", "error", x.damaged)
	return nil
}

// step runs one transaction. As in Commit, any write error other than ErrNoSpace is permanent.
func (x *blanking) step() error {
	s := x.store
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
	defer s.boltLogger.stopOnError(watched.Stop)()
	w := s.newWriter(watched.Progress)
	err = guard(func() error { return w.run(h.db, func() error { return x.write(w) }) })
	if err != nil && !errors.Is(err, ErrNoSpace) {
		s.failed = err
	}
	return err
}

func (x *blanking) write(w *writer) error {
	if err := w.sweep(); err != nil { // garbage that a full disk has left can include deleted payloads
		return err
	}
	x.read = 0
	view := &View{tx: w.tx}
	c := newCursor(w.history.Bucket, lookUp, false)
	changed := false
	for i := 0; i < blankChunks && x.next != nil && x.read < vacuumStep && !w.cost.full(); i++ {
		w.progress()
		key, old := c.Seek(x.next) // a put invalidates the cursor
		next, _ := c.Next()
		x.next = bytes.Clone(next)
		value, err := x.chunk(view, &w.arena, key, old)
		if err != nil {
			x.damaged = err
		} else if value != nil {
			if err := w.history.put(key, old, value); err != nil {
				return err
			}
			changed = true
		}
		x.next = skipClean(view, c, x.next)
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
// passes over the chunks that have nothing to remove without reading them.
func skipClean(v *View, history *cursor, next []byte) []byte {
	if len(next) != 12 {
		return next
	}
	queue := binary.BigEndian.Uint32(next)
	mark, err := v.mark(queue)
	if err != nil || isBelowWatermark(next, queue, mark) {
		return next
	}

	tombstone, _ := v.tx.Bucket([]byte(bucketHistoryDeleted)).Cursor().Seek(next)
	if !isBelowWatermark(tombstone, queue, math.MaxUint64) {
		end := historyKey(queue, math.MaxUint64)
		return end[:]
	}
	key, _ := history.seekBack(tombstone)
	if bytes.Compare(key, next) < 0 { // bbolt returns no key from a leaf that this transaction has emptied
		return next
	}
	return bytes.Clone(key)
}

// chunk returns the blanked value of the chunk that precedes x.next, or nil if there is nothing to
// remove.
func (x *blanking) chunk(v *View, a *arena, key, value []byte) ([]byte, error) {
	if len(key) != 12 {
		return nil, nil
	}
	queue := binary.BigEndian.Uint32(key)
	first := binary.BigEndian.Uint64(key[4:])
	end := uint64(math.MaxUint64)
	if isBelowWatermark(x.next, queue, end) {
		end = binary.BigEndian.Uint64(x.next[4:])
	}
	mark, err := v.mark(queue)
	if err != nil || (first >= mark && !v.someDeleted(queue, first, end)) {
		return nil, err
	}
	x.read += int64(len(value))
	pages.WillNeed(value)
	c, err := decodeChunk(key, value)
	if err != nil {
		return v.emptyChunk(a, key, end, err)
	}
	tasks := make([]chunkTask, c.count())
	removed := 0
	for i := range tasks {
		sequence := first + uint64(i)
		gone, err := v.deleted(queue, sequence)
		if err != nil {
			return nil, err
		}
		t := chunkTask{id: c.id(i), record: c.record(i), payload: c.unverifiedPayload(i), payloadCRC: c.payloadCRC(i)}
		if gone || sequence < mark {
			removed += len(t.record) + len(t.payload)
			id := taskKey(t.id)
			t = chunkTask{id: t.id, payloadCRC: checksum(id[:], nil)}
		}
		tasks[i] = t
	}
	if removed == 0 {
		return nil, nil
	}
	return encodeChunk(a, key, c.run, tasks), nil
}
