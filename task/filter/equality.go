package filter

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
	"unicode/utf8"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
)

// This file rejects tasks by their stored bytes. A task can satisfy an equality with a string only
// if those bytes contain the string, and looking for it is much faster than decoding the task.

// keyFields are the keys that a task's record stores verbatim.
var keyFields = []string{"fair_key", "unique_key", "singleton_key", "sticky_key"}

// equality returns the operands of a term that tests something for equality with a string constant.
func equality(e ast.Expr) (operand ast.Expr, text string, ok bool) {
	if e.Kind() != ast.CallKind || e.AsCall().FunctionName() != operators.Equals {
		return nil, "", false
	}
	args := e.AsCall().Args()
	for i, arg := range args {
		if text, ok := constant(arg).(types.String); ok {
			return args[len(args)-1-i], string(text), true
		}
	}
	return nil, "", false
}

// storedForm returns the bytes that a task's record must contain to satisfy an equality on a label
// or key, or nil for other terms. A record omits an empty key.
func storedForm(e ast.Expr) []byte {
	operand, text, ok := equality(e)
	if !ok || text == "" {
		return nil
	}
	if key, ok := labelKey(operand); ok {
		return appendStored(appendStored(nil, key), text)
	}
	if operand.Kind() == ast.IdentKind && slices.Contains(keyFields, operand.AsIdent()) {
		return appendStored(nil, text)
	}
	return nil
}

// appendStored encodes a string as package task does, with its length first.
func appendStored(b []byte, text string) []byte {
	b = binary.AppendUvarint(b, uint64(len(text)))
	return append(b, text...)
}

// quotedText is a string between double quotes, without escape sequences.
type quotedText []byte

// quotedForm returns the string that a payload must contain to satisfy an equality on one of its
// values, or nil for other terms.
func quotedForm(e ast.Expr) quotedText {
	operand, text, ok := equality(e)
	// A decoder turns any invalid UTF-8 into RuneError, which the payload then does not contain.
	if !ok || !inPayload(operand) || strings.ContainsRune(text, utf8.RuneError) {
		return nil
	}
	return quotedText(`"` + text + `"`)
}

// in reports whether a payload contains q, once its escape sequences are decoded.
func (q quotedText) in(payload []byte, s *subject) bool {
	if bytes.IndexByte(payload, '\\') >= 0 {
		s.document = appendUnescaped(s.document[:0], payload)
		payload = s.document
	}
	// A search is fastest if its first byte is rare, and JSON is full of quotes.
	return bytes.Contains(payload, q[1:]) && bytes.Contains(payload, q)
}

func (q quotedText) condition(s *subject) verdict { return verdictOf(q.in(s.task.Payload, s)) }

// Prefilters returns the functions that report whether a finished task may match, given its stored
// bytes. A function is nil if it could reject no task.
func (j *Judge) Prefilters() (byRecord func(record []byte) bool, byPayload func(record, payload []byte) bool) {
	if len(j.filter.conditions.inRecord) > 0 {
		byRecord = j.recordMayMatch
	}
	if len(j.filter.conditions.quoted) > 0 || j.Sifts() {
		byPayload = j.payloadMayMatch
	}
	return byRecord, byPayload
}

func (j *Judge) recordMayMatch(record []byte) bool {
	for _, stored := range j.filter.conditions.inRecord {
		if !bytes.Contains(record, stored) {
			return false
		}
	}
	return true
}

func (j *Judge) payloadMayMatch(record, payload []byte) bool {
	for _, text := range j.filter.conditions.quoted {
		if !text.in(payload, &j.subject) {
			return false
		}
	}
	return !j.Sifts() || j.MayEncoded("", "", record, payload)
}
