package store

import (
	"encoding/binary"
	"fmt"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/disk"
)

// garbage lists keys that are in the state file but are not part of its state. It lets a checkpoint
// take several transactions, although the state changes in only one of them:
//
//  1. Earlier transactions write new keys, such as history chunks and payloads, and list them as
//     garbage.
//  2. The deciding transaction writes the rest and the position. It replaces the list with the keys
//     that it is too large to delete.
//  3. Later transactions delete those keys, and then the list.
//
// After a crash, deleting the listed keys leaves exactly the old or the new checkpoint. Loading and
// checking skip them.
type garbage []bucketKey

type bucketKey struct{ bucket, key string }

// formatGarbage is the format of a file with a garbage list. Versions that would mistake the
// garbage for state refuse such a file.
const formatGarbage = 2

// keyGarbage is the key of the list in the meta bucket.
var keyGarbage = []byte("garbage")

// encode returns the bucket name and key of each entry, with their lengths.
func (g garbage) encode() (b []byte) {
	for _, k := range g {
		b = append(binary.AppendUvarint(b, uint64(len(k.bucket))), k.bucket...)
		b = append(binary.AppendUvarint(b, uint64(len(k.key))), k.key...)
	}
	return b
}

func decodeGarbage(b []byte) (g garbage, err error) {
	next := func() string {
		n, width := binary.Uvarint(b)
		if width <= 0 || n > uint64(len(b)-width) {
			b = nil
			return ""
		}
		s := string(b[width:][:n])
		b = b[width:][n:]
		return s
	}
	for buckets := dataBuckets(); len(b) > 0; {
		bucket := next()
		key := next()
		if key == "" {
			return nil, corrupt(bucketMeta, keyGarbage, "the list cannot be decoded")
		}
		i := slices.Index(buckets, bucket)
		if i < 0 {
			return nil, fmt.Errorf("%w: an interrupted checkpoint has written to the bucket %q", ErrFormat, bucket)
		}
		g = append(g, bucketKey{buckets[i], key})
	}
	return g, nil
}

func readGarbage(tx *bbolt.Tx) (garbage, error) {
	meta := tx.Bucket([]byte(bucketMeta))
	if format := meta.Get(keyFormat); len(format) <= crcSize || format[crcSize] != formatGarbage {
		return nil, nil
	}
	b, err := unframe(bucketMeta, keyGarbage, meta.Get(keyGarbage))
	if err != nil {
		return nil, err
	}
	return decodeGarbage(b)
}

// putGarbage replaces the list, and sets the file's format accordingly.
func putGarbage(tx *bbolt.Tx, a *arena, g garbage) error {
	meta := tx.Bucket([]byte(bucketMeta))
	format := byte(formatVersion)
	err := meta.Delete(keyGarbage)
	if err == nil && len(g) > 0 {
		format = formatGarbage
		err = meta.Put(keyGarbage, frame(a, keyGarbage, g.encode()))
	}
	if err != nil {
		return err
	}
	return meta.Put(keyFormat, frame(a, keyFormat, []byte{format}))
}

// garbageIn returns a function that reports whether a key of the bucket is garbage.
func garbageIn(tx *bbolt.Tx, bucket string) (func(key []byte) bool, error) {
	g, err := readGarbage(tx)
	keys := map[string]bool{}
	for _, k := range g {
		if k.bucket == bucket {
			keys[k.key] = true
		}
	}
	return func(key []byte) bool { return keys[string(key)] }, err
}

// stage writes a key that the previous checkpoint does not have. If the transaction is then full,
// stage lists all staged keys as garbage, commits, and begins another transaction. That invalidates
// the writer's tables and all values that were read from them.
//
// Invariant: a checkpoint makes all its calls of stage before any other change.
func (w *writer) stage(t *table, key, value []byte) error {
	if err := t.put(key, t.get(key), value); err != nil {
		return err
	}
	w.staged = append(w.staged, bucketKey{t.name, string(key)})
	if !w.cost.full() {
		return nil
	}
	if err := putGarbage(w.tx, &w.arena, w.staged); err != nil {
		return err
	}
	w.split = true
	return w.next()
}

// discard removes a key. If the transaction is full, it leaves the key to later transactions.
func (w *writer) discard(t *table, key, old []byte) error {
	if old != nil && t.cost != nil && w.cost.full() {
		w.discarded = append(w.discarded, bucketKey{t.name, string(key)})
		return nil
	}
	return t.remove(key, old)
}

// sweepStep is the most keys that sweep deletes per transaction. Until the commit, cursors have to
// step over each emptied page.
const sweepStep = 1024

// sweep deletes the file's garbage and then its list. It goes backwards, so that readers never see
// a gap between staged history chunks.
func (w *writer) sweep() error {
	g, err := readGarbage(w.tx)
	if err != nil || len(g) == 0 {
		return err
	}
	for i, k := range slices.Backward(g) {
		w.reportProgress(i)
		t, err := w.table(k.bucket)
		if err != nil {
			return err
		}
		key := []byte(k.key)
		if err = t.remove(key, t.get(key)); err == nil && (w.cost.full() || i%sweepStep == sweepStep-1) {
			err = w.next()
		}
		if err != nil {
			return err
		}
	}
	if err := putGarbage(w.tx, &w.arena, nil); err != nil {
		return err
	}
	return w.next()
}

// next commits the transaction without changing the position, and begins another.
func (w *writer) next() error {
	db := w.tx.DB()
	if err := w.putDigests(); err != nil {
		return err
	}
	if err := disk.NoSpace(w.tx.Commit()); err != nil {
		return err
	}
	w.arena.reset()
	if w.progress != nil {
		w.progress()
	}
	return w.begin(db)
}

// dropGarbage deletes the garbage from a salvaged file, so that a repair does not report it as lost
// data. If the list is damaged, the repair's later steps quarantine the garbage instead.
func (r *repair) dropGarbage(tx *bbolt.Tx) error {
	g, err := readGarbage(tx)
	if err != nil {
		r.note("the keys of an interrupted checkpoint are unknown: %s", err)
	}
	for _, k := range g {
		if b := tx.Bucket([]byte(k.bucket)); b != nil {
			if err := b.Delete([]byte(k.key)); err != nil {
				return err
			}
		}
	}
	return putGarbage(tx, &arena{}, nil)
}
