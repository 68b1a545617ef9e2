package input

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/rowlock/rowlock/internal/base/excerpt"
)

var errZeroBytes = errors.New("it contains NUL bytes and may be UTF-16 without a byte order mark: save it as UTF-8")

// LineError is an error in one line of a text.
type LineError struct {
	Line int // 1-based
	Err  error
}

func (e *LineError) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Err) }

// Unwrap returns the underlying error.
func (e *LineError) Unwrap() error { return e.Err }

// NewReader returns a reader that removes a leading byte order mark and, if the mark indicates
// UTF-16, converts the text to UTF-8. Input without a mark is passed through unchanged.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}

// Convert returns a copy of b, converted as by NewReader.
func Convert(b []byte) ([]byte, error) {
	b, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), b)
	return b, err
}

// Text converts b to UTF-8 without a byte order mark. If b is not valid text, it returns a LineError.
func Text(b []byte) ([]byte, error) {
	b, err := Convert(b)
	if err != nil {
		return nil, err
	}
	if err := CheckText(b); err != nil {
		return nil, &LineError{Line: 1 + bytes.Count(b[:firstInvalidByte(b)], []byte("\n")), Err: err}
	}
	return b, nil
}

// Word is like Text for a single value, such as a token or a path. It also trims the result.
func Word(b []byte) (string, error) {
	text, err := Text(b)
	if err != nil {
		return "", err
	}
	return Trim(string(text)), nil
}

// Trim removes white space, zero-width spaces and byte order marks from both ends of s.
func Trim(s string) string {
	return strings.TrimFunc(s, func(r rune) bool {
		return r == '\ufeff' || r == '\u200b' || strings.ContainsRune(" \t\r\n\v\f\u00a0", r)
	})
}

// CheckText returns a descriptive error unless b is valid UTF-8 without NUL bytes.
func CheckText(b []byte) error {
	at := firstInvalidByte(b)
	switch {
	case at == len(b):
		return nil
	case b[at] == 0:
		return errZeroBytes
	}
	lineStart := 1 + bytes.LastIndexByte(b[:at], '\n')
	before := excerpt.Tail(b[lineStart:at], 12)
	where := ""
	if len(before) > 0 {
		where = fmt.Sprintf(" after %q", before)
	}
	return fmt.Errorf("not UTF-8: the byte 0x%X%s belongs to another encoding, such as Windows-1252: save it as UTF-8", b[at], where)
}

// firstInvalidByte returns the index of the first NUL or invalid UTF-8 byte, or len(b) if there is
// none.
func firstInvalidByte(b []byte) int {
	end := bytes.IndexByte(b, 0)
	if end < 0 {
		end = len(b)
	}
	if utf8.Valid(b[:end]) {
		return end
	}
	for i := 0; i < end; {
		r, n := utf8.DecodeRune(b[i:end])
		if r == utf8.RuneError && n <= 1 {
			return i
		}
		i += n
	}
	return end
}

// Lines calls fn with each non-empty line, trimmed of white space, and stops at the first error.
// Lines can end with LF, CRLF or CR. Lines returns a LineError for a line that is not valid text or
// is longer than longest bytes.
func Lines(r io.Reader, longest int, fn func(number int, line []byte) error) error {
	scanner := bufio.NewScanner(NewReader(r))
	scanner.Buffer(make([]byte, min(64<<10, longest)), longest)
	scanner.Split(scanLine)
	number := 0
	for scanner.Scan() {
		number++
		if err := CheckText(scanner.Bytes()); err != nil {
			return &LineError{Line: number, Err: err}
		}
		line := bytes.TrimSpace(scanner.Bytes())
		if len(line) == 0 {
			continue
		}
		if err := fn(number, line); err != nil {
			return err
		}
	}
	if errors.Is(scanner.Err(), bufio.ErrTooLong) {
		return &LineError{Line: number + 1, Err: fmt.Errorf("the line is longer than %d bytes", longest)}
	}
	return scanner.Err()
}

// scanLine is like bufio.ScanLines, but also accepts a lone CR as a line ending.
func scanLine(data []byte, atEOF bool) (advance int, line []byte, err error) {
	end := bytes.IndexAny(data, "\r\n")
	switch {
	case end < 0:
		return bufio.ScanLines(data, atEOF)
	case bytes.HasPrefix(data[end:], []byte("\r\n")):
		return end + 2, data[:end], nil
	case data[end] == '\r' && end == len(data)-1 && !atEOF:
		return 0, nil, nil // an LF may follow
	}
	return end + 1, data[:end], nil
}
