package render

import (
	"bytes"
	"io"
)

// arrayEnd ends an indented JSON array that is not empty.
const arrayEnd = "\n]\n"

// List prints pages of items as a single JSON array, YAML sequence or table. It holds only one page
// in memory.
type List[T any] struct {
	w      io.Writer
	format Format
	// table formats a page as a table. Only the first page's header is printed.
	table func(t *Table, page []T)
	count int
}

// NewList returns a List that writes to w.
func NewList[T any](w io.Writer, format Format, table func(t *Table, page []T)) *List[T] {
	return &List[T]{w: w, format: format, table: table}
}

// Len returns the number of items printed so far.
func (l *List[T]) Len() int { return l.count }

// Page prints the next items.
func (l *List[T]) Page(items []T) error {
	if len(items) == 0 {
		return nil
	}
	first := l.count == 0
	l.count += len(items)
	switch l.format {
	case JSON:
		return l.pageJSON(items, first)
	case YAML:
		return Write(l.w, YAML, items)
	}
	t := &Table{headless: !first}
	l.table(t, items)
	return t.write(l.w)
}

// pageJSON writes the items as an array that is left open. A later page continues the array with a
// comma, and Close ends it.
func (l *List[T]) pageJSON(items []T, first bool) error {
	text, err := encode(items)
	if err != nil {
		return err
	}
	if !first {
		text[0] = ','
	}
	_, err = l.w.Write(bytes.TrimSuffix(text, []byte(arrayEnd)))
	return err
}

// Close ends the list. In table format, it prints the message empty if there were no items.
func (l *List[T]) Close(empty string) error {
	text := ""
	switch {
	case l.format == JSON && l.count == 0, l.format == YAML && l.count == 0:
		text = "[]\n"
	case l.format == JSON:
		text = arrayEnd
	case l.format == People && l.count == 0 && empty != "":
		text = empty + "\n"
	}
	_, err := io.WriteString(l.w, text)
	return err
}

// Abandon ends a list that is incomplete, so that no parser accepts it. A JSON array stays open. A
// YAML sequence is valid after any item, so it gets a last item that is not closed.
func (l *List[T]) Abandon() {
	if l.format == YAML && l.count > 0 {
		_, _ = io.WriteString(l.w, "- [ # the list is incomplete\n") // the caller has an error to report
	}
}
