package task

// A new field of a command or record goes into its tail: a sequence of optional fields, each a tag
// byte followed by a value. A field that is not set is omitted, so a value without new fields keeps
// its released encoding. A decoder rejects a tag that it does not know, so a field may be set only
// from the feature level that introduces it.
//
// Where the tail goes:
//
//   - A command implements tailed. Many released encodings end with untagged optional fields, so
//     AppendCommand stores the tail outside the command's own frame; see opTail.
//   - A field of a list element, such as an Outcome, is in the tail of its command, with the
//     element's index.
//   - SetQueue and the records of tasks, queues, batches and the counters already end with a tail.
//     Any other record gets one with its next record version, as taggedQueue shows.
//   - A NewTask, which many commands contain, has its tags in front as presence bits.
//
// Some released encodings signal a field by a zero byte or a high bit. They stay as they are, and
// no new field may do so.

// tailed is a value with a tail.
type tailed interface {
	// appendTags appends the fields that are set, in a fixed order. Tags start at 1 and are never
	// reassigned.
	appendTags(b []byte) []byte
	// readTag reads the value of one field. It fails the reader if the tag is unknown.
	readTag(tag byte, r *reader)
}

// tail reads the rest of the input as the tail of t.
func (r *reader) tail(t tailed) {
	for len(r.b) > 0 {
		t.readTag(r.byte(), r)
	}
}
