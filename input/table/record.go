package table

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/rowlock/rowlock/input"
)

// record is a row before it is matched to the header.
type record struct {
	line       int
	cells      []string
	afterEmpty bool // an empty row precedes it
	padded     bool // a space follows every delimiter, as in "name, email"
}

// extent is the number of cells up to the last one that is not blank.
func (r record) extent() int {
	n := len(r.cells)
	for n > 0 && blank(r.cells[n-1]) {
		n--
	}
	return n
}

func blank(cell string) bool { return input.Trim(cell) == "" }

// scanner splits text into records as in RFC 4180, with any line end.
//
// encoding/csv does not fit: it has no CR line ends or size limit, changes CRLF inside values, and
// accepts the quote in 5" disk only in a mode that also lets an unclosed quote swallow the
// following rows.
type scanner struct {
	in        *bufio.Reader
	delimiter byte
	padded    bool // drop the spaces after a delimiter
	line      int
	size      int    // bytes read for the current record
	cell      []byte // buffer that is reused for each cell
}

func newScanner(in *bufio.Reader, delimiter byte) *scanner {
	return &scanner{in: in, delimiter: delimiter, line: 1}
}

// read returns the next byte and counts lines.
func (s *scanner) read() (byte, error) {
	c, err := s.in.ReadByte()
	if err != nil {
		return 0, err
	}
	if c == '\n' || c == '\r' && !s.nextIs('\n') {
		s.line++
	}
	s.size++
	if s.size > MaxRowBytes {
		return 0, fmt.Errorf("the row is longer than %d bytes: check for an unclosed quote", MaxRowBytes)
	}
	return c, nil
}

func (s *scanner) nextIs(c byte) bool {
	next, _ := s.in.Peek(1) // the next read reports the error
	return len(next) == 1 && next[0] == c
}

// skipTo discards the text before a line, ignoring any quotes in it.
func (s *scanner) skipTo(line int) {
	for s.line < line {
		s.size = 0
		if _, err := s.read(); err != nil {
			return
		}
	}
}

// next returns the next record that is not empty, or io.EOF.
func (s *scanner) next() (record, error) {
	for afterEmpty := false; ; afterEmpty = true {
		if _, err := s.in.Peek(1); err != nil {
			return record{}, err
		}
		r := record{line: s.line, afterEmpty: afterEmpty, padded: true}
		s.size = 0
		for more := true; more; {
			r.padded = r.padded && (len(r.cells) == 0 || s.nextIs(' '))
			var err error
			if more, err = s.readCell(len(r.cells) > 0); err != nil {
				return record{}, &input.LineError{Line: r.line, Err: err}
			}
			r.cells = append(r.cells, string(s.cell))
		}
		if r.extent() > 0 {
			r.padded = r.padded && len(r.cells) > 1
			return r, nil
		}
	}
}

// readCell reads a value into s.cell, and reports whether a delimiter follows it.
func (s *scanner) readCell(afterDelimiter bool) (more bool, err error) {
	s.cell = s.cell[:0]
	for leading, closed := true, false; ; {
		c, err := s.read()
		switch {
		case err != nil && errors.Is(err, io.EOF): // errors.Is is too slow for every byte
			return false, nil
		case err != nil:
			return false, err
		case c == s.delimiter, c == '\n', c == '\r' && !s.nextIs('\n'):
			return c == s.delimiter, nil
		case c == '\r', c == ' ' && (closed || leading && afterDelimiter && s.padded):
		case closed:
			return false, fmt.Errorf("text follows the quoted value %.40q: double the quotes inside a quoted value", s.cell)
		case c == '"' && leading:
			if err := s.readQuoted(); err != nil {
				return false, err
			}
			closed = true
		default:
			s.cell, leading = append(s.cell, c), leading && c == ' '
		}
	}
}

// readQuoted reads up to the closing quote.
func (s *scanner) readQuoted() error {
	s.cell = s.cell[:0]
	for {
		c, err := s.read()
		switch {
		case errors.Is(err, io.EOF):
			return errors.New("a quote is not closed, or the file is truncated")
		case err != nil:
			return err
		case c == '"' && !s.nextIs('"'):
			return nil
		case c == '"':
			_, _ = s.in.Discard(1) // nextIs has buffered it
		}
		s.cell = append(s.cell, c)
	}
}

// checkText rejects a record that is not UTF-8.
func (r record) checkText() error {
	if err := input.CheckText([]byte(strings.Join(r.cells, "\n"))); err != nil {
		return &input.LineError{Line: r.line, Err: fmt.Errorf("%w: %w", ErrEncoding, err)}
	}
	return nil
}
