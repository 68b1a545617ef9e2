package task

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// A conditional write names the state that its author read, and is refused if that has changed. The
// name is an ETag, as in HTTP (RFC 9110, section 13.1.1).
//
// This file has the rule, and the conditions of the commands on queues. Those on schedules are in
// schedule_etag.go. For a document, the API applies the rule to the revision that it has read, and
// makes PutDocument require that revision.

// An ETag is a digest of everything that a write can change in an object. It is computed and never
// stored, so restarts, restores and deletions cannot make it wrong.
type ETag uint64

// Special values, which no digest has.
const (
	// AnyETag makes a write unconditional.
	AnyETag ETag = 0
	// NoETag is the tag of a missing object, and of a queue without settings.
	NoETag ETag = 1
)

// ETagOf returns the tag of an object's encoding.
func ETagOf(encoded []byte) ETag {
	sum := sha256.Sum256(encoded)
	return max(ETag(binary.BigEndian.Uint64(sum[:])), NoETag+1)
}

// Matches reports whether an object with the tag current meets the condition t.
func (t ETag) Matches(current ETag) bool { return t == AnyETag || t == current }

// Refuses reports whether a write with the condition t would overwrite a change that its author has
// not seen. current is the object's tag, and result is its tag after the write. A write that changes
// nothing, such as the retry of one that succeeded, overwrites nothing.
func (t ETag) Refuses(current, result ETag) bool {
	return !t.Matches(current) && result != current
}

// Refusal returns the code of a write that the condition t refuses.
func (t ETag) Refusal() Code {
	if t == NoETag {
		return AlreadyExists
	}
	return DocumentChanged
}

// level returns the lowest feature level that supports the condition t.
func (t ETag) level() uint32 {
	if t != AnyETag {
		return LevelETags
	}
	return BaseLevel
}

// tagIf is the tag of the condition in the tail of a command.
const tagIf = 1

// appendTag encodes a command's condition, if it has one.
func (t ETag) appendTag(b []byte) []byte {
	if t == AnyETag {
		return b
	}
	b = append(b, tagIf)
	return wire.AppendUint(b, uint64(t))
}

// readTag decodes the output of appendTag, and fails for any other tag.
func (t *ETag) readTag(tag byte, r *reader) {
	*t = ETag(r.Uint())
	if tag != tagIf || *t == AnyETag {
		r.Fail()
	}
}

// ETag returns the tag of a queue that has these settings.
func (s *QueueSettings) ETag() ETag {
	if s.isUnset() {
		return NoETag
	}
	b := s.append(nil)
	b = s.appendTags(b)
	return ETagOf(b)
}

// Overwrites reports whether the command's condition refuses it for a queue with these settings.
func (c *SetQueue) Overwrites(current QueueSettings) bool {
	if c.If == AnyETag {
		return false
	}
	result := current
	c.CopyTo(&result)
	return c.If.Refuses(current.ETag(), result.ETag())
}

func (c *SetQueue) appendTags(b []byte) []byte  { return c.If.appendTag(b) }
func (c *SetQueue) readTag(tag byte, r *reader) { c.If.readTag(tag, r) }

func (c *DeleteQueue) level() uint32               { return c.If.level() }
func (c *DeleteQueue) appendTags(b []byte) []byte  { return c.If.appendTag(b) }
func (c *DeleteQueue) readTag(tag byte, r *reader) { c.If.readTag(tag, r) }
