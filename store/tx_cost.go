package store

import (
	"bytes"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/task"
)

// txCost estimates the memory of a write transaction. bbolt holds every changed page in memory
// until the commit, and a page has at least two values however large they are. Changing or deleting
// a key therefore also copies its neighbors.
type txCost struct {
	limit, bytes int
	copied       map[bucketKey]int // sizes of the large values in changed pages
}

const (
	// pageNeighbors is how many values on each side of a key can share a page with it, if they are
	// large.
	pageNeighbors = 3
	// smallValue is the size up to which a neighbor does not make its page larger than usual.
	smallValue = statePage / 4
)

// hasLargeValues reports whether a bucket holds values that the state machine does not keep in
// memory. Only changes to those buckets are counted. The state machine bounds the others by their
// number, and looking at their neighbors would slow down every checkpoint.
func hasLargeValues(bucket string) bool {
	return bucket == bucketPayload || bucket == bucketHistory || bucket == bucketOf(task.KindJournalValue) ||
		bucket == bucketOf(task.KindParent)
}

func (c *txCost) full() bool { return c.bytes >= c.limit }

func (c *txCost) reset() {
	c.bytes = 0
	c.copied = nil
}

// change counts a change of key to value, which is nil for a deletion. It must precede the change.
// c may be nil.
func (c *txCost) change(b *bbolt.Cursor, bucket string, key, value []byte) {
	if c == nil {
		return
	}
	k, v := b.Seek(key)
	if bytes.Equal(k, key) {
		k, v = b.Next()
	}
	for i := 0; i < pageNeighbors && k != nil; i++ {
		c.copies(bucket, k, v)
		k, v = b.Next()
	}
	b.Seek(key)
	k, v = b.Prev()
	for i := 0; i < pageNeighbors && k != nil; i++ {
		c.copies(bucket, k, v)
		k, v = b.Prev()
	}
	c.copies(bucket, key, value)
	c.bytes += len(value) // the transaction also references the value itself
}

// copies records that a changed page has the given value under key.
func (c *txCost) copies(bucket string, key, value []byte) {
	if len(value) <= smallValue {
		if n, ok := c.copied[bucketKey{bucket, string(key)}]; ok {
			c.bytes -= n
			delete(c.copied, bucketKey{bucket, string(key)})
		}
		return
	}
	if c.copied == nil {
		c.copied = map[bucketKey]int{}
	}
	k := bucketKey{bucket, string(key)}
	c.bytes += len(value) - c.copied[k]
	c.copied[k] = len(value)
}
