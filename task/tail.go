package task

// This file defines how the encoding of a command (in the log) or a record (in the state file)
// gains a field. A released encoding cannot change: old logs must still replay, and members of
// different versions read the same entries during an upgrade.
//
// A new field therefore goes into a tail, a sequence of optional fields that runs to the end of the
// input:
//
//	released fields | tag (1 byte) | value | tag (1 byte) | value | ...
//
// A field that is not set is omitted, so a command or record without new fields keeps its released
// bytes. The tag determines how its value is encoded. A decoder rejects a tag that it does not
// know, because a member that ignored a field would diverge from the others. A field may thus be
// set only from the feature level that introduces it (level.go).
//
// Where the tail goes:
//
//   - A command implements tailed. Many released encodings end with untagged optional fields, which
//     a decoder could not tell from a tail. AppendCommand therefore stores the tail outside the
//     command's length-prefixed frame; see opTail.
//   - A field of a list element is in the tail of its command, with the element's index.
//     ImportTasks.appendTags is a short example.
//   - SetQueue and the records of tasks, queues, batches and the counters already end with a tail.
//     Any other record gets one with its next record version, as queueVersionTagged shows.
//   - A NewTask, which many commands contain, has no tail. It starts with a bit mask of the
//     fields that are present, and a new field takes a new bit.
//
// Some released encodings signal a field by a zero byte or a high bit. They stay as they are, and
// no new field may do so.

// tailed is a command or record with a tail.
type tailed interface {
	// appendTags appends the fields that are set, in a fixed order. Tags start at 1 and are never
	// reassigned.
	appendTags(b []byte) []byte
	// readTag reads the value of one field. It fails the reader if the tag is unknown.
	readTag(tag byte, r *reader)
}

// tail reads the rest of the input as the tail of t. A failure discards the remaining input, which
// ends the loop. The caller learns of it from reader.done.
func (r *reader) tail(t tailed) {
	for r.Len() > 0 {
		t.readTag(r.Byte(), r)
	}
}
