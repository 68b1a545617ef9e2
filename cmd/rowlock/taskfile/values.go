package taskfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/rowlock/rowlock/input"
)

// inLine says in which line of the file something is wrong with a value that begins in the line number.
func inLine(number int, err error) error {
	var syntax *input.JSONError
	if errors.As(err, &syntax) && syntax.Line > 0 {
		return &LineError{Line: number + syntax.Line - 1, Err: &input.JSONError{Character: syntax.Character, Problem: syntax.Problem}}
	}
	return &LineError{Line: number, Err: err}
}

// Values calls fn with each JSON value of a file of tasks or schedules, and adds the line to fn's error.
func Values(r io.Reader, longest int, fn func(line int, text []byte) error) error {
	return values(r, longest, func(line int, text []byte) error {
		if err := fn(line, text); err != nil {
			return inLine(line, err)
		}
		return nil
	})
}

// values calls fn with each JSON value of a file, and the line in which it begins. They stand one a line, over several lines each, or
// in a list as a whole; there may be commas between them. What is returned is a LineError where it is the file's fault.
func values(r io.Reader, longest int, fn func(line int, text []byte) error) error {
	s := splitter{in: bufio.NewReaderSize(input.NewReader(r), 64<<10), line: 1, longest: longest}
	list, closed := 0, false // the line in which a list begins that has all values
	for first := true; ; first = false {
		c, err := s.skip()
		switch {
		case errors.Is(err, io.EOF):
			if list > 0 && !closed {
				return &LineError{Line: s.line, Err: fmt.Errorf("the array that starts on line %d is not closed: "+
					"the file is truncated", list)}
			}
			return nil
		case err != nil:
			return err
		case closed:
			return &LineError{Line: s.line, Err: errors.New("unexpected data after the array")}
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

// splitter finds where values begin and end, and leaves all else to who reads them.
type splitter struct {
	in      *bufio.Reader
	line    int // of what was read last
	longest int
	text    []byte
}

// skip returns the next byte that isn't space.
func (s *splitter) skip() (byte, error) {
	for {
		c, err := s.in.ReadByte()
		if err != nil || c != ' ' && c != '\t' && c != '\r' && c != '\n' {
			return c, err
		}
		if c == '\n' {
			s.line++
		}
	}
}

// value reads the value that begins with a byte. A new object where none can be means that the line before was cut off.
func (s *splitter) value(c byte) ([]byte, error) {
	begin := s.line
	s.text = append(s.text[:0], c)
	if c != '{' && c != '[' {
		return s.word()
	}
	last := c // that isn't space
	for depth, quoted := 1, false; depth > 0; {
		c, err := s.in.ReadByte()
		switch {
		case errors.Is(err, io.EOF), quoted && c == '\n', c == '{' && !quoted && s.line > begin && !bytes.ContainsRune([]byte(":,["), rune(last)):
			return nil, &LineError{Line: begin, Err: input.ErrCutOff}
		case err != nil:
			return nil, err
		case len(s.text) == s.longest:
			return nil, &LineError{Line: begin, Err: fmt.Errorf("the line is longer than %d bytes", s.longest)}
		}
		s.text = append(s.text, c)
		switch {
		case c == '\n':
			s.line++
		case quoted && c == '\\':
			if c, err = s.in.ReadByte(); err == nil {
				s.text = append(s.text, c)
			}
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
		}
		if c != ' ' && c != '\t' && c != '\r' && c != '\n' {
			last = c
		}
	}
	return s.text, nil
}

// word reads on to the end of the line, or to what may follow a value in a list.
func (s *splitter) word() ([]byte, error) {
	for len(s.text) < s.longest {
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
