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
)

// The marks at the beginning of a text that say how it is encoded.
var (
	markUTF8     = []byte("\xef\xbb\xbf")
	markUTF16LE  = []byte("\xff\xfe")
	markUTF16BE  = []byte("\xfe\xff")
	longestMark  = len(markUTF8)
	errZeroBytes = errors.New("it contains NUL bytes and may be UTF-16 without a byte order mark: save it as UTF-8")
)

// LineError is what is wrong with one line of a text.
type LineError struct {
	Line int // from 1
	Err  error
}

func (e *LineError) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.Err) }

// Unwrap returns what is wrong with the line.
func (e *LineError) Unwrap() error { return e.Err }

// NewReader decodes a text that a byte-order mark begins, UTF-8 or UTF-16, and takes the mark away. Other bytes pass as they are.
func NewReader(r io.Reader) io.Reader {
	in := bufio.NewReaderSize(r, longestMark) // larger reads bypass the buffer
	mark, _ := in.Peek(longestMark)           // an error comes again when it is read
	switch {
	case bytes.HasPrefix(mark, markUTF8):
		_, _ = in.Discard(longestMark) // it is in the buffer
	case bytes.HasPrefix(mark, markUTF16LE), bytes.HasPrefix(mark, markUTF16BE):
		return transform.NewReader(in, unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM).NewDecoder())
	}
	return in
}

// Text returns a whole text in UTF-8, without a byte-order mark. A LineError says where it isn't text.
func Text(b []byte) ([]byte, error) {
	b, err := io.ReadAll(NewReader(bytes.NewReader(b)))
	if err != nil {
		return nil, err
	}
	if err := CheckText(b); err != nil {
		return nil, &LineError{Line: 1 + bytes.Count(b[:firstBad(b)], []byte("\n")), Err: err}
	}
	return b, nil
}

// Word returns a text of one word or line, such as a token or a path, without what editors and shells put around it.
func Word(b []byte) (string, error) {
	text, err := Text(b)
	if err != nil {
		return "", err
	}
	return Trim(string(text)), nil
}

// Trim takes space, line ends and byte-order marks from both ends.
func Trim(s string) string {
	return strings.TrimFunc(s, func(r rune) bool {
		return r == '\ufeff' || r == '\u200b' || strings.ContainsRune(" \t\r\n\v\f\u00a0", r)
	})
}

// CheckText says why something isn't text in UTF-8.
func CheckText(b []byte) error {
	at := firstBad(b)
	switch {
	case at == len(b):
		return nil
	case b[at] == 0:
		return errZeroBytes
	}
	before := b[max(0, at-12, 1+bytes.LastIndexByte(b[:at], '\n')):at]
	for len(before) > 0 && !utf8.RuneStart(before[0]) {
		before = before[1:]
	}
	where := ""
	if len(before) > 0 {
		where = fmt.Sprintf(" after %q", before)
	}
	return fmt.Errorf("not UTF-8: the byte 0x%X%s belongs to another encoding, such as Windows-1252: save it as UTF-8", b[at], where)
}

// firstBad is where a text stops being one: at a zero byte, or one that UTF-8 doesn't have there.
func firstBad(b []byte) int {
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

// Lines calls fn with each line of a text that isn't empty, without space around it. A LineError says which one isn't text, or has
// more than longest bytes. fn's error ends it. A line ends with LF, CRLF or CR.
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

// scanLine is bufio.ScanLines for all three line ends.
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
