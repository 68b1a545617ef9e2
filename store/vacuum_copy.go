package store

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/rowlock/rowlock/store/disk"
	"go.etcd.io/bbolt"
)

// vacuumStep is the number of bytes that a vacuum copies per transaction. It is small because each transaction is synced, which can delay a
// write to the log.
const vacuumStep = 1 << 20

// copyFill returns the page fill factor for a bucket of the copy. Buckets whose keys do not ascend keep space for insertions.
func copyFill(bucket string) float64 {
	switch bucket {
	case bucketTask, bucketPayload, bucketHistory, bucketHistoryID:
		return appendFill
	}
	return 0.8
}

// copyBucket copies a bucket in key order, in steps. Each step uses a new view and so may see a later commit. This is safe because commits
// record the keys that they change, and those keys are copied again.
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

// copyStep copies about vacuumStep bytes of records after the key last. It returns the last key copied, or nil if there was none, and the
// number of bytes copied.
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
			c := from.Cursor()
			k, value := c.First()
			if last != nil {
				if k, value = c.Seek(last); bytes.Equal(k, last) {
					k, value = c.Next()
				}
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

// view opens a view of the original file. It returns ErrVacuumReplaced if the store has switched to another file.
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

// shouldDrain reports whether the set of changed keys is large enough to be copied now, which limits its memory use.
func (v *vacuum) shouldDrain() bool {
	v.store.commit.Lock()
	defer v.store.commit.Unlock()
	return v.store.changed.n > maxChangedKeys/16
}

// drain copies the changed keys again, up to the key last in the given bucket. It discards later keys, which the main pass has yet to copy.
// If bucket is empty, it copies all changed keys and the meta bucket, after which the copy equals the file at one commit.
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
	return guard(func() error {
		return v.update(func(tx *bbolt.Tx) error { return copyMeta(view.tx, tx) })
	})
}

// takeChanges returns and resets the set of changed keys, and opens a view. It does both under the commit lock, so the view includes
// exactly the commits recorded so far.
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

// redoStep is the number of keys that redo copies per transaction.
const redoStep = 2048

// redo copies the given keys of a bucket again, in steps. It deletes keys that no longer exist.
func (v *vacuum) redo(ctx context.Context, from *bbolt.Tx, bucket string, keys [][]byte) error {
	for step := range slices.Chunk(keys, redoStep) {
		start := v.pace.now()
		var n int64
		err := guard(func() error {
			return v.update(func(tx *bbolt.Tx) error {
				old, err := bothBuckets(from, tx, bucket)
				if err != nil || old == nil {
					return err
				}
				b := tx.Bucket([]byte(bucket))
				b.FillPercent = copyFill(bucket)
				for _, k := range step {
					value := old.Get(k)
					n += int64(len(k) + len(value))
					if value == nil {
						err = b.Delete(k)
					} else {
						err = b.Put(k, value)
					}
					if err != nil {
						return err
					}
				}
				return nil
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

// bothBuckets returns the named bucket of from, and creates it in to if necessary. It returns nil if from has no such bucket.
func bothBuckets(from, to *bbolt.Tx, bucket string) (*bbolt.Bucket, error) {
	old := from.Bucket([]byte(bucket))
	if old == nil {
		return nil, nil
	}
	_, err := to.CreateBucketIfNotExists([]byte(bucket))
	return old, err
}

// copyMeta copies the position and the digests.
func copyMeta(from, to *bbolt.Tx) error {
	b, err := to.CreateBucketIfNotExists([]byte(bucketMeta))
	if err != nil {
		return err
	}
	return from.Bucket([]byte(bucketMeta)).ForEach(b.Put)
}

// applyChanges updates a verified copy to the state of from in one durable transaction, given the keys that differ. It compares the digests
// to confirm that the two then have the same contents.
func applyChanges(from *bbolt.Tx, copied *bbolt.DB, keys *changedKeys) error {
	tx, err := copied.Begin(true)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	for _, bucket := range dataBuckets() {
		if err := applyBucketChanges(from, tx, bucket, keys.sorted(bucket, nil)); err != nil {
			return err
		}
	}
	if err := copyMeta(from, tx); err != nil {
		return err
	}
	return disk.NoSpace(tx.Commit())
}

func applyBucketChanges(from, to *bbolt.Tx, bucket string, keys [][]byte) error {
	old := from.Bucket([]byte(bucket))
	if old == nil {
		return nil
	}
	if to.Bucket([]byte(bucket)) == nil {
		if err := createBucket(to, &arena{}, bucket); err != nil {
			return err
		}
	}
	t, err := newTable(to, bucket)
	if err != nil {
		return err
	}
	t.FillPercent = copyFill(bucket)
	for _, k := range keys {
		if value := old.Get(k); value != nil {
			err = t.put(k, t.get(k), value)
		} else {
			err = t.remove(k, t.get(k))
		}
		if err != nil {
			return err
		}
	}
	want, err := readDigest(from, bucket)
	if err != nil {
		return err
	}
	if t.digest != want {
		return fmt.Errorf("%w: bucket %s of the copy holds %d records, and the file %d", ErrCorrupt, bucket, t.digest.count, want.count)
	}
	return nil
}
