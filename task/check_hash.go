package task

import (
	"iter"

	"github.com/rowlock/rowlock/task/internal/statehash"
)

// This part of Check (check.go) covers the cached parts of the state hash, which members compare to
// verify that their states are equal.

// taskHashes checks the cached hashes of the live tasks, and their sum.
func (c *checker) taskHashes() {
	m := c.m
	sum := uint64(0)
	var encoded []byte
	c.each(func(_ slot, rec *record) {
		sum += rec.hash
		if rec.hasFlag(flagNeedsRehash) {
			return
		}
		encoded = m.appendTask(encoded[:0], rec)
		if statehash.Of(uint64(rec.id), encoded) != rec.hash {
			c.report("state hash", rec.id, "its cached hash is wrong")
		}
	})

	if sum != m.hashSum {
		c.report("state hash", 0, "the sum of the task hashes is wrong")
	}
}

// checkHashes checks the cached hashes of all records of one kind, and their sum.
func checkHashes[T statehash.Record[*Machine]](
	c *checker, part string, hashes *hashSum, records iter.Seq[T],
) {
	sum := uint64(0)
	for record := range records {
		cached, current := statehash.Cached(record)
		sum += cached
		if current && record.HashNow(c.m) != cached {
			c.report("state hash", 0, "one of the %s has a wrong cached hash", part)
		}
	}

	if sum != hashes.Cached() {
		c.report("state hash", 0, "the sum of the hashes of the %s is wrong", part)
	}
}
