package page

import (
	"fmt"
	"slices"
	"strings"
)

// Mark returns a cell, with a mark if its target was missed.
func Mark(cell string, met bool) string {
	if met {
		return cell
	}
	return cell + " **missed**"
}

// Table is a Markdown table. Its cells have no bold markup, and each row has a cell for each column.
type Table struct {
	Columns []string
	Rows    [][]string
}

// Cell returns a row's cell in the named column, or "" if there is no such column.
func (t Table) Cell(row []string, column string) string {
	i := slices.Index(t.Columns, column)
	if i < 0 {
		return ""
	}
	return row[i]
}

// Row returns the row with the given first cell, or nil.
func (t Table) Row(name string) []string {
	for _, row := range t.Rows {
		if row[0] == name {
			return row
		}
	}
	return nil
}

// Tables returns the tables of the named section.
func Tables(file, name string) ([]Table, error) {
	text, err := Read(file, name)
	if err != nil {
		return nil, err
	}
	var tables []Table
	inTable := false
	for line := range strings.Lines(text) {
		switch {
		case !strings.HasPrefix(line, "|"):
			inTable = false
		case !inTable:
			inTable = true
			tables = append(tables, Table{Columns: cells(line)})
		case !strings.HasPrefix(line, "|---"):
			table := &tables[len(tables)-1]
			row := cells(line)
			if len(row) != len(table.Columns) {
				return nil, fmt.Errorf("%s: the row %q has %d cells instead of %d", file, row[0], len(row), len(table.Columns))
			}
			table.Rows = append(table.Rows, row)
		}
	}
	return tables, nil
}

func cells(line string) []string {
	inner := strings.TrimSuffix(strings.TrimSpace(line)[1:], "|")
	all := strings.Split(strings.ReplaceAll(inner, "**", ""), "|")
	for i, cell := range all {
		all[i] = strings.TrimSpace(cell)
	}
	return all
}
