package store

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"
	"go.etcd.io/bbolt"
)

// digest is an order-independent summary of a bucket: the number of records and the sum of their
// hashes.
//
// A record's own checksum cannot reveal that a record is missing, has reappeared after deletion, or
// is an older version. Every commit therefore stores the digests of the changed buckets in the meta
// bucket, and opening the file compares them with the buckets' contents.
type digest struct {
	count uint64
	sum   uint64
}

// hashOf returns the contribution of one record to a digest. It hashes the key and the checksum at
// the start of the value.
func hashOf(key, value []byte) uint64 {
	var b [64]byte
	return xxhash.Sum64(append(append(b[:0], key...), value[:min(crcSize, len(value))]...))
}

func (d *digest) add(key, value []byte) {
	d.count++
	d.sum += hashOf(key, value)
}

func (d *digest) remove(key, value []byte) {
	d.count--
	d.sum -= hashOf(key, value)
}

// digestKey returns the key under which the meta bucket stores the digest of bucket.
func digestKey(bucket string) []byte { return []byte("digest " + bucket) }

func encodeDigest(a *arena, key []byte, d digest) []byte {
	b := a.make(crcSize + 16)
	binary.BigEndian.PutUint64(b[crcSize:], d.count)
	binary.BigEndian.PutUint64(b[crcSize+8:], d.sum)
	seal(key, b)
	return b
}

// metaReader is the meta bucket, or a copy of it.
type metaReader interface{ Get(key []byte) []byte }

func readDigest(tx *bbolt.Tx, bucket string) (digest, error) {
	return storedDigest(tx.Bucket([]byte(bucketMeta)), bucket)
}

func storedDigest(meta metaReader, bucket string) (digest, error) {
	key := digestKey(bucket)
	v, err := unframe(bucketMeta, key, meta.Get(key))
	if err != nil {
		return digest{}, err
	}
	if len(v) != 16 {
		return digest{}, corrupt(bucketMeta, key, "size is out of bounds")
	}
	return digest{count: binary.BigEndian.Uint64(v), sum: binary.BigEndian.Uint64(v[8:])}, nil
}

// digests is a pages.Visitor that computes the digest of each bucket.
type digests map[string]*digest

func (d digests) Bucket(name string) (int, error) {
	d[name] = &digest{}
	return crcSize, nil
}

func (d digests) Leaf(bucket string, key, head []byte, _ int) error {
	d[bucket].add(key, head)
	return nil
}

// compare checks the computed digests against the stored ones.
func (d digests) compare(meta metaReader) error {
	for _, bucket := range dataBuckets() {
		if d[bucket] == nil && !slices.Contains(baseBuckets(), bucket) && meta.Get(digestKey(bucket)) == nil {
			continue // no record of this kind has been written
		}
		want, err := storedDigest(meta, bucket)
		if err != nil {
			return err
		}
		var got digest
		if found := d[bucket]; found != nil {
			got = *found
		}
		if got != want {
			return fmt.Errorf("%w: bucket %s differs from what was written: it has %d records, and %d were written", ErrCorrupt, bucket, got.count, want.count)
		}
	}
	return nil
}

// table is a bucket opened for writing. Its put and remove methods keep the digest up to date.
type table struct {
	*bbolt.Bucket
	name   string
	digest digest
	before digest
	reader *cursor // reused by get, because Bucket.Get allocates a cursor for each call

	changed *changedKeys // collects changed keys for a running vacuum; may be nil
	cost    *txCost      // nil unless the bucket has large values
}

func newTable(tx *bbolt.Tx, name string) (*table, error) {
	b := tx.Bucket([]byte(name))
	if b == nil {
		return nil, fmt.Errorf("no bucket %s", name)
	}
	d, err := readDigest(tx, name)
	return &table{Bucket: b, name: name, digest: d, before: d, reader: newCursor(b, lookUp, false)}, err
}

// get is like Bucket.Get, but reuses a cursor.
func (t *table) get(key []byte) []byte { return t.reader.get(key) }

// put stores value under key. To keep the digest correct, old must be the current value as returned
// by get.
func (t *table) put(key, old, value []byte) error {
	t.cost.change(t.reader.bolt, t.name, key, value)
	if old != nil {
		t.digest.remove(key, old)
	}
	t.digest.add(key, value)
	t.changed.add(t.name, key)
	return t.Put(key, value)
}

// remove deletes key. To keep the digest correct, old must be the current value as returned by get.
func (t *table) remove(key, old []byte) error {
	if old == nil {
		return nil
	}
	t.cost.change(t.reader.bolt, t.name, key, nil)
	t.digest.remove(key, old)
	t.changed.add(t.name, key)
	return t.Delete(key)
}
