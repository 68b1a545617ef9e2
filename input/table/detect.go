package table

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/input"
)

const (
	// delimiters are the candidates for detection.
	delimiters = ",;\t|"
	// sampleRecords is the number of records that detection examines.
	sampleRecords = 200
)

var (
	// sepLine is Excel's declaration of the delimiter.
	sepLine = regexp.MustCompile(`^(?i)"?sep=([\t -!#-~])"?[,;\t]*(\r|\n|$)`)
	// dataValue matches numbers, dates, email addresses and URLs.
	dataValue = regexp.MustCompile(`^([-+(]?\d[\d\s.,:/()TZ+-]*|\S+@\S+\.\S+|\w+://\S+)$`)
)

// layout is a candidate delimiter and header position, with a measure of how well they fit the file.
type layout struct {
	delimiter  byte
	headerLine int
	width      int  // number of columns in the header
	score      int  // rows that have the header's width, minus rows that do not
	units      bool // the first row looks like units
	doubtful   bool // the file may also be one column of text with commas
}

// detect chooses the layout that fits the start of a file best.
func detect(sample []byte, options Options) (layout, error) {
	candidates := []byte(delimiters)
	first := max(options.HeaderLine, 1)
	if declared := sepLine.FindSubmatch(sample); declared != nil {
		candidates = declared[1]
		first = max(first, 2)
	}
	if options.Delimiter != 0 {
		candidates = []byte{options.Delimiter}
	}
	layouts := make([]layout, len(candidates))
	for i, delimiter := range candidates {
		layouts[i] = try(sample, delimiter, first, options.HeaderLine > 0)
	}
	slices.SortStableFunc(layouts, compare)
	best := layouts[0]
	switch {
	case len(layouts) > 1 && best.width > 1 && compare(best, layouts[1]) == 0:
		return best, &input.LineError{
			Line: best.headerLine, Err: fmt.Errorf("%w: both %q and %q fit the file", ErrDelimiter, best.delimiter, layouts[1].delimiter),
		}
	case best.doubtful:
		return best, &input.LineError{
			Line: best.headerLine, Err: fmt.Errorf("%w: this is either the header below a title, or a value with a comma", ErrHeader),
		}
	}
	return best, nil
}

// compare sorts the better layout first.
func compare(a, b layout) int {
	switch {
	case a.width < 2 && b.width < 2:
		return cmp.Compare(a.score, b.score) // Prefer a delimiter that reveals a mismatch, rather than read whole lines as values.
	case a.width < 2 || b.width < 2:
		return cmp.Compare(b.width, a.width)
	}
	return cmp.Or(cmp.Compare(b.score, a.score), cmp.Compare(b.tabs(), a.tabs()), cmp.Compare(b.width, a.width))
}

// tabs breaks a tie in favor of tabs, which are rare in values.
func (l layout) tabs() int {
	if l.delimiter == '\t' {
		return 1
	}
	return 0
}

// try evaluates one delimiter on the sample, starting at line first. If fixed is set, the header is
// on that line.
func try(sample []byte, delimiter byte, first int, fixed bool) layout {
	l := layout{delimiter: delimiter, headerLine: first}
	s := newScanner(bufio.NewReader(bytes.NewReader(sample)), delimiter)
	s.skipTo(first)
	var records []record
	for len(records) < sampleRecords {
		r, err := s.next()
		if err != nil {
			if !errors.Is(err, io.EOF) {
				l.score--
			}
			break
		}
		records = append(records, r)
	}
	if len(records) == 0 {
		l.score = sampleRecords // Sort last among the layouts with one column.
		return l
	}
	start := 0
	if !fixed {
		start = findHeader(records)
	}
	header := records[start]
	l.headerLine = header.line
	l.width = header.extent()
	l.doubtful = start > 0 && header.padded && !header.afterEmpty && len(records[start-1].cells) == 1
	l.units = startsWithUnits(records[start+1:])
	for _, r := range records[start:] {
		if len(r.cells) >= l.width && r.extent() <= len(header.cells) {
			l.score++
		} else {
			l.score--
		}
	}
	return l
}

// findHeader returns the index of the header record. It skips any title above the table. Title rows
// are narrower than the table, and are recognized in two ways:
//   - Leading rows that have a single value or start with # are part of the title.
//   - A narrow row that is followed by an empty row is part of the title, as are all rows above it.
func findHeader(records []record) int {
	width := usualWidth(records)
	if width < 2 {
		return 0
	}
	start := 0
	for i, r := range records[:len(records)-1] {
		if r.extent() >= width {
			break
		}
		if (i == start && (r.extent() == 1 || strings.HasPrefix(r.cells[0], "#"))) || records[i+1].afterEmpty {
			start = i + 1
		}
	}
	return start
}

// usualWidth returns the number of columns in the table. It takes the records with the most common
// number of cells, and returns the width of the widest one, not counting trailing blank cells.
func usualWidth(records []record) int {
	count := map[int]int{}
	extent := map[int]int{}
	usual := 0
	for i, r := range records {
		n := len(r.cells)
		count[n] += i + 1 // later records weigh more, so that a long title does not outvote a short table
		extent[n] = max(extent[n], r.extent())
		if count[n] >= count[usual] {
			usual = n
		}
	}
	return extent[usual]
}
