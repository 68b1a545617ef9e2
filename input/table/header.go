package table

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"regexp"
	"slices"

	"github.com/rowlock/rowlock/input"
)

// This file finds the header and the delimiter, by the rule in the package comment.

const (
	// usualDelimiters are those from which a header chooses. The first is the default.
	usualDelimiters = ",;\t|"
	// maxTitleRows limits a title, so that the rows of a narrow table are not skipped as one.
	maxTitleRows = 10
)

// declaration matches the line in which Excel names the delimiter, or PowerShell the type of the rows.
var declaration = regexp.MustCompile(`^(?:(?i)"?sep=([\t -!#-~])"?[,;\t]*|#TYPE [^\r\n]*)(?:\r?\r\n|\r|\n|$)`)

// layout is the position of a header, and how its table is split into cells.
type layout struct {
	headerLine int
	// delimiters has several characters only if the header contains none of them. A row that
	// contains one then does not fit the header.
	delimiters string
}

// sample is the start of a file.
type sample []byte

// layout finds the header.
func (s sample) layout(options Options) (layout, error) {
	start := s.afterDeclarations()
	if options.Delimiter != 0 {
		start.delimiters = string(options.Delimiter)
	}
	if options.HeaderLine > 0 {
		start.headerLine = max(start.headerLine, options.HeaderLine)
		found, err := s.chooseDelimiter(start)
		found.delimiters = found.delimiters[:1]
		return found, err
	}

	line, err := s.afterTitle(start)
	if err != nil {
		return layout{}, err
	}
	return s.chooseDelimiter(layout{line, start.delimiters})
}

// afterDeclarations returns the first line that is not a declaration, and the possible delimiters.
func (s sample) afterDeclarations() layout {
	start := layout{headerLine: 1, delimiters: usualDelimiters}
	for {
		match := declaration.FindSubmatch(s)
		if match == nil {
			return start
		}
		start.headerLine++
		start.delimiters = cmp.Or(string(match[1]), start.delimiters)
		s = s[len(match[0]):]
	}
}

// afterTitle returns the line below the title, or the first line if there is no title. It fails if
// the rows above the first empty row can be either a title or the start of the table.
func (s sample) afterTitle(start layout) (int, error) {
	rows := s.records(start, maxTitleRows+2)
	if len(rows) == 0 {
		return start.headerLine, nil
	}
	above := 1 + slices.IndexFunc(rows[1:], func(r record) bool { return r.afterEmpty })
	if above == 0 || above > maxTitleRows {
		return start.headerLine, nil
	}

	first := rows[0]
	below := rows[above]
	hasRows := len(rows) > above+1
	isTitle := s.isTitle(start, below.line)
	// Several rows without a delimiter can be a table with one column. A spreadsheet pads a title.
	isList := above > 1 && !slices.ContainsFunc(rows[:above], func(r record) bool { return len(r.cells) > 1 })
	switch {
	case isTitle && hasRows && !isList:
		return below.line, nil
	case isTitle, above == 1, first.extent() == 1:
		err := fmt.Errorf("%w: it is either this line or, if this is a title, line %d", ErrTitle, below.line)
		return 0, &input.LineError{Line: first.line, Err: err}
	}
	return start.headerLine, nil
}

// isTitle reports whether the given line does not fit the first row, and has more values than each
// row above it.
func (s sample) isTitle(start layout, line int) bool {
	// If a row has no single delimiter, all of them split it.
	upper, _ := s.chooseDelimiter(start)
	lower, _ := s.chooseDelimiter(layout{line, start.delimiters})

	if s.width(layout{line, upper.delimiters}) == s.width(upper) {
		return false
	}
	width := s.width(lower)
	rows := s.records(layout{start.headerLine, lower.delimiters}, maxTitleRows)
	return !slices.ContainsFunc(rows, func(r record) bool { return r.line < line && r.extent() >= width })
}

// chooseDelimiter returns l with the delimiter that is most frequent in its header, outside quotes.
// A tab wins a tie, because names rarely contain one. If there is no choice, it returns l unchanged.
func (s sample) chooseDelimiter(l layout) (layout, error) {
	records := s.scanner(l)
	header, _ := records.next() // NewReader reports any error
	if len(header.cells) < 2 {
		return l, nil
	}

	count := func(delimiter byte) int { return bytes.Count(records.found, []byte{delimiter}) }
	most := 0
	for _, delimiter := range []byte(l.delimiters) {
		most = max(most, count(delimiter))
	}
	best := slices.DeleteFunc([]byte(l.delimiters), func(delimiter byte) bool { return count(delimiter) < most })
	switch {
	case len(best) == 1:
		return layout{l.headerLine, string(best)}, nil
	case slices.Contains(best, '\t'):
		return layout{l.headerLine, "\t"}, nil
	}
	err := fmt.Errorf("%w: the header has as many %q as %q", ErrDelimiter, best[0], best[1])
	return l, &input.LineError{Line: header.line, Err: err}
}

// width returns the number of values in the header, or 0 if it cannot be read.
func (s sample) width(l layout) int {
	header, err := s.scanner(l).next()
	if err != nil {
		return 0
	}
	return header.extent()
}

// records returns at most limit records, from the header to the first error.
func (s sample) records(l layout, limit int) []record {
	var all []record
	for records := s.scanner(l); len(all) < limit; {
		r, err := records.next()
		if err != nil {
			break
		}
		all = append(all, r)
	}
	return all
}

func (s sample) scanner(l layout) *scanner {
	records := newScanner(bufio.NewReader(bytes.NewReader(s)), l.delimiters)
	records.skipTo(l.headerLine)
	return records
}
