package filter

import (
	"bytes"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
)

// This file compiles the conditions (condition.go) on a single value in a JSON payload, such as
// payload.user.tier == "gold". They read the value directly from the payload's bytes, without
// decoding the whole document.
//
// That works only for a payload that formOf has accepted: valid JSON without escape sequences, and
// without numbers that a float64 might not hold. For other JSON the condition is undecided, and CEL
// evaluates the decoded payload (payload.go).
//
// Invariant: member and valueEnd, which scan the JSON, are called only for accepted payloads. They
// therefore do not check the syntax, and a string always ends at the next quote.
//
// A condition is a Go function that evaluates part of a filter for a subject, the task under
// evaluation. Its verdict is yes, no, invalid if the evaluation fails, or undecided.

// payloadKeys returns the path of keys in an expression such as payload.user["tier"]. It returns
// false for other expressions.
func payloadKeys(e ast.Expr) (keys []string, ok bool) {
	switch e.Kind() {
	case ast.IdentKind:
		return nil, isField(e, payloadField)

	case ast.SelectKind: // parent.key
		selection := e.AsSelect()
		keys, ok = payloadKeys(selection.Operand())
		return append(keys, selection.FieldName()), ok && !selection.IsTestOnly()

	case ast.CallKind: // parent["key"]
		args := e.AsCall().Args()
		if e.AsCall().FunctionName() != operators.Index || len(args) != 2 {
			return nil, false
		}
		key, isText := constant(args[1]).(types.String)
		keys, ok = payloadKeys(args[0])
		return append(keys, string(key)), ok && isText
	}
	return nil, false
}

// payloadIs returns a condition that applies holds to the payload value that e refers to. It
// returns nil if e is not such a reference.
func (p *compiler) payloadIs(e ast.Expr, holds func(value []byte) verdict) condition {
	keys, ok := payloadKeys(e)
	if !ok || !p.useField(payloadField) {
		return nil
	}
	return func(s *subject) verdict {
		value, found := s.value(keys)
		if found != yes {
			return found
		}
		return holds(value)
	}
}

// payloadComparison compiles a comparison of a payload value with a constant.
func (p *compiler) payloadComparison(a, b ast.Expr, holds func(order int) bool) condition {
	with := constant(b)
	switch with.(type) {
	case types.String, types.Int, types.Uint, types.Double, types.Bool, types.Null:
	default:
		return nil
	}

	// Only == and != treat "less" and "greater" alike. Unlike the other operators, they accept null
	// and operands of different types.
	const less, greater = -1, 1
	testsEquality := holds(greater) == holds(less)
	return p.payloadIs(a, func(value []byte) verdict {
		order, ok := compareJSON(value, with)
		switch {
		case testsEquality && !ok: // values of different types are unequal
			return verdictOf(holds(greater))
		case testsEquality:
			return verdictOf(holds(order))
		case !ok || with == types.NullValue:
			return invalid
		}
		return verdictOf(holds(order))
	})
}

// compareJSON compares a JSON value without escape sequences to a constant. It returns false if
// they are not comparable.
func compareJSON(value []byte, with ref.Val) (order int, ok bool) {
	switch value[0] {
	case '"':
		text, ok := with.(types.String)
		return strings.Compare(string(unquoted(value)), string(text)), ok
	case 't', 'f':
		other, ok := with.(types.Bool)
		return compareBools(value[0] == 't', bool(other)), ok
	case 'n':
		return 0, with == types.NullValue
	case '{', '[':
		return 0, false
	}

	number, err := strconv.ParseFloat(string(value), 64)
	compared, ok := types.Double(number).Compare(with).(types.Int)
	return int(compared), ok && err == nil
}

// compareBools orders false before true.
func compareBools(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// payloadHas compiles a test for the presence of a key, such as has(payload.user.tier).
func (p *compiler) payloadHas(selection ast.SelectExpr) condition {
	return p.payloadIs(selection.Operand(), func(parent []byte) verdict {
		switch parent[0] {
		case '{':
			return verdictOf(member(parent, selection.FieldName()) != nil)
		case '[':
			return invalid
		}
		return no
	})
}

// payloadSearch returns a condition that applies holds to a string in the payload.
func (p *compiler) payloadSearch(e ast.Expr, holds func(text string) bool) condition {
	return p.payloadIs(e, func(value []byte) verdict {
		if value[0] != '"' {
			return invalid
		}
		text := string(unquoted(value))
		return verdictOf(holds(text))
	})
}

// payloadIn returns a condition that holds if a payload value is one of the given strings.
func (p *compiler) payloadIn(e ast.Expr, texts []string) condition {
	return p.payloadIs(e, func(value []byte) verdict {
		if value[0] != '"' {
			return no
		}
		text := string(unquoted(value))
		return verdictOf(slices.Contains(texts, text))
	})
}

// unquoted returns the contents of a JSON string without escape sequences.
func unquoted(text []byte) []byte { return text[1 : len(text)-1] }

// value returns the encoded payload value at a path of keys. found is yes if the value exists,
// invalid if it does not, and undecided if the payload needs a full JSON decoder.
func (s *subject) value(keys []string) (value []byte, found verdict) {
	payload := s.task.Payload
	if s.form == no { // it has not been computed for this task yet
		s.form = formOf(payload)
	}
	if s.form != yes {
		return nil, s.form
	}

	from := skipSpace(payload, 0)
	to := valueEnd(payload, from)
	value = payload[from:to]
	if value[0] == 'n' { // a payload of null counts as missing, as it does in subject.ResolveName
		return nil, invalid
	}

	for _, key := range keys {
		if value[0] != '{' {
			return nil, invalid
		}
		value = member(value, key)
		if value == nil {
			return nil, invalid
		}
	}
	return value, yes
}

// formOf classifies a payload. It returns yes for JSON that can be read in place: its strings need
// no decoding, and its numbers fit a float64. It returns undecided if the payload needs a full
// decoder, even to validate it, and invalid if it is not JSON.
func formOf(payload []byte) verdict {
	inString := false
	hasNonASCII := false
	digits := 0 // the length of the current run of digits
	for _, c := range payload {
		switch {
		case c == '\\':
			return undecided
		case c == '"':
			inString = !inString
			digits = 0
		case inString:
			hasNonASCII = hasNonASCII || c >= utf8.RuneSelf
		case '0' <= c && c <= '9':
			digits++
			if digits == maxDigits {
				return undecided
			}
		case c|lowerCaseBit == 'e' && digits > 0: // an exponent may overflow a float64
			return undecided
		default:
			digits = 0
		}
	}

	switch {
	case hasNonASCII && !utf8.Valid(payload): // a decoder replaces the invalid bytes
		return undecided
	case !json.Valid(payload):
		return invalid
	}
	return yes
}

// member returns the value of a key in an object, or nil if the key is absent. If the key is
// repeated, the last value wins, as in encoding/json. The object must be valid JSON without
// backslashes.
func member(object []byte, key string) (value []byte) {
	for i := skipSpace(object, 1); object[i] != '}'; {
		nameEnd := valueEnd(object, i)
		name := unquoted(object[i:nameEnd])
		colon := skipSpace(object, nameEnd)
		from := skipSpace(object, colon+1)
		to := valueEnd(object, from)
		if string(name) == key {
			value = object[from:to]
		}

		i = skipSpace(object, to)
		if object[i] == ',' {
			i = skipSpace(object, i+1)
		}
	}
	return value
}

// skipSpace returns the index of the first byte at or after i that is not white space.
func skipSpace(b []byte, i int) int {
	for i < len(b) && (b[i] == ' ' || b[i] == '\n' || b[i] == '\t' || b[i] == '\r') {
		i++
	}
	return i
}

// valueEnd returns the index just past the JSON value that begins at i.
func valueEnd(b []byte, i int) int {
	switch b[i] {
	case '"':
		return stringEnd(b, i)
	case '{', '[':
		return containerEnd(b, i)
	}

	// A number, true, false or null ends at the next delimiter.
	for ; i < len(b); i++ {
		switch b[i] {
		case ',', ']', '}', ' ', '\n', '\t', '\r':
			return i
		}
	}
	return i
}

// stringEnd is valueEnd for a string.
func stringEnd(b []byte, i int) int {
	contents := i + 1
	closingQuote := contents + bytes.IndexByte(b[contents:], '"')
	return closingQuote + 1
}

// containerEnd is valueEnd for an object or array.
func containerEnd(b []byte, i int) int {
	for depth := 0; ; i++ {
		switch b[i] {
		case '"':
			i = stringEnd(b, i) - 1 // brackets in a string do not count
		case '{', '[':
			depth++
		case '}', ']':
			depth--
			if depth == 0 {
				return i + 1
			}
		}
	}
}
