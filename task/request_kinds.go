package task

import (
	"github.com/cespare/xxhash/v2"
	"github.com/rowlock/rowlock/task/internal/wire"
)

// A request ID that was used for tasks of some kinds must not answer a request for others, which
// would then never run. A request that creates tasks therefore carries a digest of their kinds,
// which is recorded with its response. Payloads are not compared, because those of a retry may
// differ, for example by a timestamp.

// KindDigest identifies the kinds of a request's tasks, in any order. The zero value stands for
// unknown kinds, and matches every digest.
type KindDigest uint64

// Add returns the digest with one more task of the given kind. It is part of the on-disk formats.
func (k KindDigest) Add(kind string) KindDigest {
	return max(k+kindDigestOf(kind), 1)
}

// kindDigestOf returns what one task of a kind adds to a digest.
func kindDigestOf(kind string) KindDigest { return KindDigest(xxhash.Sum64String(kind)) }

// KindsOf returns the digest of the tasks that a command enqueues, now or as callbacks.
func KindsOf(cmd Command) (kinds KindDigest) {
	eachNewTask(cmd, func(t *NewTask) { kinds = kinds.Add(t.Kind) })
	return kinds
}

// contradicts reports whether both digests are known, and differ.
func (k KindDigest) contradicts(other KindDigest) bool { return k != 0 && other != 0 && k != other }

// tagKinds is the only tag in the tails of the records of responses, and the first in those of
// Request and of unique windows.
const tagKinds = 1

// tagRenames is the second tag in the tail of a Request.
const tagRenames = 2

// kindsVersion is the version of the record of a response or a unique window that has a tail.
const kindsVersion = 2

// recordVersion returns the version of a record that ends with the digest.
func (k KindDigest) recordVersion() byte {
	if k == 0 {
		return recordVersion
	}
	return kindsVersion
}

func (k *KindDigest) appendTags(b []byte) []byte {
	if *k == 0 {
		return b
	}
	b = append(b, tagKinds)
	return wire.AppendUint(b, uint64(*k))
}

func (k *KindDigest) readTag(tag byte, r *reader) {
	*k = KindDigest(r.Uint())
	if tag != tagKinds || *k == 0 {
		r.Fail()
	}
}

// kinds reads the tail of a record with the given version, and checks that the version is right.
func (r *reader) kinds(version byte) (k KindDigest) {
	r.tail(&k)
	if version != k.recordVersion() {
		r.Fail()
	}
	return k
}

func (c *Request) appendTags(b []byte) []byte {
	b = c.Kinds.appendTags(b)
	if len(c.Renames) > 0 {
		b = append(b, tagRenames)
		b = c.Renames.append(b)
	}
	return b
}

func (c *Request) readTag(tag byte, r *reader) {
	if tag == tagRenames {
		c.Renames = r.renames()
	} else {
		c.Kinds.readTag(tag, r)
	}
}

func (c *Request) level() uint32 {
	if len(c.Renames) > 0 {
		return levelFormerKinds
	}
	return BaseLevel
}
