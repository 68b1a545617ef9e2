package store

import (
	"bytes"
	"context"
	"fmt"

	"github.com/rowlock/rowlock/store/disk"
	"go.etcd.io/bbolt"
)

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
		next, n, err := v.copyStep(bucket, last)
		if err != nil {
			return err
		}
		if next == nil {
			return nil
		}
		last = next
		if err := v.pace.pause(ctx, n, v.pace.now().Sub(start)); err != nil {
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
func (v *vacuum) copyStep(bucket string, last []byte) (to []byte, n int64, err error) {
	view, err := v.view()
	if err != nil {
		return nil, 0, err
	}
	defer view.Close()
	err = guard(func() error {
		from := view.tx.Bucket([]byte(bucket))
		if from == nil { // no record of this kind has been written
			return nil
		}
		return v.update(func(tx *bbolt.Tx) error {
			b, err := tx.CreateBucketIfNotExists([]byte(bucket))
			if err != nil {
				return err
			}
			b.FillPercent = copyFill(bucket)
			c := newCursor(from, passValues, false)
			k, value := c.Seek(last)
			if last != nil && bytes.Equal(k, last) {
				k, value = c.Next()
			}
			for ; k != nil && n < vacuumStep; k, value = c.Next() {
				if err := b.Put(k, value); err != nil {
					return err
				}
				n += int64(len(k) + len(value))
				to = k
			}
			return nil
		})
	})
	return bytes.Clone(to), n, err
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

// shouldDrain reports whether the set of changed keys is large enough to be copied now, which
// limits its memory use.
func (v *vacuum) shouldDrain() bool {
	v.store.commit.Lock()
	defer v.store.commit.Unlock()
	return v.store.changed.n > maxChangedKeys/16
}

// drain copies the changed keys again, up to the key last in the given bucket. It discards later
// keys, which the main pass has yet to copy. If bucket is empty, it copies all changed keys and the
// meta bucket, after which the copy equals the file at one commit.
func (v *vacuum) drain(ctx context.Context, bucket string, last []byte) error {
	keys, view, err := v.takeChanges()
	if err != nil {
		return err
	}
	defer view.Close()
	for _, b := range dataBuckets() {
		bound := []byte(nil)
		if b == bucket {
			bound = last
		}
		if err := v.redo(ctx, view.tx, b, keys.sorted(b, bound)); err != nil {
			return err
		}
		if b == bucket {
			return nil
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
		var n int64
		err := guard(func() error {
			return v.update(func(tx *bbolt.Tx) (err error) {
				keys, n, err = v.redoSome(from, tx, bucket, keys)
				return err
			})
		})
		if err != nil {
			return err
		}
		if err := v.pace.pause(ctx, n, v.pace.now().Sub(start)); err != nil {
			return err
		}
	}
	return nil
}

// redoSome copies the leading keys that fit in one transaction. It returns the other keys and the
// number of bytes copied.
func (v *vacuum) redoSome(from, to *bbolt.Tx, bucket string, keys [][]byte) (rest [][]byte, n int64, err error) {
	old, err := bothBuckets(from, to, bucket)
	if err != nil || old == nil {
		return nil, 0, err
	}
	b := to.Bucket([]byte(bucket))
	cost := txCost{limit: v.store.options.transactionBytes()}
	b.FillPercent = copyFill(bucket)
	for i, k := range keys {
		if i == redoStep || cost.full() {
			return keys[i:], n, nil
		}
		value := old.Get(k)
		n += int64(len(k) + len(value))
		cost.change(b.Cursor(), bucket, k, value)
		if value == nil {
			err = b.Delete(k)
		} else {
			err = b.Put(k, value)
		}
		if err != nil {
			return nil, 0, err
		}
	}
	return nil, n, nil
}

// bothBuckets returns the named bucket of from, and creates it in to if necessary. It returns nil
// if from has no such bucket.
func bothBuckets(from, to *bbolt.Tx, bucket string) (*bbolt.Bucket, error) {
	old := from.Bucket([]byte(bucket))
	if old == nil {
		return nil, nil
	}
	_, err := to.CreateBucketIfNotExists([]byte(bucket))
	return old, err
}

// copyMeta copies the position, the digests and the garbage list.
func copyMeta(from, to *bbolt.Tx) error {
	b, err := to.CreateBucketIfNotExists([]byte(bucketMeta))
	if err != nil {
		return err
	}
	if err := b.Delete(keyGarbage); err != nil {
		return err
	}
	return from.Bucket([]byte(bucketMeta)).ForEach(b.Put)
}

// applyChanges durably updates a verified copy to the state of from, given the keys that differ. It
// compares the digests to confirm that the two then have the same contents. The copy is not in use,
// so the update need not be atomic.
func (v *vacuum) applyChanges(from *bbolt.Tx, copied *bbolt.DB, keys *changedKeys) error {
	w := &writer{scratch: &scratch{}, cost: txCost{limit: v.store.options.transactionBytes()}}
	return w.run(copied, func() error {
		for _, bucket := range dataBuckets() {
			if err := w.copyKeys(from, bucket, keys.sorted(bucket, nil)); err != nil {
				return err
			}
		}
		if err := copyMeta(from, w.tx); err != nil {
			return err
		}
		return disk.NoSpace(w.tx.Commit())
	})
}

// copyKeys makes the given keys of a bucket equal to those in from.
func (w *writer) copyKeys(from *bbolt.Tx, bucket string, keys [][]byte) error {
	old := from.Bucket([]byte(bucket))
	if old == nil {
		return nil
	}
	for _, k := range keys {
		if err := w.copyKey(bucket, k, old.Get(k)); err != nil {
			return err
		}
	}
	t, err := w.table(bucket)
	if err != nil {
		return err
	}
	want, err := readDigest(from, bucket)
	if err == nil && t.digest != want {
		err = fmt.Errorf("%w: bucket %s of the copy holds %d records, and the file %d", ErrCorrupt, bucket, t.digest.count, want.count)
	}
	return err
}

// copyKey puts a value, or deletes the key if value is nil. It commits the transaction if that is
// then full.
func (w *writer) copyKey(bucket string, key, value []byte) error {
	t, err := w.table(bucket)
	if err != nil {
		return err
	}
	t.FillPercent = copyFill(bucket)
	if value != nil {
		err = t.put(key, t.get(key), value)
	} else {
		err = t.remove(key, t.get(key))
	}
	if err != nil || !w.cost.full() {
		return err
	}
	return w.next()
}
