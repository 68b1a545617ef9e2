package filter

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"

	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/operators"
)

// maxFloat is the bound up to which a float64 represents every integer exactly.
const maxFloat = 1 << 53

// maxDigits is the smallest number of digits of an integer that a float64 may round.
const maxDigits = len("9007199254740992")

// parsedPayload caches a payload during an evaluation, which may refer to it thousands of times.
type parsedPayload struct {
	value          any
	valid, rounded bool
}

func (s *subject) payload() any {
	if !s.parsed.valid || s.parsed.rounded != s.rounded {
		s.parsed = parsedPayload{value: s.parsePayload(), valid: true, rounded: s.rounded}
	}
	return s.parsed.value
}

// parsePayload decodes the payload, or returns nil if it is not JSON. Numbers become float64,
// except for integers that would be rounded, so that distinct IDs remain distinct.
func (s *subject) parsePayload() any {
	var v any
	if s.rounded || !longNumber(s.task.Payload) {
		if json.Unmarshal(s.task.Payload, &v) != nil {
			return nil
		}
		return v
	}
	d := json.NewDecoder(bytes.NewReader(s.task.Payload))
	d.UseNumber()
	if !json.Valid(s.task.Payload) || d.Decode(&v) != nil {
		return nil
	}
	v, ok := s.numbers(v)
	if !ok {
		return nil
	}
	return v
}

// longNumber reports whether a payload contains a run of maxDigits digits, and so may contain an
// integer that a float64 would round.
func longNumber(payload []byte) bool {
	digits := 0
	for _, c := range payload {
		if c < '0' || c > '9' {
			digits = 0
			continue
		}
		digits++
		if digits >= maxDigits {
			return true
		}
	}
	return false
}

// numbers replaces each json.Number in v with its numeric value. It returns false if a number is
// too large even for a float64.
func (s *subject) numbers(v any) (any, bool) {
	var ok bool
	switch v := v.(type) {
	case json.Number:
		return s.number(v.String())
	case []any:
		for i := range v {
			if v[i], ok = s.numbers(v[i]); !ok {
				return nil, false
			}
		}
	case map[string]any:
		for k := range v {
			if v[k], ok = s.numbers(v[k]); !ok {
				return nil, false
			}
		}
	}
	return v, true
}

func (s *subject) number(text string) (any, bool) {
	if !strings.ContainsAny(text, ".eE") {
		if n, err := strconv.ParseInt(text, 10, 64); err == nil && (n > maxFloat || n < -maxFloat) {
			s.exact = true
			return n, true
		}
		if n, err := strconv.ParseUint(text, 10, 64); err == nil && n > maxFloat {
			s.exact = true
			return n, true
		}
	}
	n, err := strconv.ParseFloat(text, 64)
	return n, err == nil
}

// inPayload reports whether an expression refers to the payload or to a value within it.
func inPayload(e ast.Expr) bool {
	switch e.Kind() {
	case ast.SelectKind:
		return !e.AsSelect().IsTestOnly() && inPayload(e.AsSelect().Operand())
	case ast.CallKind:
		return e.AsCall().FunctionName() == operators.Index && inPayload(e.AsCall().Args()[0])
	}
	return isField(e, payloadField)
}
