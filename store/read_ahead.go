package store

import (
	"unsafe"

	"go.etcd.io/bbolt"

	"github.com/rowlock/rowlock/store/pages"
)

// access declares how a cursor is used, which determines what it reads ahead.
type access uint8

const (
	lookUp      access = iota // a single value; nothing is read ahead
	passRecords               // consecutive chunks of the history, without their payloads
	passValues                // consecutive values
)

// recordsHead is how much of a chunk passRecords requests before it knows the size of the records.
// They fit if three quarters of a full chunk are payloads.
const recordsHead = chunkBytes / 4

// cursor is a bbolt cursor that reads ahead. Its methods must be called under guard.
type cursor struct {
	bolt  *bbolt.Cursor
	ahead pages.Ahead
}

func newCursor(b *bbolt.Bucket, use access, backwards bool) *cursor {
	c := &cursor{bolt: b.Cursor()}
	if use == lookUp {
		return c
	}
	file, pageSize := mappedFile(b.Tx())
	c.ahead = pages.Ahead{
		File:      file,
		PageSize:  pageSize,
		Root:      uint64(b.Root()),
		Backwards: backwards,
	}
	if use == passRecords {
		c.ahead.Head = recordsHead
	}
	return c
}

// mappedFile returns the mapping, which bbolt does not replace while a transaction reads it.
func mappedFile(tx *bbolt.Tx) (file []byte, pageSize int) {
	info := tx.DB().Info()
	return unsafe.Slice((*byte)(unsafe.Add(nil, info.Data)), tx.Size()), info.PageSize
}

func (c *cursor) First() (key, value []byte) { return c.moved(c.bolt.First()) }
func (c *cursor) Last() (key, value []byte)  { return c.moved(c.bolt.Last()) }
func (c *cursor) Next() (key, value []byte)  { return c.moved(c.bolt.Next()) }
func (c *cursor) Prev() (key, value []byte)  { return c.moved(c.bolt.Prev()) }

func (c *cursor) Seek(to []byte) (key, value []byte) {
	c.ahead.Visit(to) // the search reads the leaf's keys, which lie between its values
	return c.moved(c.bolt.Seek(to))
}

func (c *cursor) moved(key, value []byte) ([]byte, []byte) {
	c.ahead.Visit(key)
	return key, value
}

// get returns the value of a key, or nil if it does not exist.
func (c *cursor) get(key []byte) []byte {
	found, value := c.Seek(key)
	if string(found) != string(key) {
		return nil
	}
	return value
}

// seekBack moves to the last key that is at most to.
func (c *cursor) seekBack(to []byte) (key, value []byte) {
	key, value = c.Seek(to)
	switch {
	case key == nil:
		return c.Last()
	case string(key) != string(to):
		return c.Prev()
	}
	return key, value
}

// forEach is like Bucket.ForEach, but reads ahead.
func forEach(b *bbolt.Bucket, use access, fn func(key, value []byte) error) error {
	c := newCursor(b, use, false)
	for key, value := c.First(); key != nil; key, value = c.Next() {
		if err := fn(key, value); err != nil {
			return err
		}
	}
	return nil
}
