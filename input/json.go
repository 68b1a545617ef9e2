package input

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"
)

// ErrCutOff means that a JSON value is truncated.
var ErrCutOff = errors.New("incomplete JSON: unexpected end of input")

// JSONError describes a syntax error in JSON text and its position.
type JSONError struct {
	Line      int // 1-based line number, or 0 if the text has only one line
	Character int // 1-based position in the line
	Problem   string
}

func (e *JSONError) Error() string {
	if e.Line == 0 {
		return fmt.Sprintf("%s, at character %d", e.Problem, e.Character)
	}
	return fmt.Sprintf("%s, at line %d, character %d", e.Problem, e.Line, e.Character)
}

// jsonError returns a JSONError for the byte offset at.
func jsonError(b []byte, at int, problem string) error {
	e := &JSONError{Character: 1 + utf8.RuneCount(b[bytes.LastIndexByte(b[:at], '\n')+1:at]), Problem: problem}
	if bytes.Contains(b, []byte("\n")) {
		e.Line = 1 + bytes.Count(b[:at], []byte("\n"))
	}
	return e
}

// CheckJSON checks that b is exactly one JSON value in UTF-8. Its errors give the position and the
// likely cause.
func CheckJSON(b []byte) error {
	if err := CheckText(b); err != nil {
		return jsonError(b, firstInvalidByte(b), err.Error())
	}
	if json.Valid(b) {
		return nil
	}
	// The offset of a json.SyntaxError can be inside the character that is wrong.
	err := jsonv2.Unmarshal(b, new(jsontext.Value), json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false))
	syntax, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok {
		return err
	}
	at := int(syntax.ByteOffset)
	switch {
	case strings.Contains(syntax.Err.Error(), "max depth"):
		return errors.New("the JSON is nested too deeply: at most 10000 levels")
	case errors.Is(err, io.ErrUnexpectedEOF):
		return ErrCutOff
	case strings.Contains(syntax.Err.Error(), "after top-level value"):
		return jsonError(b, at, "unexpected data after the JSON value: "+jsonHint(b, at))
	}
	return jsonError(b, at, "not JSON: "+jsonHint(b, at))
}

// jsonHint describes the likely cause of a syntax error at the byte offset at.
func jsonHint(b []byte, at int) string {
	r, _ := utf8.DecodeRune(b[at:])
	before := bytes.TrimRight(b[:at], " \t\r\n")
	switch {
	case strings.ContainsRune("“”„‟«»‘’", r):
		return fmt.Sprintf(`%c is a typographic quote: write "`, r)
	case r == '\'':
		return `strings and names require double quotes: "`
	case r == '/' || r == '#':
		return "JSON does not allow comments"
	case (r == '}' || r == ']') && bytes.HasSuffix(before, []byte(",")):
		return fmt.Sprintf("a comma before the %c", r)
	case r == 'N' || r == 'T' || r == 'F' || r == 'I':
		return "want true, false, null or a finite number"
	}
	if at == 0 {
		return fmt.Sprintf(`it begins with %c: want a value such as {"a": 1}`, r)
	}
	last := rune(0)
	if len(before) > 0 {
		last = rune(before[len(before)-1])
	}
	switch {
	case strings.ContainsRune(`"{[`, r) && strings.ContainsRune(`"}]0123456789el`, last):
		return fmt.Sprintf("a comma is missing before the %c", r)
	case unicode.IsLetter(r):
		return fmt.Sprintf("%c: strings and names require double quotes", r)
	}
	return fmt.Sprintf("unexpected %q", r)
}
