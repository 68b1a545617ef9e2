// Package table reads CSV and TSV files as spreadsheets save them. It skips empty rows, and returns
// every value as text, so leading zeros and long numbers survive.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// The header is the first line after any "sep=" and "#TYPE" lines, and after a title: up to ten rows
// that an empty row separates from a wider table. The header decides the delimiter.
//
// A file whose rows do not fit the header, or whose layout is ambiguous, is rejected with an error
// that names the line; Options resolve that.
package table

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/rowlock/rowlock/input"
)

// MaxRowBytes limits a row, so that an unclosed quote does not read the whole file into memory.
const MaxRowBytes = 1 << 20

// Errors that setting one of the Options may resolve.
var (
	ErrDelimiter = errors.New("cannot determine the delimiter")
	ErrHeader    = errors.New("cannot use the header")
	ErrTitle     = errors.New("cannot determine the header")
	ErrWidth     = errors.New("the row does not match the header")
	ErrTotals    = errors.New("the last row looks like a row of totals")
	ErrUnits     = errors.New("the first row looks like a row of units")
	ErrNote      = errors.New("the row looks like a note below the table")
	ErrEncoding  = errors.New("cannot decode the text")
)

// Options override the defaults.
type Options struct {
	// Delimiter is an ASCII character. The default is that of a "sep=" line, or whichever of tab,
	// semicolon, comma and '|' the header has most often.
	Delimiter byte
	// HeaderLine is the line with the column names, from 1. Earlier lines are skipped. Setting it
	// also accepts a header that looks like data, and rows that look like units, totals or notes.
	HeaderLine int
	// Encoding applies to a file without a byte order mark. The default is UTF-8.
	Encoding encoding.Encoding
}

// Reader reads the rows of a table.
type Reader struct {
	// Columns are the names in the header. They are unique and not empty.
	Columns []string
	// HeaderLine and Delimiter are the layout in use.
	HeaderLine int
	Delimiter  byte

	records *scanner
	header  record // includes unnamed columns
	width   int    // number of header cells, up to the last named column
	strict  bool   // Options.HeaderLine is not set, so rows that look misplaced are rejected
	unsplit bool   // the header has no delimiter, so a row must have none
	units   bool   // the next row looks like units
	note    int    // the line on which the notes after the last row of data start, or 0
	last    record // the last row that Read returned
}

// NewReader reads up to the end of the header. It returns io.EOF if the file has no content.
// Problems with the file's content are *input.LineError.
func NewReader(r io.Reader, options Options) (*Reader, error) {
	text := transform.NewReader(r, unicode.BOMOverride(cmp.Or(options.Encoding, encoding.Nop).NewDecoder()))
	in := bufio.NewReaderSize(text, 2*MaxRowBytes)
	start, err := in.Peek(in.Size())
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if bytes.HasPrefix(start, []byte("PK\x03\x04")) || bytes.HasPrefix(start, []byte("\xd0\xcf\x11\xe0")) {
		return nil, errors.New("the file is a workbook or an archive: save the sheet as CSV")
	}
	found, err := sample(start).layout(options)
	if err != nil {
		return nil, err
	}
	t := &Reader{
		Delimiter: found.delimiters[0],
		records:   newScanner(in, found.delimiters),
		strict:    options.HeaderLine == 0,
		unsplit:   len(found.delimiters) > 1,
	}
	t.units = t.strict && startsWithUnits(sample(start).records(found, unitsSampleRecords))
	t.records.skipTo(found.headerLine)
	if t.header, err = t.records.next(); err != nil {
		return nil, err
	}
	if err := t.header.checkText(); err != nil {
		return nil, err
	}
	t.HeaderLine = t.header.line
	t.width = t.header.extent()
	t.records.dropsPadding = t.header.padded
	if err := t.readNames(); err != nil {
		return nil, &input.LineError{Line: t.HeaderLine, Err: err}
	}
	return t, nil
}

// readNames fills Columns.
func (t *Reader) readNames() error {
	seen := map[string]int{}
	for i, cell := range t.header.cells {
		name := input.Trim(cell)
		t.header.cells[i] = name
		switch {
		case name == "":
			continue
		case seen[name] > 0:
			return fmt.Errorf("%w: columns %d and %d are both named %.40q", ErrHeader, seen[name], i+1, name)
		case t.strict && dataValue.MatchString(name):
			return fmt.Errorf("%w: %.40q looks like a value, not a column name", ErrHeader, name)
		case t.strict && t.unsplit && markup.MatchString(name):
			return fmt.Errorf("%w: %.40q looks like a comment, not a column name", ErrHeader, name)
		}
		seen[name] = i + 1
		t.Columns = append(t.Columns, name)
	}
	return nil
}

// Read returns the next row, with one value for each of Columns, and the line on which it starts.
// It skips empty rows and repetitions of the header, as in concatenated files. After the last row,
// it returns io.EOF.
func (t *Reader) Read() (line int, values []string, err error) {
	for {
		row, err := t.records.next()
		switch end := errors.Is(err, io.EOF) && t.strict; {
		case end && t.last.isTotals():
			err = &input.LineError{Line: t.last.line, Err: ErrTotals}
		case end && t.note > 0:
			err = &input.LineError{Line: t.note, Err: ErrNote}
		}
		if err != nil {
			return 0, nil, err
		}
		if err := row.checkText(); err != nil {
			return 0, nil, err
		}
		if t.repeatsHeader(row) {
			continue
		}
		if values, err = t.values(row); err != nil {
			return 0, nil, &input.LineError{Line: row.line, Err: err}
		}
		if t.units {
			t.units = false
			return 0, nil, &input.LineError{Line: row.line, Err: ErrUnits}
		}
		if !row.isNote() {
			t.note = 0
		} else if t.note == 0 && row.afterEmpty && t.last.extent() > 1 {
			t.note = row.line
		}
		t.last = row
		return row.line, values, nil
	}
}

func (t *Reader) repeatsHeader(row record) bool {
	return row.extent() == t.width &&
		slices.EqualFunc(row.cells[:t.width], t.header.cells[:t.width], func(cell, name string) bool { return input.Trim(cell) == name })
}

func (t *Reader) values(row record) ([]string, error) {
	if t.unsplit && len(row.cells) > 1 {
		return nil, fmt.Errorf("%w: it has the delimiter %q, but line %d has none", ErrWidth, t.records.found[0], t.HeaderLine)
	}
	if len(row.cells) < t.width || row.extent() > len(t.header.cells) {
		return nil, fmt.Errorf("%w: with the delimiter %q, its number of values is %d, but line %d has %d",
			ErrWidth, t.Delimiter, len(row.cells), t.HeaderLine, t.width)
	}
	values := make([]string, 0, len(t.Columns))
	for i, cell := range row.cells {
		switch {
		case i < t.width && t.header.cells[i] != "":
			values = append(values, cell)
		case !isBlank(cell):
			return nil, fmt.Errorf("%w: column %d has the value %.40q, but no name on line %d", ErrHeader, i+1, cell, t.HeaderLine)
		}
	}
	return values, nil
}
