package store

import (
	"bytes"
	"context"
	"fmt"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/disk"
)

// A vacuum (vacuum.go) replaces the state file with a copy that has no free pages. This file copies
// the records while commits keep changing them. It does so in three ways:
//
//   - copyBucket is the main pass, which copies each bucket in key order.
//   - drain copies keys again if commits have changed them after the main pass copied them.
//   - applyChanges does the same after the copy is complete and verified. It also maintains the
//     copy's digests, which confirm that the copy and the file have the same contents.
//
// Invariant: each key that the main pass has passed is either equal in both files, or has been
// recorded as changed and is yet to be copied again.

// vacuumStep is the number of bytes that a vacuum copies per transaction. It is small because each
// transaction is synced, which can delay a write to the log.
const vacuumStep = 1 << 20

// copyFill returns the page fill factor for a bucket of the copy. Buckets whose keys do not ascend
// keep space for insertions.
func copyFill(bucket string) float64 {
	switch bucket {
	case bucketTask, bucketPayload, bucketHistory, bucketHistoryID:
		return appendFill
	}
	return 0.8
}

// copyBucket copies a bucket in key order, in steps. Each step uses a new view and so may see a
// later commit. This is safe because commits record the keys that they change, and those keys are
// copied again.
func (v *vacuum) copyBucket(ctx context.Context, bucket string) error {
	var last []byte
	for {
		start := v.pace.now()
		reached, copied, err := v.copyStep(bucket, last)
		if err != nil {
			return err
		}
		if reached == nil {
			return nil
		}
		last = reached

		if err := v.pace.pause(ctx, copied, v.pace.since(start)); err != nil {
			return err
		}
		if v.shouldDrain() {
			if err := v.drain(ctx, bucket, last); err != nil {
				return err
			}
		}
	}
}

// copyStep copies about vacuumStep bytes of records after the key last. It returns the last key
// copied, or nil if there was none, and the number of bytes copied.
func (v *vacuum) copyStep(bucket string, last []byte) (reached []byte, copied int64, err error) {
	view, err := v.view()
	if err != nil {
		return nil, 0, err
	}
	defer view.Close()

	err = guard(func() error {
		source := view.tx.Bucket([]byte(bucket))
		if source == nil { // no record of this kind has been written
			return nil
		}
		return v.update(func(tx *bbolt.Tx) error {
			target, err := tx.CreateBucketIfNotExists([]byte(bucket))
			if err != nil {
				return err
			}
			target.FillPercent = copyFill(bucket)
			reached, copied, err = copyRecordsAfter(source, target, last)
			return err
		})
	})
	return bytes.Clone(reached), copied, err // the key must outlive the view
}

// copyRecordsAfter is copyStep for open buckets. The key that it returns points into source.
func copyRecordsAfter(
	source, target *bbolt.Bucket,
	last []byte,
) (reached []byte, copied int64, err error) {
	cursor := newCursor(source, passValues, false /* backwards */)
	key, value := cursor.Seek(last)
	if last != nil && bytes.Equal(key, last) {
		key, value = cursor.Next()
	}

	for key != nil && copied < vacuumStep {
		if err := target.Put(key, value); err != nil {
			return reached, copied, err
		}
		copied += int64(len(key) + len(value))
		reached = key
		key, value = cursor.Next()
	}
	return reached, copied, nil
}

// view opens a view of the original file. It returns ErrVacuumReplaced if the store has switched to
// another file.
func (v *vacuum) view() (*View, error) {
	view, err := v.store.View()
	if err == nil && view.handle != v.from {
		view.Close()
		return nil, ErrVacuumReplaced
	}
	return view, err
}

// update runs a transaction on the copy and syncs it.
func (v *vacuum) update(fn func(*bbolt.Tx) error) error {
	if err := v.fresh.Update(fn); err != nil {
		return disk.NoSpace(err)
	}
	return disk.NoSpace(v.fresh.Sync())
}

// drainKeys is the number of changed keys above which the main pass stops to copy them, which
// limits the memory that they use.
const drainKeys = maxChangedKeys / 16

// shouldDrain reports whether the set of changed keys is large enough to be copied now.
func (v *vacuum) shouldDrain() bool {
	v.store.commit.Lock()
	defer v.store.commit.Unlock()
	return v.store.changed.n > drainKeys
}

// drain copies the changed keys again, up to the key last in the given bucket. It discards later
// keys, which the main pass has yet to copy. If bucket is empty, it copies all changed keys and the
// meta bucket, after which the copy equals the file at one commit.
func (v *vacuum) drain(ctx context.Context, bucket string, last []byte) error {
	changed, view, err := v.takeChanges()
	if err != nil {
		return err
	}
	defer view.Close()

	for _, name := range dataBuckets() {
		if name == bucket {
			return v.redo(ctx, view.tx, name, changed.sorted(name, last))
		}
		if err := v.redo(ctx, view.tx, name, changed.sorted(name, nil /* last */)); err != nil {
			return err
		}
	}

	// With a stored freelist, bbolt opens the copy without reading all its pages. The next commit
	// drops the list again.
	v.fresh.NoFreelistSync = false
	return guard(func() error {
		return v.update(func(tx *bbolt.Tx) error { return copyMeta(view.tx, tx) })
	})
}

// takeChanges returns and resets the set of changed keys, and opens a view. It does both under the
// commit lock, so the view includes exactly the commits recorded so far.
func (v *vacuum) takeChanges() (*changedKeys, *View, error) {
	v.store.commit.Lock()
	defer v.store.commit.Unlock()

	keys := v.store.changed
	if keys.full {
		return nil, nil, ErrVacuumBehind
	}
	v.store.changed = newChangedKeys()
	view, err := v.view()
	return keys, view, err
}

// redoStep is the most keys that redo copies per transaction.
const redoStep = 2048

// redo copies the given keys of a bucket again, in steps. It deletes keys that no longer exist.
func (v *vacuum) redo(ctx context.Context, from *bbolt.Tx, bucket string, keys [][]byte) error {
	for len(keys) > 0 {
		start := v.pace.now()
		var copied int64
		step := func(to *bbolt.Tx) (err error) {
			keys, copied, err = v.redoSome(from, to, bucket, keys)
			return err
		}
		if err := guard(func() error { return v.update(step) }); err != nil {
			return err
		}

		if err := v.pace.pause(ctx, copied, v.pace.since(start)); err != nil {
			return err
		}
	}
	return nil
}

// redoSome copies the leading keys that fit in one transaction. It returns the other keys and the
// number of bytes copied.
func (v *vacuum) redoSome(
	from, to *bbolt.Tx,
	bucket string,
	keys [][]byte,
) (rest [][]byte, copied int64, err error) {
	source := from.Bucket([]byte(bucket))
	if source == nil { // no record of this kind has been written
		return nil, 0, nil
	}
	target, err := to.CreateBucketIfNotExists([]byte(bucket))
	if err != nil {
		return nil, 0, err
	}
	target.FillPercent = copyFill(bucket)

	cost := txCost{limit: v.store.options.transactionBytes()}
	for i, key := range keys {
		if i == redoStep || cost.full() {
			return keys[i:], copied, nil
		}

		value := source.Get(key)
		copied += int64(len(key) + len(value))
		cost.change(target.Cursor(), bucket, key, value)
		if value == nil {
			err = target.Delete(key)
		} else {
			err = target.Put(key, value)
		}
		if err != nil {
			return nil, 0, err
		}
	}
	return nil, copied, nil
}

// copyMeta copies the meta bucket: the file's log position, the digests (each bucket's record count
// and sum of hashes), and the garbage list (keys that a checkpoint has left to delete).
func copyMeta(from, to *bbolt.Tx) error {
	target, err := to.CreateBucketIfNotExists([]byte(bucketMeta))
	if err != nil {
		return err
	}
	// The copy may have the garbage list of an earlier commit, which the original no longer has.
	if err := target.Delete(keyGarbage); err != nil {
		return err
	}
	return from.Bucket([]byte(bucketMeta)).ForEach(target.Put)
}

// applyChanges durably updates a verified copy to the state of from, given the keys that differ. It
// compares the digests to confirm that the two then have the same contents. The copy is not in use,
// so the update need not be atomic.
func (v *vacuum) applyChanges(from *bbolt.Tx, copied *bbolt.DB, keys *changedKeys) error {
	w := &writer{scratch: &scratch{}, cost: txCost{limit: v.store.options.transactionBytes()}}
	return w.run(copied, func() error {
		for _, bucket := range dataBuckets() {
			if err := w.copyKeys(from, bucket, keys.sorted(bucket, nil /* last */)); err != nil {
				return err
			}
		}
		if err := copyMeta(from, w.tx); err != nil {
			return err
		}
		return disk.NoSpace(w.tx.Commit())
	})
}

// copyKeys makes the given keys of a bucket equal to those in from. It returns ErrCorrupt if the
// digests of the two buckets then differ.
func (w *writer) copyKeys(from *bbolt.Tx, bucket string, keys [][]byte) error {
	source := from.Bucket([]byte(bucket))
	if source == nil { // no record of this kind has been written
		return nil
	}
	for _, key := range keys {
		if err := w.copyKey(bucket, key, source.Get(key)); err != nil {
			return err
		}
	}

	target, err := w.table(bucket)
	if err != nil {
		return err
	}
	want, err := readDigest(from, bucket)
	if err != nil {
		return err
	}
	if target.digest != want {
		return fmt.Errorf("%w: bucket %s of the copy holds %d records, and the file %d",
			ErrCorrupt, bucket, target.digest.count, want.count)
	}
	return nil
}

// copyKey puts a value, or deletes the key if value is nil. It commits the transaction if that is
// then full.
func (w *writer) copyKey(bucket string, key, value []byte) error {
	target, err := w.table(bucket)
	if err != nil {
		return err
	}
	target.FillPercent = copyFill(bucket)

	old := target.get(key)
	if value == nil {
		err = target.remove(key, old)
	} else {
		err = target.put(key, old, value)
	}
	if err != nil {
		return err
	}

	if w.cost.full() {
		return w.next()
	}
	return nil
}
