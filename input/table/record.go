package table

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/rowlock/rowlock/input"
)

// This file splits CSV or TSV text into records and cells, and knows nothing about headers.
// header.go scans the first lines with all possible delimiters, and Reader (table.go) scans the file
// with the one that the header has.
//
// The syntax is that of RFC 4180, with these additions:
//
//   - A line ends with LF, CRLF or CR, or with CRCRLF, as when Windows has converted a CRLF again.
//   - A quote opens a quoted value only at the start of a cell. Elsewhere it is text, as in 5" disk.
//   - Spaces around a quoted value are dropped.
//   - If scanner.dropsPadding is set, the spaces after a delimiter are dropped too.
//
// For example, with a comma as the delimiter:
//
//	text              cells
//	a, "b,c" ,d       [a] [b,c] [d]
//	"say ""hi""",5"   [say "hi"] [5"]
//	a, b              [a] [ b], or [a] [b] if scanner.dropsPadding is set

// record is one row of the text, before its cells are matched to the header's columns. It spans
// several lines if a quoted value contains a line end.
type record struct {
	line       int // the line on which the record starts, from 1
	cells      []string
	afterEmpty bool // an empty row precedes the record
	padded     bool // there are several cells, and a space follows each delimiter: "a, b"
}

// extent returns the number of cells up to the last one that is not blank. It is 0 for an empty
// row.
func (r record) extent() int {
	n := len(r.cells)
	for n > 0 && isBlank(r.cells[n-1]) {
		n--
	}
	return n
}

func isBlank(cell string) bool { return input.Trim(cell) == "" }

// checkText rejects a record that is not UTF-8.
func (r record) checkText() error {
	text := strings.Join(r.cells, "\n")
	if err := input.CheckText([]byte(text)); err != nil {
		return &input.LineError{Line: r.line, Err: fmt.Errorf("%w: %w", ErrEncoding, err)}
	}
	return nil
}

// scanner splits text into records.
//
// It does not use encoding/csv, for three reasons. That package supports neither CR as a line end
// nor a limit on the size of a row. It changes CRLF to LF inside values. And it accepts a quote in
// unquoted text, as in 5" disk, only in a mode that lets an unclosed quote consume the following
// rows.
type scanner struct {
	in          *bufio.Reader
	isDelimiter [256]bool

	// dropsPadding drops the spaces after each delimiter. Reader sets it if the header has a space
	// after every delimiter, as in "name, email".
	dropsPadding bool

	line        int    // the line of the next byte, from 1
	recordBytes int    // the bytes read for the current record, which MaxRowBytes limits
	cell        []byte // the value of the current cell; the buffer is reused
	found       []byte // the delimiters of the current record; the buffer is reused
}

func newScanner(in *bufio.Reader, delimiters string) *scanner {
	s := &scanner{in: in, line: 1}
	for _, c := range []byte(delimiters) {
		s.isDelimiter[c] = true
	}
	return s
}

// skipTo discards all text before the line with the given number. Quotes in that text have no
// special meaning. It stops early if a read fails.
func (s *scanner) skipTo(line int) {
	for s.line < line {
		s.recordBytes = 0 // MaxRowBytes does not apply to skipped text
		if _, err := s.readByte(); err != nil {
			return
		}
	}
}

// next returns the next record that is not empty, or io.EOF.
func (s *scanner) next() (record, error) {
	skippedEmpty := false
	for {
		row, err := s.readRecord()
		if err != nil {
			return record{}, err
		}
		if row.extent() > 0 {
			row.afterEmpty = skippedEmpty
			return row, nil
		}
		skippedEmpty = true
	}
}

// readRecord reads one record, which may be empty, and its line end. It returns io.EOF if no text
// is left.
func (s *scanner) readRecord() (record, error) {
	if _, err := s.in.Peek(1); err != nil {
		return record{}, err
	}

	row := record{line: s.line}
	s.recordBytes = 0
	s.found = s.found[:0]
	allPadded := true // a space has followed every delimiter so far
	for {
		afterDelimiter := len(row.cells) > 0
		if afterDelimiter && allPadded {
			allPadded = s.nextIs(' ')
		}

		more, err := s.readCell(afterDelimiter)
		if err != nil {
			return record{}, &input.LineError{Line: row.line, Err: err}
		}
		row.cells = append(row.cells, string(s.cell))
		if !more {
			row.padded = allPadded && len(row.cells) > 1
			return row, nil
		}
	}
}

// readCell reads a value into s.cell, and consumes the delimiter or line end after it. It reports
// whether that was a delimiter, which means that the record has more cells.
func (s *scanner) readCell(afterDelimiter bool) (more bool, err error) {
	s.cell = s.cell[:0]
	dropPadding := afterDelimiter && s.dropsPadding
	atStart := true     // s.cell has no unquoted text other than spaces
	afterQuote := false // a quoted value is complete, so only spaces may follow

	for {
		c, err := s.readByte()

		// This loop runs for every byte, so the cheap comparison with nil guards the slower
		// errors.Is.
		if err != nil {
			if errors.Is(err, io.EOF) {
				return false, nil // the last line needs no line end
			}
			return false, err
		}

		switch {
		case s.isDelimiter[c]:
			s.found = append(s.found, c)
			return true, nil

		case c == '\n', c == '\r' && !s.lineEndContinues():
			return false, nil

		case c == '\r':
			// This is the CR of a CRLF. The LF ends the cell.

		case c == ' ' && (afterQuote || (atStart && dropPadding)):
			// The space is not part of the value.

		case afterQuote:
			return false, fmt.Errorf(
				"text follows the quoted value %.40q: double the quotes inside a quoted value",
				s.cell)

		case c == '"' && atStart:
			if err := s.readQuoted(); err != nil {
				return false, err
			}
			afterQuote = true

		default:
			s.cell = append(s.cell, c)
			atStart = atStart && c == ' '
		}
	}
}

// readQuoted reads the text after an opening quote into s.cell, and consumes the closing quote.
// Delimiters and line ends are part of the value, and two quotes stand for one.
func (s *scanner) readQuoted() error {
	s.cell = s.cell[:0] // drop any spaces before the opening quote
	for {
		c, err := s.readByte()
		if errors.Is(err, io.EOF) {
			return errors.New("a quote is not closed, or the file is truncated")
		}
		if err != nil {
			return err
		}

		if c == '"' {
			if !s.nextIs('"') {
				return nil
			}
			_, _ = s.in.Discard(1) // cannot fail, because nextIs has buffered the second quote
		}
		s.cell = append(s.cell, c)
	}
}

// readByte returns the next byte. It counts lines, and enforces MaxRowBytes.
func (s *scanner) readByte() (byte, error) {
	c, err := s.in.ReadByte()
	if err != nil {
		return 0, err
	}

	// A CRLF counts once, at its LF.
	if c == '\n' || (c == '\r' && !s.lineEndContinues()) {
		s.line++
	}

	s.recordBytes++
	if s.recordBytes > MaxRowBytes {
		return 0, fmt.Errorf(
			"the row is longer than %d bytes: check for an unclosed quote",
			MaxRowBytes)
	}
	return c, nil
}

// lineEndContinues reports whether the CR that was just read belongs to a line end with an LF.
func (s *scanner) lineEndContinues() bool {
	if s.nextIs('\n') {
		return true
	}
	next, _ := s.in.Peek(2) // the next read reports the error
	return string(next) == "\r\n"
}

// nextIs reports whether the next byte is c, without consuming it.
func (s *scanner) nextIs(c byte) bool {
	next, _ := s.in.Peek(1) // the next read reports the error
	return len(next) == 1 && next[0] == c
}
