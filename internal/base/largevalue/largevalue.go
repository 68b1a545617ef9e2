// Package largevalue has what the servers, the SDK and the command line know about values that
// exceed the size limit. A codec can store such a value elsewhere, and leave a reference in its place.
// docs/INTERNALS.md specifies the format, and examples/largevalues has the codec.
package largevalue

import (
	"bytes"
	"errors"
)

// Guide is the URL of the guide to large values. Size errors end with it. 'make version' keeps it
// current.
const Guide = "https://github.com/rowlock/rowlock/blob/v0.13.0/docs/guides/large-values.md"

const (
	// mark starts a reference. It is the mark of encrypted data with version 2, so workers that
	// predate references postpone the task.
	mark = "\xf5rowlock\x02"
	// nameBytes is the length of the object's name, with which a reference ends.
	nameBytes = 64
)

// ErrNoCodec means that a program has received a reference, and lacks the codec that resolves it.
var ErrNoCodec = errors.New("it is stored elsewhere, and this program lacks the codec that reads it: see " + Guide)

// IsReference reports whether data stands for a value that is stored elsewhere.
func IsReference(data []byte) bool { return bytes.HasPrefix(data, []byte(mark)) }

// Name returns the name of the object that a reference stands for. It is empty if the reference is
// truncated.
func Name(reference []byte) string {
	if len(reference) < len(mark)+nameBytes {
		return ""
	}
	return string(reference[len(reference)-nameBytes:])
}
