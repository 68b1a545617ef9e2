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

// This file evaluates conditions on a single payload value directly from the payload's bytes,
// without decoding the whole document.

// payloadKeys returns the path of keys in an expression such as payload.user["tier"]. It returns
// false for other expressions.
func payloadKeys(e ast.Expr) (keys []string, ok bool) {
	switch e.Kind() {
	case ast.IdentKind:
		return nil, isField(e, payloadField)
	case ast.SelectKind:
		s := e.AsSelect()
		keys, ok = payloadKeys(s.Operand())
		return append(keys, s.FieldName()), ok && !s.IsTestOnly()
	case ast.CallKind:
		c := e.AsCall()
		if c.FunctionName() != operators.Index || len(c.Args()) != 2 {
			return nil, false
		}
		key, isText := constant(c.Args()[1]).(types.String)
		keys, ok = payloadKeys(c.Args()[0])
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
	equality := holds(1) == holds(-1) // == or !=, which accept operands of different types
	return p.payloadIs(a, func(value []byte) verdict {
		order, ok := compareJSON(value, with)
		switch {
		case ok && (equality || with != types.NullValue):
			return verdictOf(holds(order))
		case equality:
			return verdictOf(holds(1))
		}
		return invalid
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
		b, ok := with.(types.Bool)
		is := types.Bool(value[0] == 't')
		if is == b {
			return 0, ok
		}
		if b {
			return -1, ok
		}
		return 1, ok
	case 'n':
		return 0, with == types.NullValue
	case '{', '[':
		return 0, false
	}
	n, err := strconv.ParseFloat(string(value), 64)
	compared, ok := types.Double(n).Compare(with).(types.Int)
	return int(compared), ok && err == nil
}

// payloadHas compiles a test for the presence of a key, such as has(payload.user.tier).
func (p *compiler) payloadHas(s ast.SelectExpr) condition {
	return p.payloadIs(s.Operand(), func(object []byte) verdict {
		switch object[0] {
		case '{':
			return verdictOf(member(object, s.FieldName()) != nil)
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
		return verdictOf(holds(string(unquoted(value))))
	})
}

// payloadIn returns a condition that holds if a payload value is one of the given strings.
func (p *compiler) payloadIn(e ast.Expr, texts []string) condition {
	return p.payloadIs(e, func(value []byte) verdict {
		return verdictOf(value[0] == '"' && slices.Contains(texts, string(unquoted(value))))
	})
}

func unquoted(text []byte) []byte { return text[1 : len(text)-1] }

// value returns the encoded payload value at a path of keys. found is yes if the value exists,
// invalid if it does not, and undecided if the payload needs a full JSON decoder.
func (s *subject) value(keys []string) (value []byte, found verdict) {
	if s.form == no {
		s.form = formOf(s.task.Payload)
	}
	if s.form != yes {
		return nil, s.form
	}
	from := skipSpace(s.task.Payload, 0)
	value = s.task.Payload[from:valueEnd(s.task.Payload, from)]
	if value[0] == 'n' {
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
	isText := false
	isWide := false
	digits := 0
	for _, c := range payload {
		switch {
		case c == '\\':
			return undecided
		case c == '"':
			isText = !isText
			digits = 0
		case isText:
			isWide = isWide || c >= utf8.RuneSelf
		case '0' <= c && c <= '9':
			digits++
			if digits == maxDigits {
				return undecided
			}
		case c|0x20 == 'e' && digits > 0: // an exponent may overflow a float64
			return undecided
		default:
			digits = 0
		}
	}
	switch {
	case isWide && !utf8.Valid(payload):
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
		name := object[i+1 : valueEnd(object, i)-1]
		colon := skipSpace(object, i+len(name)+2)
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
		return i + 2 + bytes.IndexByte(b[i+1:], '"')
	case '{', '[':
		for depth := 0; ; i++ {
			switch b[i] {
			case '"':
				i = valueEnd(b, i) - 1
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
	for ; i < len(b); i++ {
		switch b[i] {
		case ',', ']', '}', ' ', '\n', '\t', '\r':
			return i
		}
	}
	return i
}
