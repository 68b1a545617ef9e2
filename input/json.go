package input

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"
)

// ErrCutOff means that a JSON value is truncated.
var ErrCutOff = errors.New("incomplete JSON: unexpected end of input")

const (
	// maxJSONDepth is the deepest nesting that encoding/json accepts.
	maxJSONDepth = 10_000
	// jsonSpace has the characters that JSON allows between tokens.
	jsonSpace = " \t\r\n"
)

// JSONError describes a syntax error in JSON text and its position.
type JSONError struct {
	Line      int // 1-based line number, or 0 if the text has only one line
	Character int // 1-based position in the line
	Problem   string
	Malformed bool // the problem is in the value, not in its encoding or in what follows it
}

func (e *JSONError) Error() string {
	if e.Malformed {
		return "not JSON: " + e.Detail()
	}
	return e.Detail()
}

// Detail returns the problem and its position, for a message that already says that the text is not
// JSON.
func (e *JSONError) Detail() string {
	if e.Line == 0 {
		return fmt.Sprintf("%s, at character %d", e.Problem, e.Character)
	}
	return fmt.Sprintf("%s, at line %d, character %d", e.Problem, e.Line, e.Character)
}

// jsonError returns a JSONError for the byte offset at.
func jsonError(b []byte, at int, problem string) *JSONError {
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
	decoder := jsontext.NewDecoder(bytes.NewBuffer(b), json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false))
	_, err := decoder.ReadValue()
	if err == nil {
		at := len(b) - len(bytes.TrimLeft(b[decoder.InputOffset():], jsonSpace))
		return jsonError(b, at, "unexpected data after the JSON value: "+jsonHint(b, at))
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return ErrCutOff
	}
	syntax, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok {
		return err
	}

	at := int(syntax.ByteOffset)
	depth := strings.Count(string(syntax.JSONPointer), "/")
	if depth >= maxJSONDepth && bytes.IndexAny(b[at:], "[{") == 0 {
		return fmt.Errorf("the JSON is nested too deeply: at most %d levels", maxJSONDepth)
	}
	malformed := jsonError(b, at, jsonHint(b, at))
	malformed.Malformed = true
	return malformed
}

// jsonHint describes the likely cause of a syntax error at the byte offset at.
func jsonHint(b []byte, at int) string {
	r, _ := utf8.DecodeRune(b[at:])
	before := bytes.TrimRight(b[:at], jsonSpace)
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
