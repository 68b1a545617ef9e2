package store

import (
	"bytes"
	"fmt"

	"github.com/rowlock/rowlock/store/pages"
)

// confirmAbsent returns ErrCorrupt if damage may be the reason that a search found nothing at key.
// It must be called under guard.
//
// Keys in pages have no checksum of their own, but a damaged key misleads a search only to its own
// position. confirmAbsent therefore verifies the records on both sides of key, and the headers of
// the pages that lead there. It cannot tell a page from an older version of itself; only the digest
// of the whole bucket can.
func (v *View) confirmAbsent(name string, key []byte) error {
	bucket := v.tx.Bucket([]byte(name))
	switch {
	case bucket == nil && v.framed(bucketMeta, digestKey(name)) == nil: // no record of this kind has been written
		return nil
	case bucket == nil:
		return corrupt(name, key, "the bucket is missing")
	case bucket.Root() == 0:
		return v.confirmInline(name)
	}

	file, pageSize := mappedFile(v.tx)
	if err := pages.CheckPath(file, pageSize, uint64(bucket.Root()), key); err != nil {
		return fmt.Errorf("bucket %s: %w", name, err)
	}

	c := newCursor(bucket, lookUp, false)
	next, nextValue := c.Seek(key)
	previous, previousValue := c.seekBack(key)
	if (next != nil && bytes.Compare(next, key) < 0) || bytes.Compare(previous, key) > 0 {
		return corrupt(name, key, "the keys around it are out of order")
	}
	if err := verifyKey(name, previous, previousValue); err != nil {
		return err
	}
	return verifyKey(name, next, nextValue)
}

// confirmInline compares a bucket that is too small for a page of its own with its digest.
func (v *View) confirmInline(name string) error {
	written, err := readDigest(v.tx, name)
	if err != nil {
		return err
	}
	var found digest
	c := v.tx.Bucket([]byte(name)).Cursor()
	for key, value := c.First(); key != nil; key, value = c.Next() {
		found.add(key, value)
	}
	if found != written {
		return fmt.Errorf("%w: bucket %s differs from what was written", ErrCorrupt, name)
	}
	return nil
}

// verifyKey verifies the checksum that covers the key of a record, unless key is nil.
func verifyKey(bucket string, key, value []byte) (err error) {
	switch {
	case key == nil:
	case bucket == bucketTask:
		_, err = decodeTaskValue(key, value)
	default:
		_, err = unframe(bucket, key, value)
	}
	return err
}
