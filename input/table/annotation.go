package table

import (
	"regexp"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/input"
)

// This file recognizes rows that describe a table rather than belong to it.

// unitsSampleRecords is the number of records from which the columns of numbers are determined.
const unitsSampleRecords = 200

var (
	// dataValue matches numbers, dates, email addresses and URLs.
	dataValue = regexp.MustCompile(`^([-+(]?\d[\d\s.,:/()TZ+-]*|\S+@\S+\.\S+|\w+://\S+)$`)
	// markup matches a comment, and the start of a code block in Markdown.
	markup = regexp.MustCompile("^(#|```)")
	// totalsLabel matches the labels that spreadsheets give to a row of totals.
	totalsLabel = regexp.MustCompile(`^(?i)((grand |sub)?total[es]?|sum|summe|gesamt(ergebnis)?|ergebnis|totaal):?$`)
	// noUnit matches the cells that a row of units typically has above a text column.
	noUnit = regexp.MustCompile(`^(?i)([-–—]*|\[.*\]|\(.*\)|units?:?|einheit(en)?:?|text|string)$`)
	// number matches a number in any locale.
	number = regexp.MustCompile(`^[-+]?[.,]?\d[\d\s.,']*([eE][-+]?\d+)?$`)
	// note matches a cell that looks like prose: it starts with #, or has a word followed by more
	// text.
	note = regexp.MustCompile(`^#|\pL{2}:? +\S`)
)

// isTotals reports whether a record consists of a label such as "Total", followed by numbers.
func (r record) isTotals() bool {
	values := slices.DeleteFunc(slices.Clone(r.cells), isBlank)
	return len(values) > 1 && totalsLabel.MatchString(input.Trim(values[0])) &&
		!slices.ContainsFunc(values[1:], func(value string) bool { return !strings.ContainsAny(value, "0123456789") })
}

// isNote reports whether a record has only a first cell, which contains a comment or several words.
func (r record) isNote() bool { return r.extent() == 1 && note.MatchString(input.Trim(r.cells[0])) }

// startsWithUnits reports whether the first row of a table has text above columns of numbers, and no
// other values. The records start with the header.
func startsWithUnits(records []record) bool {
	if len(records) < 3 {
		return false
	}
	rows := records[1:]
	found := false
	for column, cell := range rows[0].cells {
		cell = input.Trim(cell)
		switch {
		case strings.Trim(cell, "-–—") == "":
		case !number.MatchString(cell) && allNumbers(rows[1:], column):
			found = true
		case !noUnit.MatchString(cell):
			return false
		}
	}
	return found
}

// allNumbers reports whether a column has numbers and no other values.
func allNumbers(rows []record, column int) bool {
	found := false
	for _, row := range rows {
		if column >= len(row.cells) || isBlank(row.cells[column]) {
			continue
		}
		if !number.MatchString(input.Trim(row.cells[column])) {
			return false
		}
		found = true
	}
	return found
}
