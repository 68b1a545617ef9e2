package taskfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/rowlock/rowlock/input"
)

// InLine wraps an error in an input.LineError for a value that starts on the given line. A syntax error in
// a multi-line value gets the line on which it occurs.
func InLine(number int, err error) error {
	if syntax, ok := errors.AsType[*input.JSONError](err); ok && syntax.Line > 0 {
		inLine := *syntax
		inLine.Line = 0
		return &input.LineError{Line: number + syntax.Line - 1, Err: &inLine}
	}
	return &input.LineError{Line: number, Err: err}
}

// Values calls fn with each JSON value of a file of tasks or schedules, and adds the line to fn's
// error.
func Values(r io.Reader, longest int, fn func(line int, text []byte) error) error {
	return values(r, longest, func(line int, text []byte) error {
		if err := fn(line, text); err != nil {
			return InLine(line, err)
		}
		return nil
	})
}

// values calls fn with each JSON value of a file and the line on which it starts. The values can be
// one per line, span several lines, or be the elements of a single array, and can be separated by
// commas. A syntax error is returned as an *input.LineError.
func values(r io.Reader, longest int, fn func(line int, text []byte) error) error {
	s := splitter{in: bufio.NewReaderSize(input.NewReader(r), bufferBytes), line: 1, maxBytes: longest}
	list := 0
	closed := false // list is the line on which the enclosing array starts, or 0.
	for first := true; ; first = false {
		c, err := s.skip()
		switch {
		case errors.Is(err, io.EOF):
			if list > 0 && !closed {
				return &input.LineError{Line: s.line, Err: fmt.Errorf("the array that starts on line %d is not closed: "+
					"the file is truncated", list)}
			}
			return nil
		case err != nil:
			return err
		case closed:
			return &input.LineError{Line: s.line, Err: errors.New("unexpected data after the array")}
		case c == '[' && first:
			list = s.line
		case c == ']' && list > 0:
			closed = true
		case c == ',' && !first:
		default:
			line := s.line
			text, err := s.value(c)
			if err != nil {
				return err
			}
			if err := fn(line, text); err != nil {
				return err
			}
		}
	}
}

// splitter finds the boundaries of JSON values without validating them.
type splitter struct {
	in       *bufio.Reader
	line     int // current line number
	maxBytes int
	text     []byte
}

// skip returns the next byte that is not white space.
func (s *splitter) skip() (byte, error) {
	for {
		c, err := s.in.ReadByte()
		if err != nil || (c != ' ' && c != '\t' && c != '\r' && c != '\n') {
			return c, err
		}
		if c == '\n' {
			s.line++
		}
	}
}

// value reads the value that starts with the byte c. If an object starts on a later line at a
// position where JSON allows no value, the value is reported as truncated.
func (s *splitter) value(c byte) ([]byte, error) {
	begin := s.line
	s.text = append(s.text[:0], c)
	if c != '{' && c != '[' {
		return s.scalar()
	}
	last := c // the last byte that was not white space
	depth := 1
	quoted := false
	escaped := false
	for depth > 0 {
		chunk, err := s.in.Peek(max(s.in.Buffered(), 1))
		if errors.Is(err, io.EOF) {
			return nil, &input.LineError{Line: begin, Err: input.ErrCutOff}
		} else if err != nil {
			return nil, err
		}
		n := 0
		for ; n < len(chunk) && depth > 0; n++ {
			c := chunk[n]
			switch {
			case escaped:
				escaped = false
			case quoted && c == '\n', c == '{' && !quoted && s.line > begin && last != ':' && last != ',' && last != '[':
				return nil, &input.LineError{Line: begin, Err: input.ErrCutOff}
			case len(s.text)+n >= s.maxBytes:
				return nil, &input.LineError{Line: begin, Err: fmt.Errorf("the line is longer than %d bytes", s.maxBytes)}
			case quoted:
				quoted = c != '"'
				escaped = c == '\\'
			case c == '\n':
				s.line++
			case c == '{' || c == '[':
				depth++
				last = c
			case c == '}' || c == ']':
				depth--
				last = c
			case c != ' ' && c != '\t' && c != '\r':
				quoted = c == '"'
				last = c
			}
		}
		s.text = append(s.text, chunk[:n]...)
		_, _ = s.in.Discard(n) // The bytes are buffered.
	}
	return s.text, nil
}

// scalar reads a value that is not an object or array, up to the next newline, comma or closing
// bracket.
func (s *splitter) scalar() ([]byte, error) {
	for len(s.text) < s.maxBytes {
		c, err := s.in.ReadByte()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		if c == '\n' || c == ',' || c == ']' {
			return bytes.TrimSpace(s.text), s.in.UnreadByte()
		}
		s.text = append(s.text, c)
	}
	return bytes.TrimSpace(s.text), nil
}
