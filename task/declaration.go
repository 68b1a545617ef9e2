package task

import (
	"strings"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// A Declaration records what a cluster file last stated about a queue, schedule or quota: the
// file's owner, and then a word for each field. It is empty if no file declares the object.
//
//	shop max_running=9hLx0Yl7Qm4A rate=Vb2k7cE1nq0Z
//
// The machine stores a declaration with its object, so that one command changes both. No rule
// interprets it.
type Declaration string

// Owner returns the declaration's first word.
func (d Declaration) Owner() string {
	owner, _, _ := strings.Cut(string(d), " ")
	return owner
}

// appendTag encodes a declaration as a field of a tail, unless it is empty.
func (d Declaration) appendTag(b []byte, tag byte) []byte {
	if d == "" {
		return b
	}
	b = append(b, tag)
	return wire.AppendBytes(b, string(d))
}

// declaration decodes the value that appendTag wrote. It does not alias the input.
func (r *reader) declaration() Declaration {
	text := r.Text()
	if text == "" {
		r.Fail()
	}
	return Declaration(strings.Clone(text))
}
